//! Tells nsqadmin's Delete from its Tombstone. Both send the same request: one to every node, the other to one node.

use std::collections::BTreeSet;

use nsquorum_environment::Monotonic;
use nsquorum_ids::NodeId;

use super::REPEATED_WITHIN;

/// The nodes at which nsqadmin has asked to delete a topic, in its latest click.
#[derive(Debug, Default)]
pub(crate) struct DeletionRequests {
    nodes: BTreeSet<NodeId>,
    last_at: Monotonic,
}

impl DeletionRequests {
    /// Returns at how many nodes it has asked now.
    pub(crate) fn add(&mut self, node: NodeId, now: Monotonic) -> usize {
        if now.since(self.last_at) >= REPEATED_WITHIN {
            self.nodes.clear();
        }
        self.last_at = now;
        self.nodes.insert(node);
        self.nodes.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_different_nodes_of_one_click_count() {
        let mut requests = DeletionRequests::default();
        let at = |seconds| Monotonic::START + std::time::Duration::from_secs(seconds);
        assert_eq!(requests.add(NodeId::new(1), at(100)), 1);
        assert_eq!(requests.add(NodeId::new(1), at(101)), 1);
        assert_eq!(requests.add(NodeId::new(2), at(108)), 2);
        assert_eq!(requests.add(NodeId::new(3), at(118)), 1);
    }
}
