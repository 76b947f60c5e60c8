//! The numbers of clusters, nodes and Raft groups, each a type of its own. Every crate names them; nothing here knows
//! what they are used for.

mod cluster;
mod marks;
mod node;
mod number;
mod raft;
mod versions;

pub use cluster::{ClusterId, ClusterIdentity};
pub use marks::{Gap, Mark, Original, Witness};
pub use node::{NodeId, NodeIncarnation};
pub use raft::{FeatureLevel, GroupId, LogIndex, Term};
pub use versions::PROTOCOL_VERSIONS;

/// Each topic's message ids begin at a multiple of this, plus 1. At 100,000 messages a second it lasts four months.
pub const IDS_PER_RANGE: u64 = 1 << 40;
