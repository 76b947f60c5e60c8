//! The cluster as this node sees it, for people and their tools.
//!
//! Nothing of it is replicated or stored. Which nodes answer comes from the links. How far replicas are comes from the
//! leaders, which have a second to answer. What is not known is shown as unknown.
//!
//! A topic that was just created, or whose leader has just changed, has no leader for some milliseconds. That is no
//! outage. So the nodes are asked again until each group has a leader, or has had none for a while ([`LOOK_AGAIN`]).

pub(crate) mod readiness;
pub(crate) mod serving;
pub(crate) mod stops;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use nsquorum_environment::Clock;
use nsquorum_ids::{FeatureLevel, GroupId, LogIndex, NodeId, NodeIncarnation};
use nsquorum_links::{PeerState, Peers};
use nsquorum_protocol::TopicName;
use nsquorum_storage::SpaceState;
use tokio::sync::watch;

use crate::elections::is_cut_off;
use crate::health::{HealthBoard, NodeHealth, StopStage, Unfit, Verdict};
use crate::liveness::QuorumClock;
use crate::liveness::disk_space::DiskSpaces;
use crate::liveness::identity::NodeIdentity;
use crate::liveness::wall_clocks::{ClockError, WallClocks};
use crate::metadata::{FewCopies, MetadataState, NodeDescription, TopicRecord};
use crate::mover::pending_metadata_voters;
use crate::peers::Reporters;
use crate::peers::reports::{GroupReport, NodeReport, ReplicaReport, report_of_this_node};
use crate::registry::{GroupHandle, GroupRegistry};
use crate::replicas::faults::ReplicaFault;
use crate::replicas::locations::LeaderLocation;
use crate::replicas::replica_id::ReplicaId;
use crate::replicas::voter_sets::VoterSets;

/// Pauses before the nodes are asked again because a group has no leader. An election takes milliseconds; after this
/// time it is an outage.
const LOOK_AGAIN: [Duration; 4] = [
    Duration::from_millis(50),
    Duration::from_millis(100),
    Duration::from_millis(250),
    Duration::from_millis(500),
];

/// While a living node does not report, no further round begins after this time.
const LOOK_AGAIN_WITHIN: Duration = Duration::from_millis(1500);
/// So many of these pauses are also made for a replica that is not in sync although its node answers: the first entries
/// of a term may be on their way to it.
const LOOKS_FOR_REPLICAS: usize = 3;

/// The cluster as one node sees it at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterStatus {
    /// The node that says this.
    pub asked: NodeIdentity,
    /// The feature level at which leaders write.
    pub feature_level: FeatureLevel,
    /// The storage nodes, ascending.
    pub nodes: Vec<NodeStatus>,
    /// The metadata group.
    pub metadata: GroupStatus,
    /// Live nodes that are to vote in that group and do not yet. Until they do, the cluster survives fewer losses.
    pub pending_voters: Vec<NodeId>,
    /// The topics, by name.
    pub topics: Vec<(TopicName, GroupStatus)>,
    /// How many of them are not on as many nodes as they should be, or are on their way there.
    pub incomplete: usize,
    /// Restored topics that refuse publishes until they have their replicas.
    pub restoring: Vec<TopicName>,
    /// Topics that will not get their configured replicas without an operator.
    pub few_copies: Vec<FewCopies>,
    /// How many replicas a topic has, unless somebody has said otherwise.
    pub usual_replicas: usize,
    /// By node, the groups in which it has committed entries that the leader lacks.
    pub lost_commits: BTreeMap<NodeId, BTreeSet<GroupId>>,
    /// Whether a node that has not answered may be alive, because another one hears it. It may lead what seems to have
    /// no leader.
    pub is_partial: bool,
}

impl ClusterStatus {
    pub(crate) fn groups(&self) -> impl Iterator<Item = &GroupStatus> {
        self.topics.iter().map(|(_, group)| group).chain([&self.metadata])
    }

    fn waits_for_replica(&self) -> bool {
        let answers = |node: NodeId| {
            self.nodes
                .iter()
                .any(|known| known.node == node && known.liveness.is_alive())
        };
        let lags = |replica: &ReplicaStatus| replica.progress.is_some_and(|progress| !progress.in_sync);
        let mut replicas = self.groups().flat_map(|group| &group.replicas);
        replicas.any(|replica| lags(replica) && replica.fault.is_none() && answers(replica.node))
    }

