//! What administrators can do to topics and channels.

use nsquorum_api::{Error, ErrorCode};
use nsquorum_ids::NodeId;
use nsquorum_protocol::{ChannelName, TopicName};
use nsquorum_topic::Setting;

/// A change of a topic or channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdminAction {
    /// Creates the channel; nothing if it exists.
    CreateChannel(ChannelName),
    /// Deletes the channel with all its messages; its consumers are disconnected.
    DeleteChannel(ChannelName),
    /// Drops the channel's messages, in flight and deferred ones included.
    EmptyChannel(ChannelName),
    /// Stops deliveries of the channel.
    PauseChannel(ChannelName),
    /// Lets them go on.
    UnpauseChannel(ChannelName),
    /// Deletes the topic with all channels.
    DeleteTopic,
    /// Drops the messages that no channel has yet.
    EmptyTopic,
    /// Stops the flow from the topic to its channels.
    PauseTopic,
    /// Lets it go on.
    UnpauseTopic,
}

/// A change of where a topic's replicas are, as a person names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TopicMove {
    /// It should have so many replicas, at least one.
    Replicas(u8),
    /// One replica should be on another node.
    Move {
        /// Where it is.
        from: NodeId,
        /// Where it should be.
        to: NodeId,
    },
}

/// Why an administrative call had no effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AdminError {
    /// There is no such topic.
    #[error("TOPIC_NOT_FOUND")]
    TopicNotFound,
    /// There is no such channel.
    #[error("CHANNEL_NOT_FOUND")]
    ChannelNotFound,
    /// The topic's settings forbid it.
    #[error(transparent)]
    Refused(#[from] Error),
    /// It could not be done in time; a retry may help, and does no harm.
    #[error("not available: {0}")]
    Unavailable(String),
}

impl From<AdminError> for Error {
    fn from(error: AdminError) -> Self {
        match error {
            AdminError::TopicNotFound => ErrorCode::TopicNotFound.because("there is no such topic"),
            AdminError::ChannelNotFound => ErrorCode::ChannelNotFound.because("there is no such channel"),
            AdminError::Refused(error) => error,
            AdminError::Unavailable(cause) => ErrorCode::Unavailable.because(cause),
        }
    }
}

/// Refuses what is no setting of this topic, or of this channel of it.
pub fn check_settings(
    topic: &TopicName,
    channel: Option<&ChannelName>,
    settings: &[(String, String)],
) -> Result<(), Error> {
    parse_settings(topic, channel, settings).map(drop)
}

/// The changes that these names and values mean for a topic, or for one of its channels.
pub(crate) fn parse_settings(
    topic: &TopicName,
    channel: Option<&ChannelName>,
    settings: &[(String, String)],
) -> Result<Vec<Setting>, Error> {
    if topic.is_ephemeral() || channel.is_some_and(ChannelName::is_ephemeral) {
        return Err(ErrorCode::Ephemeral.because("ephemeral topics and channels have no settings"));
    }
    let mut changes: Vec<Setting> = Vec::new();
    for (name, value) in settings {
        let change = Setting::parse(name, value).map_err(|why| ErrorCode::InvalidSetting.because(why))?;
        let why = if channel.is_some() && !change.is_of_channel() {
            "a setting of the topic; a channel has max_attempts and order"
        } else if changes.iter().any(|earlier| earlier.name() == change.name()) {
            "given twice"
        } else {
            changes.push(change);
            continue;
        };
        return Err(ErrorCode::InvalidSetting.because(format!("{name}: {why}")));
    }
    Ok(changes)
}

/// Why nodes and replicas stay as they are.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlacementError {
    /// There is no such topic.
    #[error("TOPIC_NOT_FOUND")]
    TopicNotFound,
    /// There is no such node in the cluster, or it is to leave.
    #[error("NODE_NOT_FOUND")]
    NodeNotFound,
    /// All other nodes are to leave as well, or there is none.
    #[error("LAST_NODE")]
    LastNode,
    /// The topic has no replica on the node from which it should move, or has one where it should go.
    #[error("REPLICA_NOT_THERE")]
    ReplicaNotThere,
    /// The node still has to delete the replica that it had before. Try again later.
    #[error("OLD_REPLICA_THERE")]
    OldReplicaThere,
    /// It could not be noted in time; a retry may help, and does no harm.
    #[error("not available: {0}")]
    Unavailable(String),
}
