//! What the cluster knows of its nodes.

mod lost_commits;
mod zones;

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU8;

use crate::metadata::levels::{LEVEL_1, LEVEL_4, LEVEL_14, LEVEL_17};
use nsquorum_ids::{FeatureLevel, NodeId};
use serde::{Deserialize, Serialize};

/// Replicas of a topic if no node says another number.
const REPLICATION_FACTOR: usize = 3;

/// How clients reach a node, as discovery publishes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct NodeDescription {
    /// The machine's name.
    pub hostname: String,
    /// The address that clients connect to.
    pub broadcast_address: String,
    /// The port for TCP.
    pub tcp_port: u16,
    /// The port for HTTP.
    pub http_port: u16,
    /// The version that clients see; three numbers with dots.
    pub version: String,
    /// The node's zone, or nothing.
    pub topology_zone: String,
    /// The node's region, or nothing.
    pub topology_region: String,
    /// The release of nsquorum that it runs; empty for one that did not say so.
    #[serde(default)]
    pub release: String,
}

/// Which nodes belong to the cluster, and what each has said of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Nodes {
    /// Voters of the metadata group, as its log says. Not all nodes: see `storage_nodes`.
    pub(super) members: BTreeSet<u64>,
    /// Where peers reach each storage node; empty if it has not said so. Nodes that are here and do not vote belong to
    /// the cluster as well.
    pub(super) addresses: BTreeMap<u64, String>,
    /// How clients reach them, once they have said so.
    pub(super) nodes: BTreeMap<u64, NodeDescription>,
    /// Up to which feature level they can apply entries, as each said when it last began with another release.
    pub(super) levels: BTreeMap<u64, u16>,
    /// How many topics clients may create by using them, as each node said last.
    pub(super) topic_limits: BTreeMap<u64, u64>,
    /// The level at which leaders write: all members know it. Never falls.
    pub(super) feature_level: u16,
    /// Nodes that should have no replicas of topics.
    pub(super) draining: BTreeSet<u64>,
    /// Nodes that are removed when nothing is kept there any more.
    pub(super) leaving: BTreeSet<u64>,
    /// Nodes that belonged to the cluster once. None of them ever comes back.
    pub(super) removed: BTreeSet<u64>,
    /// How many replicas topics should have, as each node said last.
    pub(super) replication_factors: BTreeMap<u64, u8>,
    /// The most storage nodes that the cluster has had at once since it reached feature level 14.
    pub(super) nodes_peak: u64,
    /// By node, the groups in which it has committed entries that the leader lacks.
    pub(super) lost_commits: BTreeMap<u64, BTreeSet<u64>>,
}

pub(super) const fn first_level() -> u16 {
    LEVEL_1.get()
}

impl Nodes {
    pub(super) fn new() -> Self {
        Self {
            feature_level: first_level(),
            ..Self::default()
        }
    }

    /// The storage nodes, ascending: those that vote here, and those that have joined and do not.
    pub fn members(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.storage_nodes().into_iter().map(NodeId::new)
    }

    /// The nodes that vote here. The median of their clocks is the cluster's time.
    pub(crate) fn voters(&self) -> Vec<NodeId> {
        self.members.iter().copied().map(NodeId::new).collect()
    }

    pub(super) const fn voter_numbers(&self) -> &BTreeSet<u64> {
        &self.members
    }

    pub(super) fn storage_nodes(&self) -> BTreeSet<u64> {
        let all = self.members.iter().chain(self.addresses.keys()).copied();
        all.filter(|node| !self.removed.contains(node)).collect()
    }

    /// Whether the node belonged to the cluster once, and does no more.
    pub fn is_removed(&self, node: NodeId) -> bool {
        self.removed.contains(&node.get())
    }

    /// The nodes that do not belong to the cluster any more.
    pub(crate) fn removed_nodes(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.removed.iter().copied().map(NodeId::new)
    }

    /// Whether the node should have no replicas of topics.
    pub fn is_draining(&self, node: NodeId) -> bool {
        self.is_unwanted(node.get())
    }

    /// Whether the node is removed when nothing is kept there any more.
    pub fn is_leaving(&self, node: NodeId) -> bool {
        self.leaving.contains(&node.get())
    }

    pub(super) fn leaving(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.leaving.iter().copied().map(NodeId::new)
    }

    /// Whether no other node could take this node's topics.
    pub fn is_last_node(&self, node: NodeId) -> bool {
        self.members().all(|other| other == node || self.is_draining(other))
    }