    /// Whether the cluster can do without this damaged node: the metadata and each of the node's topics have a majority
    /// of replicas in sync on intact nodes. A node that does not answer may be damaged too.
    pub(crate) fn can_spare(&self, node: NodeId, metadata: &MetadataState) -> bool {
        if self.lost_commits.contains_key(&node) {
            return false;
        }
        let intact = self
            .nodes
            .iter()
            .filter(|node| node.is_dependable() && !node.is_damaged);
        let intact: Vec<NodeId> = intact.map(|node| node.node).collect();
        let topics = self.topics_on(node, metadata).map(|(_, group)| group);
        topics.chain([&self.metadata]).all(|group| {
            group
                .voter_sets()
                .has_majority(|node| intact.contains(&node) && group.is_in_sync_on(node))
        })
    }

    /// Whether a node has acknowledged entries of the group, or of the metadata, that the leader lacks.
    pub fn is_stopped(&self, group: GroupId) -> bool {
        let mut lost = self.lost_commits.values().flatten();
        lost.any(|lost| *lost == group || *lost == GroupId::METADATA)
    }

    /// Whether a group has no majority in sync on dependable nodes without this node. Full disks do not count, unless
    /// the node's own disk is full too: then its stop takes no space away. Nor do slow disks, unless its own is slow.
    pub fn needs_node(&self, group: &GroupStatus, node: NodeId) -> bool {
        let own = self.nodes.iter().find(|known| known.node == node);
        let is_full = own.is_some_and(|own| own.is_short_of_space);
        let is_slow = own.is_some_and(|own| own.health.has_slow_disk);
        let counts = |other: &&NodeStatus| {
            let has_worse_disk = other.is_short_of_space && !is_full || other.health.has_slow_disk && !is_slow;
            other.is_dependable() && !has_worse_disk
        };
        let others: Vec<NodeId> = self.nodes.iter().filter(counts).map(|other| other.node).collect();
        group
            .voter_sets()
            .needs(node, |other| others.contains(&other) && group.is_in_sync_on(other))
    }

    /// A topic of `node` that has no intact replica in sync on another node.
    pub(crate) fn topic_that_needs(&self, node: NodeId, metadata: &MetadataState) -> Option<TopicName> {
        let mut topics = self.topics_on(node, metadata);
        let in_need = topics.find(|(_, group)| group.nodes_in_sync().all(|other| other == node));
        in_need.map(|(name, _)| name.clone())
    }

    fn topics_on(&self, node: NodeId, metadata: &MetadataState) -> impl Iterator<Item = &(TopicName, GroupStatus)> {
        self.topics.iter().filter(move |(name, _)| {
            let record = metadata.topic(name);
            record.is_some_and(|record| metadata.replicas.replica_to_run(&record, node).is_some())
        })
    }
}

/// A storage node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeStatus {
    /// The node.
    pub node: NodeId,
    /// Whether it answers.
    pub liveness: Liveness,
    /// Its start that was last heard of; `None`: none yet.
    pub incarnation: Option<NodeIncarnation>,
    /// How clients reach it, if it has said so.
    pub description: Option<NodeDescription>,
    /// Up to which feature level it can apply entries, if it has said so.
    pub feature_level: Option<FeatureLevel>,
    /// How wrong its clock is, if it is.
    pub clock_error: Option<ClockError>,
    /// Whether its disk has less space left than it wants for publishes, as it says itself.
    pub is_short_of_space: bool,
    /// Whether a table file or the metadata are damaged there.
    pub is_damaged: bool,
    /// Whether it should have no replicas of topics.
    pub is_draining: bool,
    /// If so: how many topics still have a replica there, or are to get one.
    pub topics_left: Option<usize>,
    /// Whether it leaves the cluster as soon as it has none.
    pub is_leaving: bool,
    /// Why it leads only what no other node can.
    pub unfit: Option<Unfit>,
    /// Whether its disk and its links get work done.
    pub health: NodeHealth,
}

impl NodeStatus {
    /// Whether it answers, works and stays.
    pub fn is_dependable(&self) -> bool {
        self.liveness.is_alive() && self.health.verdict.is_dependable() && self.health.stop < StopStage::Claimed
    }

