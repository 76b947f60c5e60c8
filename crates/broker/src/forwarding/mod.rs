//! Forwarding: a node stores its producers' messages on its own disk, and hands them to a cluster.
//!
//! Each topic has a [`forwarder`], which takes messages from the topic's outbox and sends one request at a time to the
//! [`destination`]. The cluster recognises a repeated request, so a forwarder repeats whatever has no answer.
//! [`requests`] has what the leaders at both ends are asked.

mod destination;
mod forwarder;
mod requests;
mod retry;
mod supervisor;

pub use destination::{Destination, ForwardFailure};
pub use requests::FORWARD_CHANNEL;
pub(crate) use requests::{
    Backlog, Comparison, Forwarded, ForwardedSource, Forwarding, OutboxRequest, OutboxWait, as_stored, forward_channel,
};
pub use supervisor::forward_topics;
