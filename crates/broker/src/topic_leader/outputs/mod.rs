//! Collects work for the shell, and numbers the frames for other nodes.

mod node_association;

pub(super) use self::node_association::NodeAssociation;
