//! What the metadata group knows.

mod apply;
mod beginning_anew;
mod creating;
mod encoding;
mod requests;
mod restoring;
mod term_starts;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use nsquorum_environment::WallTime;
use nsquorum_ids::{ClusterId, FeatureLevel, GroupId, NodeId};
use nsquorum_protocol::TopicName;
use nsquorum_topic::TermStarts;
use serde::{Deserialize, Serialize};

use super::first_set_up::FirstSetUp;
use super::groups::Groups;
use super::hosts::Hosts;
use super::ids::UsedIds;
use super::nodes::Nodes;
use super::pins::Pins;
use super::receipt_key::ReceiptKey;
use super::replicas::Replicas;
use super::topic_record::{StoredTopic, TopicRecord, Topics};

/// For how long a replica is hidden, in wall time, ns since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Hidden {
    since_ns: u64,
    until_ns: u64,
}

/// The state of the metadata group: the topics, and four parts that have no public method to change them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetadataState {
    version: u32,
    topics: Topics,
    /// Per topic the replicas that discovery does not name for a while.
    hidden: BTreeMap<String, BTreeMap<u64, Hidden>>,
    /// The ids of the latest administrators' requests that took effect, oldest first.
    requests: VecDeque<u64>,
    receipt_key: Option<ReceiptKey>,
    /// The names of restored topics that have not had all their replicas yet, by group.
    restoring: BTreeMap<u64, String>,
    /// Noted from feature level 14 on.
    term_starts: TermStarts,
    /// The cluster's first id, if it was restored or recovered.
    lineage: Option<ClusterId>,
    /// Whether it was restored or recovered from a cluster of several nodes.
    had_peers: bool,
    hosts: Hosts,
    pins: Pins,
    lost_topics: BTreeSet<String>,
    /// Which nodes belong to the cluster.
    pub nodes: Nodes,
    /// Which group numbers are used.
    pub groups: Groups,
    /// Where replicas should be.
    pub replicas: Replicas,
    /// Which message ids are used.
    pub ids: UsedIds,
}

impl Default for MetadataState {
    fn default() -> Self {
        Self {
            version: Self::VERSION,
            topics: BTreeMap::new(),
            hidden: BTreeMap::new(),
            requests: VecDeque::new(),
            receipt_key: None,
            restoring: BTreeMap::new(),
            term_starts: TermStarts::default(),
            lineage: None,
            had_peers: false,
            hosts: Hosts::default(),
            pins: Pins::default(),
            lost_topics: BTreeSet::new(),
            nodes: Nodes::new(),
            groups: Groups::new(),
            replicas: Replicas::default(),
            ids: UsedIds::default(),
        }
    }
}

impl MetadataState {
    const VERSION: u32 = 2;
    /// Has steps in ids. An earlier release would use ids again.
    const VERSION_WITH_ID_STEPS: u32 = 3;

