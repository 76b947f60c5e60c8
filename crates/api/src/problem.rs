//! What is wrong, and what to do about it.

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::as_word;
use crate::position::{Id, Timestamp};

/// Whether publishes and deliveries work, and what the next failure would do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum State {
    /// Everything is there. There may be warnings.
    Ok,
    /// Everything works, but something is missing.
    Degraded,
    /// Some topic, or the creation of topics, does not work.
    Unavailable,
}
as_word!(State);

/// How bad a problem is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// It needs attention, and changes no state.
    Warning,
    /// Everything works, but something is missing.
    Degraded,
    /// Something does not work.
    Unavailable,
}
as_word!(Severity);

/// The kind of a problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ProblemCode {
    /// Topics cannot be created or deleted.
    NoMetadataLeader,
    /// Topics have no leader.
    NoLeader,
    /// A leader lacks acknowledged messages.
    LostCommits,
    /// Restored topics refuse publishes until they have their replicas.
    Restoring,
    /// Publishes are refused, or keep timing out.
    RefusesPublishes,
    /// A node does not answer.
    NodeDown,
    /// A node's clock differs from most others.
    ClockWrong,
    /// A node's disk is full, or almost.
    DiskFull,
    /// Topics, or the voters of the metadata, are not on the wanted nodes yet.
    Moving,
    /// Two nodes are no safer than one.
    TwoNodes,
    /// Stored data are damaged.
    Damaged,
    /// Topics lack a replica in sync.
    UnderReplicated,
    /// Messages wait in a topic without channels.
    NoChannel,
    /// Messages wait in a channel without consumers.
    NoConsumer,
    /// Consumers finish nothing.
    Stuck,
    /// A message is older than `--late-after`.
    Late,
    /// A channel has dead letters.
    DeadLetters,
    /// An ordered channel reads no further.
    KeysFull,
    /// Messages were dropped under `dedup_conflict=ignore`.
    IgnoredConflicts,
    /// The flags or the directory of the node that answers need attention.
    NodeSetup,
    /// A member could found a cluster alone. This is advice, and changes no exit code.
    SoleSeed,
    /// Publishes to a topic were refused in the last five minutes.
    ProducerRefused,
    /// The deliveries of a channel fail, and none is finished.
    Failing,
    /// A topic has 80% of its `max_bytes`, or more.
    TopicFull,
    /// An `xml:` rule took a key from an ambiguous or malformed body within the last day.
    DoubtfulKeys,
    /// Within the last day a message was stored only because `dedup_conflict` or `missing_key` is `store`.
    KeyFaults,
    /// Messages wait at a forwarding node, and the cluster does not take them.
    NotForwarding,
    /// A node runs, but could not start again with its files as they are now.
    NextStartFails,
    /// Nodes differ in their keys, or in who may do what. For some flags this is advice.
    NodesDiffer,
    /// A node's disk or one of its links gets no work done.
    NodeSick,
    /// A node may have bodies beyond its `--erase-within`.
    EraseOverdue,
    /// A node's disk is much slower than those of the other nodes. This is advice.
    SlowDisk,
    /// Topics have fewer replicas than configured. This is advice, unless drains have left one copy of three or more.
    FewCopies,
    /// One of several zones holds half of the replicas, or more. This is advice.
    ZoneMajority,
    /// Publishes of a known account were refused in the last five minutes, because it lacks a right. This is advice.
    AccountRefused,
    /// In the last five minutes a node has refused a machine that is not in `--client-networks`. This is advice.
    ClientRefused,
    /// The attempts of a channel with workers over HTTP last under an hour, so an outage makes dead letters. This is
    /// advice.
    ShortRetries,
    /// A key rule looks like two rules without a comma between them. This is advice.
    JoinedKeyRules,
    /// Within the last day another program has deleted files of a node's database, which saved them. This is advice.
    FilesDeleted,
    /// A limit that all topics or clients share is used to 80%, or more. This is advice.
    NearLimit,
    /// A forwarding node has reported a backlog, and then nothing. This is advice, as are all further kinds.
    HostSilent,
    /// A forwarding node without a known backlog has stopped reporting.
    BacklogUnknown,
    /// The cluster lacks messages that a forwarding node has forwarded, and does not resend.
    ResendIncomplete,
    /// A forwarding node has refused a channel that the cluster lacks.
    ChannelRefused,
    /// The reports of a forwarding node do not reach its cluster.
    NotReporting,
    /// A forwarding node has released copies before their time, for lack of room.
    CopiesReleased,
    /// A node without `--forward-to` has topics of a forwarding node.
    WasForwarding,
    /// Two clusters of one origin run.
    SecondCluster,
    /// Nodes run with `--hold-feature-level`.
    LevelHeld,
    /// A node runs with `--unpin`.
    Unpinned,
    /// `restore --drill` has made the cluster.
    Drill,
    /// A restore or recovery had nothing of a topic.
    TopicLost,
    /// A kind of a later release.
    #[serde(other)]
    Other,
}
as_word!(ProblemCode);

/// An account that may not publish where it has tried to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefusedAccount {
    /// Its name, or who the auth server says it is.
    pub account: String,
    /// What it has named last. Untrusted.
    pub topic: String,
}

/// What a problem is about. Without any field: the cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Subject {
    /// The id of a node.
    pub node: Option<String>,
    /// A topic.
    pub topic: Option<String>,
    /// A channel of that topic.
    pub channel: Option<String>,
    /// A message of that topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<Id>,
}

/// Something that needs attention.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Problem {
    /// Its kind.
    pub code: ProblemCode,
    /// How bad it is.
    pub severity: Severity,
    /// What it is about.
    pub subject: Subject,
    /// When it began, if that is known.
    pub since: Option<Timestamp>,
    /// What is wrong, without a full stop. The words may change.
    pub text: String,
    /// What follows from it and what to do, in whole sentences. A command stands between backticks.
    pub advice: String,
}

impl Problem {
    /// The problem that the first line of a page is about: the gravest, and among equals one that holds messages up.
    pub fn gravest(problems: &[Self]) -> Option<&Self> {
        problems.iter().min_by_key(|problem| {
            // One refusal may be long over.
            let is_past = problem.code == ProblemCode::ProducerRefused;
            (Reverse(problem.severity), !problem.holds_messages_up(), is_past)
        })
    }

    /// Whether it makes "everything works" untrue.
    pub const fn holds_messages_up(&self) -> bool {
        self.for_messages(1).is_some()
    }

    /// What it means for messages in a cluster of so many nodes, if it holds any up.
    pub const fn for_messages(&self, nodes: usize) -> Option<&'static str> {
        use ProblemCode::{
            DeadLetters, Failing, KeysFull, Late, NoChannel, NoConsumer, NotForwarding, ProducerRefused,
            RefusesPublishes, Stuck,
        };
        match self.code {
            RefusesPublishes if nodes == 1 && self.subject.node.is_some() => Some("publishes are refused"),
            RefusesPublishes => Some("some publishes are refused"),
            ProducerRefused => Some("some publishes were refused"),
            Failing | Stuck | Late | NoConsumer | NoChannel | KeysFull | DeadLetters | NotForwarding => {
                Some("some messages do not get finished")
            }
            _ => None,
        }
    }
}

impl State {
    /// The state of a cluster with these problems.
    pub fn of(problems: &[Problem]) -> Self {
        match problems.iter().map(|problem| problem.severity).max() {
            None | Some(Severity::Warning) => Self::Ok,
            Some(Severity::Degraded) => Self::Degraded,
            Some(Severity::Unavailable) => Self::Unavailable,
        }
    }
}
