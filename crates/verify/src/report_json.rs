//! The report as JSON: the field names are part of the command's interface.
//!
//! A report may list millions of messages, so these are plain structs. A tree of JSON values would need a hundred times
//! their size.

use nsquorum_storage::inspect::{Finding, Place};
use nsquorum_storage::{LogId, Vote};
use serde::Serialize;

use crate::report::{ChannelReport, GroupReport, MessageLine, Outcome, Report, TopicReport};

impl Report {
    /// The report as one JSON object.
    pub fn to_json(&self) -> String {
        serde_json::to_string(&ReportJson::of(self)).expect("a report is plain data")
    }
}

#[derive(Serialize)]
struct ReportJson<'a> {
    directory: &'a str,
    outcome: &'static str,
    identity: Option<IdentityJson<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    encryption_key: Option<&'a str>,
    findings: Vec<FindingJson<'a>>,
    notes: Vec<FindingJson<'a>>,
    files: FilesJson,
    groups: Vec<GroupJson<'a>>,
}

#[derive(Serialize)]
struct IdentityJson<'a> {
    cluster: &'a str,
    node: u64,
    incarnation: u64,
}

#[derive(Serialize)]
struct FilesJson {
    logs: u64,
    log_records: u64,
    tables: u64,
    blobs: u64,
    bytes: u64,
}

impl<'a> ReportJson<'a> {
    fn of(report: &'a Report) -> Self {
        Self {
            directory: &report.directory,
            outcome: match report.outcome() {
                Outcome::Clean if report.is_locked => "not_replayed",
                Outcome::Clean => "clean",
                Outcome::Damaged => "damaged",
            },
            identity: report.identity.as_ref().map(|identity| IdentityJson {
                cluster: &identity.cluster,
                node: identity.node.get(),
                incarnation: u64::from(identity.incarnation.start()),
            }),
            encryption_key: report.encryption_key.as_deref(),
            findings: report.findings.iter().map(FindingJson::of).collect(),
            notes: report.notes.iter().map(FindingJson::of).collect(),
            files: FilesJson {
                logs: report.files.logs,
                log_records: report.files.log_records,
                tables: report.files.tables,
                blobs: report.files.blobs,
                bytes: report.files.bytes,
            },
            groups: report.groups.iter().map(GroupJson::of).collect(),
        }
    }
}

#[derive(Serialize)]
struct FindingJson<'a> {
    #[serde(flatten)]
    place: PlaceJson<'a>,
    what: &'a str,
}

#[derive(Serialize)]
#[serde(untagged)]
enum PlaceJson<'a> {
    File { file: &'a str, offset: u64 },
    Group { group: u64 },
    Entry { group: u64, index: u64 },
    Checkpoint { group: u64, checkpoint: String },
    Database {},
}

impl<'a> FindingJson<'a> {
    fn of(finding: &'a Finding) -> Self {
        let place = match &finding.place {
            Place::File { file, offset } => PlaceJson::File { file, offset: *offset },
            Place::Group(group) | Place::PurgedEntries(group) => PlaceJson::Group { group: group.get() },
            Place::Entry { group, index } => PlaceJson::Entry {
                group: group.get(),
                index: index.get(),
            },
            Place::Checkpoint { group, slot } => PlaceJson::Checkpoint {
                group: group.get(),
                checkpoint: slot.to_string(),
            },
            Place::Database => PlaceJson::Database {},
        };
        Self {
            place,
            what: &finding.what,
        }
    }
}

#[derive(Serialize)]
struct LogIdJson {
    term: u64,
    index: u64,
}

impl LogIdJson {
    fn of(log_id: LogId) -> Self {
        Self {
            term: log_id.term.get(),
            index: log_id.index.get(),
        }
    }
}

#[derive(Serialize)]
struct VoteJson {
    term: u64,
    node: u64,
    committed: bool,
}

impl VoteJson {
    fn of(vote: Vote) -> Self {
        Self {
            term: vote.term.get(),
            node: vote.node.get(),
            committed: vote.committed,
        }
    }
}

#[derive(Serialize)]
struct CheckpointJson {
    slot: String,
    applied: Option<LogIdJson>,
    digest: Option<String>,
}

#[derive(Serialize)]
struct GroupJson<'a> {
    group: u64,
    name: Option<&'a str>,
    vote: Option<VoteJson>,
    purged: Option<LogIdJson>,
    last: Option<LogIdJson>,
    committed: Option<LogIdJson>,
    entries: u64,
    entry_bytes: u64,
    checkpoints: Vec<CheckpointJson>,
    topic: Option<TopicJson<'a>>,
}

