//! Forwarding: a node stores its producers' messages on its own disk, and hands them to a cluster.
//!
//! Each topic has a [`forwarder`], which takes messages from the topic's outbox and sends one request at a time to the
//! [`destination`]. The cluster recognises a repeated request, so a forwarder repeats whatever has no answer.
//! [`forward_requests`](crate::forward_requests) has what the leaders at both ends are asked.

mod destination;
mod forwarder;
mod retry;
mod supervisor;

pub use destination::{Destination, ForwardAttempt, ForwardFailure};
pub use forwarder::FORWARD_REQUESTS_MAX;
pub use supervisor::forward_topics;
