//! What `verify` found. The names of the fields are those of its JSON.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use nsquorum_consensus::MetadataState;
use nsquorum_ids::{GroupId, NodeId, NodeIncarnation};
use nsquorum_storage::inspect::{FileCounts, Finding, Place, RowRun, StoredGroup};
use nsquorum_storage::{CheckpointSlot, EntryKind, Identity, LogId, Vote};
use nsquorum_topic::{Attempts, ChannelIncarnation, Digest, LogTime, MedianTime, Seq, TopicState};
use serde::{Serialize, Serializer};

use crate::replay::Replayed;

/// The outcome in one word; the command's exit status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Everything holds.
    Clean,
    /// Something does not: see [`Report::findings`].
    Damaged,
}

/// Everything that `verify` has to say about a directory.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// The directory as it was given.
    pub directory: String,
    /// The node's identity, if it could be read.
    pub identity: Option<NodeReport>,
    /// Damage. Empty for a clean directory.
    pub findings: Vec<Finding>,
    /// What is worth knowing and no damage: incomplete writes at the end of a file, and files that no longer count.
    pub notes: Vec<Finding>,
    /// It is encrypted, and there was no key: its messages were not replayed.
    pub is_locked: bool,
    /// The fingerprint of the key with which it is encrypted.
    pub encryption_key: Option<String>,
    /// Files read.
    pub files: FileCounts,
    /// Every group, in order of its number. Empty if the database could not be opened.
    pub groups: Vec<GroupReport>,
    /// The topics that the metadata names, by group. Empty if the metadata could not be read.
    pub topics: BTreeMap<GroupId, String>,
    /// The metadata at the end of their log, if they could be read.
    pub metadata: Option<Arc<MetadataState>>,
}

/// Who the directory belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeReport {
    /// The cluster's id, in hex.
    pub cluster: String,
    /// The node's number.
    pub node: NodeId,
    /// How often it was started.
    pub incarnation: NodeIncarnation,
}

impl NodeReport {
    pub(crate) fn of(identity: &Identity) -> Self {
        Self {
            cluster: identity.cluster.map_or_else(String::new, |cluster| cluster.to_string()),
            node: identity.node,
            incarnation: identity.incarnation,
        }
    }
}

/// One group's log and state.
#[derive(Clone, Debug, Serialize)]
pub struct GroupReport {
    /// The group.
    pub group: GroupId,
    /// The topic's name, if the metadata group knows the group.
    pub name: Option<String>,
    /// The vote.
    pub vote: Option<Vote>,
    /// Up to where the log is purged.
    pub purged: Option<LogId>,
    /// The last entry; if there is none, the purge point.
    pub last: Option<LogId>,
    /// The same without the terms that a recovery has added at the end.
    #[serde(skip)]
    pub last_before_recovery: Option<LogId>,
    /// How far the log is known to be committed.
    pub committed: Option<LogId>,
    /// The first entry of each term that the log has.
    #[serde(skip)]
    pub term_starts: Vec<LogId>,
    /// Entries in the log.
    pub entries: u64,
    /// Bytes of them, headers included.
    pub entry_bytes: u64,
    /// The checkpoints that could be read.
    pub checkpoints: Vec<CheckpointReport>,
    /// The topic's state at the end of the log. `None` for the metadata group, and where damage left nothing to begin
    /// at.
    pub topic: Option<TopicReport>,
    /// Whether the index of dedup keys is known to have the log's rows and no others, of those that still hold a key.
    #[serde(skip)]
    pub has_exact_key_index: bool,
}

impl GroupReport {
    /// All but the topic's name and state.
    pub(crate) fn new(stored: &StoredGroup, replayed: &Replayed) -> Self {
        let is_topic = stored.group != GroupId::METADATA;
        let checkpoints = stored.checkpoints.iter().map(|(slot, checkpoint)| {
            let state = is_topic.then(|| TopicState::decode(&checkpoint.state).ok()).flatten();
            CheckpointReport {
                slot: *slot,
                applied: checkpoint.log_id,
                digest: state.map(|state| state.digest()),
            }
        });
        Self {
            group: stored.group,
            name: None,
            vote: stored.vote,
            purged: stored.purged,
            last: replayed.last,
            last_before_recovery: last_before_recovery(stored).min(replayed.last),
            committed: stored.committed,
            term_starts: terms(stored).map(|runs| runs[0].first).collect(),
            entries: replayed.entries,
            entry_bytes: replayed.entry_bytes,
            checkpoints: checkpoints.collect(),
            topic: None,
            has_exact_key_index: false,
        }
    }