    /// Whether it is down, sick or slow. A node that only asks to stop is not.
    pub(crate) fn is_unwell(&self) -> bool {
        let is_well = self.health.verdict.is_dependable() || self.health.verdict == Verdict::Leaving;
        !self.liveness.is_alive() || !is_well || self.health.has_slow_disk
    }
}

/// Whether a node answers the one that was asked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Liveness {
    /// It is the one that was asked.
    Here,
    /// It answers.
    Up,
    /// There is a connection, but no answer in time: paused, overloaded, or heard in one direction only.
    Silent,
    /// There is no connection, and this is what the last attempt showed.
    Down(String),
    /// It was not reached since the asked node began.
    NotReached,
}

impl Liveness {
    /// Whether the node answers.
    pub const fn is_alive(&self) -> bool {
        matches!(self, Self::Here | Self::Up)
    }
}

/// A Raft group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupStatus {
    /// The group.
    pub group: GroupId,
    /// The leader that serves; `None`: no node that answers does.
    pub leader: Option<LeaderLocation>,
    /// The leader's last entry.
    pub last: Option<LogIndex>,
    /// The group's replicas: as many as its replication factor, R.
    pub replicas: Vec<ReplicaStatus>,
    /// Replicas that do not vote. A topic's learners are still being copied. Empty if the group has no leader.
    pub learners: Vec<ReplicaStatus>,
    /// Set while the leader changes the voters.
    pub changing_voters: Option<VoterSets>,
}

impl GroupStatus {
    /// Replicas that are in sync.
    pub fn in_sync(&self) -> usize {
        self.nodes_in_sync().count()
    }

    fn nodes_in_sync(&self) -> impl Iterator<Item = NodeId> {
        let in_sync = |replica: &&ReplicaStatus| matches!(replica.progress, Some(progress) if progress.in_sync);
        self.replicas.iter().filter(in_sync).map(|replica| replica.node)
    }

    /// The sets of nodes of which each needs a majority.
    pub fn voter_sets(&self) -> VoterSets {
        let nodes = self.replicas.iter().map(|replica| replica.node);
        self.changing_voters
            .clone()
            .unwrap_or_else(|| VoterSets::new([nodes.collect()]))
    }

    fn is_in_sync_on(&self, node: NodeId) -> bool {
        self.nodes_in_sync().any(|in_sync| in_sync == node)
    }

    /// Whether a replica is missing or not in sync, or that is not known.
    pub fn is_under_replicated(&self) -> bool {
        self.in_sync() < self.replicas.len()
    }
}

/// A replica of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaStatus {
    /// Where it is.
    pub node: NodeId,
    /// What the group's leader says of it; `None` without a leader.
    pub progress: Option<ReplicaProgress>,
    /// What its own node says is wrong with it.
    pub fault: Option<ReplicaFault>,
}

/// How far a replica is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaProgress {
    /// Entries of the leader that it is not known to have on disk; `None`: the leader has not heard of it in its term.
    pub lag_entries: Option<u64>,
    /// Its node answers the leader, and within the last ten seconds it had everything that the leader had at that
    /// moment.
    pub in_sync: bool,
}

/// What a status is made from. A clone makes the same.
#[derive(Clone)]
pub(crate) struct StatusSources {
    pub(crate) identity: NodeIdentity,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) metadata: watch::Receiver<Arc<MetadataState>>,
    /// Whose replicas are on all storage nodes.
    pub(crate) metadata_group: Arc<GroupHandle>,
    pub(crate) registry: GroupRegistry,
    pub(crate) quorum: Arc<QuorumClock>,
    pub(crate) clocks: Arc<WallClocks>,
    pub(crate) spaces: Arc<DiskSpaces>,
    pub(crate) health: Arc<HealthBoard>,
    /// `None` in a cluster of one.
    pub(crate) reporters: Option<Reporters>,
    /// See [`ClusterPeers::names_others`](crate::ClusterPeers::names_others).
    pub(crate) names_others: bool,
    /// See [`ClusterId::waits_for_second_disk`](nsquorum_ids::ClusterId::waits_for_second_disk).
    pub(crate) waits_for_second_disk: bool,
}

impl StatusSources {
    /// The storage nodes, ascending: those of which the metadata know, and those that have a replica of it. Do not ask
    /// while the metadata is borrowed.
    pub(crate) fn nodes(&self) -> Vec<NodeId> {
        let metadata = Arc::clone(&self.metadata.borrow());
        let copying = self.metadata_group.all_nodes().into_iter();
        let copying = copying.filter(|node| !metadata.nodes.is_removed(*node));
        metadata
            .members()
            .chain(copying)
            .collect::<BTreeSet<_>>()
            .into_iter()
            .collect()
    }