    /// Silent nodes at whose address another node serves: they have lost their disks, or were started there for a
    /// moment only.
    pub(crate) fn displaced_nodes(
        &self,
        answers: impl Fn(NodeId) -> bool,
        is_silent: impl Fn(NodeId) -> bool,
    ) -> Vec<NodeId> {
        let serving = self
            .addresses()
            .filter(|(node, _)| answers(*node) && self.node(*node).is_some());
        let taken: BTreeSet<&str> = serving.map(|(_, address)| address).collect();
        let silent = self
            .addresses()
            .filter(|(node, _)| is_silent(*node) && !self.is_leaving(*node));
        let displaced = silent.filter(|(_, address)| taken.contains(address));
        displaced.map(|(node, _)| node).collect()
    }

    /// Whether another node at this one's address does not answer, and is not leaving yet.
    pub(crate) fn has_silent_predecessor(&self, node: NodeId, answers: impl Fn(NodeId) -> bool) -> bool {
        let own = self
            .addresses()
            .find_map(|(of, address)| (of == node).then_some(address));
        let mut others = self
            .addresses()
            .filter(|(other, address)| *other != node && Some(*address) == own);
        others.any(|(other, _)| !answers(other) && !self.is_leaving(other))
    }

    /// Whether replicas should not be on the node.
    pub(super) fn is_unwanted(&self, node: u64) -> bool {
        [&self.draining, &self.leaving, &self.removed]
            .into_iter()
            .any(|nodes| nodes.contains(&node))
    }

    /// Whether no other node belongs to the cluster. Cheap.
    pub fn is_alone(&self, node: NodeId) -> bool {
        let is_it = |other: &u64| *other == node.get();
        self.members.len() == 1 && self.members.iter().chain(self.addresses.keys()).all(is_it)
    }

