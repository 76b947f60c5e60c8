//! Consumers that have lost an unfinished message without saying so. Their handlers may still run, publish the message
//! again, and finish it.

use std::collections::BTreeMap;
use std::net::IpAddr;

use nsquorum_ids::NodeId;
use nsquorum_topic::{Channel, LogTime, Seq, SeqRange, TopicState};

/// After this time such a handler is taken for dead, so that it keeps no producer out for hours.
const RUNS_ON_MS: u32 = 15 * 60 * 1000;

#[derive(Clone, Copy, Debug)]
struct Handler {
    /// `None` if it is not known, or if there are several.
    machine: Option<IpAddr>,
    runs_until: LogTime,
}

#[derive(Debug, Default)]
pub(in crate::topic_leader) struct LostHolders {
    handlers: BTreeMap<Seq, Handler>,
    /// The node whose next `FIN` of a message does not count: a duplicate has got `OK` without waiting for it.
    void_fins: BTreeMap<Seq, Option<NodeId>>,
}

impl LostHolders {
    /// Knows the timeouts under earlier leaders from the log.
    pub(super) fn new(channel: &Channel, state: &TopicState) -> Self {
        let mut holders = Self::default();
        for (seq, _) in channel.exceptions().filter(|(_, exception)| exception.is_suspect) {
            holders.add(seq, None, state.time());
        }
        holders
    }

    pub(in crate::topic_leader) fn add(&mut self, seq: Seq, machine: Option<IpAddr>, now: LogTime) {
        let is_only_machine = self.handlers.get(&seq).is_none_or(|earlier| earlier.machine == machine);
        let handler = Handler {
            machine: if is_only_machine { machine } else { None },
            runs_until: now.plus_ms(RUNS_ON_MS),
        };
        self.handlers.insert(seq, handler);
    }

    /// Whether a handler of the message may still run on `machine`. `None` stands for any machine.
    pub(super) fn may_run_on(&self, seq: Seq, machine: Option<IpAddr>, now: LogTime) -> bool {
        let handler = self.handlers.get(&seq);
        handler.is_some_and(|handler| now < handler.runs_until && may_be_same(handler.machine, machine))
    }

    pub(in crate::topic_leader) fn void_next_fin(&mut self, seq: Seq, node: Option<NodeId>) {
        self.void_fins.insert(seq, node);
    }

    /// Whether this `FIN` is void. The one after it counts.
    pub(in crate::topic_leader) fn take_void_fin(&mut self, seq: Seq, node: Option<NodeId>) -> bool {
        self.void_fins.get(&seq) == Some(&node) && self.void_fins.remove(&seq).is_some()
    }

    /// Messages also leave without a finish, as dead letters or by a seek. Those go when the floor passes them.
    pub(in crate::topic_leader) fn finished(&mut self, ranges: &[SeqRange], channel: &Channel) {
        self.forget_below(channel.floor());
        for range in ranges {
            let numbers = range.first()..=range.last();
            self.handlers.extract_if(numbers.clone(), |_, _| true).for_each(drop);
            self.void_fins.extract_if(numbers, |_, _| true).for_each(drop);
        }
    }

    pub(super) fn forget_below(&mut self, end: Seq) {
        self.handlers.extract_if(..end, |_, _| true).for_each(drop);
        self.void_fins.extract_if(..end, |_, _| true).for_each(drop);
    }
}

/// An unknown machine may be any.
pub(super) fn may_be_same(one: Option<IpAddr>, other: Option<IpAddr>) -> bool {
    one.zip(other).is_none_or(|(one, other)| one == other)
}