    /// A node's verdict. Whether this node has a majority is looked up now: its report may be from before a pause.
    pub(crate) fn verdict(&self, node: NodeId) -> Verdict {
        let reported = self.health.verdict(node);
        if node != self.identity.node {
            reported
        } else if !self.health.has_majority(&self.metadata_group.membership()) {
            Verdict::NoMajority
        } else if reported == Verdict::NoMajority {
            Verdict::Fit
        } else {
            reported
        }
    }

    /// The nodes of a topic's replicas, as far as this node can know: by its own replica, or as the metadata want it.
    pub(crate) fn replicas_of(&self, topic: &TopicRecord) -> Vec<NodeId> {
        let known = self.voting_nodes(topic);
        known.unwrap_or_else(|| self.metadata.borrow().replicas.wanted_nodes(topic))
    }

    /// A topic's voters by this node's own replica, or else as the metadata want them.
    pub(crate) fn voter_sets(&self, topic: &TopicRecord) -> VoterSets {
        let known = self.registry.get(topic.group).map(|handle| handle.voter_sets());
        let known = known.filter(|known| !known.sets().is_empty());
        known.unwrap_or_else(|| VoterSets::new([self.metadata.borrow().replicas.wanted_nodes(topic)]))
    }

    fn voting_nodes(&self, topic: &TopicRecord) -> Option<Vec<NodeId>> {
        let known = self.registry.get(topic.group)?.voting_nodes();
        Some(known).filter(|known| !known.is_empty())
    }

    /// The groups that may have a leader that this node cannot reach. Asks no other node.
    pub(crate) fn cut_off_groups(&self) -> BTreeSet<GroupId> {
        if self.nodes().iter().all(|node| self.quorum.answers(*node)) {
            return BTreeSet::new();
        }
        let links = self
            .reporters
            .as_ref()
            .map(|reporters| Arc::clone(&reporters.links.peers().borrow()));
        let running = self.registry.all().into_iter();
        let awaits_verdict = |node| self.health.is_newly_cut_off(node);
        let cut_off = running.filter(|handle| is_cut_off(handle, &self.quorum, links.as_deref(), awaits_verdict));
        cut_off.map(|handle| handle.group).collect()
    }

    /// See [`Cluster::space`](crate::Cluster::space).
    pub(crate) fn space(&self, group: GroupId) -> SpaceState {
        if self.spaces.all_have_space() {
            return SpaceState::Ok;
        }
        let Some(handle) = self.registry.get(group) else {
            return SpaceState::Ok;
        };
        let answers = |node| self.quorum.answers(node);
        if !handle.is_quorum(&answers) {
            return SpaceState::Ok;
        }
        let of_quorum = [SpaceState::Ok, SpaceState::RefusePublishes]
            .into_iter()
            .find(|space| handle.is_quorum(&|node| answers(node) && self.spaces.of(node) <= *space));
        of_quorum.unwrap_or(SpaceState::RefuseAll)
    }

    /// See [`Cluster::is_restoring`](crate::Cluster::is_restoring).
    pub(crate) fn is_restoring(&self, group: GroupId, state: &MetadataState, has_one_replica: bool) -> bool {
        let was_restored = self.waits_for_second_disk && state.had_peers();
        state.is_restoring(group) || was_restored && has_one_replica && state.wants_copies(group, self.names_others)
    }

    /// This node knows its own findings best: the metadata may lack them, or be the very group that it refuses.
    fn lost_commits(&self, state: &MetadataState) -> BTreeMap<NodeId, BTreeSet<GroupId>> {
        let mut by_node = state.nodes.lost_commits();
        let own: BTreeSet<GroupId> = self.registry.faults().last_copies().all().into_keys().collect();
        if !own.is_empty() {
            by_node.insert(self.identity.node, own);
        }
        by_node
    }

