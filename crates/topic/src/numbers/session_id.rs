//! The name of a publish session.

use nsquorum_ids::{NodeId, NodeIncarnation};

/// A publish session: one start of one node's proxy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
#[display("{node}.{incarnation}")]
pub struct SessionId {
    /// The node.
    pub node: NodeId,
    /// Which start of it.
    pub incarnation: NodeIncarnation,
}
