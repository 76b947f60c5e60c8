//! A channel's way through the log: the next number to read, and what is passed over.

use std::collections::VecDeque;

use nsquorum_topic::{Channel, MessageView, Seq, SeqSet, TopicState};

use crate::limits::read_cache::{Cached, ReadCache};
use crate::topic_leader::delivery::published_deferrals::PublishedDeferrals;
use crate::topic_leader::reads::{LogPosition, ReadAhead, ReadPosition, Window};

#[derive(Debug)]
pub(super) struct Unread {
    next: Seq,
    /// Below it numbers may be finished already: this leader did not deliver them itself.
    horizon: Seq,
    /// Numbers at or above `next` that are [set aside](super::set_aside::SetAside), or held by consumers already.
    elsewhere: SeqSet,
    /// Messages that were published with a delay, and were not due when reading came to them. An ephemeral channel has
    /// them here from the beginning, so that they are not dropped.
    deferred: SeqSet,
    /// How many messages of the topic had become due when `deferred` was last looked through.
    due_seen: Option<u64>,
    backlog: Cached<Backlog>,
    is_reading: bool,
}

/// What the last read of the log has brought.
#[derive(Debug, Default)]
struct Backlog {
    read: VecDeque<ReadAhead>,
    /// Where it stopped.
    resume: Option<ReadPosition>,
}

impl Backlog {
    fn message(&mut self, seq: Seq) -> Option<MessageView> {
        while self.read.front().is_some_and(|read| read.end() <= seq) {
            self.read.pop_front();
        }
        self.read.front()?.message(seq)
    }
}

impl Unread {
    /// Begins at `next`; what lies below `horizon` may be finished.
    pub(super) fn new(next: Seq, horizon: Seq) -> Self {
        Self {
            next,
            horizon,
            elsewhere: SeqSet::default(),
            deferred: SeqSet::default(),
            due_seen: None,
            backlog: Cached::default(),
            is_reading: false,
        }
    }

    pub(super) const fn next(&self) -> Seq {
        self.next
    }

    /// Marks messages as ones that do not come by reading.
    pub(super) fn set_aside(&mut self, numbers: &SeqSet) {
        self.elsewhere.append(numbers);
    }

    /// A message that was read is not due. [`take_due`](Self::take_due) brings it again.
    pub(super) fn note_deferred(&mut self, seq: Seq) {
        self.deferred.add(seq);
    }

    /// Whether a message waited here for its time. It does not any more.
    pub(super) fn take_deferred(&mut self, seq: Seq) -> bool {
        self.deferred.remove(seq)
    }

    /// Moves past finished numbers, and no others: an ordered channel needs the key of every unfinished message.
    pub(super) fn skip_finished(&mut self, state: &TopicState, channel: &Channel) {
        if channel.is_finished(self.next) {
            self.next = channel
                .next_unfinished(self.next)
                .min(state.readable_end())
                .max(self.next);
        }
    }

    /// What was set aside has been delivered. Reading that has not been there still has to skip it.
    pub(super) fn delivered(&mut self, seq: Seq) {
        if seq < self.next {
            self.elsewhere.remove(seq);
        }
    }

    /// A consumer has a message already. False if it does not wait here.
    pub(super) fn take_away(&mut self, seq: Seq) -> bool {
        let was_deferred = self.deferred.remove(seq);
        if seq < self.next {
            return was_deferred;
        }
        self.elsewhere.add(seq)
    }

    /// The channel was emptied up to `up_to`.
    pub(super) fn empty(&mut self, up_to: Seq) {
        self.next = self.next.max(up_to);
        self.elsewhere.remove_below(up_to);
        self.deferred.remove_below(up_to);
        self.drop_backlog();
    }

    pub(super) fn raise_horizon(&mut self, next_seq: Seq) {
        self.horizon = next_seq;
    }

    /// Whether the next number lies below one that is finished already. Delivering such messages makes the state
    /// smaller. After a change of leaders nothing else may: what the last leader had in flight is unread then.
    pub(super) fn fills_holes(&self, channel: &Channel) -> bool {
        channel.finished_above_floor_last().is_some_and(|last| self.next < last)
    }

    /// Moves past numbers that are finished, that come another way, or that are not due.
    pub(super) fn skip(&mut self, state: &TopicState, channel: &Channel, deferrals: &PublishedDeferrals) {
        while self.next < state.readable_end() && self.skips(self.next, channel, deferrals) {
            self.next = self.next.next();
            if self.next < self.horizon {
                // There may be millions of finished ones in a row.
                self.next = channel.next_unfinished(self.next).min(self.horizon).max(self.next);
            }
        }
        if self.elsewhere.first().is_some_and(|first| first < self.next) {
            self.elsewhere.remove_below(self.next);
        }
    }

    fn skips(&mut self, seq: Seq, channel: &Channel, deferrals: &PublishedDeferrals) -> bool {
        if self.elsewhere.remove(seq) || seq < self.horizon && channel.is_finished(seq) {
            return true;
        }
        let is_deferred = deferrals.waiting().contains(seq);
        if is_deferred {
            self.deferred.add(seq);
        }
        is_deferred || self.deferred.contains(seq)
    }

    // === deferred messages ===

    /// Reading will not bring these messages.
    pub(super) fn defer(&mut self, mut numbers: SeqSet) {
        numbers.remove_below(self.next);
        self.deferred.append(&numbers.split_off_missing(&self.elsewhere));
    }

