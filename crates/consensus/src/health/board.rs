//! The latest report of each node, and what follows from the reports.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use nsquorum_environment::{Clock, Monotonic};
use nsquorum_ids::{GroupId, NodeId, NodeIncarnation};
use nsquorum_protocol::TopicName;
use parking_lot::RwLock;

use super::report::{AgedReport, DiskState, HealthReport};
use super::stop_mark::{StopMark, StopStage};
use super::verdict::{Unfit, Verdict};
use crate::liveness::QuorumClock;
use crate::liveness::disk_space::DiskSpaces;
use crate::liveness::identity::NodeIdentity;
use crate::liveness::wall_clocks::WallClocks;
use crate::metadata::MetadataState;
use crate::replicas::membership::Membership;

/// A node that was not heard for so long is silent. Longer than a restart takes.
const SILENT_AFTER: Duration = Duration::from_secs(5);
/// After a link is cut, other nodes begin to relay its reports within this time.
const FRESH_FOR: Duration = Duration::from_millis(1500);
/// Nodes that are remembered; a cluster has far fewer.
pub(super) const NODES_MAX: usize = 256;

/// How long ago a node was last known to reach a majority.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Contact {
    Fresh,
    Stale,
    Lost,
}

struct Heard {
    aged: AgedReport,
    arrived: Monotonic,
    reached_majority: Option<Monotonic>,
}

impl Heard {
    fn age(&self, now: Monotonic) -> Duration {
        self.aged.age + now.since(self.arrived)
    }

    fn contact(&self, now: Monotonic) -> Contact {
        match self.reached_majority.map(|reached| now.since(reached)) {
            Some(ago) if ago < FRESH_FOR => Contact::Fresh,
            Some(ago) if ago < SILENT_AFTER => Contact::Stale,
            Some(_) | None => Contact::Lost,
        }
    }
}

/// The health of all nodes, as this node hears of it.
pub(crate) struct HealthBoard {
    identity: NodeIdentity,
    clock: Arc<dyn Clock>,
    quorum: Arc<QuorumClock>,
    spaces: Arc<DiskSpaces>,
    clocks: Arc<WallClocks>,
    /// The latest report of each node, this node included.
    heard: RwLock<BTreeMap<NodeId, Heard>>,
    stop_mark: StopMark,
    has_ended: AtomicBool,
}

// === reports ===

impl HealthBoard {
    pub(crate) fn new(
        identity: NodeIdentity,
        clock: Arc<dyn Clock>,
        quorum: &Arc<QuorumClock>,
        spaces: &Arc<DiskSpaces>,
        clocks: &Arc<WallClocks>,
    ) -> Arc<Self> {
        Arc::new(Self {
            identity,
            clock,
            quorum: Arc::clone(quorum),
            spaces: Arc::clone(spaces),
            clocks: Arc::clone(clocks),
            heard: RwLock::default(),
            stop_mark: StopMark::default(),
            has_ended: AtomicBool::new(false),
        })
    }

    pub(super) const fn me(&self) -> NodeId {
        self.identity.node
    }

    pub(crate) const fn stop_mark(&self) -> &StopMark {
        &self.stop_mark
    }

    /// How far this node has got in asking to stop.
    pub(crate) fn stop_stage(&self) -> StopStage {
        self.stop_mark.stage(self.clock.now())
    }

    /// This node makes no more reports. It must then answer no heartbeats, or its peers would take it for fit for as
    /// long as its disk keeps it from exiting.
    pub(crate) fn end(&self) {
        self.has_ended.store(true, Ordering::Relaxed);
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.has_ended.load(Ordering::Relaxed)
    }

    /// Notes this node's own report, and forgets the reports of silent nodes.
    pub(super) fn publish(&self, report: HealthReport) {
        let now = self.clock.now();
        self.heard.write().retain(|_, heard| heard.age(now) < SILENT_AFTER);
        let aged = AgedReport {
            node: self.me(),
            incarnation: self.identity.incarnation,
            made: now,
            age: Duration::ZERO,
            report,
        };
        self.hear(self.me(), aged);
    }

