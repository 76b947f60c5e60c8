//! Lines of the log that repeat: the first ones of each second are written, the rest is counted and told in one line.
//!
//! A node has thousands of topics, and what happens to one may happen to all of them at the same moment. Written line
//! by line that filled disks, and kept the node from its work.

use std::collections::HashMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tracing::callsite::Identifier;
use tracing::field::{Field, Visit};
use tracing::{Event, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

/// Lines that one place in the program may write in a second.
const LINES_MAX: u32 = 10;
const SECOND: Duration = Duration::from_secs(1);

/// The lines of one place in the program, since its second began.
struct Lines {
    began: Instant,
    written: u32,
    left_out: u64,
    /// The text of the first one that was left out, without its fields.
    text: String,
}

/// What each place has written. There are only so many places.
#[derive(Default)]
struct Counts(HashMap<Identifier, Lines>);

impl Counts {
    /// Whether a line may be written; if not it is counted.
    fn may_write(&mut self, place: Identifier, now: Instant, text: impl FnOnce() -> String) -> bool {
        let lines = self.0.entry(place).or_insert_with(|| Lines {
            began: now,
            written: 0,
            left_out: 0,
            text: String::new(),
        });
        if now.duration_since(lines.began) >= SECOND {
            lines.began = now;
            lines.written = 0;
        }
        if lines.written < LINES_MAX {
            lines.written += 1;
            return true;
        }
        if lines.left_out == 0 {
            lines.text = text();
        }
        lines.left_out += 1;
        false
    }

    /// Returns and forgets the texts that were left out, and how often each was.
    fn take_left_out(&mut self) -> Vec<(String, u64)> {
        let places = self.0.values_mut().filter(|lines| lines.left_out > 0);
        let take = |lines: &mut Lines| (std::mem::take(&mut lines.text), std::mem::take(&mut lines.left_out));
        places.map(take).collect()
    }
}

#[derive(Default)]
struct Shared {
    counts: Mutex<Counts>,
    /// A thread is about to tell what was left out.
    is_telling: AtomicBool,
}

/// Lets through what may be written.
#[derive(Clone, Default)]
pub(crate) struct Folding(Arc<Shared>);

impl Folding {
    fn tell_soon(&self) {
        if self.0.is_telling.swap(true, Ordering::SeqCst) {
            return;
        }
        let folding = self.clone();
        // Not from within the line that was left out: the logger is at work there.
        let told = std::thread::Builder::new()
            .name("log-folding".to_owned())
            .spawn(move || {
                std::thread::sleep(SECOND);
                folding.0.is_telling.store(false, Ordering::SeqCst);
                let left_out = folding.counts(Counts::take_left_out);
                for (text, count) in left_out {
                    tracing::warn!(count, "lines were left out: {text}");
                }
            });
        if told.is_err() {
            self.0.is_telling.store(false, Ordering::SeqCst);
        }
    }

    fn counts<T>(&self, change: impl FnOnce(&mut Counts) -> T) -> T {
        // A thread that panicked has ended the process.
        change(&mut self.0.counts.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl<S: Subscriber> Layer<S> for Folding {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        let place = event.metadata().callsite();
        let text = || {
            let mut text = Text::default();
            event.record(&mut text);
            text.0
        };
        let may_write = self.counts(|counts| counts.may_write(place, Instant::now(), text));
        if !may_write {
            self.tell_soon();
        }
        may_write
    }
}

/// A line's text without its fields.
#[derive(Default)]
struct Text(String);

impl Visit for Text {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        if field.name() == "message" {
            self.0 = format!("{value:?}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_lines_of_a_second_are_written_and_the_rest_is_counted() {
        let mut counts = Counts::default();
        let (a, b) = (place_of(|| tracing::info!("a")), place_of(|| tracing::info!("b")));
        let begin = Instant::now();
        let mut write = |place: &Identifier, ms| {
            let now = begin + Duration::from_millis(ms);
            counts.may_write(place.clone(), now, || "elected".to_owned())
        };
        let written = (0..1_000).filter(|ms| write(&a, *ms)).count();
        assert_eq!(written, 10);
        assert!(write(&b, 999), "another place");
        assert!(write(&a, 1_000), "another second");
        assert_eq!(counts.take_left_out(), [("elected".to_owned(), 990)]);
        assert_eq!(counts.take_left_out(), []);
    }

    /// The place of a line, as the logger sees it.
    fn place_of(write: impl FnOnce()) -> Identifier {
        #[derive(Clone, Default)]
        struct Seen(Arc<Mutex<Option<Identifier>>>);
        impl<S: Subscriber> Layer<S> for Seen {
            fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
                *self.0.lock().expect("nobody panics") = Some(event.metadata().callsite());
            }
        }
        use tracing_subscriber::layer::SubscriberExt as _;
        let seen = Seen::default();
        tracing::subscriber::with_default(tracing_subscriber::registry().with(seen.clone()), write);
        let place = seen.0.lock().expect("nobody panics").clone();
        place.expect("a line was written")
    }
}
