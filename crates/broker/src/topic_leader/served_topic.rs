//! The topic as its leader serves it: the leader's copy of the state, the newest entries, and the log clock.

use std::time::Duration;

use nsquorum_environment::Monotonic;
use nsquorum_ids::{LogIndex, Term};
use nsquorum_topic::{Channel, EntryPosition, LogTime, MedianTime, Seq, TopicState};

use super::reads::{FetchRequest, Fetcher, LogPart, ReaderJob, Window};

#[derive(Debug)]
pub(super) struct ServedTopic {
    pub(super) term: Term,
    /// This leader's own copy; it applies what the group applies.
    pub(super) state: Box<TopicState>,
    /// One past the last applied entry: readers stop there.
    pub(super) applied_end: LogIndex,
    pub(super) window: Window,
    /// When the leader last took a step. It stands for the present in calls that are given no time.
    pub(super) stepped_at: Monotonic,
    clock_start: LogTime,
    clock_started_at: Monotonic,
}

impl ServedTopic {
    /// The topic as the LeaderStart has left it, for which the wall clocks were read at `clocks_read_at`. Applying it
    /// may have taken a while. A log clock that lagged by that would let the next leader deliver what is deferred too
    /// early. The wall clocks cannot tell how long it was: those of more nodes may be known by now.
    pub(super) fn new(term: Term, state: Box<TopicState>, clocks_read_at: Monotonic, now: Monotonic) -> Self {
        let clock_start = state.time();
        Self {
            term,
            clock_start,
            clock_started_at: clocks_read_at,
            applied_end: state.applied().map_or(LogIndex::new(0), |(index, _)| index.next()),
            state,
            window: Window::default(),
            stepped_at: now,
        }
    }

    /// The log clock: never back, whatever the wall clock does.
    pub(super) fn clock(&self, now: Monotonic) -> LogTime {
        let elapsed = now.since(self.clock_started_at).as_nanos();
        let elapsed = u64::try_from(elapsed).unwrap_or(u64::MAX);
        LogTime::new(self.clock_start.get().saturating_add(elapsed)).max(self.state.time())
    }

    /// By how much the wall clocks were set since they were last compared with the log clock, either way.
    pub(super) fn clocks_set_by(&self, median: MedianTime, now: Monotonic) -> Duration {
        let shown = self.state.clock().shows_at(median);
        Duration::from_nanos(self.clock(now).get().abs_diff(shown.get()))
    }

    /// When the log clock will have reached `time`.
    pub(super) fn when(&self, time: LogTime) -> Monotonic {
        let ahead = time.get().saturating_sub(self.clock_start.get());
        self.clock_started_at + Duration::from_nanos(ahead)
    }

    /// The job that reads these messages from the log.
    pub(super) fn fetch(&self, fetcher: Fetcher, seqs: &[Seq]) -> ReaderJob {
        ReaderJob::Fetch(FetchRequest {
            term: self.term,
            fetcher,
            parts: LogPart::with(seqs, &self.state),
            end: self.applied_end,
        })
    }

    /// Moves the state over entries that say nothing to a topic (memberships): the group does not report them.
    pub(super) fn pass_others(&mut self, up_to: EntryPosition) {
        while let Some((index, _)) = self.state.applied()
            && index.next() < up_to.index
        {
            let other = EntryPosition {
                index: index.next(),
                term: up_to.term,
                encoded_bytes: 0,
            };
            self.state
                .apply_other(other)
                .expect("the next entry of a term that does not go back");
        }
    }

    /// Whether a channel may begin messages that it has not delivered yet, under a bound for what the numbers that are
    /// finished out of order take in the encoded state. (Requeued messages have a bound of their own, and index points
    /// of a long backlog do not count: only reading makes it shorter.)
    ///
    /// A channel within its share always may, so that one that nobody serves does not hold up the others; the topic
    /// stays below twice the bound.
    pub(super) fn has_room(&self, channel: &Channel, bytes_max: u64) -> bool {
        self.state.usage().out_of_order_bytes <= bytes_max
            || channel.out_of_order_bytes() <= bytes_max / self.state.channels().len() as u64
    }
}
