//! Messages that do not come by reading on in the log: they came back, or are deferred.

use std::collections::BTreeMap;

use nsquorum_topic::{Attempts, Channel, LogTime, MessageView, Seq, SeqSet, TopicState};

use super::deferred::Deferred;
use super::fetched::{FetchRoom, FetchedMessages};
use super::waiting_sets::WaitingSets;
use crate::limits::read_cache::{Cached, ReadCache};
use crate::topic_leader::reads::Window;

/// Messages that are asked for at once. The reader returns those of about a mebibyte.
const FETCH_MAX: usize = 4096;

/// When fewer messages than this are at the tail, more come out of the [waiting sets](WaitingSets).
const TAIL_MIN: usize = 1024;
/// How many come at a time.
const TAIL_REFILL: usize = 4096;

/// A place at the tail: what waits there comes when reading has reached the number, in the order of its arrival.
pub(super) type TailPlace = (Seq, u64);

#[derive(Debug, Default)]
pub(super) struct SetAside {
    pub(super) deferred: Deferred,
    pub(super) sets: WaitingSets,
    /// Requeued, or deferred until a time that has come.
    at_tail: BTreeMap<TailPlace, (Seq, Attempts)>,
    /// Where each of those is.
    places: BTreeMap<Seq, TailPlace>,
    tail_count: u64,
    /// Given to a consumer that never saw them. They keep their place, before everything else.
    returned: BTreeMap<Seq, Attempts>,
    /// They wait for a consumer that holds nothing else.
    pub(super) lone: BTreeMap<Seq, Attempts>,
    /// Given-up messages that were redriven. They wait until no later message of their key is in flight.
    pub(super) overtaken: BTreeMap<Seq, Attempts>,
    /// Bodies of some of these messages that are not in the window.
    fetched: Cached<FetchedMessages>,
    /// As it was after the latest fetch.
    pub(super) fetch_room: FetchRoom,
    is_fetching: bool,
}

impl SetAside {
    pub(super) fn push_to_tail(&mut self, behind: Seq, seq: Seq, attempts: Attempts) {
        self.tail_count += 1;
        let place = (behind, self.tail_count);
        if let Some(before) = self.places.insert(seq, place) {
            self.at_tail.remove(&before);
        }
        self.at_tail.insert(place, (seq, attempts));
    }

    pub(super) fn give_back(&mut self, seq: Seq, attempts: Attempts) {
        self.returned.insert(seq, attempts);
    }

    pub(super) fn first_returned(&self) -> Option<(Seq, Attempts)> {
        self.returned.first_key_value().map(|(seq, attempts)| (*seq, *attempts))
    }

    pub(super) fn pop_returned(&mut self) {
        self.returned.pop_first();
    }

    /// What is first at the tail, which is at `tail`: the number that it waits behind, and its own. Where keys
    /// take turns the tail may never get short, so what is due joins it at once.
    pub(super) fn first_at_tail(&mut self, tail: Seq, takes_turns: bool) -> Option<(Seq, Seq, Attempts)> {
        if (takes_turns || self.at_tail.len() < TAIL_MIN) && self.sets.has_due() {
            let taken = self.sets.take_due(tail, TAIL_REFILL);
            for seq in taken.seqs {
                self.push_to_tail(taken.behind, seq, taken.attempts);
            }
        }
        let ((behind, _), (seq, attempts)) = self.at_tail.first_key_value()?;
        Some((*behind, *seq, *attempts))
    }

    pub(super) fn has_tail(&self) -> bool {
        !self.at_tail.is_empty()
    }

    pub(super) fn pop_from_tail(&mut self) {
        if let Some((_, (seq, _))) = self.at_tail.pop_first() {
            self.places.remove(&seq);
        }
    }

    /// Whether a message waits and could come at once.
    pub(super) fn is_ready(&self, seq: Seq) -> bool {
        self.returned.contains_key(&seq) || self.places.contains_key(&seq) || self.lone.contains_key(&seq)
    }

