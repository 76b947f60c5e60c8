//! What a request needs to be allowed.

use nsquorum_api::v1::{About, Role};
use nsquorum_protocol::redacted_name;

/// The names that a request gives. They are as they came, so they may be empty or invalid.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Target<'a> {
    /// A topic.
    pub topic: Option<&'a str>,
    /// A channel of that topic.
    pub channel: Option<&'a str>,
}

impl<'a> Target<'a> {
    /// A topic, or one of its channels.
    pub const fn new(topic: &'a str, channel: Option<&'a str>) -> Self {
        Self {
            topic: Some(topic),
            channel,
        }
    }

    /// The same topic without a channel.
    pub const fn whole_topic(self) -> Self {
        Self {
            topic: self.topic,
            channel: None,
        }
    }
}

impl<'a> From<&'a About> for Target<'a> {
    fn from(about: &'a About) -> Self {
        Self {
            topic: about.topic.as_deref(),
            channel: about.channel.as_deref(),
        }
    }
}

impl From<Target<'_>> for About {
    fn from(target: Target<'_>) -> Self {
        Self {
            topic: target.topic.map(redacted_name),
            channel: target.channel.map(redacted_name),
        }
    }
}

/// What a request does, as far as access goes. Where the topic is missing, no right of an account is enough.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need<'a> {
    /// Health checks.
    Public,
    /// Find the producers of a topic. NSQ's consumers ask before they can show an account.
    Lookup,
    /// See the lookup service's list of a topic's channels or, without a topic, of all topics and nodes.
    LookupList(Option<&'a str>),
    /// Anything that every caller may do, except a browser for a foreign page. Signing in is such a request.
    OwnPage,
    /// See the figures and settings of one topic.
    Names(Option<&'a str>),
    /// See a list. Without a topic the answer shows only those topics that the caller sees.
    NameList(Option<&'a str>),
    /// See the names and numbers of the whole cluster.
    AllNames,
    /// See bodies and keys.
    Bodies(Target<'a>),
    /// Search bodies. Without a topic the search covers only those topics that the caller may read.
    Search(Option<&'a str>),
    /// See the bodies of all topics.
    AllBodies,
    /// Publish as a client.
    Publish(Option<&'a str>),
    /// Report as a forwarding node. The right to publish to any one topic is enough.
    Report,
    /// Subscribe to a channel, or receive from it over HTTP.
    Consume(Target<'a>),
    /// Create a topic or channel by first use. It is asked for after [`Self::Publish`] or [`Self::Consume`].
    Create(Target<'a>),
    /// Change a topic or channel.
    Operate(Target<'a>),
    /// Publish as an administrator, perhaps to one channel.
    Insert(Target<'a>),
    /// Change what the lookup service says of a topic or channel. That concerns all clients, so no right is enough.
    ChangeLookup(Target<'a>),
    /// Make a backup.
    Backup,
    /// Change nodes, replicas or a node's settings.
    Cluster,
    /// Register a producer at the lookup service. Its protocol has no way to show a token.
    Register,
}

impl<'a> Need<'a> {
    /// The topic and the channel that it is about.
    pub const fn target(self) -> Target<'a> {
        match self {
            Self::Names(topic)
            | Self::NameList(topic)
            | Self::LookupList(topic)
            | Self::Search(topic)
            | Self::Publish(topic) => Target { topic, channel: None },
            Self::Bodies(target)
            | Self::Consume(target)
            | Self::Create(target)
            | Self::Operate(target)
            | Self::Insert(target)
            | Self::ChangeLookup(target) => target,
            Self::Public
            | Self::Lookup
            | Self::OwnPage
            | Self::AllNames
            | Self::AllBodies
            | Self::Backup
            | Self::Cluster
            | Self::Register
            | Self::Report => Target {
                topic: None,
                channel: None,
            },
        }
    }

    /// Whether it shows names and numbers only.
    pub const fn shows_names(self) -> bool {
        matches!(
            self,
            Self::Names(_) | Self::NameList(_) | Self::LookupList(_) | Self::AllNames
        )
    }

    /// Whether it shows bodies or keys to an administrator.
    pub const fn shows_bodies(self) -> bool {
        matches!(self, Self::Bodies(_) | Self::Search(_) | Self::AllBodies)
    }

    /// Whether it is what NSQ's clients do.
    pub const fn is_client_operation(self) -> bool {
        matches!(
            self,
            Self::Publish(_) | Self::Report | Self::Consume(_) | Self::Create(_)
        )
    }

    /// Whether it is an administrator's change. A backup is recorded and guarded like one.
    pub const fn is_change(self) -> bool {
        matches!(
            self,
            Self::Operate(_) | Self::Insert(_) | Self::ChangeLookup(_) | Self::Backup | Self::Cluster
        )
    }

    /// The lowest role that is enough for every topic.
    pub(crate) const fn role(self) -> Role {
        match self {
            Self::Public | Self::Lookup | Self::OwnPage => Role::Team,
            Self::Names(_) | Self::NameList(_) | Self::LookupList(_) | Self::AllNames => Role::Viewer,
            Self::Bodies(_) | Self::Search(_) | Self::AllBodies => Role::Reader,
            Self::Backup => Role::Backup,
            Self::Publish(_)
            | Self::Report
            | Self::Consume(_)
            | Self::Create(_)
            | Self::Operate(_)
            | Self::Insert(_)
            | Self::ChangeLookup(_)
            | Self::Cluster
            | Self::Register => Role::Operator,
        }
    }
}