    /// Whether the log is known not to have this entry. Before its purge point only the terms can tell.
    pub fn lacks(&self, entry: LogId) -> bool {
        match self.purged.filter(|purged| entry.index <= purged.index) {
            Some(purged) => entry.term > purged.term || entry.index == purged.index && entry != purged,
            None => {
                let start = self.term_starts.iter().rfind(|start| start.index <= entry.index);
                self.last.is_none_or(|last| last.index < entry.index)
                    || start.is_none_or(|start| start.term != entry.term)
            }
        }
    }
}

/// A checkpoint of a group.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct CheckpointReport {
    /// Its place.
    #[serde(serialize_with = "as_text")]
    pub slot: CheckpointSlot,
    /// The last entry that it has applied.
    pub applied: Option<LogId>,
    /// Of a topic's state.
    #[serde(serialize_with = "as_optional_text")]
    pub digest: Option<Digest>,
}

/// The runs of each term. Only a hole makes more than one.
fn terms(stored: &StoredGroup) -> impl DoubleEndedIterator<Item = &[RowRun]> {
    stored
        .runs
        .as_slice()
        .chunk_by(|one, next| one.first.term == next.first.term)
}

/// A recovery begins its term with a membership. An elected leader begins with a blank entry, and term 0 is genesis.
fn last_before_recovery(stored: &StoredGroup) -> Option<LogId> {
    let is_elected = |runs: &&[RowRun]| {
        let term = runs[0].first.term;
        let goes_on_after_purge = stored.purged.is_some_and(|purged| purged.term == term);
        runs[0].first_kind != EntryKind::Membership || term.get() == 0 || goes_on_after_purge
    };
    let elected = terms(stored).rfind(is_elected);
    elected.and_then(<[RowRun]>::last).map(|run| run.last).or(stored.purged)
}

/// A topic's state after the last entry of its log.
#[derive(Clone, Debug, Serialize)]
pub struct TopicReport {
    /// The number that the next message gets.
    pub next_seq: Seq,
    /// What the nodes' clocks showed when the last batch was written.
    #[serde(skip)]
    pub written_at: MedianTime,
    /// Messages ever accepted.
    pub message_count: u64,
    /// Batches and leader starts that were void, ever.
    pub void_batches: u64,
    /// Batches of the log that were replayed and counted.
    pub replayed_accepted: u64,
    /// Batches of the log that were replayed and were void.
    pub replayed_void: u64,
    /// Whether the topic was deleted.
    #[serde(rename = "deleted")]
    pub is_deleted: bool,
    /// Digest of the state after the last entry. A lone node commits all of its log when it starts.
    #[serde(serialize_with = "as_text")]
    pub digest: Digest,
    /// Digest after the last entry known to be committed, if it is another entry and was passed by the replay.
    #[serde(serialize_with = "as_optional_text")]
    pub committed_digest: Option<Digest>,
    /// Every number below it is needed by no channel.
    pub purge_floor: Seq,
    /// Points where readers begin.
    pub index_points: u64,
    /// How many unfinished messages cannot be read because entries are purged; may be 0. `None` if the state needs no
    /// purged entry. `Some` adds a finding at [`Place::PurgedEntries`].
    #[serde(skip)]
    pub missing_count: Option<u64>,
    /// Messages that only ephemeral channels have got, and that wait for the first lasting one.
    #[serde(skip)]
    pub unclaimed: u64,
    /// Where deliveries stop while the topic is paused.
    pub paused_at: Option<Seq>,
    /// Deferred messages that are released to the channels.
    pub deferred: Vec<Deferred>,
    /// Deferred messages still in the topic.
    pub unreleased: Vec<Unreleased>,
    /// The channels, oldest first.
    pub channels: Vec<ChannelReport>,
    /// The accepted messages that the log still holds, from the first index point on; only if they were asked for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub messages: Option<Vec<MessageLine>>,
}