    /// Takes the messages that have become due since reading came to them.
    pub(super) fn take_due(&mut self, deferrals: &PublishedDeferrals) -> SeqSet {
        let count = deferrals.released_count();
        let seen = self.due_seen.replace(count);
        let mut due = SeqSet::default();
        if self.deferred.is_empty() || seen == Some(count) {
            return due;
        }
        if let Some(recent) = seen.and_then(|seen| deferrals.due_since(seen)) {
            recent
                .filter(|seq| self.deferred.remove(*seq))
                .for_each(|seq| _ = due.add(seq));
        } else {
            due = self.deferred.split_off_missing(deferrals.waiting());
        }
        if due.last().is_some_and(|last| last >= self.next) {
            let ahead = due.iter().filter(|seq| *seq >= self.next);
            ahead.for_each(|seq| _ = self.elsewhere.add(seq));
        }
        due
    }

    /// How many messages wait for their time, whether reading has come to them or not.
    pub(super) fn deferred_count(&self, channel: &Channel, deferrals: &PublishedDeferrals) -> u64 {
        let waiting = deferrals.waiting();
        let (Some(first), Some(last)) = (waiting.first(), waiting.last()) else {
            return 0;
        };
        if self.next <= first && self.elsewhere.is_empty() {
            return channel.unfinished_among(waiting);
        }
        let mut of_channel = self.deferred.clone();
        // Those are due, and will be taken when a consumer has room.
        of_channel.split_off_missing(waiting);
        if self.next <= last {
            let mut ahead = waiting.clone();
            ahead.remove_below(self.next);
            of_channel.append(&ahead.split_off_missing(&self.elsewhere));
        }
        channel.unfinished_among(&of_channel)
    }

    // === what is passed over ===

    /// Passes over the oldest messages until no more than `depth_max` are left. Returns them, at most `count_max`; the
    /// caller finishes them in the log.
    pub(super) fn overflow(
        &mut self,
        depth_max: u64,
        count_max: usize,
        state: &TopicState,
        channel: &Channel,
        deferrals: &PublishedDeferrals,
    ) -> Vec<Seq> {
        let (from, end) = (self.next, state.readable_end());
        if end.get().saturating_sub(from.get()) <= depth_max {
            return Vec::new();
        }
        let unfinished = |from: Seq, end| channel.unfinished_below(end) - channel.unfinished_below(from.min(end));
        let mut others = self.deferred.clone();
        others.remove_below(from);
        others.append(&self.elsewhere);
        let unread = unfinished(from, end).saturating_sub(channel.unfinished_among(&others));
        let mut dropped = Vec::new();
        while (dropped.len() as u64) < unread.saturating_sub(depth_max).min(count_max as u64) && self.next < end {
            let seq = self.next;
            let is_over = self.skips(seq, channel, deferrals);
            self.next = seq.next();
            if !is_over {
                dropped.push(seq);
            }
        }
        dropped
    }

    // === reading ===

    pub(super) fn read(&mut self, state: &TopicState, window: &Window) -> Read {
        if self.next >= state.readable_end() {
            return Read::Nothing;
        }
        if let Some(message) = self.message(window) {
            self.next = self.next.next();
            return Read::Message(message);
        }
        if self.is_reading {
            return Read::Nothing;
        }
        self.is_reading = true;
        let place = LogPosition::of(self.next, state);
        let LogPosition::Original(point) = place else {
            return Read::FromLog(place);
        };
        // What lies before the point may be purged, and reading may have skipped far beyond where it stopped.
        let resume = self.backlog.with(|backlog| backlog.resume).flatten();
        let resume = resume.filter(|resume| resume.index > point.index);
        Read::FromLog(LogPosition::Original(resume.unwrap_or(point)))
    }

    fn message(&mut self, window: &Window) -> Option<MessageView> {
        let seq = self.next;
        if window.first().is_some_and(|first| first <= seq) {
            self.drop_backlog();
            return window.message(seq);
        }
        self.backlog.with(|backlog| backlog.message(seq))?
    }

    pub(super) fn read_done(&mut self, read: Vec<ReadAhead>, resume: Option<ReadPosition>, cache: &ReadCache) {
        self.is_reading = false;
        self.drop_backlog();
        let (bytes, read) = (read.iter().map(ReadAhead::bytes).sum(), read.into());
        self.backlog = cache.insert(Backlog { read, resume }, bytes);
    }

    pub(super) fn read_failed(&mut self) {
        self.is_reading = false;
        self.drop_backlog();
    }

    /// Goes on at the next place behind `seq` where reading can begin.
    pub(super) fn leave_out(&mut self, seq: Seq, state: &TopicState, window: &Window) {
        let points = state.points.iter().map(|point| point.next_seq);
        let parts = state.retained.iter().map(|part| part.range.last().next());
        let places = points.filter(|next| *next >= state.original_from()).chain(parts);
        let next = places.chain(window.first()).filter(|next| *next > seq).min();
        self.next = next.unwrap_or_else(|| state.next_seq());
    }

    fn drop_backlog(&mut self) {
        self.backlog = Cached::default();
    }
}

/// What reading has come to.
#[derive(Debug)]
pub(super) enum Read {
    Message(MessageView),
    /// The log has to be read first, from here on.
    FromLog(LogPosition),
    /// Everything that may be read was read, or a read is under way.
    Nothing,
}
