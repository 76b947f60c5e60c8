//! On which nodes a new topic begins, and which of them leads it first.

use std::collections::{BTreeMap, BTreeSet};

use nsquorum_ids::NodeId;

use super::MetadataState;
use crate::metadata::balance::is_worth_moving;
use crate::metadata::first_set_up::FirstSetUp;
use crate::metadata::levels::{LEVEL_4, LEVEL_15, LEVEL_18};
use crate::metadata::topic_record::StoredTopic;

/// How many more topics one node may begin to lead than the node that began with the fewest. A few topics stay where
/// they are used, many spread.
pub(super) const FIRST_LEADS_AHEAD_MAX: usize = 8;

impl MetadataState {
    pub(super) fn create_topic(
        &mut self,
        name: &str,
        at: Option<u64>,
        avoid: &BTreeSet<u64>,
        set_up: Option<&FirstSetUp>,
    ) -> Result<(), String> {
        if self.topics.contains_key(name) {
            return Ok(());
        }
        let replicas: Vec<u64> = self.first_nodes(at, avoid).into_iter().collect();
        let first_leader = self.first_leader(at, &replicas);
        let first_leader = first_leader.ok_or("a topic before the first membership")?;
        let topic = StoredTopic {
            group: self.groups.mint()?,
            seq_base: self.ids.next_seq_base(name),
            replicas,
            first_leader,
            set_up: set_up.cloned().map(Box::new),
            restored_in: None,
            created_whole: set_up.is_some_and(|set_up| set_up.is_whole),
        };
        if self.feature_level() >= LEVEL_18 {
            // The first topic of a cluster's users counts from 1.
            let is_audit = set_up.is_some_and(|set_up| set_up.is_audit);
            let is_first = !is_audit && self.ids.is_first_range_free(&self.topics);
            self.ids.give_range(name, if is_first { 0 } else { topic.group });
        }
        self.topics.insert(name.to_owned(), topic);
        Ok(())
    }

    /// The nodes on which a new topic begins: on all, or, if there are more than it needs, where it is used and on
    /// those that have the fewest replicas, in as many zones as possible. The node where it is used is
    /// preferred only while that makes no replica move.
    pub(crate) fn first_nodes(&self, at: Option<u64>, avoid: &BTreeSet<u64>) -> BTreeSet<u64> {
        let voters = self.nodes.voter_numbers();
        if self.feature_level() < LEVEL_4 {
            return voters.clone();
        }
        let has_run = |node: &u64| voters.contains(node) || self.nodes.node(NodeId::new(*node)).is_some();
        let may_have = |node: &u64| has_run(node) && !self.nodes.is_unwanted(*node);
        let mut nodes: BTreeSet<u64> = self.nodes.storage_nodes().into_iter().filter(may_have).collect();
        if nodes.is_empty() {
            // All nodes are being drained.
            nodes.clone_from(voters);
        }
        let factor = self.nodes.replication_factor();
        let count = self.nodes.replicas_possible(nodes.len(), factor);
        if count >= nodes.len() {
            return nodes;
        }
        if count == 1 && factor > 1 && !voters.is_disjoint(&nodes) {
            // The only voter has to live anyway. Elsewhere the topic would depend on a second node.
            nodes.retain(|node| voters.contains(node));
        }
        let replicas = self.replicas_by_node();
        let good: BTreeSet<u64> = nodes.difference(avoid).copied().collect();
        let choose = |first: Option<u64>| {
            let chosen = self
                .nodes
                .choose_nodes(&good, first.into_iter().collect(), count, &replicas);
            self.nodes.choose_nodes(&nodes, chosen, count, &replicas)
        };
        let Some(at) = at.filter(|at| nodes.contains(at)) else {
            return choose(None);
        };
        let chosen = choose(Some(at));
        let load = |node: &u64| replicas.get(node).copied().unwrap_or(0);
        let would_move = good
            .difference(&chosen)
            .any(|other| is_worth_moving(load(&at) + 1, load(other)));
        if would_move && self.feature_level() >= LEVEL_15 {
            return choose(None);
        }
        chosen
    }

    /// How many replicas of topics each node has, or is to have.
    pub(crate) fn replicas_by_node(&self) -> BTreeMap<u64, usize> {
        let mut replicas = BTreeMap::new();
        for topic in self.topics.values() {
            self.replicas.each_wanted(topic.group, &topic.replicas, |node| {
                *replicas.entry(node).or_insert(0) += 1
            });
        }
        replicas
    }

    /// The node that asks for the topic: whoever uses it first is connected there, and between a client and its topic's
    /// leader every other node is two hops. Unless that node has begun with far more topics than another: then the one
    /// with the fewest.
    fn first_leader(&self, at: Option<u64>, replicas: &[u64]) -> Option<u64> {
        let mut led: BTreeMap<u64, usize> = replicas.iter().map(|node| (*node, 0)).collect();
        for topic in self.topics.values() {
            if let Some(count) = led.get_mut(&topic.first_leader) {
                *count += 1;
            }
        }
        let (fewest, idlest) = led.iter().map(|(node, count)| (*count, *node)).min()?;
        at.filter(|node| {
            led.get(node)
                .is_some_and(|count| *count < fewest + FIRST_LEADS_AHEAD_MAX)
        })
        .or(Some(idlest))
    }
}