    fn pending_voters(&self, state: &MetadataState, is_live: impl Fn(NodeId) -> bool) -> Vec<NodeId> {
        // The metadata group's replicas have the numbers of their nodes.
        let replica = |node: NodeId| ReplicaId::new(node.get());
        let live = state.members().filter(|node| is_live(*node)).map(replica).collect();
        let draining = state
            .members()
            .filter(|node| state.nodes.is_draining(*node))
            .map(replica);
        let membership = self.metadata_group.replica.committed_membership();
        let pending = pending_metadata_voters(&membership, &live, &draining.collect());
        pending.into_iter().map(|replica| NodeId::new(replica.get())).collect()
    }

    /// Asks the other nodes; takes two seconds at most.
    pub(crate) async fn gather(self, only: Option<TopicName>) -> ClusterStatus {
        let began = self.clock.now();
        let mut status = self.ask(only.as_ref()).await;
        for (asked, pause) in LOOK_AGAIN.into_iter().enumerate() {
            let has_leaders = status.groups().all(|group| group.leader.is_some());
            if has_leaders && (asked >= LOOKS_FOR_REPLICAS || !status.waits_for_replica()) {
                break;
            }
            // A node that answers heartbeats and sends no report makes each round take a second.
            if status.is_partial && self.clock.now().since(began) >= LOOK_AGAIN_WITHIN {
                break;
            }
            tokio::time::sleep(pause).await;
            status = self.ask(only.as_ref()).await;
        }
        status
    }

    async fn ask(&self, only: Option<&TopicName>) -> ClusterStatus {
        let group = only.map(|name| {
            self.metadata
                .borrow()
                .topic(name)
                .map_or(GroupId::METADATA, |record| record.group)
        });
        let (me, members) = (self.identity.node, self.nodes());
        let own = report_of_this_node(
            &self.registry,
            &self.quorum,
            self.health.stop_stage(),
            group,
            self.clock.now(),
        );
        let mut reports = vec![(me, Some(own))];
        let mut links = Arc::new(Peers::new());
        if let Some(reporters) = &self.reporters {
            links = Arc::clone(&reporters.links.peers().borrow());
            let live = members.iter().copied().filter(|node| self.quorum.is_live(*node));
            reports.extend(reporters.ask(live, group).await);
        }
        let answered = |node: NodeId| reports.iter().any(|(of, report)| *of == node && report.is_some());
        let state = Arc::clone(&self.metadata.borrow());
        let (leaders, faults) = (leaders(&reports), faults(&reports));

        let nodes = members.iter().map(|node| {
            let (liveness, incarnation) = match links.get(node) {
                _ if *node == me => (Liveness::Here, Some(self.identity.incarnation)),
                Some(PeerState::Up { identity, .. }) if answered(*node) => (Liveness::Up, Some(identity.incarnation)),
                Some(PeerState::Up { identity, .. }) => (Liveness::Silent, Some(identity.incarnation)),
                Some(PeerState::Down { evidence, last }) => (
                    Liveness::Down(evidence.to_string()),
                    last.map(|identity| identity.incarnation),
                ),
                Some(PeerState::Connecting) | None => (Liveness::NotReached, None),
            };
            NodeStatus {
                node: *node,
                liveness,
                incarnation,
                description: state.nodes.node(*node).cloned(),
                feature_level: state.nodes.level_of(*node),
                clock_error: self.clocks.error_of(*node, &state.nodes.voters()),
                is_short_of_space: !self.spaces.has_space(*node),
                is_damaged: faults.contains_key(&(GroupId::METADATA, *node)),
                is_draining: state.nodes.is_draining(*node),
                topics_left: state.nodes.is_draining(*node).then(|| state.topic_count_on(*node)),
                is_leaving: state.nodes.is_leaving(*node),
                unfit: self.health.unfit(*node, GroupId::METADATA, None, &state),
                health: NodeHealth {
                    verdict: self.verdict(*node),
                    stuck_links: self.health.stuck_links_of(*node),
                    has_slow_disk: self.health.has_slow_disk(*node),
                    stop: stop_stage(&reports, *node),
                },
            }
        });
        let voting = self.metadata_group.voting_nodes();
        let topics: Vec<_> = match only {
            Some(name) => Vec::from_iter(state.topic(name).map(|record| (name.clone(), record))),
            None => state.topics().collect(),
        };
        let topic_status = |(name, record): (TopicName, TopicRecord)| {
            // Also those that are to leave: they may have the only copy.
            let runs = |node: &NodeId| state.replicas.replica_to_run(&record, *node).is_some();
            let replicas = self.voting_nodes(&record);
            let replicas = replicas.unwrap_or_else(|| members.iter().copied().filter(runs).collect());
            (name, group_status(record.group, &replicas, &leaders, &faults))
        };
        let topics: Vec<_> = topics.into_iter().map(topic_status).collect();
        let is_restoring = |topic: &GroupStatus| self.is_restoring(topic.group, &state, topic.replicas.len() == 1);
        let restoring = topics.iter().filter(|(_, topic)| is_restoring(topic));
        let restoring = restoring.map(|(name, _)| name.clone()).collect();
        ClusterStatus {
            asked: self.identity,
            feature_level: state.feature_level(),
            nodes: nodes.collect(),
            metadata: group_status(GroupId::METADATA, &voting, &leaders, &faults),
            pending_voters: self.pending_voters(&state, answered),
            topics,
            incomplete: if only.is_none() { state.incomplete_topics() } else { 0 },
            restoring,
            few_copies: only.map_or_else(|| state.few_copies(self.names_others), |_| Vec::new()),
            usual_replicas: state.nodes.usual_replicas(),
            lost_commits: self.lost_commits(&state),
            is_partial: reports.iter().filter_map(|(_, report)| report.as_ref()).any(|report| {
                let may_hear = |node: &NodeId| report.heard.is_empty() || report.heard.contains(node);
                members.iter().any(|node| may_hear(node) && !answered(*node))
            }),
        }
    }
}

