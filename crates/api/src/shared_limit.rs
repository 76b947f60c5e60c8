//! The limits that one topic or client can use up for all.

use serde::{Deserialize, Serialize};

/// A limit that all topics or clients share.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "kind")]
pub enum SharedLimit {
    /// `--max-topics`, in the whole cluster.
    Topics,
    /// The replicas that fit in a node's memory.
    Replicas,
    /// The channels of all topics at a node.
    Channels,
    /// The deferred and requeued messages at a node.
    Delayed,
    /// The bytes that a node's disk holds until it refuses publishes.
    Disk,
    /// The connections of a port.
    Connections {
        /// The port's name.
        port: String,
        /// The client address with the most connections.
        largest_client: String,
    },
    /// A kind of a later release.
    #[serde(other)]
    Other,
}

/// How much of a shared limit is used.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LimitUse {
    /// Which.
    pub limit: SharedLimit,
    /// In the limit's unit.
    pub used: u64,
    /// From here on clients are refused.
    pub max: u64,
}

impl LimitUse {
    /// Whether 80% or more are used.
    pub const fn is_near(&self) -> bool {
        self.used > 0 && self.used >= self.max - self.max / 5
    }
}
