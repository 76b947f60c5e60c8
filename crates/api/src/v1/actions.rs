//! Changes, and their previews.

use std::collections::BTreeMap;

use nsquorum_display::shell_word;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::answer::TopicSettings;
use crate::as_word;
use crate::change::Effect;
use crate::position::Id;

/// What an action does, and which fields it needs. Those about a channel need `topic` and `channel`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ActionKind {
    /// Needs `topic`, as the next six do.
    CreateTopic,
    /// Holds new messages back from its channels.
    PauseTopic,
    /// Lets them go on.
    UnpauseTopic,
    /// Drops the messages that no channel has yet.
    EmptyTopic,
    /// Deletes it with all channels.
    DeleteTopic,
    /// Needs `settings`, `channels` or both.
    ConfigureTopic,
    /// Needs `count`.
    SetReplicas,
    /// Needs `topic`, `node`, and another node in `to`.
    MoveReplica,
    /// Creates a channel of an existing topic.
    CreateChannel,
    /// Stops its deliveries.
    PauseChannel,
    /// Lets them go on.
    UnpauseChannel,
    /// Drops its waiting and deferred messages. Dead letters and what consumers hold stay.
    EmptyChannel,
    /// Deletes it with all its messages.
    DeleteChannel,
    /// Needs `settings`.
    ConfigureChannel,
    /// Needs `to`: `begin`, `end`, an id or a time.
    Seek,
    /// Needs `id`.
    Finish,
    /// Delivers dead letters again: `id`, `ids`, those that `match`, the oldest `count`, or all.
    Redrive,
    /// Drops dead letters, chosen likewise.
    Discard,
    /// Makes waiting retries due now: that of `id`, those that `match`, or all.
    Retry,
    /// Needs `topic` and `id`: the dedup key of that dead or withdrawn message can be published again.
    ReleaseKey,
    /// Needs `node`, as the next two do.
    DrainNode,
    /// Takes a drain or a removal back.
    UndrainNode,
    /// Drains it, and removes it for good.
    RemoveNode,
    /// Needs `client`, and `node` if several nodes have that address: closes the connection.
    DisconnectClient,
    /// Needs `cluster`: the forwarding nodes of that other cluster may forward to this one.
    AdoptHosts,
    /// Needs `host`: drops a forwarding node from the list until it reports again.
    ForgetHost,
    /// Needs `topic`: ends the advice that a restore has lost it.
    DismissLoss,
}
as_word!(ActionKind);

/// The body of `POST /api/v1/actions`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Action {
    /// What to do.
    pub kind: ActionKind,
    /// The topic.
    pub topic: Option<String>,
    /// The channel.
    pub channel: Option<String>,
    /// The id or name of a node.
    pub node: Option<String>,
    /// The address of a TCP client.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client: Option<String>,
    /// The name or id of a forwarding node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// The id of another cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
    /// One message.
    pub id: Option<Id>,
    /// 1 to 1,000 dead letters, given-up messages or retries. Other messages among them are passed over.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ids: Option<Vec<Id>>,
    /// Only the dead letters or retries whose last failure has this text in its reason. `reason=TEXT` selects the group
    /// `TEXT`. It needs the right to read the channel's messages.
    #[serde(default, rename = "match", skip_serializing_if = "Option::is_none")]
    pub matching: Option<String>,
    /// How many dead letters or replicas.
    pub count: Option<u64>,
    /// Where a channel begins, or the node that gets a replica.
    pub to: Option<String>,
    /// Names and values. An empty value removes a setting.
    #[serde(default)]
    pub settings: BTreeMap<String, String>,
    /// For `configure_topic`: channels and their settings, which change in the same step. Missing ones are created.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub channels: BTreeMap<String, BTreeMap<String, String>>,
    /// Lets a seek drop unfinished messages, a setting change although keys are in use, or a finished message give up
    /// its key.
    #[serde(default)]
    pub force: bool,
    /// Lets a seek bring cancelled and discarded messages back.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub with_withdrawn: bool,
    /// Lets a redrive or a discard act only on the dead letters that a client has given up. They may have been handled,
    /// so a redrive without it leaves them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub given_up: bool,
    /// Lets adopted hosts resend what the other cluster has taken.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub resend: bool,
    /// For the audit trail.
    pub reason: Option<String>,
    /// Only answers what would happen.
    #[serde(default)]
    pub dry_run: bool,
    /// From the dry run. With it a redrive, a discard or the emptying of a channel touches only what the dry run
    /// counted, a deletion or seek is refused if its subject was made anew, and sending the action again does nothing
    /// more.
    pub as_of: Option<String>,
    /// Goes on although the audit trail cannot be written.
    #[serde(default)]
    pub unaudited: bool,
}

