//! How well replicas are spread over zones. Everything that moves replicas uses this measure, so that no move undoes
//! another.

use std::collections::BTreeSet;

use nsquorum_ids::{FeatureLevel, NodeId};

use super::state::MetadataState;

/// One replica goes to another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Swap {
    pub(crate) from: u64,
    pub(crate) to: u64,
}

impl Swap {
    /// The nodes of the replicas afterwards.
    pub(crate) fn applied_to(self, nodes: &BTreeSet<u64>) -> BTreeSet<u64> {
        let mut nodes = nodes.clone();
        nodes.remove(&self.from);
        nodes.insert(self.to);
        nodes
    }
}

impl MetadataState {
    /// Empty for a node without a zone.
    pub(super) fn zone_of(&self, node: u64) -> &str {
        self.node(NodeId::new(node))
            .map_or("", |node| node.topology_zone.as_str())
    }

    /// How many of the nodes are in the zone of `node`.
    pub(super) fn count_in_zone_of(&self, node: u64, nodes: &BTreeSet<u64>) -> usize {
        nodes
            .iter()
            .filter(|other| self.zone_of(**other) == self.zone_of(node))
            .count()
    }

    /// The most of these nodes that the loss of one zone takes.
    pub(super) fn most_in_one_zone(&self, nodes: &BTreeSet<u64>) -> usize {
        nodes
            .iter()
            .map(|node| self.count_in_zone_of(*node, nodes))
            .max()
            .unwrap_or(0)
    }

    /// Whether replicas may move only for their zones: every node that is to have replicas is usable and has a zone.
    pub(crate) fn may_swap_for_zones(&self, is_usable: impl Fn(NodeId) -> bool) -> bool {
        let mut nodes = self.members().filter(|node| !self.is_draining(*node));
        self.feature_level() >= FeatureLevel::HEALTH
            && nodes.all(|node| is_usable(node) && !self.zone_of(node.get()).is_empty())
    }

    /// A swap that lowers the most replicas in one zone, from the node with the highest `load` there to one of the
    /// `free` nodes.
    pub(crate) fn zone_swap(
        &self,
        present: &BTreeSet<u64>,
        free: &BTreeSet<u64>,
        load: impl Fn(u64) -> usize,
    ) -> Option<Swap> {
        let rank = |node: &u64| (self.count_in_zone_of(*node, present), load(*node), *node);
        let swap = Swap {
            from: present.iter().copied().max_by_key(rank)?,
            to: free.difference(present).copied().min_by_key(rank)?,
        };
        let is_better = self.most_in_one_zone(&swap.applied_to(present)) < self.most_in_one_zone(present);
        is_better.then_some(swap)
    }
}
