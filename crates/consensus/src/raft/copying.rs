//! How fast a new replica is sent the log.
//!
//! Nobody waits for a replica without a vote, and at full speed its copying slows publishes down (decision 0039). So
//! most of the log goes in bursts, with a pause after each that grows with the time that it took. If the log grows
//! almost as fast as it is copied there are no pauses.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use nsquorum_environment::Monotonic;
use nsquorum_ids::LogIndex;
use tokio::time::Sleep;

/// What is shorter is copied at full speed.
const SHORT_BYTES: usize = 64 << 20;
/// Bytes of a burst.
const BURST_BYTES: usize = 1 << 20;
/// The pause after a burst, as a multiple of the time that it took.
const PAUSE_FACTOR: u32 = 3;
/// The longest pause, so that a busy disk does not stop the copying.
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// The pause after a burst that took so long.
pub(super) fn pause_after(took: Duration) -> Duration {
    (took * PAUSE_FACTOR).min(PAUSE_MAX)
}

/// Where a burst begins.
#[derive(Clone, Copy, Debug, Default)]
struct Place {
    sent: LogIndex,
    committed: LogIndex,
}

/// Requests that are sent together.
#[derive(Clone, Copy, Debug)]
struct Burst {
    began: Monotonic,
    bytes: usize,
    /// Whether a pause follows.
    pauses: bool,
}

/// The copying of one log to one replica.
#[derive(Default)]
pub(super) struct Copying {
    /// Sent since the replica was last level with what is committed.
    bytes_behind: usize,
    /// Of the last burst, or of the last request before there were any.
    from: Place,
    burst: Option<Burst>,
    pause: Option<Pin<Box<Sleep>>>,
}

impl Copying {
    /// `bytes` of entries up to `sent` are sent to a replica without a vote; those up to `committed` are committed.
    pub(super) fn send(&mut self, bytes: usize, sent: LogIndex, committed: LogIndex, now: Monotonic) {
        let place = Place { sent, committed };
        self.bytes_behind = if sent >= committed {
            0
        } else {
            self.bytes_behind + bytes
        };
        if self.bytes_behind <= SHORT_BYTES {
            self.from = place;
            self.burst = None;
            return;
        }
        match &mut self.burst {
            Some(burst) if burst.bytes < BURST_BYTES => burst.bytes += bytes,
            _ => {
                let gained = sent.get().saturating_sub(self.from.sent.get());
                let grown = committed.get().saturating_sub(self.from.committed.get());
                let pauses = gained >= 2 * grown;
                self.from = place;
                let began = now;
                self.burst = Some(Burst { began, bytes, pauses });
            }
        }
    }

    /// It has got a vote: publishers may wait for it.
    pub(super) fn hurry(&mut self) {
        *self = Self::default();
    }

    /// Whether the next request waits until those under way are answered.
    pub(super) fn has_sent_enough(&self) -> bool {
        self.burst
            .is_some_and(|burst| burst.pauses && burst.bytes >= BURST_BYTES)
    }

    /// All requests were answered.
    pub(super) fn answered(&mut self, now: Monotonic) {
        if let Some(burst) = self.burst.take_if(|burst| burst.pauses) {
            let pause = pause_after(now.since(burst.began));
            self.pause = Some(Box::pin(tokio::time::sleep(pause)));
        }
    }

    /// Ready when the next request may be sent.
    pub(super) fn poll_pause(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if let Some(pause) = &mut self.pause {
            std::task::ready!(pause.as_mut().poll(cx));
            self.pause = None;
        }
        Poll::Ready(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a request of half a burst is the last one before a pause.
    fn send(copying: &mut Copying, sent: u64, committed: u64) -> bool {
        let (sent, committed) = (LogIndex::new(sent), LogIndex::new(committed));
        copying.send(BURST_BYTES / 2, sent, committed, Monotonic::START);
        copying.has_sent_enough()
    }

    #[test]
    fn a_long_copy_goes_in_bursts_and_a_short_one_does_not() {
        let mut copying = Copying::default();
        let first = (1..).find(|sent| send(&mut copying, *sent, 1000));
        assert_eq!(first, Some(2 * (SHORT_BYTES / BURST_BYTES) as u64 + 2));
        assert!(!send(&mut copying, 1000, 1000), "level");
        assert!(!send(&mut copying, 1001, 1010), "a moment behind");
    }

    /// It grows while the copying pauses, and not within a burst.
    #[tokio::test]
    async fn a_log_that_grows_more_than_half_as_fast_is_copied_without_pauses() {
        for (growth, pauses) in [(9, true), (11, false)] {
            let mut copying = Copying::default();
            let mut committed = 100_000;
            let ends = (1..1000).filter(|request| {
                committed += if request % 2 == 0 { growth } else { 0 };
                let is_last = send(&mut copying, request * 10, committed);
                if is_last {
                    copying.answered(Monotonic::START);
                }
                is_last
            });
            // The first burst knows little.
            assert_eq!(ends.count() > 1, pauses, "{growth}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_pause_is_longer_than_the_burst_took() {
        let mut copying = Copying::default();
        (1..500).for_each(|sent| _ = send(&mut copying, sent, 1000));
        copying.answered(Monotonic::START + Duration::from_millis(20));
        let paused = std::future::poll_fn(|cx| copying.poll_pause(cx));
        let too_early = tokio::time::timeout(Duration::from_millis(59), paused).await;
        assert!(too_early.is_err());
        let paused = std::future::poll_fn(|cx| copying.poll_pause(cx));
        tokio::time::timeout(Duration::from_millis(2), paused).await.unwrap();
    }
}