/// What an action did, or would do.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Outcome {
    /// False after a dry run.
    pub done: bool,
    /// Messages that it touches.
    pub count: Option<u64>,
    /// To be sent with the real action.
    pub as_of: Option<String>,
    /// The action in a few words, with its count: `Redrive 12 messages`.
    pub label: String,
    /// What follows from it, in whole sentences.
    pub effect: String,
    /// The name that a person should type first, if it cannot be undone.
    pub confirm: Option<String>,
    /// The same action for a shell, with the bound of a dry run.
    pub command: String,
    /// All counts, ids and values.
    #[serde(default)]
    pub details: Effect,
    /// After a change of settings, all of them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub settings: Option<TopicSettings>,
}

/// The query of `POST /api/v1/actions`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, IntoParams)]
pub struct ActionQuery {
    /// Any unique text. For five minutes, the same action with the same text changes a topic once at most, through
    /// whichever nodes it is sent.  Only `as_of` keeps it from a later topic of the same name.
    pub request: Option<String>,
}

impl Action {
    /// What its preview warns of, whatever it changes.
    pub fn caution(&self) -> Option<&'static str> {
        (self.kind == ActionKind::Redrive && self.given_up)
            .then_some("They may have been handled at their last attempt, and later messages may have overtaken them.")
    }

    /// An action without any field.
    pub const fn new(kind: ActionKind) -> Self {
        Self {
            kind,
            topic: None,
            channel: None,
            node: None,
            client: None,
            host: None,
            cluster: None,
            id: None,
            count: None,
            to: None,
            settings: BTreeMap::new(),
            channels: BTreeMap::new(),
            force: false,
            ids: None,
            matching: None,
            with_withdrawn: false,
            given_up: false,
            resend: false,
            reason: None,
            dry_run: false,
            as_of: None,
            unaudited: false,
        }
    }

    /// The same action for a shell. Whatever a caller wrote stays one word.
    pub fn command(&self) -> String {
        let mut commands = Vec::new();
        if self.channels.is_empty() || !self.settings.is_empty() {
            commands.push(self.command_without_channels());
        }
        for channel in self.channels.keys() {
            commands.push(self.part(Some(channel)).command_without_channels());
        }
        commands.join(" && ")
    }

    /// What an action with `channels` does to one of them, or to the topic itself.
    pub fn part(&self, channel: Option<&str>) -> Self {
        let settings = match channel {
            Some(channel) => self.channels.get(channel).cloned().unwrap_or_default(),
            None => self.settings.clone(),
        };
        let kind = match channel {
            Some(_) if settings.is_empty() => ActionKind::CreateChannel,
            Some(_) => ActionKind::ConfigureChannel,
            None if settings.is_empty() => ActionKind::CreateTopic,
            None => ActionKind::ConfigureTopic,
        };
        Self {
            topic: self.topic.clone(),
            channel: channel.map(str::to_owned),
            settings,
            force: self.force,
            reason: self.reason.clone(),
            dry_run: self.dry_run,
            unaudited: self.unaudited,
            ..Self::new(kind)
        }
    }

    fn command_without_channels(&self) -> String {
        use ActionKind as Kind;
        let (mut names, mut flags): (Vec<String>, Vec<String>) = (Vec::new(), Vec::new());
        names.extend(self.topic.iter().chain(&self.channel).chain(&self.client).cloned());
        names.extend(self.host.iter().chain(&self.cluster).cloned());
        names.extend(self.settings.iter().map(|(name, value)| format!("{name}={value}")));
        let count = self.count.map(|count| count.to_string());
        let takes_all = self.id.is_none() && self.ids.is_none() && self.matching.is_none() && count.is_none();
        match self.kind {
            Kind::DisconnectClient => flags.extend(self.node.iter().map(|node| format!("--node={}", shell_word(node)))),
            Kind::SetReplicas => names.extend(count),
            Kind::MoveReplica => flags.extend(self.node.iter().map(|node| format!("--from={}", shell_word(node)))),
            Kind::DrainNode | Kind::RemoveNode | Kind::UndrainNode => names.extend(self.node.clone()),
            Kind::Discard | Kind::Retry if takes_all => flags.push("--all".to_owned()),
            _ => flags.extend(count.map(|count| format!("--count={count}"))),
        }
        flags.extend(
            self.id
                .iter()
                .chain(self.ids.iter().flatten())
                .map(|id| format!("--id={id}")),
        );
        flags.extend(self.matching.iter().map(|text| format!("--match={}", shell_word(text))));
        flags.extend(self.given_up.then(|| "--given-up".to_owned()));
        flags.extend(self.resend.then(|| "--resend".to_owned()));
        flags.extend(self.with_withdrawn.then(|| "--with-withdrawn".to_owned()));
        flags.extend(self.unaudited.then(|| "--unaudited".to_owned()));
        flags.extend(self.to.iter().map(|to| format!("--to={}", shell_word(to))));
        flags.extend(self.as_of.iter().map(|as_of| format!("--as-of={}", shell_word(as_of))));
        let force = if self.kind == Kind::Seek { "--drop" } else { "--force" };
        let takes_force = matches!(self.kind, Kind::Seek | Kind::ConfigureTopic | Kind::ReleaseKey);
        flags.extend((self.force && takes_force).then(|| force.to_owned()));
        flags.extend(
            self.reason
                .iter()
                .map(|reason| format!("--reason={}", shell_word(reason))),
        );
        // NSQ's names may begin with a dash.
        let words = names.iter().map(|name| shell_word(name));
        let words: Vec<String> = match names.iter().any(|name| name.starts_with('-')) {
            true => flags.into_iter().chain(["--".to_owned()]).chain(words).collect(),
            false => words.chain(flags).collect(),
        };
        format!("nsquorum {} {}", self.kind.command(), words.join(" "))
    }
}