    /// Removes a message. False if it was not there.
    pub(super) fn remove(&mut self, seq: Seq) -> bool {
        self.take_fetched(seq);
        if let Some(place) = self.places.remove(&seq) {
            self.at_tail.remove(&place);
            return true;
        }
        self.returned.remove(&seq).is_some()
            || self.lone.remove(&seq).is_some()
            || self.overtaken.remove(&seq).is_some()
            || self.deferred.remove(seq)
            || self.sets.remove(seq)
    }

    pub(super) fn clear(&mut self) {
        self.deferred.clear();
        self.sets.clear();
        self.at_tail.clear();
        self.places.clear();
        self.returned.clear();
        self.lone.clear();
        self.overtaken.clear();
        self.fetched = Cached::default();
    }

    // === their bodies ===

    pub(super) fn message(&mut self, seq: Seq, window: &Window) -> Option<MessageView> {
        self.take_fetched(seq).or_else(|| window.message(seq))
    }

    fn take_fetched(&self, seq: Seq) -> Option<MessageView> {
        self.fetched.with(|fetched| fetched.take(seq))?
    }

    pub(super) fn forget_message(&mut self, seq: Seq) {
        self.take_fetched(seq);
    }

    /// The messages that are needed next and are not in memory, in the order in which they are needed. `None` while
    /// others are being fetched.
    pub(super) fn fetch(
        &mut self,
        channel: &Channel,
        window: &Window,
        is_reached: impl Fn(Seq) -> bool,
    ) -> Option<Vec<Seq>> {
        if self.is_fetching {
            return None;
        }
        self.is_fetching = true;
        let at_tail = self
            .at_tail
            .iter()
            .take_while(|((behind, _), _)| is_reached(*behind))
            .map(|(_, (seq, _))| seq);
        let missing = self
            .lone
            .keys()
            .take(1)
            .chain(self.returned.keys())
            .chain(at_tail)
            .copied()
            .filter(|seq| !channel.is_finished(*seq))
            .take(FETCH_MAX)
            .filter(|seq| self.lacks(*seq, window));
        Some(missing.collect())
    }

    /// Whether a message is not in memory.
    pub(super) fn lacks(&self, seq: Seq, window: &Window) -> bool {
        window.message(seq).is_none() && self.fetched.with(|fetched| fetched.contains(seq)) != Some(true)
    }

    pub(super) fn fetch_done(
        &mut self,
        messages: Vec<MessageView>,
        channel: &Channel,
        state: &TopicState,
        cache: &ReadCache,
    ) {
        self.is_fetching = false;
        let mut fetched = std::mem::take(&mut self.fetched)
            .with(std::mem::take)
            .unwrap_or_default();
        self.fetch_room = FetchRoom::of(channel, cache);
        fetched.make_room(self.fetch_room, channel, state);
        for message in messages {
            if !channel.is_finished(message.seq) {
                fetched.insert(message);
            }
        }
        let bytes = fetched.bytes();
        self.fetched = cache.insert(fetched, bytes);
    }

    pub(super) fn fetch_failed(&mut self) {
        self.is_fetching = false;
    }

    // === what is due ===

    pub(super) fn remember(&mut self, seq: Seq, attempts: Attempts, due: Option<LogTime>) {
        self.sets.add(seq, attempts, due);
    }

    /// Takes messages that became due after reading had gone past them.
    pub(super) fn add_due(&mut self, seqs: &SeqSet) {
        self.sets.add_due(seqs);
    }

    /// Moves what is due by `now` to the tail, which is at `tail`: at most `count_max` messages that are deferred one
    /// by one.
    pub(super) fn release_due(&mut self, now: LogTime, tail: Seq, count_max: usize) {
        self.sets.release_due(now);
        for _ in 0..count_max {
            let Some((seq, attempts)) = self.deferred.pop_due(now) else {
                return;
            };
            self.push_to_tail(tail, seq, attempts);
        }
    }

    /// When [`release_due`](Self::release_due) has something to do.
    pub(super) fn next_due(&self) -> Option<LogTime> {
        let times = [self.deferred.next_due(), self.sets.next_due()];
        times.into_iter().flatten().min()
    }

    /// Messages that came back and wait for their time.
    pub(super) fn deferred_count(&self, channel: &Channel) -> u64 {
        self.deferred.len() as u64 + self.sets.later_count(channel)
    }
}
