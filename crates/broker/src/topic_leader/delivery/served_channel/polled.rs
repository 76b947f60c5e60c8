//! The leases of a channel's messages that were received over HTTP.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use nsquorum_environment::Monotonic;
use nsquorum_topic::{LogTime, PollId, Seq};

use crate::consuming::leases::{LeaseEvent, LeaseOutcome, LeaseTable};

/// What a poll asks for.
#[derive(Clone, Copy, Debug)]
pub(in crate::topic_leader) struct LeaseTerms {
    pub(in crate::topic_leader) poll: Option<PollId>,
    /// Of a parked poll.
    pub(in crate::topic_leader) request: Option<PollId>,
    pub(in crate::topic_leader) length: Duration,
    /// With all extensions.
    pub(in crate::topic_leader) length_max: Duration,
    /// When that is over, by the log clock.
    pub(in crate::topic_leader) latest_end: LogTime,
    pub(in crate::topic_leader) is_logged: bool,
}

/// What the leader knows of a lease beside its deadline.
#[derive(Debug)]
pub(in crate::topic_leader) struct Holding {
    /// A `client_id`.
    pub(in crate::topic_leader) holder: Arc<str>,
    pub(in crate::topic_leader) poll: Option<PollId>,
    /// The request that may abandon it.
    pub(in crate::topic_leader) request: Option<PollId>,
    pub(in crate::topic_leader) latest_end: LogTime,
    /// Whether the log has the lease, or is about to.
    pub(in crate::topic_leader) is_logged: bool,
    pub(super) stage: Stage,
}

/// What the leader knows of a lease's worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// It waits for the answer, and the lease's time does not run yet.
    Unanswered,
    /// It has not renewed the lease at this leader, and may never have got the message.
    Inherited,
    Working,
}

/// Bounded with the messages in flight.
#[derive(Debug, Default)]
pub(in crate::topic_leader) struct PolledLeases {
    pub(in crate::topic_leader) table: LeaseTable,
    /// The longest lease that was asked for since there was none.
    pub(in crate::topic_leader) longest: Duration,
    holdings: BTreeMap<Seq, Holding>,
    /// How many messages each `client_id` holds.
    counts: BTreeMap<Arc<str>, u64>,
    /// The messages that each named poll has received.
    by_poll: BTreeSet<(PollId, Seq)>,
}

impl PolledLeases {
    pub(super) fn add(&mut self, seq: Seq, holding: Holding, length: Duration) {
        self.longest = self.longest.max(length);
        *self.counts.entry(Arc::clone(&holding.holder)).or_default() += 1;
        self.by_poll.extend(holding.poll.map(|poll| (poll, seq)));
        self.holdings.insert(seq, holding);
    }

    /// All leases of a worker share one copy of its name.
    pub(super) fn shared_name(&self, name: &str) -> Arc<str> {
        match self.counts.get_key_value(name) {
            Some((known, _)) => Arc::clone(known),
            None => name.into(),
        }
    }

    pub(super) fn remove(&mut self, seq: Seq) {
        if let Some(holding) = self.holdings.remove(&seq)
            && let Entry::Occupied(mut count) = self.counts.entry(holding.holder)
        {
            if let Some(poll) = holding.poll {
                self.by_poll.remove(&(poll, seq));
            }
            // A lease that has run out has left the table already.
            _ = self.table.finish(seq);
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
            if self.holdings.is_empty() {
                self.longest = Duration::ZERO;
            }
        }
    }

    /// The poll is answered, and its worker counts from now on. A poll can be answered again.
    pub(in crate::topic_leader) fn answered(&mut self, seq: Seq, deadline: Monotonic) {
        let Some(holding) = self.holdings.get_mut(&seq) else {
            return;
        };
        if holding.stage == Stage::Unanswered {
            holding.stage = Stage::Working;
            _ = self.table.set_deadline(seq, deadline);
        } else {
            _ = self.table.extend(seq, deadline);
        }
    }

    /// The poll's node has until `deadline` to have it [answered](Self::answered).
    pub(in crate::topic_leader) fn reserve(&mut self, seq: Seq, deadline: Monotonic) {
        _ = self.table.set_deadline(seq, deadline);
    }

    /// The worker extends a lease, which `must_be_logged` from now on, or stays as it is. Returns its deadline.
    pub(in crate::topic_leader) fn renew(
        &mut self,
        seq: Seq,
        deadline: Monotonic,
        must_be_logged: bool,
    ) -> Option<Monotonic> {
        let holding = self.holdings.get_mut(&seq)?;
        holding.stage = Stage::Working;
        holding.is_logged |= must_be_logged;
        self.table.extend(seq, deadline).ok()
    }

    /// What becomes of the leases that have run out. One whose worker may not know of it costs no attempt.
    pub(in crate::topic_leader) fn expire(
        &mut self,
        now: Monotonic,
        last_lockout: Option<Monotonic>,
    ) -> Vec<LeaseEvent> {
        let mut events = self.table.expire_after_lockout(now, last_lockout);
        for event in &mut events {
            if self
                .holding(event.token.seq)
                .is_some_and(|holding| holding.stage != Stage::Working)
            {
                event.outcome = LeaseOutcome::Returned;
            }
        }
        events
    }

    pub(in crate::topic_leader) fn holding(&self, seq: Seq) -> Option<&Holding> {
        self.holdings.get(&seq)
    }

    /// The messages that a poll holds.
    pub(in crate::topic_leader) fn received_by(&self, poll: PollId) -> impl Iterator<Item = Seq> {
        let received = self.by_poll.range((poll, Seq::new(0))..=(poll, Seq::new(u64::MAX)));
        received.map(|(_, seq)| *seq)
    }

    /// The messages whose leases go into the log, or are not known to their workers.
    pub(super) fn logged_or_unanswered(&self) -> Vec<Seq> {
        let is_one = |holding: &Holding| holding.is_logged || holding.stage == Stage::Unanswered;
        let found = self.holdings.iter().filter(|(_, holding)| is_one(holding));
        found.map(|(seq, _)| *seq).collect()
    }

    pub(super) fn held_by(&self, name: &str) -> u64 {
        self.counts.get(name).copied().unwrap_or(0)
    }

    pub(in crate::topic_leader) fn holders(&self) -> impl Iterator<Item = &str> {
        self.counts.keys().map(Arc::as_ref)
    }
}
