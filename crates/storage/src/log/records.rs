//! The small values of a group's log.

use std::time::Duration;

use bytes::Bytes;
use nsquorum_ids::{LogIndex, NodeId, Term};

use crate::entry::{Entry, EntryKind};
use crate::error::StorageError;
use crate::log_id::LogId;

/// Called exactly once: with `Ok` after the sync that made the operation durable, with the error if that can never
/// happen.
///
/// It runs on the writer's thread (of the memory store: on a caller's thread) and so must be short, must not block, and
/// must not panic. It may call any method of the log, even of the same group.
pub type Completion = Box<dyn FnOnce(Result<(), StorageError>) + Send>;

/// Raft's vote: the highest term seen, for whom, and whether that node is known to have won.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, serde::Serialize)]
pub struct Vote {
    /// The term.
    pub term: Term,
    /// The candidate or leader.
    pub node: NodeId,
    /// Whether a quorum granted it.
    pub committed: bool,
}

/// What start-up scans need of an entry: kept apart from the bodies, so that they never read one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryRow {
    /// The position in the log.
    pub index: LogIndex,
    /// The term of the leader that appended it.
    pub term: Term,
    /// What the payload means.
    pub kind: EntryKind,
    /// Bytes of header and payload.
    pub encoded_bytes: u32,
}

impl EntryRow {
    /// The row of an entry.
    pub fn of(entry: &Entry) -> Self {
        let header = entry.header();
        Self {
            index: header.index,
            term: header.term,
            kind: header.kind,
            encoded_bytes: u32::try_from(entry.encoded_len())
                .expect("commands are bounded far below 4 GiB where they enter"),
        }
    }

    /// Term and index.
    pub const fn log_id(&self) -> LogId {
        LogId {
            term: self.term,
            index: self.index,
        }
    }
}

/// Where a log begins and ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogState {
    /// Everything up to here is gone.
    pub last_purged: Option<LogId>,
    /// The last entry; if there is none, `last_purged`.
    pub last: Option<LogId>,
}

/// The places for a group's checkpoints.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
#[display(rename_all = "lowercase")]
pub enum CheckpointSlot {
    /// The last one taken: where a restart begins.
    Newest,
    /// The one at the purge point: what a Raft snapshot is made of.
    Purge,
    /// A later purge point: stays until every floor has passed it.
    Candidate,
    /// One of eight more candidates, from 0, in no order. Only a topic that keeps its log has them.
    #[display("candidate {}", _0 + 2)]
    Further(u8),
}

impl CheckpointSlot {
    /// All places.
    pub const ALL: [Self; 11] = [
        Self::Newest,
        Self::Purge,
        Self::Candidate,
        Self::Further(0),
        Self::Further(1),
        Self::Further(2),
        Self::Further(3),
        Self::Further(4),
        Self::Further(5),
        Self::Further(6),
        Self::Further(7),
    ];

    /// The places for candidates.
    pub const CANDIDATES: &[Self] = Self::ALL.split_at(2).1;

    /// Its position in [`ALL`](Self::ALL).
    pub(crate) const fn position(self) -> usize {
        match self {
            Self::Newest => 0,
            Self::Purge => 1,
            Self::Candidate => 2,
            Self::Further(number) => 3 + number as usize,
        }
    }
}

/// What a group's index of dedup keys says of a key: the message that was stored under it last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyRow {
    /// The message's entry. The row is dropped some time after that is purged.
    pub index: LogIndex,
    /// Its number in the topic.
    pub seq: u64,
    /// The age of the topic's kept log when it was stored.
    pub age: Duration,
    /// Bytes of its body.
    pub length: u32,
    /// CRC32C of its body.
    pub crc32c: u32,
}

/// A group's applied state at a position of its log. Storage knows only the position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checkpoint {
    /// The last entry applied.
    pub log_id: Option<LogId>,
    /// The membership in force there; opaque.
    pub membership: Bytes,
    /// The state machine's state; opaque. At most [`crate::log::CHECKPOINT_STATE_BYTES_MAX`].
    pub state: Bytes,
}

/// How much space the file system has left, against the watermarks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum SpaceState {
    /// Enough.
    Ok = 0,
    /// Below the upper watermark: publishes are refused unless enough other nodes have space. Deliveries go on.
    RefusePublishes = 1,
    /// Below the lower watermark: no more messages are taken. What frees space is still written.
    RefuseAll = 2,
}

/// A table file of the store. All groups share it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableFile {
    /// Where it is, until a compaction deletes it.
    pub path: std::path::PathBuf,
    /// The length that it should have.
    pub bytes: u64,
}
