//! What heartbeats say about health.

use std::collections::BTreeMap;
use std::time::Duration;

use nsquorum_environment::Monotonic;
use nsquorum_ids::{NodeId, NodeIncarnation};

use super::verdict::Verdict;

/// How long a disk's single reads and writes take. [`disk`](super::disk) has the limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DiskState {
    #[default]
    Fast,
    /// Neither fast, nor slow for long.
    Doubtful,
    Slow,
    Stuck,
}

/// What a node has measured, and how it judges itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct HealthReport {
    pub(crate) verdict: Verdict,
    /// Whether a majority has answered its heartbeats within a leader's lease.
    pub(crate) reaches_majority: bool,
    pub(crate) disk: DiskState,
    /// The members to which its link is not known to be fast.
    pub(crate) doubtful_links: Vec<NodeId>,
    /// The doubtful links that get no work done.
    pub(crate) stuck_links: Vec<NodeId>,
    /// The sum of each link's echo delays within the last 30 s. Links without a delay are left out.
    pub(crate) link_delays_ms: BTreeMap<NodeId, u64>,
}

/// A report on its way, from its own node or through another one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AgedReport {
    pub(crate) node: NodeId,
    pub(crate) incarnation: NodeIncarnation,
    /// By the clock of that incarnation. It only tells which of two reports is newer.
    pub(crate) made: Monotonic,
    /// For how long other nodes have held it.
    pub(crate) age: Duration,
    pub(crate) report: HealthReport,
}

/// Confirms the last echo that has arrived from a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EchoReceipt {
    /// When the peer sent the echo, by the peer's clock.
    pub(crate) sent: Monotonic,
    /// From the echo's arrival until this receipt was sent.
    pub(crate) held: Duration,
}

/// The part of a heartbeat that is about health.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct HealthNews {
    /// The sender's report, and those of the nodes that the receiver may not hear.
    pub(crate) reports: Vec<AgedReport>,
    pub(crate) receipt: Option<EchoReceipt>,
    /// All bulk bytes that the sender has got from the receiver.
    pub(crate) bulk_bytes: u64,
}
