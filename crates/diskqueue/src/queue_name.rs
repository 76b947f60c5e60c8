//! The name of a queue: of a topic, or of a channel.

use nsquorum_protocol::{ChannelName, TopicName};

/// What a queue belongs to.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
pub enum QueueName {
    /// Messages that have not left the topic.
    Topic(TopicName),
    /// Messages of a channel.
    #[display("{_0}:{_1}")]
    Channel(TopicName, ChannelName),
}
