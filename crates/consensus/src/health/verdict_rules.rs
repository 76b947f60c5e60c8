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
use crate::replicas::membership::Membership;
use crate::replicas::replica_id::ReplicaId;

/// A majority must have been fast for so long before a node leaves its work to it. When a fault of all nodes ends, one
/// node is always the last to recover.
const OTHERS_FAST_FOR: Duration = Duration::from_secs(3);
/// If the others have a milder form of its fault, a node waits so long before it leaves its work to them. With a fault
/// that all nodes share, the others get stuck too within this time.
const SICK_ALONE_FOR: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct VerdictRules {
    me: NodeId,
    others_fast_for: Duration,
    others_not_slow_for: Duration,
    others_well_linked_for: Duration,
    /// For how long this node has been sick beside a majority that is not stuck.
    sick_alone_for: Duration,
    has_dead_link: bool,
    /// Runs while the node is withdrawn.
    withdrawal: Probation,
    last_sickness: Option<Sickness>,
    slow_disk: Probation,
}

impl VerdictRules {
    pub(super) fn new(me: NodeId) -> Self {
        Self { me, ..Self::default() }
    }

    pub(super) const fn set_dead_link(&mut self, has_dead_link: bool) {
        self.has_dead_link = has_dead_link;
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
        let lasting = |so_far: Duration, holds: bool| if holds { so_far + elapsed } else { Duration::ZERO };
        let mut not_slow = others.clone();
        not_slow.retain(|node| survey.disk_of(*node) < DiskState::Slow);
        let well_linked = survey.well_linked_among(others.clone());
        self.others_fast_for = lasting(self.others_fast_for, is_majority(&survey.fast_among(others.clone())));
        self.others_not_slow_for = lasting(self.others_not_slow_for, is_majority(&not_slow));
        self.others_well_linked_for = lasting(self.others_well_linked_for, is_majority(&well_linked));
        // Among equally narrow links, traffic decides which ones are stuck, and it would follow the next leader.
        let is_stuck_for_good = survey.disk_of(self.me) == DiskState::Stuck || sickness.is_some() && self.has_dead_link;
        self.sick_alone_for = lasting(self.sick_alone_for, is_stuck_for_good && is_majority(&others));
        let are_others_fast = self.others_fast_for >= OTHERS_FAST_FOR;
        let others_without_this_fault_for = match sickness {
            Some(Sickness::Disk) => self.others_not_slow_for,
            Some(Sickness::Link) => self.others_well_linked_for,
            None => Duration::ZERO,
        };
        let would_others_do_better =
            others_without_this_fault_for >= OTHERS_FAST_FOR || self.sick_alone_for >= SICK_ALONE_FOR;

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
