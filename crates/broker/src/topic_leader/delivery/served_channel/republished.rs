//! Unfinished messages of a channel whose duplicates were dropped after a delivery.
//!
//! A consumer may have retried by that publish, and finishes the message next. A duplicate waits for a delivery that
//! its leader knows to be in flight. So the finish of any other delivery does not count.

use std::collections::BTreeMap;

use nsquorum_ids::Term;
use nsquorum_topic::{Channel, Seq, SeqRange, SeqSet, TopicState};

use super::ConsumerId;

#[derive(Debug)]
pub(in crate::topic_leader) struct Republished {
    numbers: SeqSet,
    /// The connection whose `FIN` of a message may be of such a delivery. The message has timed out there before, and
    /// a `FIN` names no delivery. Or a leader did not know that the connection held it.
    doubted: BTreeMap<Seq, ConsumerId>,
    /// The last earlier leader that has dropped a duplicate. It may not have known the deliveries of leaders before it.
    pub(in crate::topic_leader) inherited_term: Term,
}

impl Republished {
    pub(super) fn new(channel: &Channel, state: &TopicState) -> Self {
        let mut numbers = state.queue.dropped_duplicates.originals().clone();
        numbers.remove_below(channel.floor());
        Self {
            numbers,
            doubted: BTreeMap::new(),
            inherited_term: state.queue.dropped_duplicates.last_term(),
        }
    }

    pub(super) fn add(&mut self, seq: Seq) {
        self.numbers.add(seq);
    }

    pub(in crate::topic_leader) fn contains(&self, seq: Seq) -> bool {
        self.numbers.contains(seq)
    }

    pub(in crate::topic_leader) fn doubt(&mut self, seq: Seq, connection: ConsumerId) {
        self.doubted.insert(seq, connection);
    }

    /// Whether this connection's `FIN` does not count. A duplicate cancels only one, so a later success does.
    pub(in crate::topic_leader) fn cancels_fin(&mut self, seq: Seq, connection: ConsumerId) -> bool {
        self.doubted.get(&seq) == Some(&connection) && self.numbers.remove(seq)
    }

    /// Messages also leave without a finish, as dead letters or by a seek. Those go when the floor passes them.
    pub(in crate::topic_leader) fn finished(&mut self, ranges: &[SeqRange], channel: &Channel) {
        self.forget_below(channel.floor());
        for range in ranges {
            self.numbers.remove_range(*range);
            let doubted = self.doubted.extract_if(range.first()..=range.last(), |_, _| true);
            doubted.for_each(drop);
        }
    }

    pub(super) fn forget_below(&mut self, end: Seq) {
        self.numbers.remove_below(end);
        self.doubted.extract_if(..end, |_, _| true).for_each(drop);
    }
}
