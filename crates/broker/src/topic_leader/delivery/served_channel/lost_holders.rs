//! Consumers that have lost an unfinished message without saying so. Their handlers may still run, publish the message
//! again, and finish it.
//!
//! A leader refuses the duplicates of those that it knows. It cannot know all from before its term, so it lets a
//! duplicate of such a message cancel one `FIN`.

use std::collections::BTreeMap;
use std::net::IpAddr;

use nsquorum_topic::{Channel, LogTime, Seq, SeqRange, SeqSet};

/// After this time such a handler is taken for dead, so that it keeps no producer out for hours.
const RUNS_ON_MS: u32 = 15 * 60 * 1000;

#[derive(Clone, Copy, Debug)]
struct Handler {
    /// `None` if it is not known.
    machine: Option<IpAddr>,
    runs_until: LogTime,
}

#[derive(Debug)]
pub(in crate::topic_leader) struct LostHolders {
    /// At most one for each machine.
    handlers: BTreeMap<Seq, Vec<Handler>>,
    /// Messages of which a handler may run that this leader does not know. A `FIN` names no delivery, so that handler's
    /// can end a later one on the same connection.
    with_unknown_handlers: SeqSet,
}

impl LostHolders {
    /// Whatever has come back under an earlier leader may have timed out. A view's timeouts are not even logged.
    pub(super) fn new(channel: &Channel) -> Self {
        let mut with_unknown_handlers = channel.as_view().map(|dead| dead.numbers().clone()).unwrap_or_default();
        for (seq, _) in channel.exceptions() {
            with_unknown_handlers.add(seq);
        }
        Self {
            handlers: BTreeMap::new(),
            with_unknown_handlers,
        }
    }

    pub(in crate::topic_leader) fn add(&mut self, seq: Seq, machine: Option<IpAddr>, now: LogTime) {
        let handlers = self.handlers.entry(seq).or_default();
        handlers.retain(|handler| handler.machine != machine && now < handler.runs_until);
        let runs_until = now.plus_ms(RUNS_ON_MS);
        handlers.push(Handler { machine, runs_until });
    }

    /// Whether a known handler of the message may still run on `machine`. `None` stands for any machine.
    pub(super) fn may_run_on(&self, seq: Seq, machine: Option<IpAddr>, now: LogTime) -> bool {
        let mut handlers = self.handlers.get(&seq).into_iter().flatten();
        handlers.any(|handler| now < handler.runs_until && may_be_same(handler.machine, machine))
    }

    pub(in crate::topic_leader) fn add_unknown(&mut self, seq: Seq) {
        self.with_unknown_handlers.add(seq);
    }

    /// True once for a message of which an unknown handler may run.
    pub(in crate::topic_leader) fn take_unknown(&mut self, seq: Seq) -> bool {
        self.with_unknown_handlers.remove(seq)
    }

    /// Messages also leave without a finish, as dead letters or by a seek. Those go when the floor passes them.
    pub(in crate::topic_leader) fn finished(&mut self, ranges: &[SeqRange], channel: &Channel) {
        self.forget_below(channel.floor());
        for range in ranges {
            let handlers = self.handlers.extract_if(range.first()..=range.last(), |_, _| true);
            handlers.for_each(drop);
            self.with_unknown_handlers.remove_range(*range);
        }
    }

    pub(super) fn forget_below(&mut self, end: Seq) {
        self.handlers.extract_if(..end, |_, _| true).for_each(drop);
        self.with_unknown_handlers.remove_below(end);
    }
}

/// An unknown machine may be any.
pub(super) fn may_be_same(one: Option<IpAddr>, other: Option<IpAddr>) -> bool {
    one.zip(other).is_none_or(|(one, other)| one == other)
}