    /// The topics, by name.
    pub fn topics(&self) -> impl Iterator<Item = (TopicName, TopicRecord)> + '_ {
        self.topics_since(GroupId::new(0))
    }

    /// The topics with the group `first` or a higher one.
    pub(crate) fn topics_since(&self, first: GroupId) -> impl Iterator<Item = (TopicName, TopicRecord)> + '_ {
        let later = self.topics.iter().filter(move |(_, topic)| topic.group >= first.get());
        later.map(|(name, topic)| {
            let name = TopicName::try_from(name.as_str()).expect("names are checked before they are stored");
            (name, topic.record())
        })
    }

    /// Whether all storage nodes have announced [`FeatureLevel::PREVIOUS`] or more. Until then no topic runs.
    pub fn may_serve(&self) -> bool {
        self.feature_level() >= FeatureLevel::PREVIOUS
    }

    /// The feature level at which leaders write: what the releases of all storage nodes can apply.
    pub const fn feature_level(&self) -> FeatureLevel {
        self.nodes.feature_level()
    }

    /// The storage nodes, ascending: those that vote here, and those that have joined and do not.
    pub fn members(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.nodes.members()
    }

    /// The key of receipts, once one is drawn.
    pub const fn receipt_key(&self) -> Option<&ReceiptKey> {
        self.receipt_key.as_ref()
    }

    /// What is known of forwarding nodes.
    pub const fn hosts(&self) -> &Hosts {
        &self.hosts
    }

    /// The settings in which no node may be weaker.
    pub const fn pins(&self) -> &Pins {
        &self.pins
    }

    /// One topic.
    pub fn topic(&self, name: &TopicName) -> Option<TopicRecord> {
        self.record_of(name.as_str())
    }

    /// The set-up that the topic was created with, if it still is this group and the set-up is not forgotten.
    pub fn first_set_up(&self, name: &TopicName, group: GroupId) -> Option<&FirstSetUp> {
        let topic = self.topics.get(name.as_str())?;
        if topic.group == group.get() {
            topic.set_up.as_deref()
        } else {
            None
        }
    }

    /// Whether the topic was created with its settings and all its channels in one step.
    pub fn was_created_whole(&self, name: &TopicName) -> bool {
        self.topics.get(name.as_str()).is_some_and(|topic| topic.created_whole)
    }

    pub(super) fn record_of(&self, name: &str) -> Option<TopicRecord> {
        self.topics.get(name).map(StoredTopic::record)
    }

    /// The nodes that can be forgotten: they are to leave, and no group counts on them any more.
    pub(crate) fn removable_nodes(&self) -> Vec<NodeId> {
        self.nodes.leaving().filter(|node| self.may_forget(*node)).collect()
    }

    fn may_forget(&self, node: NodeId) -> bool {
        !self.nodes.voter_numbers().contains(&node.get()) && self.topic_count_on(node) == 0
    }

    /// Whether the cluster began with this node alone, and never had another one. A recovered cluster had others.
    pub fn has_only_had(&self, node: NodeId) -> bool {
        let has_removed_none = self.nodes.removed_nodes().next().is_none();
        self.nodes.is_alone(node) && has_removed_none && self.version != Self::VERSION_WITH_ID_STEPS
    }

    /// How many topics there are.
    pub fn topic_count(&self) -> usize {
        self.topics.len()
    }

    /// Whether clients may create another topic by using it, while `underway` others are being created.
    pub fn has_room_for_topics(&self, underway: usize) -> bool {
        let topics = (self.topics.len() + underway) as u64;
        self.nodes.topics_max().is_none_or(|max| topics < max)
    }

    /// The replicas of a topic that those who look it up at `now` are not sent to, and since when.
    pub fn hidden_replicas(&self, topic: &TopicName, now: WallTime) -> impl Iterator<Item = (NodeId, WallTime)> + '_ {
        let replicas = self.hidden.get(topic.as_str()).into_iter().flatten();
        let hidden = replicas.filter(move |(_, hidden)| now.as_nanos() < hidden.until_ns);
        hidden.map(|(node, hidden)| (NodeId::new(*node), WallTime::from_nanos(hidden.since_ns)))
    }

    /// The groups of the topics for which the node is, or was, hidden from those who look them up.
    pub(crate) fn hidden_on(&self, node: NodeId) -> Vec<GroupId> {
        let hidden = self.hidden.iter().filter(|(_, nodes)| nodes.contains_key(&node.get()));
        let topics = hidden.filter_map(|(topic, _)| self.topics.get(topic));
        topics.map(|topic| GroupId::new(topic.group)).collect()
    }

    /// The numbers of the replicas with which a topic began, if it still is this group.
    pub(super) fn first_replicas(&self, name: &str, group: u64) -> Option<BTreeSet<u64>> {
        let topic = self.topics.get(name).filter(|topic| topic.group == group)?;
        Some(topic.replicas.iter().copied().collect())
    }
}