/// For each group the one that serves it in the highest term.
fn leaders(reports: &[(NodeId, Option<NodeReport>)]) -> BTreeMap<GroupId, (NodeId, &GroupReport)> {
    let mut leaders: BTreeMap<GroupId, (NodeId, &GroupReport)> = BTreeMap::new();
    for (node, report) in reports
        .iter()
        .filter_map(|(node, report)| Some((*node, report.as_ref()?)))
    {
        for group in report.led.iter().filter(|group| group.led.serves) {
            let known = leaders.entry(group.led.group).or_insert((node, group));
            if known.1.led.term < group.led.term {
                *known = (node, group);
            }
        }
    }
    leaders
}

fn stop_stage(reports: &[(NodeId, Option<NodeReport>)], node: NodeId) -> StopStage {
    let report = reports
        .iter()
        .find(|(of, _)| *of == node)
        .and_then(|(_, report)| report.as_ref());
    report.map_or(StopStage::Staying, |report| report.stop)
}

/// What is wrong with replicas, by group and node.
fn faults(reports: &[(NodeId, Option<NodeReport>)]) -> BTreeMap<(GroupId, NodeId), ReplicaFault> {
    let reports = reports
        .iter()
        .filter_map(|(node, report)| Some((*node, report.as_ref()?)));
    let faults =
        reports.flat_map(|(node, report)| report.faults.iter().map(move |(group, fault)| ((*group, node), *fault)));
    faults.collect()
}

/// `replicas` are the nodes of the group's replicas as this node knows them. A leader knows better.
fn group_status(
    group: GroupId,
    replicas: &[NodeId],
    leaders: &BTreeMap<GroupId, (NodeId, &GroupReport)>,
    faults: &BTreeMap<(GroupId, NodeId), ReplicaFault>,
) -> GroupStatus {
    let leader = leaders.get(&group);
    let last = leader.and_then(|(_, report)| report.last);
    let unknown = |node: &NodeId| ReplicaStatus {
        node: *node,
        progress: None,
        fault: faults.get(&(group, *node)).copied(),
    };
    let reported = |replica: &ReplicaReport| {
        let behind = |matched: LogIndex| last.map_or(0, LogIndex::get).saturating_sub(matched.get());
        let progress = ReplicaProgress {
            lag_entries: replica.matched.map(behind),
            // Part of it cannot be read, so it could not replace another replica.
            in_sync: replica.in_sync && !faults.contains_key(&(group, replica.node)),
        };
        ReplicaStatus {
            progress: Some(progress),
            ..unknown(&replica.node)
        }
    };
    let (replicas, learners) = match leader {
        Some((_, report)) => (
            report.replicas.iter().map(reported).collect(),
            report.learners.iter().map(reported).collect(),
        ),
        None => (replicas.iter().map(unknown).collect(), Vec::new()),
    };
    GroupStatus {
        group,
        leader: leader.map(|(node, report)| LeaderLocation {
            term: report.led.term,
            node: *node,
        }),
        last,
        replicas,
        learners,
        changing_voters: leader.and_then(|(_, report)| report.changing_voters.clone()),
    }
}

