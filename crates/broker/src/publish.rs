//! Publishing: a request, and the answer that resolves when the messages are safe.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::sync::oneshot;

/// Whatever is done with so many messages at once takes milliseconds ([`nsquorum_environment::run_long`]).
pub const MANY_MESSAGES: usize = 32_768;

/// Why a publish was not answered `OK`. The outcome is *unknown* unless the text says that nothing was stored: NSQ
/// clients see it as the cause in `E_PUB_FAILED PUB failed <cause>` and decide themselves whether to send again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PublishError {
    /// The topic is being deleted; nothing was stored. NSQ's own word for it.
    #[error("exiting")]
    TopicDeleted,
    /// Free disk space is below the watermark; nothing was stored. Publishing returns by itself when there is space.
    #[error("disk space is below the watermark")]
    DiskFull,
    /// The topic, or all topics of the node together, have as many deferred messages as they may; nothing was stored.
    #[error("too many deferred messages")]
    TooManyDeferred,
    /// The messages were for one channel, and the topic has no such channel; nothing was stored.
    #[error("the channel does not exist")]
    ChannelNotFound,
    /// The messages were for one channel, and the topic is paused. Messages of a paused topic belong to all of its
    /// channels. Nothing was stored.
    #[error("the topic is paused")]
    TopicPaused,
    /// There is no such topic, and clients may not create topics by using them; nothing was stored.
    #[error("the topic does not exist")]
    TopicNotFound,
    /// There is no such topic, and the cluster has as many as clients may create by using them; nothing was stored.
    #[error("too many topics in the cluster")]
    TooManyTopics,
    /// There is no such topic, and this client has created as many as it may for now; nothing was stored.
    #[error("too many new topics of this client")]
    TooManyNewTopics,
    /// There is no such topic, and this node's memory cannot hold another; nothing was stored.
    #[error("not enough memory for another topic")]
    NoMemoryForTopic,
    /// No answer within `publish_timeout`; the messages may still be stored.
    #[error("timed out waiting for the replicas")]
    TimedOut,
    /// The topic's group is quarantined on this node, because its log holds an entry that no correct leader writes.
    #[error("the topic is quarantined on this node")]
    Quarantined,
    /// The topic has ended on this node, because the node is stopping or the topic was deleted through another one; the
    /// messages may still be stored. nsqd has the same word for both.
    #[error("exiting")]
    EndedHere,
}

impl PublishError {
    /// Whether sending the same messages again may succeed.
    pub fn is_retryable(self) -> bool {
        !matches!(self, Self::Quarantined)
    }
}

/// The future answer to a publish.
#[derive(Debug)]
pub struct PublishTicket {
    answer: oneshot::Receiver<Result<(), PublishError>>,
}

impl PublishTicket {
    pub(crate) fn new(answer: oneshot::Receiver<Result<(), PublishError>>) -> Self {
        Self { answer }
    }
}

impl Future for PublishTicket {
    type Output = Result<(), PublishError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        // From a leader that ends without answering: the outcome is unknown.
        Pin::new(&mut self.answer)
            .poll(cx)
            .map(|answer| answer.unwrap_or(Err(PublishError::EndedHere)))
    }
}