/// A channel's cursor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ChannelReport {
    /// The channel.
    pub incarnation: ChannelIncarnation,
    /// Its name.
    pub name: String,
    /// Whether it is paused.
    #[serde(rename = "paused")]
    pub is_paused: bool,
    /// How many messages it has not finished.
    #[serde(skip)]
    pub unfinished: u64,
    /// The first unfinished number: everything below it is finished.
    pub floor: Seq,
    /// What is finished above the floor, ascending: the first and the last number of each range.
    pub finished: Vec<(Seq, Seq)>,
    /// Requeued messages.
    pub exceptions: Vec<Requeued>,
}

/// A deferred message, and when it is due on the log clock.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Deferred {
    pub(crate) seq: Seq,
    pub(crate) due: LogTime,
}

/// A deferred message whose delay has not begun.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Unreleased {
    pub(crate) seq: Seq,
    pub(crate) delay_ms: u32,
}

/// A requeued message. Its time is on the log clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Requeued {
    pub(crate) seq: Seq,
    pub(crate) attempts: Attempts,
    pub(crate) not_before: Option<LogTime>,
}

/// An accepted message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct MessageLine {
    /// Its number.
    pub seq: Seq,
    /// Bytes of its body.
    pub length: u32,
    /// CRC32C of its body.
    pub crc32c: u32,
    /// Deferral in milliseconds, 0 for none.
    pub defer_ms: u32,
}

impl Report {
    /// Clean or damaged.
    pub fn outcome(&self) -> Outcome {
        if self.findings.is_empty() {
            Outcome::Clean
        } else {
            Outcome::Damaged
        }
    }

    pub(crate) fn find(&mut self, place: Place, what: impl Into<String>) {
        self.findings.push(Finding {
            place,
            what: what.into(),
        });
    }

    pub(crate) fn note(&mut self, place: Place, what: impl Into<String>) {
        self.notes.push(Finding {
            place,
            what: what.into(),
        });
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.directory)?;
        if let Some(NodeReport {
            cluster,
            node,
            incarnation,
        }) = &self.identity
        {
            writeln!(f, "  node {node} of cluster {cluster}, incarnation {incarnation}")?;
        }
        if let Some(key) = &self.encryption_key {
            writeln!(f, "  encrypted with the key {key}")?;
        }
        let FileCounts {
            logs,
            log_records,
            tables,
            blobs,
            bytes,
        } = self.files;
        writeln!(
            f,
            "  {bytes} bytes: {logs} write-ahead logs with {log_records} records, {tables} table files, {blobs} blob files"
        )?;
        for group in &self.groups {
            let name = group.name.as_deref().unwrap_or(if group.group == GroupId::METADATA {
                "(metadata)"
            } else {
                "-"
            });
            let last = group.last.map_or_else(|| "-".to_owned(), |last| last.index.to_string());
            write!(
                f,
                "  group {} {name}: {} entries, last {last}",
                group.group, group.entries
            )?;
            if let Some(topic) = &group.topic {
                write!(
                    f,
                    ", next message {}, {} channels, digest {}",
                    topic.next_seq,
                    topic.channels.len(),
                    topic.digest
                )?;
            }
            writeln!(f)?;
        }
        for note in &self.notes {
            writeln!(f, "  note: {note}")?;
        }
        for finding in &self.findings {
            writeln!(f, "  DAMAGED: {finding}")?;
        }
        match self.outcome() {
            Outcome::Clean if self.is_locked => write!(
                f,
                "the files are intact; without --encryption-key-file the messages were not replayed"
            ),
            Outcome::Clean => write!(f, "clean"),
            Outcome::Damaged => write!(f, "damaged: {} findings", self.findings.len()),
        }
    }
}

fn as_text<S: Serializer>(value: &impl fmt::Display, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(value)
}

fn as_optional_text<S: Serializer>(value: &Option<impl fmt::Display>, serializer: S) -> Result<S::Ok, S::Error> {
    value.as_ref().map(ToString::to_string).serialize(serializer)
}