#[cfg(test)]
mod tests {
    use nsquorum_ids::Term;

    use super::*;
    use crate::metadata::MetadataCommand;
    use crate::peers::reports::Led;

    const NODES: [NodeId; 3] = [NodeId::new(1), NodeId::new(2), NodeId::new(3)];
    const GROUP: GroupId = GroupId::new(5);

    fn report(term: u64, serves: bool, matched: [Option<u64>; 3]) -> GroupReport {
        let replica = |(node, matched): (NodeId, Option<u64>)| ReplicaReport {
            node,
            matched: matched.map(LogIndex::new),
            in_sync: matched == Some(20),
        };
        GroupReport {
            led: Led {
                group: GROUP,
                term: Term::new(term),
                serves,
            },
            last: Some(LogIndex::new(20)),
            replicas: NODES.into_iter().zip(matched).map(replica).collect(),
            learners: Vec::new(),
            changing_voters: None,
        }
    }

    fn led(report: GroupReport) -> Option<NodeReport> {
        Some(NodeReport {
            heard: Vec::new(),
            stop: StopStage::Staying,
            led: vec![report],
            faults: Vec::new(),
        })
    }

    fn status_of(reports: &[(NodeId, Option<NodeReport>)]) -> GroupStatus {
        group_status(GROUP, &NODES, &leaders(reports), &faults(reports))
    }

    #[test]
    fn a_damaged_replica_is_named_and_is_not_in_sync() {
        let damaged = NodeReport {
            heard: Vec::new(),
            stop: StopStage::Staying,
            led: Vec::new(),
            faults: vec![
                (GROUP, ReplicaFault::Unreadable),
                (GroupId::new(6), ReplicaFault::Stopped),
            ],
        };
        let reports = [
            (NODES[0], led(report(6, true, [Some(20), Some(20), Some(20)]))),
            (NODES[2], Some(damaged)),
        ];
        let status = status_of(&reports);
        let faults: Vec<_> = status.replicas.iter().map(|replica| replica.fault).collect();
        assert_eq!(faults, [None, None, Some(ReplicaFault::Unreadable)]);
        assert_eq!((status.in_sync(), status.is_under_replicated()), (2, true));
    }

    fn node(place: usize, liveness: Liveness, is_damaged: bool) -> NodeStatus {
        NodeStatus {
            node: NODES[place],
            liveness,
            incarnation: None,
            description: None,
            feature_level: None,
            clock_error: None,
            is_short_of_space: false,
            is_damaged,
            is_draining: false,
            topics_left: None,
            is_leaving: false,
            unfit: None,
            health: NodeHealth::default(),
        }
    }

    /// The first node is damaged, and the others are well.
    fn cluster(topics: Vec<(TopicName, GroupStatus)>) -> ClusterStatus {
        ClusterStatus {
            asked: NodeIdentity {
                node: NODES[0],
                incarnation: NodeIncarnation::default(),
            },
            feature_level: FeatureLevel::new(1),
            nodes: (0..3).map(|place| node(place, Liveness::Up, place == 0)).collect(),
            metadata: status_of(&[(NODES[1], led(report(6, true, [Some(20); 3])))]),
            topics,
            pending_voters: Vec::new(),
            incomplete: 0,
            restoring: Vec::new(),
            few_copies: Vec::new(),
            usual_replicas: 3,
            lost_commits: Default::default(),
            is_partial: false,
        }
    }

    fn topic_on(nodes: &[u64]) -> (TopicName, MetadataState) {
        let mut metadata = MetadataState::default();
        metadata.set_members(nodes.iter().copied().collect());
        let create = MetadataCommand::CreateTopic {
            name: "orders".into(),
            at: None,
            avoid: BTreeSet::new(),
        };
        metadata.apply(&create).expect("valid");
        (TopicName::try_from("orders").expect("valid"), metadata)
    }

    #[test]
    fn a_damaged_node_stays_unless_a_majority_says_that_it_is_intact() {
        for (third, matched, may_go) in [
            (node(2, Liveness::Up, false), 20, true),
            (node(2, Liveness::Up, false), 19, false),
            (node(2, Liveness::Up, true), 20, false),
            (node(2, Liveness::Silent, false), 20, false),
        ] {
            let mut status = cluster(Vec::new());
            status.nodes[2] = third;
            status.metadata = status_of(&[(NODES[1], led(report(6, true, [Some(20), Some(20), Some(matched)])))]);
            let spared = status.can_spare(NODES[0], &MetadataState::default());
            assert_eq!(spared, may_go, "{status:?}");
        }
    }

