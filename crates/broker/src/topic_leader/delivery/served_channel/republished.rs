//! Unfinished messages of a channel whose duplicates were dropped after a delivery.
//!
//! A consumer may have retried by that publish, and finishes the message next. Duplicates wait for a delivery that is
//! in flight. So the finish does not count if it is, or may be, of a delivery that had ended.

use std::collections::BTreeMap;

use nsquorum_topic::{Channel, Seq, SeqRange, SeqSet, TopicState};

use super::ConsumerId;

#[derive(Debug)]
pub(in crate::topic_leader) struct Republished {
    numbers: SeqSet,
    /// The connection at which an unfinished message has last timed out. A `FIN` names no delivery, so one from there
    /// may be meant for an earlier delivery than the one that it ends.
    timed_out_at: BTreeMap<Seq, ConsumerId>,
    /// An earlier leader may have delivered any message below this one.
    inherited_end: Seq,
}

impl Republished {
    /// The log does not say which duplicates were dropped, so every message that has come back counts.
    pub(super) fn new(channel: &Channel, state: &TopicState) -> Self {
        let mut numbers = SeqSet::default();
        if state.settings().dedup_key().is_some() {
            for (seq, _) in channel.exceptions() {
                numbers.add(seq);
            }
        }
        Self {
            numbers,
            timed_out_at: BTreeMap::new(),
            inherited_end: state.readable_end(),
        }
    }

    /// `is_read` says whether this leader may have delivered the message.
    pub(super) fn add(&mut self, seq: Seq, is_read: bool) {
        if is_read || seq < self.inherited_end {
            self.numbers.add(seq);
        }
    }

    pub(in crate::topic_leader) fn contains(&self, seq: Seq) -> bool {
        self.numbers.contains(seq)
    }

    pub(in crate::topic_leader) fn note_timeout(&mut self, seq: Seq, connection: ConsumerId) {
        self.timed_out_at.insert(seq, connection);
    }

    /// Whether this connection's `FIN` does not count. A duplicate cancels only one, so a later success does.
    pub(in crate::topic_leader) fn cancels_fin(&mut self, seq: Seq, connection: ConsumerId) -> bool {
        let cancels = self.contains(seq) && self.timed_out_at.get(&seq) == Some(&connection);
        if cancels {
            self.numbers.remove_range(SeqRange::single(seq));
        }
        cancels
    }

    /// Messages also leave without a finish, as dead letters or by a seek. Those go when the floor passes them.
    pub(in crate::topic_leader) fn finished(&mut self, ranges: &[SeqRange], channel: &Channel) {
        self.forget_below(channel.floor());
        for range in ranges {
            self.numbers.remove_range(*range);
            let timed_out = self.timed_out_at.extract_if(range.first()..=range.last(), |_, _| true);
            timed_out.for_each(drop);
        }
    }

    pub(super) fn forget_below(&mut self, end: Seq) {
        self.numbers.remove_below(end);
        self.timed_out_at.extract_if(..end, |_, _| true).for_each(drop);
    }
}