    /// Stores a report if it is newer than the known one. `from` is its author or a relay.
    pub(super) fn hear(&self, from: NodeId, aged: AgedReport) {
        let now = self.clock.now();
        let mut heard = self.heard.write();
        let known = heard.get(&aged.node);
        let is_newer = match known {
            Some(known) if known.aged.incarnation == aged.incarnation => aged.made > known.aged.made,
            Some(known) => from == aged.node || aged.incarnation > known.aged.incarnation,
            None => heard.len() < NODES_MAX,
        };
        let is_wanted = if aged.node == self.me() {
            from == self.me()
        } else {
            is_newer && aged.age < SILENT_AFTER
        };
        if !is_wanted {
            return;
        }
        let reached_majority = if aged.report.reaches_majority {
            Some(now - aged.age)
        } else {
            known.and_then(|known| known.reached_majority)
        };
        heard.insert(
            aged.node,
            Heard {
                aged,
                arrived: now,
                reached_majority,
            },
        );
    }

    /// This node's report, and the fresh reports of the nodes to which the peer's link is doubtful.
    pub(super) fn reports_for(&self, peer: NodeId) -> Vec<AgedReport> {
        let now = self.clock.now();
        let heard = self.heard.read();
        let is_missed = |node| {
            heard
                .get(&peer)
                .is_some_and(|of_peer| of_peer.aged.report.doubtful_links.contains(node))
        };
        let mut reports = Vec::new();
        for (node, known) in heard.iter() {
            let age = known.age(now);
            if *node == self.me() || is_missed(node) && age < FRESH_FOR {
                reports.push(AgedReport {
                    age,
                    ..known.aged.clone()
                });
            }
        }
        reports
    }

    /// The reports of those of the nodes that have reached a majority lately.
    pub(super) fn reports_of(&self, nodes: &[NodeId]) -> BTreeMap<NodeId, HealthReport> {
        let now = self.clock.now();
        let heard = self.heard.read();
        let counting = heard
            .iter()
            .filter(|(node, known)| nodes.contains(node) && known.contact(now) != Contact::Lost);
        counting
            .map(|(node, known)| (*node, known.aged.report.clone()))
            .collect()
    }

    pub(super) fn has_doubtful_link(&self) -> bool {
        let heard = self.heard.read();
        heard.values().any(|known| !known.aged.report.doubtful_links.is_empty())
    }

    pub(super) fn incarnation_of(&self, node: NodeId) -> Option<NodeIncarnation> {
        Some(self.heard.read().get(&node)?.aged.incarnation)
    }

    /// The worse of this node's and the peer's contact with a majority.
    pub(super) fn contact_with(&self, peer: NodeId) -> Contact {
        let now = self.clock.now();
        let heard = self.heard.read();
        let contact = |node| heard.get(&node).map_or(Contact::Lost, |known| known.contact(now));
        contact(peer).max(contact(self.me()))
    }
}

// === what follows from them ===

impl HealthBoard {
    /// Whether a majority of the metadata group has answered this node within the time. Its replicas have the numbers
    /// of their nodes.
    pub(crate) fn has_majority_within(&self, membership: &Membership, time: Duration) -> bool {
        membership.has_quorum(|replica| self.quorum.silent_for(NodeId::new(replica.get())) < time)
    }

    /// Whether a majority of the metadata group is not silent.
    pub(crate) fn has_majority(&self, membership: &Membership) -> bool {
        self.has_majority_within(membership, SILENT_AFTER)
    }

    /// What a node says of itself. Until it has said anything, it is fit while it answers.
    pub(crate) fn verdict(&self, node: NodeId) -> Verdict {
        if let Some(known) = self.heard.read().get(&node) {
            return known.aged.report.verdict;
        }
        if self.quorum.silent_for(node) < SILENT_AFTER {
            Verdict::Fit
        } else {
            Verdict::Silent
        }
    }

