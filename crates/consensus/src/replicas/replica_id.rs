//! Replicas as Raft numbers them, and the nodes that hold them.

use std::sync::Arc;

use nsquorum_ids::{GroupId, NodeId, number};

number!(
    /// Raft's number of a replica of one group.
    ///
    /// Raft relies on what a replica has promised and confirmed. One that lost its data must never come back under its
    /// number; it is built anew under another one, perhaps on the same node. Every replica that a group begins with has
    /// the number of its node.
    ReplicaId(u64)
);

/// Says which node holds which replica.
pub(crate) trait ReplicaPlacement: Send + Sync {
    /// The node that holds the replica.
    fn node_of(&self, group: GroupId, replica: ReplicaId) -> NodeId;
    /// The replica of the group that the node holds, if it holds one: of several the newest.
    fn replica_on(&self, group: GroupId, node: NodeId) -> ReplicaId;
}

/// The nodes of one group's replicas.
#[derive(Clone, derive_more::Debug)]
#[debug("ReplicaNodes({group})")]
pub(crate) struct ReplicaNodes {
    group: GroupId,
    placement: Arc<dyn ReplicaPlacement>,
}

impl ReplicaNodes {
    pub(crate) const fn new(group: GroupId, placement: Arc<dyn ReplicaPlacement>) -> Self {
        Self { group, placement }
    }

    pub(crate) fn node_of(&self, replica: ReplicaId) -> NodeId {
        self.placement.node_of(self.group, replica)
    }

    pub(crate) fn replica_on(&self, node: NodeId) -> ReplicaId {
        self.placement.replica_on(self.group, node)
    }
}
