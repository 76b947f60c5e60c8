//! The queries of the routes that only show something.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::nodes::Range;
use super::topics::{ChannelState, TopicState};
use crate::answer::StateFilter;
use crate::as_word;
use crate::position::Id;

/// The order of a list: names ascend, figures descend, and unknown figures come first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Sort {
    /// By name.
    Name,
    /// By the age of the oldest unfinished message.
    Oldest,
    /// By waiting messages.
    Waiting,
    /// By dead letters.
    Dead,
    /// Topics by published, channels by finished messages.
    Rate,
    /// Topics by the length of their logs.
    Bytes,
}
as_word!(Sort);

/// Whether all is well.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct GetOverview {}

/// Whether the cluster is fit for production.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct GetChecks {}

/// The nodes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct GetNodes {}

/// Copies and drains that go on.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct GetJobs {}

/// The caller.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct GetMe {}

/// All problems, the worst first.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct GetProblems {
    /// How many; 50 by default, 1,000 at most.
    pub limit: Option<u64>,
    /// `next` of the page before.
    pub after: Option<String>,
}

/// Topics.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct GetTopics {
    /// A part of a name, or a pattern such as `invoices.*`.
    pub q: Option<String>,
    /// How many; 50 by default, 1,000 at most.
    pub limit: Option<u64>,
    /// `next` of the page before.
    pub after: Option<String>,
    /// Only those in this state.
    pub state: Option<TopicState>,
    /// By name if not given.
    pub sort: Option<Sort>,
}

/// Channels. `q` is matched with the topic, the channel and `TOPIC/CHANNEL`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct GetChannels {
    /// A part of a name, or a pattern such as `invoices.*`.
    pub q: Option<String>,
    /// How many; 50 by default, 1,000 at most.
    pub limit: Option<u64>,
    /// `next` of the page before.
    pub after: Option<String>,
    /// Only those of this topic.
    pub topic: Option<String>,
    /// Only those in this state.
    pub state: Option<ChannelState>,
    /// If true, only those with dead letters.
    pub dead: Option<bool>,
    /// If true, only those with given-up messages.
    pub given_up: Option<bool>,
    /// By name if not given.
    pub sort: Option<Sort>,
    /// If true, with trends.
    pub trend: Option<bool>,
}

/// TCP connections of all nodes, by address. `q` is matched with what a client says of itself, its address and its
/// topics.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct GetClients {
    /// A part of a name, or a pattern such as `invoices.*`.
    pub q: Option<String>,
    /// How many; 50 by default, 1,000 at most.
    pub limit: Option<u64>,
    /// `next` of the page before.
    pub after: Option<String>,
    /// Only consumers of this topic.
    pub topic: Option<String>,
    /// Only consumers of this channel.
    pub channel: Option<String>,
    /// Only connections of this account.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub identity: Option<String>,
}

/// One topic, as it is now.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct GetTopic {
    /// Its name.
    pub topic: String,
}

/// One channel, as it is now.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct GetChannel {
    /// Its topic.
    pub topic: String,
    /// Its name.
    pub channel: String,
}

/// One node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct GetNode {
    /// Its id or name.
    pub node: String,
}

/// The history of a channel, a topic, a node, or without any of them of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct GetHistory {
    /// The topic.
    pub topic: Option<String>,
    /// A channel of it.
    pub channel: Option<String>,
    /// The id or name of a node.
    pub node: Option<String>,
    /// `10m` if not given.
    pub range: Option<Range>,
}

/// Messages of a topic. One call scans 64 MiB or for 2 s at most, and changes nothing.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct GetMessages {
    /// The topic.
    pub topic: String,
    /// Only what this channel has not finished, with the state of each message.
    pub channel: Option<String>,
    /// Only those in this state; needs `channel`.
    pub state: Option<StateFilter>,
    /// `begin` (the default), an id, a date, a time, an age such as `1h`, or `end` for the newest messages.
    pub from: Option<String>,
    /// Text in the reason of the last failure, or `reason=TEXT` for the group `TEXT`; needs `channel`.
    #[serde(rename = "match")]
    pub matching: Option<String>,
    /// Text in the body, a key or a header's value, or `/pointer=value` for a field of JSON.
    pub contains: Option<String>,
    /// Only those with this order key.
    pub order_key: Option<String>,
    /// How many; 50 by default, 1,000 at most.
    pub limit: Option<u64>,
}

/// A channel's failed messages by the kinds of their last failures. It reads no body.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct GetGroups {
    /// The topic.
    pub topic: String,
    /// The channel.
    pub channel: String,
    /// Only the messages in this state. Without it: all unfinished ones.
    pub state: Option<StateFilter>,
    /// Text in the reason of the last failure, or `reason=TEXT` for the group `TEXT`.
    #[serde(rename = "match")]
    pub matching: Option<String>,
    /// Only the oldest so many messages.
    pub count: Option<u64>,
    /// Goes on although the audit trail cannot be written. That needs the right to change things.
    pub unaudited: Option<bool>,
}

/// One message, by `id` or by `key`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct GetMessage {
    /// The topic.
    pub topic: String,
    /// Its id.
    pub id: Option<Id>,
    /// Its dedup key.
    pub key: Option<String>,
    /// `history_next` of the answer before.
    pub after: Option<String>,
}

/// The exact bytes of a body, as an attachment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct GetBody {
    /// The topic.
    pub topic: String,
    /// The message.
    pub id: Option<Id>,
}

/// Looks for a message by id, dedup key and text, the newest first. One call takes about 2 s at most.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct GetFound {
    /// An id, a key or a part of one, text, or `/pointer=value`.
    pub q: String,
    /// Only in this topic.
    pub topic: Option<String>,
    /// `next` of the page before.
    pub after: Option<String>,
}

/// The audit trail.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub struct GetAudit {
    /// Only requests of this name or address.
    pub who: Option<String>,
    /// Only from this date, time or age on.
    pub since: Option<String>,
    /// Only before this one.
    pub until: Option<String>,
    /// If true, only changes and attempts at them.
    pub changes: Option<bool>,
    /// Only requests about this topic, and searches of all topics.
    pub topic: Option<String>,
    /// Only requests about this channel.
    pub channel: Option<String>,
    /// How many; 50 by default, 1,000 at most.
    pub limit: Option<u64>,
    /// `next` of the page before.
    pub before: Option<Id>,
}
