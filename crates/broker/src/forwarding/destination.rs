//! What a forwarder needs of the cluster that it sends to.

use nsquorum_api::forward::{ForwardAnswer, ForwardRequest, MessageMark};
use nsquorum_protocol::TopicName;

/// Why the cluster has not answered for a request's messages. It may have stored them all the same.
#[derive(Debug)]
pub enum ForwardFailure {
    /// The request was refused for its size.
    TooLarge(String),
    /// The cluster's newest message of this run is this one, not the one that the request named.
    OtherNewest(MessageMark),
    /// Any other cause, in words.
    Other(String),
}

/// The way to a cluster.
pub trait Destination: Send + Sync + 'static {
    /// How many addresses the cluster has; at least one.
    fn address_count(&self) -> usize;

    /// Sends a request to the address with this index, and gives up after a bounded time.
    ///
    /// # Errors
    /// Unless the answer accounts for every message.
    fn send(
        &self,
        address: usize,
        topic: &TopicName,
        request: &ForwardRequest,
    ) -> impl Future<Output = Result<ForwardAnswer, ForwardFailure>> + Send;

    /// Called after each failed request, because a token or certificate may have been renewed.
    fn renew_credentials(&self) -> impl Future<Output = ()> + Send;
}