impl ActionKind {
    const fn command(self) -> &'static str {
        match self {
            Self::CreateTopic => "topic create",
            Self::PauseTopic => "topic pause",
            Self::UnpauseTopic => "topic unpause",
            Self::EmptyTopic => "topic empty",
            Self::DeleteTopic => "topic delete",
            Self::ConfigureTopic => "topic set",
            Self::SetReplicas => "topic replicas",
            Self::MoveReplica => "topic move",
            Self::CreateChannel => "channel create",
            Self::PauseChannel => "channel pause",
            Self::UnpauseChannel => "channel unpause",
            Self::EmptyChannel => "channel empty",
            Self::DeleteChannel => "channel delete",
            Self::ConfigureChannel => "channel set",
            Self::Seek => "channel seek",
            Self::Finish => "channel finish",
            Self::Retry => "channel retry",
            Self::ReleaseKey => "key release",
            Self::Redrive => "dead redrive",
            Self::Discard => "dead discard",
            Self::DrainNode => "node drain",
            Self::UndrainNode => "node drain --undo",
            Self::RemoveNode => "node remove",
            Self::DisconnectClient => "client disconnect",
            Self::AdoptHosts => "hosts adopt",
            Self::ForgetHost => "hosts forget",
            Self::DismissLoss => "topic dismiss-loss",
        }
    }
}