    /// Where peers reach the storage nodes, as far as those have said so.
    pub fn addresses(&self) -> impl Iterator<Item = (NodeId, &str)> + '_ {
        let addresses = self.addresses.iter().filter(|(_, address)| !address.is_empty());
        addresses.map(|(node, address)| (NodeId::new(*node), address.as_str()))
    }

    /// Where peers reach a node, if it has said so.
    pub fn address_of(&self, node: NodeId) -> Option<&String> {
        self.addresses.get(&node.get()).filter(|address| !address.is_empty())
    }

    /// How clients reach a node, if it has said so.
    pub fn node(&self, node: NodeId) -> Option<&NodeDescription> {
        self.nodes.get(&node.get())
    }

    /// The feature level at which leaders write: what the releases of all storage nodes can apply.
    pub const fn feature_level(&self) -> FeatureLevel {
        FeatureLevel::new(self.feature_level)
    }

    /// Up to which feature level a node can apply entries, if it has said so.
    pub fn level_of(&self, node: NodeId) -> Option<FeatureLevel> {
        self.levels.get(&node.get()).copied().map(FeatureLevel::new)
    }

    /// The level to which the cluster rises when this node and those that are leaving are gone, if it rises.
    pub fn level_without(&self, node: NodeId) -> Option<FeatureLevel> {
        let staying = self
            .members()
            .filter(|other| *other != node && !self.is_leaving(*other));
        let lowest = staying.map(|other| self.level_of(other).unwrap_or(LEVEL_1)).min();
        lowest.filter(|lowest| *lowest > self.feature_level())
    }

    /// How many topics there may be for clients to create another one by using it: the lowest number with which a
    /// storage node was started. `None`: any number, because no node has said one yet.
    pub fn topics_max(&self) -> Option<u64> {
        let limits = self.storage_nodes().into_iter();
        limits.filter_map(|node| self.topic_limits.get(&node)).min().copied()
    }

    /// What [`topics_max`](Self::topics_max) is made of: the number that a node was started with, if it has said so.
    pub(crate) fn topic_limit_of(&self, node: NodeId) -> Option<u64> {
        self.topic_limits.get(&node.get()).copied()
    }

    /// How many replicas topics should have: the highest number with which a storage node was started.
    pub fn replication_factor(&self) -> usize {
        let said = self
            .storage_nodes()
            .into_iter()
            .filter_map(|node| self.replication_factors.get(&node));
        said.max()
            .map_or(REPLICATION_FACTOR, |factor| usize::from(*factor).max(1))
    }

    /// The replication factor with which a node was started, if it has said so.
    pub(crate) fn factor_of(&self, node: NodeId) -> Option<u8> {
        self.replication_factors.get(&node.get()).copied()
    }

    /// How many replicas a topic can have on so many nodes if it should have `factor`. Below level 17 that is an odd
    /// number if the nodes are too few, unless two of them have founded the cluster.
    pub(super) fn replicas_possible(&self, nodes: usize, factor: usize) -> usize {
        if nodes >= factor || self.feature_level() >= LEVEL_17 {
            return nodes.min(factor).max(1);
        }
        let odd = nodes.saturating_sub(1) / 2 * 2 + 1;
        odd.max(self.members.len().min(nodes))
    }

    /// How many replicas a topic has, unless somebody has said otherwise.
    pub fn usual_replicas(&self) -> usize {
        self.replicas_possible(self.nodes_for_replicas(), self.replication_factor())
    }

    /// Whether a topic has a single replica if only so many nodes take replicas.
    pub fn has_single_replica_on(&self, nodes: usize) -> bool {
        self.replicas_possible(nodes, usize::MAX) == 1
    }

    /// How many replicas a restored topic needs, if its operator had set this number or none.
    pub(crate) fn replicas_to_restore(&self, set: Option<NonZeroU8>) -> usize {
        match set {
            Some(set) => self.replicas_possible(self.nodes_for_replicas(), usize::from(set.get())),
            None => self.usual_replicas(),
        }
    }

    /// Also those that cannot take any at the moment.
    pub(super) fn nodes_for_replicas(&self) -> usize {
        let nodes = self.storage_nodes().into_iter();
        nodes.filter(|node| !self.is_unwanted(*node)).count()
    }

    /// The most storage nodes that the cluster is known to have had at once.
    pub(super) fn nodes_peak(&self) -> usize {
        usize::try_from(self.nodes_peak).unwrap_or(usize::MAX)
    }

    /// The metadata group's membership has changed.
    pub(super) fn set_members(&mut self, members: BTreeSet<u64>) {
        let before = std::mem::replace(&mut self.members, members);
        if self.feature_level() >= LEVEL_4 {
            // They belong to the cluster until they are removed, even if they have not said where they are.
            let former = before
                .difference(&self.members)
                .filter(|node| !self.removed.contains(node));
            for node in former {
                self.addresses.entry(*node).or_default();
            }
        }
    }

    /// Part of apply, so that all nodes raise the level, and the peak of nodes, with the same entry.
    pub(super) fn raise_feature_level(&mut self) {
        let known = |node| self.levels.get(node).copied().unwrap_or(first_level());
        let Some(lowest) = self.storage_nodes().iter().map(known).min() else {
            return;
        };
        self.feature_level = self.feature_level.max(lowest);
        if self.feature_level() >= LEVEL_14 {
            // A node and the one that replaces it at its address count once.
            let addresses: BTreeSet<&str> = self.addresses().map(|(_, address)| address).collect();
            self.nodes_peak = self.nodes_peak.max(addresses.len() as u64);
        }
    }

    /// Returns whether it is admitted.
    pub(super) fn admit_node(
        &mut self,
        node: u64,
        address: &str,
        level: u16,
        factor: Option<u8>,
        replaces: Option<u64>,
    ) -> bool {
        if level < self.feature_level || self.removed.contains(&node) {
            return false;
        }
        self.addresses.insert(node, address.to_owned());
        self.levels.insert(node, level);
        if let Some(before) = replaces.filter(|before| *before != node) {
            self.remove_node(before);
        }
        if let Some(factor) = factor {
            self.replication_factors.insert(node, factor);
        }
        true
    }

    pub(super) fn describe(&mut self, node: u64, description: NodeDescription) {
        self.nodes.insert(node, description);
    }

    pub(super) fn note_level(&mut self, node: u64, level: u16) {
        self.levels.insert(node, level);
    }

    pub(super) fn note_topic_limit(&mut self, node: u64, topics: u64) {
        self.topic_limits.insert(node, topics);
    }

    pub(super) fn drain(&mut self, node: u64, drains: bool) {
        if drains {
            self.draining.insert(node);
        } else {
            self.draining.remove(&node);
            self.leaving.remove(&node);
        }
    }

    pub(super) fn remove_node(&mut self, node: u64) {
        if self.storage_nodes().contains(&node) {
            self.leaving.insert(node);
        }
    }

    pub(super) fn forget(&mut self, node: u64) {
        self.removed.insert(node);
        self.leaving.remove(&node);
        self.draining.remove(&node);
        self.addresses.remove(&node);
        self.nodes.remove(&node);
        self.levels.remove(&node);
        self.topic_limits.remove(&node);
        self.lost_commits.remove(&node);
        self.replication_factors.remove(&node);
    }

    /// The node goes on alone.
    pub(super) fn begin_anew(&mut self, node: u64) {
        self.nodes.retain(|known, _| *known == node);
        self.topic_limits.retain(|known, _| *known == node);
        self.levels.retain(|known, _| *known == node);
        self.replication_factors.retain(|known, _| *known == node);
        self.addresses.clear();
        self.nodes_peak = 0;
        for nodes in [&mut self.draining, &mut self.leaving, &mut self.removed] {
            nodes.clear();
        }
        self.members = BTreeSet::from([node]);
        self.lost_commits.clear();
    }
}
