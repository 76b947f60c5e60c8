//! Which old messages are still needed, and where those are that were written again.

use nsquorum_ids::LogIndex;

use super::step::Step;
use super::versions::VERSION_RETAINED;
use crate::log::retained::Place;
use crate::{Channel, Ending, IndexPoint, LogTime, RetainedMessage, Seq, SeqRange, SeqSet, TopicState};

impl TopicState {
    /// Finished messages that may become unfinished again. They are stored like unfinished ones.
    fn revivable(&self) -> [&SeqSet; 2] {
        [self.copies.numbers(), self.queue.given_up.numbers()]
    }

    /// No message below it is unfinished, or may become so again without a seek.
    pub fn stored_floor(&self) -> Seq {
        self.revivable()
            .into_iter()
            .filter_map(SeqSet::first)
            .fold(self.queue.purge_floor(), Seq::min)
    }

    /// The log needs no message below it.
    pub(super) fn log_floor(&self) -> Seq {
        self.stored_floor().min(self.kept_from())
    }

    /// The messages of a range that some channel still needs, or may need later.
    pub fn needed_within(&self, range: SeqRange) -> SeqSet {
        let mut needed = self.queue.unfinished_within(range);
        for revivable in self.revivable() {
            needed.append(&revivable.within(range));
        }
        needed
    }

    /// Why a channel is done with a message, as far as the state knows. `None` while the message is unfinished.
    pub fn ending_of(&self, channel: &Channel, seq: Seq) -> Option<Ending> {
        if !channel.is_finished(seq) {
            return None;
        }
        if self.queue.given_up.contains(channel.incarnation(), seq) {
            return Some(Ending::GivenUp);
        }
        // The marks of the others are gone with their log.
        let is_stored = seq >= self.original_from()
            || self.queue.next_findable(seq) == Some(seq)
            || self.copies.numbers().contains(seq);
        Some(if is_stored {
            channel.endings.of(seq)
        } else {
            Ending::Unknown
        })
    }

    /// The lowest number from which on messages are read where they were published.
    pub fn original_from(&self) -> Seq {
        self.log_floor().max(self.retained.end())
    }

    /// Where a reader begins for the oldest needed message that was not written again.
    pub fn first_needed_point(&self) -> Option<IndexPoint> {
        let first = self.original_from();
        if first < self.next_seq() {
            self.points.at(first)
        } else {
            None
        }
    }

    /// The first entry that a reader may still ask for, or the entry after the last applied one if there is nothing to
    /// read. Entries below it hold no message that is needed.
    pub fn purge_index(&self) -> LogIndex {
        let original = match self.points.at(self.original_from()) {
            Some(point) => point.index,
            None => self.applied.map_or(LogIndex::default(), |(index, _)| index.next()),
        };
        let retained = self.retained.first_index();
        retained.map_or(original, |retained| retained.min(original))
    }

    /// What counts for `max_bytes`: the log from the oldest unfinished, given-up or kept message on, and the messages
    /// that were written again.
    pub fn needed_bytes(&self) -> u64 {
        let original = self
            .first_needed_point()
            .and_then(|first| self.points.bytes_from(first));
        original.unwrap_or(0).saturating_add(self.retained.bytes())
    }

    /// The first number from `from` on that may have this timestamp or a later one.
    pub fn next_published_since(&self, from: Seq, time: LogTime) -> Option<Seq> {
        match from < self.original_from() {
            true => Some(from),
            false => self.points.first_published_since(from, time),
        }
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
        if range.last() >= self.queue.retainable_end() || range.first() > self.original_from() {
            return false;
        }
        let mut numbers = SeqSet::default();
        for message in messages {
            numbers.add(message.seq);
        }
        let lacks_some = |revivable: &SeqSet| revivable.count_common(&numbers) != revivable.count_in(range);
        if self.revivable().into_iter().any(lacks_some) || lacks_some(self.queue.unclaimed.backlog()) {
            return false;
        }
        let end = range.last().next();
        self.queue.channels.with_floor_below(end).all(|channel| {
            let needed = channel.unfinished_below(end) - channel.unfinished_below(range.first());
            needed == channel.unfinished_among(&numbers)
        })
    }

    /// The messages are read in the entry that is being applied from now on.
    pub(super) fn retain(&mut self, range: SeqRange, messages: &[RetainedMessage], step: &mut Step<'_>) {
        let index = step.position.index;
        let bytes = RetainedMessage::encoded_len(messages) as u64;
        self.retained.put(range, Place { index, bytes });
        let mut gone = SeqSet::from(range);
        for message in messages {
            gone.remove(message.seq);
        }
        self.queue.channels.forget_endings_of(&gone);
        step.version = step.version.max(VERSION_RETAINED);
    }
}