    /// The verdicts of the nodes that are neither fit nor silent.
    pub(crate) fn troubled(&self) -> BTreeMap<NodeId, Verdict> {
        let heard = self.heard.read();
        let verdicts = heard.iter().map(|(node, known)| (*node, known.aged.report.verdict));
        verdicts.filter(|(_, verdict)| *verdict != Verdict::Fit).collect()
    }

    /// Whether a node's disk is slow at the moment, beside faster ones.
    pub(crate) fn has_slow_disk(&self, node: NodeId) -> bool {
        let heard = self.heard.read();
        let report = heard.get(&node).map(|known| &known.aged.report);
        report.is_some_and(|report| report.verdict == Verdict::SlowDisk && report.disk >= DiskState::Slow)
    }

    /// The nodes with which a node has a link that is stuck in either direction.
    pub(crate) fn stuck_links_of(&self, node: NodeId) -> Vec<NodeId> {
        let heard = self.heard.read();
        let is_stuck = |from, to| {
            heard
                .get(&from)
                .is_some_and(|known| known.aged.report.stuck_links.contains(&to))
        };
        let stuck_links = heard
            .keys()
            .copied()
            .filter(|other| is_stuck(node, *other) || is_stuck(*other, node));
        stuck_links.collect()
    }

    /// Whether a node answers this one and has not withdrawn.
    pub(crate) fn is_active(&self, node: NodeId) -> bool {
        self.quorum.answers(node) && !self.verdict(node).is_withdrawn()
    }

    /// Whether a node that still reaches a majority has stopped answering this one too recently for a verdict.
    pub(crate) fn is_newly_cut_off(&self, node: NodeId) -> bool {
        !self.quorum.answers(node)
            && self.quorum.silent_for(node) < SILENT_AFTER
            && self.contact_with(node) == Contact::Fresh
    }

    /// Whether a node can take new replicas now.
    pub(crate) fn takes_replicas(&self, node: NodeId) -> bool {
        self.quorum.answers(node) && self.spaces.has_space(node) && self.verdict(node).is_dependable()
    }

    /// Whether a group can rely on a node's replica while another node withdraws.
    pub(crate) fn has_dependable_replica(&self, node: NodeId, group: GroupId, metadata: &MetadataState) -> bool {
        self.verdict(node).is_dependable() && !metadata.replicas.is_damaged_on(group, node)
    }

    /// The first reason why a node should not lead a group. `topic` is its name, unless it is the metadata group.
    pub(crate) fn unfit(
        &self,
        node: NodeId,
        group: GroupId,
        topic: Option<&TopicName>,
        metadata: &MetadataState,
    ) -> Option<Unfit> {
        let verdict = self.verdict(node);
        let voters = metadata.nodes.voters();
        let is_hidden = |topic| {
            let mut hidden = metadata.hidden_replicas(topic, self.clocks.now(&voters));
            hidden.any(|(hidden, _)| hidden == node)
        };
        if verdict.is_withdrawn() {
            Some(Unfit::Out)
        } else if verdict == Verdict::Leaving {
            Some(Unfit::Leaving)
        } else if metadata.pins().refusal_of(node).is_some() {
            Some(Unfit::Weaker)
        } else if !self.spaces.has_space(node) {
            Some(Unfit::FullDisk)
        } else if topic.is_some_and(is_hidden) {
            Some(Unfit::Tombstone)
        } else if verdict == Verdict::SlowDisk {
            Some(Unfit::SlowDisk)
        } else if self.clocks.error_of(node, &voters).is_some() {
            Some(Unfit::WrongClock)
        } else if metadata.replicas.is_damaged_on(group, node) {
            Some(Unfit::DamagedLog)
        } else if matches!(verdict, Verdict::Sick(_)) {
            Some(Unfit::Sick)
        } else {
            metadata.nodes.is_draining(node).then_some(Unfit::Draining)
        }
    }
}