    #[test]
    fn a_topic_without_a_leader_holds_up_only_the_nodes_that_have_it() {
        let (name, metadata) = topic_on(&[2]);
        let status = cluster(vec![(name.clone(), status_of(&[]))]);
        assert!(status.can_spare(NODES[0], &metadata));
        assert_eq!(status.topic_that_needs(NODES[0], &metadata), None);
        assert!(!status.can_spare(NODES[1], &metadata));
        assert_eq!(status.topic_that_needs(NODES[1], &metadata), Some(name));
    }

    #[test]
    fn a_silent_node_is_needed_if_all_other_replicas_are_damaged() {
        let (name, metadata) = topic_on(&[1, 2, 3]);
        let damage = vec![(GROUP, ReplicaFault::Unreadable)];
        for (of_third, is_needed) in [(Vec::new(), false), (damage.clone(), true)] {
            let of_leader = NodeReport {
                heard: Vec::new(),
                stop: StopStage::Staying,
                led: vec![report(6, true, [None, Some(20), Some(20)])],
                faults: damage.clone(),
            };
            let of_third = NodeReport {
                heard: Vec::new(),
                stop: StopStage::Staying,
                led: Vec::new(),
                faults: of_third,
            };
            let topic = status_of(&[(NODES[1], Some(of_leader)), (NODES[2], Some(of_third))]);
            let in_need = cluster(vec![(name.clone(), topic)]).topic_that_needs(NODES[0], &metadata);
            assert_eq!(in_need.is_some(), is_needed);
        }
    }

    #[test]
    fn an_old_leader_that_does_not_know_of_its_end_is_outranked() {
        let reports = [
            (NODES[2], led(report(7, true, [Some(20), Some(20), Some(20)]))),
            (NODES[0], led(report(6, true, [Some(20), Some(20), Some(20)]))),
            (NODES[1], None),
        ];
        let status = status_of(&reports);
        let leader = status.leader.expect("somebody leads");
        assert_eq!((leader.node, leader.term), (NODES[2], Term::new(7)));
        assert!(!status.is_under_replicated());
    }

    #[test]
    fn without_a_leader_that_serves_nothing_is_known() {
        let reports = [(NODES[0], led(report(6, false, [Some(20), Some(20), Some(20)])))];
        let status = status_of(&reports);
        assert_eq!((status.leader, status.last, status.in_sync()), (None, None, 0));
        assert!(status.replicas.iter().all(|replica| replica.progress.is_none()));
        assert!(status.is_under_replicated());
    }

    #[test]
    fn the_leader_knows_which_replicas_there_are() {
        let mut grown = report(6, true, [Some(20), Some(20), Some(20)]);
        grown.replicas[0].node = NodeId::new(4);
        let status = status_of(&[(NODES[1], led(grown))]);
        let nodes: Vec<u64> = status.replicas.iter().map(|replica| replica.node.get()).collect();
        assert_eq!(nodes, [4, 2, 3]);
    }

    #[test]
    fn a_learner_shows_its_lag_and_does_not_count_as_a_voter() {
        let mut copying = report(6, true, [Some(20), Some(20), Some(5)]);
        copying.learners = copying.replicas.split_off(2);
        let status = status_of(&[(NODES[1], led(copying))]);
        let progress = status.learners[0].progress.expect("there is a leader");
        assert_eq!((status.learners[0].node, progress.lag_entries), (NODES[2], Some(15)));
        assert_eq!((status.in_sync(), status.is_under_replicated()), (2, false));
    }

    #[test]
    fn lag_is_counted_from_the_leaders_last_entry() {
        let status = status_of(&[(NODES[1], led(report(6, true, [Some(12), Some(20), None])))]);
        let lags: Vec<_> = status
            .replicas
            .iter()
            .map(|replica| replica.progress.expect("there is a leader").lag_entries)
            .collect();
        assert_eq!(lags, [Some(8), Some(0), None]);
        assert_eq!((status.in_sync(), status.is_under_replicated()), (1, true));
    }
}
