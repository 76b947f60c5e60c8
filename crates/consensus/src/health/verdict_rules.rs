//! A node's verdict on its own disk and links: a step machine without a clock.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::time::Duration;

use nsquorum_ids::NodeId;

use super::probation::Probation;
use super::report::DiskState;
use super::survey::Survey;
use super::verdict::{Sickness, Verdict};
use crate::membership::Membership;
use crate::replica_id::ReplicaId;

/// A majority must have been fast for so long before a node leaves its work to it. When a fault of all nodes ends, one
/// node is always the last to recover.
const OTHERS_FAST_FOR: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(super) struct VerdictRules {
    me: NodeId,
    others_fast_for: Duration,
    others_well_linked_for: Duration,
    /// Runs while the node is withdrawn.
    withdrawal: Probation,
    last_sickness: Option<Sickness>,
    slow_disk: Probation,
}

impl VerdictRules {
    pub(super) fn new(me: NodeId) -> Self {
        Self {
            me,
            others_fast_for: Duration::ZERO,
            others_well_linked_for: Duration::ZERO,
            withdrawal: Probation::default(),
            last_sickness: None,
            slow_disk: Probation::default(),
        }
    }

    /// `membership` is that of the metadata group, whose replicas have the numbers of their nodes.
    pub(super) fn look(&mut self, elapsed: Duration, survey: &Survey, membership: &Membership) -> Verdict {
        let is_majority =
            |nodes: &BTreeSet<NodeId>| membership.has_quorum(|replica| nodes.contains(&NodeId::new(replica.get())));
        let working = survey.working_nodes();
        let sickness = survey.sickness_of(self.me, &working);
        let has_slow_disk = survey.disk_of(self.me) >= DiskState::Slow;
        self.last_sickness = sickness.or(self.last_sickness);

        let mut others = working;
        others.retain(|node| *node != self.me && membership.is_voter(ReplicaId::new(node.get())));
        if is_majority(&survey.fast_among(others.clone())) {
            self.others_fast_for += elapsed;
        } else {
            self.others_fast_for = Duration::ZERO;
        }
        let are_others_fast = self.others_fast_for >= OTHERS_FAST_FOR;
        if is_majority(&survey.well_linked_among(others.clone())) {
            self.others_well_linked_for += elapsed;
        } else {
            self.others_well_linked_for = Duration::ZERO;
        }
        // Behind a stuck link a node stores nothing on the others' disks, however fast its own is.
        let would_others_do_better = match sickness {
            Some(Sickness::Disk) => are_others_fast,
            Some(Sickness::Link) => self.others_well_linked_for >= OTHERS_FAST_FOR,
            None => false,
        };

        self.withdrawal.advance(elapsed, sickness.is_none() && !has_slow_disk);
        if would_others_do_better {
            self.withdrawal.begin();
        } else if !is_majority(&others) {
            self.withdrawal.cancel();
        }

        // Reads may be slow at whichever node leads. So a peer with that verdict does not count as faster.
        others.retain(|node| survey.verdict_of(*node) == Verdict::Fit);
        self.slow_disk.advance(elapsed, !has_slow_disk);
        if has_slow_disk && are_others_fast && is_majority(&others) {
            self.slow_disk.begin();
        }

        let is_withdrawn = self.withdrawal.is_running();
        match (sickness, self.last_sickness) {
            (Some(sickness), _) if is_withdrawn => Verdict::Out(sickness),
            (Some(sickness), _) => Verdict::Sick(sickness),
            (None, Some(last)) if is_withdrawn => Verdict::Recovering(last),
            (None, _) if self.slow_disk.is_running() => Verdict::SlowDisk,
            (None, _) => Verdict::Fit,
        }
    }
}
