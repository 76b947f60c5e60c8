//! Which nodes can work together, by their reports: functions without state, network or clock.

use std::collections::{BTreeMap, BTreeSet};

use nsquorum_ids::NodeId;

use super::report::{DiskState, HealthReport};
use super::verdict::{Sickness, Verdict};

/// Less delay than this within 30 s is noise.
const DELAY_STEP_MS: u64 = 300;

/// The reports of the members that are not silent.
pub(super) struct Survey {
    reports: BTreeMap<NodeId, HealthReport>,
}

impl Survey {
    pub(super) const fn new(reports: BTreeMap<NodeId, HealthReport>) -> Self {
        Self { reports }
    }

    /// The nodes that have not withdrawn, whose disks work, and between which no link is stuck.
    ///
    /// Disks are judged first, because a node whose disk hangs cannot link with a peer that has restarted.
    pub(super) fn working_nodes(&self) -> BTreeSet<NodeId> {
        let mut nodes = BTreeSet::new();
        for (node, report) in &self.reports {
            if report.disk != DiskState::Stuck && !report.verdict.is_withdrawn() {
                nodes.insert(*node);
            }
        }
        self.drop_ends_of_bad_links(nodes, Self::is_stuck)
    }

    /// Those of the nodes whose disks and mutual links are fast.
    pub(super) fn fast_among(&self, mut nodes: BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        nodes.retain(|node| self.disk_of(*node) == DiskState::Fast);
        self.well_linked_among(nodes)
    }

    /// Those of the nodes whose mutual links are fast.
    pub(super) fn well_linked_among(&self, nodes: BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        self.drop_ends_of_bad_links(nodes, Self::is_doubtful)
    }

    /// What keeps a node from joining the `working` nodes.
    pub(super) fn sickness_of(&self, node: NodeId, working: &BTreeSet<NodeId>) -> Option<Sickness> {
        let has_stuck_link = working.iter().any(|other| self.is_stuck(node, *other));
        let disk = self.disk_of(node);
        // A slow disk misses the deadline of the handshake with a peer that has restarted.
        if disk == DiskState::Stuck || disk == DiskState::Slow && has_stuck_link {
            Some(Sickness::Disk)
        } else if has_stuck_link {
            Some(Sickness::Link)
        } else {
            None
        }
    }

    pub(super) fn disk_of(&self, node: NodeId) -> DiskState {
        self.reports
            .get(&node)
            .map_or(DiskState::Doubtful, |report| report.disk)
    }

    pub(super) fn verdict_of(&self, node: NodeId) -> Verdict {
        self.reports.get(&node).map_or(Verdict::Silent, |report| report.verdict)
    }

    fn is_stuck(&self, one: NodeId, other: NodeId) -> bool {
        let says_so = |from, to| {
            self.reports
                .get(&from)
                .is_some_and(|report| report.stuck_links.contains(&to))
        };
        says_so(one, other) || says_so(other, one)
    }

    fn is_doubtful(&self, one: NodeId, other: NodeId) -> bool {
        let says_so = |from, to| {
            self.reports
                .get(&from)
                .is_some_and(|report| report.doubtful_links.contains(&to))
        };
        says_so(one, other) || says_so(other, one)
    }

    /// The recent delays of a link in both directions, in steps of [`DELAY_STEP_MS`].
    fn delay_steps(&self, one: NodeId, other: NodeId) -> u64 {
        let millis = |from, to| self.reports.get(&from)?.link_delays_ms.get(&to).copied();
        millis(one, other)
            .unwrap_or(0)
            .saturating_add(millis(other, one).unwrap_or(0))
            / DELAY_STEP_MS
    }

    /// Drops the node with the most bad links until no such link is left. Of two equal ends it drops the one with the
    /// worse disk, then the one whose links had more delay, then the one with more doubtful links, then the one with
    /// the higher id.
    fn drop_ends_of_bad_links(
        &self,
        mut nodes: BTreeSet<NodeId>,
        is_bad: fn(&Self, NodeId, NodeId) -> bool,
    ) -> BTreeSet<NodeId> {
        loop {
            let bad_links = |node| nodes.iter().filter(|other| is_bad(self, node, **other)).count();
            let doubtful_links = |node| nodes.iter().filter(|other| self.is_doubtful(node, **other)).count();
            let delay = |node| nodes.iter().map(|other| self.delay_steps(node, *other)).sum::<u64>();
            let suspects = nodes.iter().copied().filter(|node| bad_links(*node) > 0);
            let worst = suspects.max_by_key(|&node| {
                (
                    bad_links(node),
                    self.disk_of(node),
                    delay(node),
                    doubtful_links(node),
                    node,
                )
            });
            let Some(worst) = worst else { return nodes };
            nodes.remove(&worst);
        }
    }
}
