//! The topic and the channel of these runs.

use nsquorum_protocol::{ChannelName, TopicName};

pub(super) fn topic() -> TopicName {
    "leasing".parse().expect("a valid name")
}

pub(super) fn channel() -> ChannelName {
    "billing".parse().expect("a valid name")
}
