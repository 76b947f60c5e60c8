//! The topic and its channels.

use nsquorum_protocol::{ChannelName, TopicName};

pub(super) fn topic() -> TopicName {
    "moving".parse().expect("a valid name")
}

/// The channel that is consumed.
pub(super) fn billing() -> ChannelName {
    "billing".parse().expect("a valid name")
}

/// The channel that nobody consumes.
pub(super) fn archive() -> ChannelName {
    "archive".parse().expect("a valid name")
}
