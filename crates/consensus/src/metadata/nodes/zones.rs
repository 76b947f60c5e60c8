//! How well replicas are spread over zones. Everything that moves replicas uses this measure, so that no move undoes
//! another.

use std::collections::{BTreeMap, BTreeSet};

use nsquorum_ids::NodeId;

use super::Nodes;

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

impl Nodes {
    /// Empty for a node without a zone.
    pub(crate) fn zone_of(&self, node: u64) -> &str {
        self.node(NodeId::new(node))
            .map_or("", |node| node.topology_zone.as_str())
    }

    /// How many of the nodes are in the zone of `node`.
    pub(crate) fn count_in_zone_of(&self, node: u64, nodes: &BTreeSet<u64>) -> usize {
        nodes
            .iter()
            .filter(|other| self.zone_of(**other) == self.zone_of(node))
            .count()
    }

    /// The most of these nodes that the loss of one zone takes.
    pub(crate) fn most_in_one_zone(&self, nodes: &BTreeSet<u64>) -> usize {
        nodes
            .iter()
            .map(|node| self.count_in_zone_of(*node, nodes))
            .max()
            .unwrap_or(0)
    }

    /// Adds nodes to the chosen ones until there are so many: each time one from the zone with the fewest of them, and
    /// of these the one with the fewest replicas.
    pub(crate) fn choose_nodes(
        &self,
        nodes: &BTreeSet<u64>,
        mut chosen: BTreeSet<u64>,
        count: usize,
        replicas: &BTreeMap<u64, usize>,
    ) -> BTreeSet<u64> {
        while chosen.len() < count {
            let in_zone = |node: &u64| self.count_in_zone_of(*node, &chosen);
            let rank = |node: &u64| (in_zone(node), replicas.get(node).copied().unwrap_or(0), *node);
            let Some(next) = nodes.difference(&chosen).copied().min_by_key(rank) else {
                break;
            };
            chosen.insert(next);
        }
        chosen
    }

    /// Whether replicas may move only for their zones: every node that is to have replicas is usable and has a zone.
    pub(crate) fn may_swap_for_zones(&self, is_usable: impl Fn(NodeId) -> bool) -> bool {
        let mut nodes = self.members().filter(|node| !self.is_draining(*node));
        nodes.all(|node| is_usable(node) && !self.zone_of(node.get()).is_empty())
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