impl<'a> GroupJson<'a> {
    fn of(group: &'a GroupReport) -> Self {
        let checkpoints = group.checkpoints.iter().map(|(slot, log_id, digest)| CheckpointJson {
            slot: slot.to_string(),
            applied: log_id.map(LogIdJson::of),
            digest: digest.map(|digest| digest.to_string()),
        });
        Self {
            group: group.group.get(),
            name: group.name.as_deref(),
            vote: group.vote.map(VoteJson::of),
            purged: group.purged.map(LogIdJson::of),
            last: group.last.map(LogIdJson::of),
            committed: group.committed.map(LogIdJson::of),
            entries: group.entries,
            entry_bytes: group.entry_bytes,
            checkpoints: checkpoints.collect(),
            topic: group.topic.as_ref().map(TopicJson::of),
        }
    }
}

#[derive(Serialize)]
struct DeferredJson {
    seq: u64,
    due: u64,
}

#[derive(Serialize)]
struct UnreleasedJson {
    seq: u64,
    delay_ms: u32,
}

#[derive(Serialize)]
struct MessageJson {
    seq: u64,
    length: u32,
    crc32c: u32,
    defer_ms: u32,
}

impl MessageJson {
    fn of(message: &MessageLine) -> Self {
        Self {
            seq: message.seq.get(),
            length: message.length,
            crc32c: message.crc32c,
            defer_ms: message.defer_ms,
        }
    }
}

#[derive(Serialize)]
struct TopicJson<'a> {
    next_seq: u64,
    message_count: u64,
    void_batches: u64,
    replayed_accepted: u64,
    replayed_void: u64,
    deleted: bool,
    digest: String,
    committed_digest: Option<String>,
    purge_floor: u64,
    index_points: u64,
    paused_at: Option<u64>,
    deferred: Vec<DeferredJson>,
    unreleased: Vec<UnreleasedJson>,
    channels: Vec<ChannelJson<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    messages: Option<Vec<MessageJson>>,
}

impl<'a> TopicJson<'a> {
    fn of(topic: &'a TopicReport) -> Self {
        let deferred = topic.deferred.iter().map(|(due, seq)| DeferredJson {
            seq: seq.get(),
            due: due.get(),
        });
        let unreleased = topic.unreleased.iter().map(|(seq, delay_ms)| UnreleasedJson {
            seq: seq.get(),
            delay_ms: *delay_ms,
        });
        let messages = topic.messages.as_deref();
        Self {
            next_seq: topic.next_seq.get(),
            message_count: topic.message_count,
            void_batches: topic.void_batches,
            replayed_accepted: topic.replayed_accepted,
            replayed_void: topic.replayed_void,
            deleted: topic.is_deleted,
            digest: topic.digest.to_string(),
            committed_digest: topic.committed_digest.map(|digest| digest.to_string()),
            purge_floor: topic.purge_floor.get(),
            index_points: topic.index_points,
            paused_at: topic.paused_at.map(|seq| seq.get()),
            deferred: deferred.collect(),
            unreleased: unreleased.collect(),
            channels: topic.channels.iter().map(ChannelJson::of).collect(),
            messages: messages.map(|messages| messages.iter().map(MessageJson::of).collect()),
        }
    }
}

#[derive(Serialize)]
struct ExceptionJson {
    seq: u64,
    attempts: u64,
    not_before: Option<u64>,
}

#[derive(Serialize)]
struct ChannelJson<'a> {
    incarnation: u64,
    name: &'a str,
    paused: bool,
    floor: u64,
    /// The first and the last number of each range.
    finished: Vec<[u64; 2]>,
    exceptions: Vec<ExceptionJson>,
}

impl<'a> ChannelJson<'a> {
    fn of(channel: &'a ChannelReport) -> Self {
        let finished = channel
            .finished
            .iter()
            .map(|range| [range.first().get(), range.last().get()]);
        let exceptions = channel
            .exceptions
            .iter()
            .map(|(seq, attempts, not_before)| ExceptionJson {
                seq: seq.get(),
                attempts: u64::from(attempts.get()),
                not_before: not_before.map(|time| time.get()),
            });
        Self {
            incarnation: channel.incarnation.get(),
            name: &channel.name,
            paused: channel.is_paused,
            floor: channel.floor.get(),
            finished: finished.collect(),
            exceptions: exceptions.collect(),
        }
    }
}
