//! What may go wrong, and what that says about the peer.

use nsquorum_ids::NodeId;
use thiserror::Error;

use crate::ProtocolVersions;

/// Nothing was queued.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum SendError {
    /// No link to this peer. Worth a try once [`Links::peers`](crate::Links::peers) says it is up.
    #[error("no link to node {0}")]
    Down(NodeId),
    /// The lane's credit, or the room for this peer, is used up. Worth a try later; only
    /// [`Links::try_send`](crate::Links::try_send) says so.
    #[error("the lane to node {0} is full")]
    Full(NodeId),
    /// The frame is longer than any frame may be. Never worth a try.
    #[error("a frame of {bytes} bytes is longer than the limit of {limit}")]
    TooLarge {
        /// The frame.
        bytes: usize,
        /// The longest allowed.
        limit: usize,
    },
}

/// How a link ended, or why there is none. Metrics show the names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, derive_more::Display, strum::AsRefStr)]
#[strum(serialize_all = "snake_case")]
pub enum Evidence {
    /// Nobody listens at the peer's address: together with a link that was up before, the process is gone.
    #[display("connection refused")]
    Refused,
    /// The connection broke, or a new one broke before the peer said who it is. A dying process looks like this for a
    /// moment.
    #[display("connection broken")]
    Reset,
    /// The peer, or this node, closed the connection in good order.
    #[display("closed")]
    Closed,
    /// Nothing was heard for the time that a live peer never lets pass: paused, overloaded, or cut off.
    #[display("nothing heard in time")]
    TimedOut,
    /// The address could not be resolved or reached at all.
    #[display("address not reachable")]
    Unreachable,
    /// The peer's bytes made no sense; a mistake in one of the two programs.
    #[display("unreadable bytes")]
    Garbled,
    /// The peer does not want this link, or this node does not want the peer.
    Rejected(Rejection),
}

/// Why two nodes do not link. All but [`Rejection::Stale`] need a person, or a new incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Error)]
pub enum Rejection {
    /// There is no version of the protocol between nodes that both speak: their releases are too far apart.
    #[error("{}", own.advice(*peer))]
    Version {
        /// The versions of this node.
        own: ProtocolVersions,
        /// The versions of the other one.
        peer: ProtocolVersions,
    },
    /// Their cluster secrets differ, or only one has one.
    #[error("the cluster secrets differ")]
    WrongSecret,
    /// There is no cluster secret, and the connection leaves this machine.
    #[error("without a cluster secret only nodes on this machine are linked: set a cluster secret on every node")]
    SecretRequired,
    /// They belong to different clusters.
    #[error("the peer belongs to another cluster")]
    OtherCluster,
    /// The cluster does not know the node that dials, or the one that answers.
    #[error("the node is not a member of the cluster")]
    NotAMember,
    /// The node has left the cluster, and will never belong to it again.
    #[error("the node was removed from the cluster")]
    Removed,
    /// Another incarnation of the node was seen that is as late or later: its directory went back in time, or two
    /// processes have copies of it.
    #[error("its directory is an older copy of its data: a later start of it was seen")]
    OldIncarnation,
    /// The node says that it was started far more often than when it was last seen. Whoever believed that would refuse
    /// the node's true starts for ever.
    #[error("its number of starts is impossible")]
    ImpossibleIncarnation,
    /// The address leads to this node itself.
    #[error("the address is this node's own")]
    Myself,
    /// The address leads to another node than the one that is expected there.
    #[error("another node answers at the address")]
    OtherNode,
    /// The node that answers is linked through another address already.
    #[error("the node is linked through another address already")]
    SecondAddress,
    /// The connection was overtaken by a newer one of the same node.
    #[error("overtaken by a newer connection")]
    Stale,
}
