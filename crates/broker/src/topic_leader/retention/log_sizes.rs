//! How much log there is before a message, and how much of that the messages take.

use std::collections::VecDeque;

use nsquorum_ids::LogIndex;
use nsquorum_storage::Entry;
use nsquorum_topic::batch::MESSAGE_ROW_BYTES;
use nsquorum_topic::{BatchView, INDEX_POINT_BYTES, Seq, TopicState};

/// An entry, and the log before it.
#[derive(Clone, Copy, Debug)]
struct Mark {
    index: LogIndex,
    /// Its first message, or the one that comes next if it has none.
    first: Seq,
    before: LogBytes,
}

/// Bytes of some entries, and of the new messages in them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct LogBytes {
    pub(in crate::topic_leader) all: u64,
    pub(in crate::topic_leader) messages: u64,
}

impl LogBytes {
    pub(in crate::topic_leader) fn of(entry: &Entry, batch: &BatchView) -> Self {
        let rows = u64::from(batch.header().count) * MESSAGE_ROW_BYTES as u64;
        Self {
            all: entry.encoded_len() as u64,
            messages: rows + u64::from(batch.body_bytes()),
        }
    }
}

/// The log that a topic needs, from [`TopicState::purge_index`] on. Exact but for one mark where this leader applied
/// it. What was there before may be longer.
#[derive(Debug, Default)]
pub(super) struct LogSizes {
    /// Indexes, numbers and bytes ascend.
    marks: VecDeque<Mark>,
    total: LogBytes,
    bytes_between: u64,
}

impl LogSizes {
    /// With a mark about every `bytes_between` bytes.
    pub(in crate::topic_leader) fn new(state: &TopicState, bytes_between: u64) -> Self {
        let mut sizes = Self {
            bytes_between,
            ..Self::default()
        };
        let mut again: Vec<_> = state.retained.iter().map(|part| (part.index, part.bytes)).collect();
        again.sort_unstable();
        let mut again = again.into_iter().peekable();
        let mut first = state.stored_floor();
        for point in state.points.iter() {
            while let Some((index, all)) = again.next_if(|(index, _)| *index < point.index) {
                sizes.add(index, first, LogBytes { all, messages: 0 });
            }
            first = first.max(point.next_seq);
            let behind = state
                .points
                .after(point.next_seq)
                .and_then(|next| state.points.bytes_from(next));
            let all = state
                .points
                .bytes_from(point)
                .map_or(INDEX_POINT_BYTES, |bytes| bytes.saturating_sub(behind.unwrap_or(0)));
            sizes.add(point.index, first, LogBytes { all, messages: all });
        }
        for (index, all) in again {
            sizes.add(index, state.next_seq(), LogBytes { all, messages: 0 });
        }
        if let Some((index, _)) = state.applied() {
            sizes.add(index.next(), state.next_seq(), LogBytes::default());
        }
        sizes
    }

    /// An entry was applied, whose first message is, or would be, `first`.
    pub(in crate::topic_leader) fn add(&mut self, index: LogIndex, first: Seq, bytes: LogBytes) {
        let before = self.total;
        let last = self.marks.back();
        if last.is_none_or(|last| before.all - last.before.all >= self.bytes_between) {
            self.marks.push_back(Mark { index, first, before });
        }
        self.total.all += bytes.all;
        self.total.messages += bytes.messages;
    }

    /// The log before an entry is not needed any more.
    pub(super) fn forget_before(&mut self, index: LogIndex) {
        while self.marks.get(1).is_some_and(|second| second.index <= index) {
            self.marks.pop_front();
        }
    }

    /// Bytes of the whole log.
    pub(in crate::topic_leader) fn total(&self) -> u64 {
        self.marks.front().map_or(0, |first| self.total.all - first.before.all)
    }

    /// The log before a message.
    pub(in crate::topic_leader) fn before(&self, seq: Seq) -> LogBytes {
        let place = self.marks.partition_point(|mark| mark.first <= seq);
        let mark = place.checked_sub(1).and_then(|place| self.marks.get(place));
        let (Some(mark), Some(first)) = (mark, self.marks.front()) else {
            return LogBytes::default();
        };
        LogBytes {
            all: mark.before.all - first.before.all,
            messages: mark.before.messages - first.before.messages,
        }
    }

    /// The highest known number that has at least so many bytes of log from it on.
    pub(super) fn with_bytes_behind(&self, bytes: u64) -> Option<Seq> {
        let place = self
            .marks
            .partition_point(|mark| self.total.all - mark.before.all >= bytes);
        let mark = self.marks.get(place.checked_sub(1)?)?;
        Some(mark.first)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_known_to_within_a_mark() {
        let mut sizes = LogSizes::new(&TopicState::new(Seq::new(0)), 100);
        assert_eq!((sizes.total(), sizes.with_bytes_behind(1)), (0, None));
        let bytes = LogBytes { all: 50, messages: 40 };
        for entry in 0..50 {
            sizes.add(LogIndex::new(entry), Seq::new(1 + 10 * entry), bytes);
        }
        assert_eq!(sizes.total(), 2_500);
        assert_eq!(sizes.with_bytes_behind(500), Some(Seq::new(401)));
        for seq in [401, 415] {
            let expected = LogBytes {
                all: 2_000,
                messages: 1_600,
            };
            assert_eq!(sizes.before(Seq::new(seq)), expected);
        }
        sizes.forget_before(LogIndex::new(41));
        assert_eq!((sizes.total(), sizes.before(Seq::new(450)).all), (500, 200));
        assert_eq!(sizes.with_bytes_behind(501), None);
        assert_eq!(sizes.before(Seq::new(3)), LogBytes::default());
    }
}
