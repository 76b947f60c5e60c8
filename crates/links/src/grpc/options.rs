//! Settings of links between processes.

use std::collections::BTreeSet;
use std::time::Duration;

use nsquorum_ids::NodeId;

use super::secret::ClusterSecret;
use crate::{KnownIncarnations, Limits, ProtocolVersions};

/// Settings of links between processes. All nodes of a cluster should have the same.
#[derive(Clone, Debug)]
pub struct GrpcOptions {
    /// Bounds.
    pub limits: Limits,
    /// The versions of the protocol that the node says it speaks. Only tests choose others than
    /// [`ProtocolVersions::OWN`].
    pub versions: ProtocolVersions,
    /// Where peers reach this node. A member that has lost its disk learns from it whom to ask.
    pub own_address: String,
    /// Without one only nodes on this machine are linked.
    pub secret: Option<ClusterSecret>,
    /// The nodes of this node's cluster: no others are linked. One that has no cluster yet may ask which one there is.
    /// `None`: every node that has the secret, which is how nodes find each other.
    pub members: Option<BTreeSet<NodeId>>,
    /// Connections whose other end has not proved yet that it has the secret. One more, and the oldest of them is cut.
    pub strangers_max: usize,
    /// The incarnations of the other nodes that this one has seen; shared by all links of one directory.
    pub incarnations: KnownIncarnations,
    /// A peer that says nothing for this long is taken for dead; each end speaks four times as often. Holds for the
    /// control class; bulk gets four times as long.
    pub silence_max: Duration,
    /// For a TCP connection to one address, once the name is resolved.
    pub connect_timeout: Duration,
    /// For a handshake, from the TCP connection on.
    pub handshake_timeout: Duration,
    /// Between attempts: doubles from `min` to `max`, half of it random.
    pub backoff_min: Duration,
    /// See `backoff_min`.
    pub backoff_max: Duration,
    /// After a link broke a redial that breaks too is repeated this fast, because a dying process still owns its
    /// listener for a moment and the refusal that proves its death is about to come.
    pub probe_every: Duration,
    /// For how long after the break.
    pub probe_for: Duration,
}

impl Default for GrpcOptions {
    fn default() -> Self {
        Self {
            limits: Limits::default(),
            versions: ProtocolVersions::OWN,
            own_address: String::new(),
            secret: None,
            members: None,
            strangers_max: 256,
            incarnations: KnownIncarnations::default(),
            silence_max: Duration::from_secs(1),
            connect_timeout: Duration::from_secs(1),
            handshake_timeout: Duration::from_secs(2),
            backoff_min: Duration::from_millis(25),
            backoff_max: Duration::from_secs(1),
            probe_every: Duration::from_millis(4),
            probe_for: Duration::from_secs(1),
        }
    }
}

impl GrpcOptions {
    /// How often each end of a stream says something.
    pub(super) fn keep_alive(&self) -> Duration {
        self.silence_max / 4
    }
}
