//! The name of a group in messages to people.

use nsquorum_protocol::TopicName;

/// The name of a group in messages to people.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
#[display("{}", _0.as_ref().map_or("(metadata)", TopicName::as_str))]
pub(crate) struct GroupName(Option<TopicName>);

impl GroupName {
    /// The group that has no topic.
    pub(crate) const METADATA: Self = Self(None);

    /// The topic, if it is one's.
    pub(crate) const fn topic(&self) -> Option<&TopicName> {
        self.0.as_ref()
    }
}

impl From<TopicName> for GroupName {
    fn from(topic: TopicName) -> Self {
        Self(Some(topic))
    }
}
