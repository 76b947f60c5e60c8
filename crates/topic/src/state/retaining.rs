//! Which old messages are still needed, and where those are that were written again.

use nsquorum_ids::LogIndex;

use super::TopicState;
use super::encoding::VERSION_RETAINED;
use crate::batch::RetainedMessage;
use crate::retained::{Place, RetainedPart};
use crate::{IndexPoint, Seq, SeqRange, SeqSet};

impl TopicState {
    /// Finished messages that may become unfinished again. They are stored like unfinished ones.
    fn revivable(&self) -> [&SeqSet; 2] {
        [self.copies.numbers(), self.given_up.numbers()]
    }

    /// No message below it is unfinished, or may become so again without a seek.
    pub fn stored_floor(&self) -> Seq {
        self.revivable()
            .into_iter()
            .filter_map(SeqSet::first)
            .fold(self.purge_floor(), Seq::min)
    }

    /// The log needs no message below it.
    pub(super) fn log_floor(&self) -> Seq {
        self.stored_floor().min(self.kept_from())
    }

    /// The messages of a range that some channel still needs, or may need later.
    pub fn needed_within(&self, range: SeqRange) -> SeqSet {
        let mut needed = self.unfinished_within(range);
        for revivable in self.revivable() {
            needed.append(&revivable.within(range));
        }
        needed
    }

    /// The messages of a range that some channel has not finished, or that the topic holds back.
    pub fn unfinished_within(&self, range: SeqRange) -> SeqSet {
        let mut needed = SeqSet::default();
        let end = self.readable_end();
        if let Some(reached) = SeqRange::until(range.first(), end.min(range.last().next())) {
            for channel in self.channels.with_floor_below(reached.last().next()) {
                needed.append(&channel.unfinished_within(reached));
            }
        }
        if let Some(held) = SeqRange::until(range.first().max(end), self.next_seq().min(range.last().next())) {
            needed.insert(held);
        }
        needed
    }

    /// Where a message is read that was written into the log again. All others are read from their
    /// [index point](TopicState::index_point) on.
    pub fn retained_at(&self, seq: Seq) -> Option<RetainedPart> {
        self.retained.at(seq)
    }

    /// Everything that was written into the log again and is still needed there.
    pub fn retained(&self) -> impl Iterator<Item = RetainedPart> + '_ {
        self.retained.iter()
    }

    /// What the messages take that were written into the log again and are still needed, at most: bytes.
    pub const fn retained_bytes(&self) -> u64 {
        self.retained.bytes()
    }

    /// The lowest number from which on messages are read where they were published.
    pub fn original_from(&self) -> Seq {
        self.log_floor().max(self.retained.end())
    }

    /// Where a reader begins for the oldest unfinished or kept message that was not written again.
    pub fn first_needed_point(&self) -> Option<IndexPoint> {
        let first = self.needed_floor().max(self.retained.end());
        if first < self.next_seq() {
            self.points.at(first)
        } else {
            None
        }
    }

    /// Only messages below it may be written again: kept ones stay where they were published.
    pub fn retainable_end(&self) -> Seq {
        self.readable_end().min(self.kept_from())
    }

    /// The messages that cannot be read if `purged` is the last purged entry, ascending. Some of them may be finished.
    pub fn unreadable_after_purge(&self, purged: LogIndex) -> Vec<SeqRange> {
        let retained = self.retained.iter().filter(|part| part.index <= purged);
        // Reading begins at an index point.
        let readable = self.points.iter().find(|point| point.index > purged);
        let end = readable.map_or(self.next_seq(), |point| point.next_seq);
        let original = SeqRange::until(self.original_from(), end);
        retained.map(|part| part.range).chain(original).collect()
    }

    /// Whether these are all messages of the range that are needed, and nothing is missing before it.
    pub(super) fn may_retain(&self, range: SeqRange, messages: &[RetainedMessage]) -> bool {
        if range.last() >= self.retainable_end() || range.first() > self.original_from() {
            return false;
        }
        let mut numbers = SeqSet::default();
        for message in messages {
            numbers.add(message.seq);
        }
        let lacks_some = |revivable: &SeqSet| revivable.count_common(&numbers) != revivable.count_in(range);
        if self.revivable().into_iter().any(lacks_some) {
            return false;
        }
        let end = range.last().next();
        self.channels.with_floor_below(end).all(|channel| {
            let needed = channel.unfinished_below(end) - channel.unfinished_below(range.first());
            needed == channel.unfinished_among(&numbers)
        })
    }

    /// The messages are read in the entry that is being applied from now on.
    pub(super) fn retain(&mut self, range: SeqRange, messages: &[RetainedMessage]) {
        let Some((index, _)) = self.applied else { return };
        let bytes = RetainedMessage::encoded_len(messages) as u64;
        let mut given_up_bytes = 0;
        if self.given_up.numbers().count_in(range) > 0 {
            let unfinished = self.unfinished_within(range);
            let others = Vec::from_iter(
                messages
                    .iter()
                    .filter(|message| unfinished.contains(message.seq))
                    .cloned(),
            );
            given_up_bytes = bytes - RetainedMessage::encoded_len(&others) as u64;
        }
        let place = Place {
            index,
            bytes,
            given_up_bytes,
        };
        self.retained.put(range, place);
        self.version = self.version.max(VERSION_RETAINED);
    }
}
