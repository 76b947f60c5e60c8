//! Who speaks, and over which connection.

use nsquorum_ids::{ClusterId, NodeId, NodeIncarnation};

/// What a node presents to its peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, derive_more::Display)]
#[display("node {node} (start {incarnation})")]
pub struct PeerIdentity {
    /// The cluster that it belongs to; `None` before it has one. Nodes of two different clusters never link; a node
    /// without one links with any, because that is how it finds its cluster.
    pub cluster: Option<ClusterId>,
    /// The node.
    pub node: NodeId,
    /// Which start of it.
    pub incarnation: NodeIncarnation,
}

impl PeerIdentity {
    /// Whether both have a cluster, and not the same.
    pub(crate) fn is_foreign_to(self, other: Self) -> bool {
        self.cluster
            .zip(other.cluster)
            .is_some_and(|(own, theirs)| own != theirs)
    }
}

/// One connection, in one direction. Rises with every connection that a sender makes, to whichever peer; starts again
/// with the sender's incarnation, so compare epochs of one incarnation only.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
pub struct LinkEpoch(u64);

impl LinkEpoch {
    /// Wraps a number as an epoch.
    pub const fn new(value: u64) -> Self {
        Self(value)
    }

    /// The number itself.
    pub const fn get(self) -> u64 {
        self.0
    }
}
