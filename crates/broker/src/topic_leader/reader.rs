//! Messages from the log, for channels that lag and for messages that came back.
//!
//! A reader begins at an index point and follows the acceptance rule. A void entry has the same numbers as a later,
//! accepted one, so numbers alone would lead to messages that were never answered `OK`. It never reads beyond the last
//! applied entry, because later ones may not be committed.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use bytes::Bytes;
use nsquorum_consensus::TopicLog;
use nsquorum_ids::{LogIndex, Term};
use nsquorum_storage::{Entry, EntryKind, KeyRow, StorageError};
use nsquorum_topic::{Acceptance, BatchView, BatchWalk, ChannelIncarnation, MessageView, Seq, TopicState};

use super::examining::{Examination, ExaminedPublish};
use super::read_ahead::ReadAhead;

/// Bytes that one read takes from the log.
const READ_BYTES_MAX: usize = 1 << 20;

/// Bytes of bodies after which a fetch ends within a part.
const PART_BYTES_MAX: usize = 2 * READ_BYTES_MAX;

/// Who gets what a job finds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reader {
    /// The queue of a channel, by how many it had before: what an earlier one asked for would mislead this one.
    Queue(ChannelIncarnation, u32),
    /// Whoever writes old messages into the log again.
    Retaining,
    Judging,
    /// An administrator's request, by its number.
    Operation(u64),
}

/// Where reading goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReadPosition {
    pub(super) index: LogIndex,
    pub(super) batches: BatchWalk,
}

/// Where a message is in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    /// Where it was published: at or behind this position.
    Original(ReadPosition),
    /// In this entry, where it was written again with all that are unfinished below `end`.
    Again { index: LogIndex, end: Seq },
}

impl Place {
    /// Where a reader that wants an unfinished message begins.
    pub(super) fn of(seq: Seq, state: &TopicState) -> Self {
        if let Some(part) = state.retained_at(seq) {
            let end = part.range.last().next();
            return Self::Again { index: part.index, end };
        }
        let point = state
            .index_point(seq)
            .expect("an unfinished message lies at or after an index point");
        Self::Original(ReadPosition {
            index: point.index,
            batches: BatchWalk::at_point(&point),
        })
    }

    const fn index(self) -> LogIndex {
        match self {
            Self::Original(position) => position.index,
            Self::Again { index, .. } => index,
        }
    }

    /// The entry in which it was written again.
    const fn again(self) -> Option<LogIndex> {
        match self {
            Self::Original(_) => None,
            Self::Again { index, .. } => Some(index),
        }
    }
}

/// Why a read failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReadError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error("entry {index} of the log: {what}")]
    Damaged { index: u64, what: String },
}

/// Read on from `from`, up to the applied end, about a mebibyte.
#[derive(Clone, Debug)]
pub(crate) struct ReadRequest {
    /// Who asks.
    pub(super) term: Term,
    pub(super) reader: Reader,
    pub(super) from: Place,
    /// Batches that end at or below it are read and not kept.
    pub(super) wanted: Seq,
    /// One past the last applied entry.
    pub(super) end: LogIndex,
}

/// Read single messages: as many as about a mebibyte of the log has, the first one in any case.
#[derive(Clone, Debug)]
pub(crate) struct FetchRequest {
    /// Who asks.
    pub(super) term: Term,
    pub(super) reader: Reader,
    pub(super) parts: Vec<LogPart>,
    pub(super) end: LogIndex,
}

/// The log between two index points, or an entry with messages that were written again; and what is wanted from there.
#[derive(Clone, Debug)]
pub(crate) struct LogPart {
    from: Place,
    /// `None`: the last part.
    to: Option<LogIndex>,
    /// The one that is needed before the others.
    first: Seq,
    /// Ascending; never empty.
    wanted: Vec<Seq>,
}

impl LogPart {
    /// The parts that have these messages, in the order in which they are needed.
    pub(super) fn with(seqs: &[Seq], state: &TopicState) -> Vec<Self> {
        let mut parts: Vec<Self> = Vec::new();
        let mut places: BTreeMap<(LogIndex, Option<LogIndex>), usize> = BTreeMap::new();
        for seq in seqs {
            let from = Place::of(*seq, state);
            let place = *places.entry((from.index(), from.again())).or_insert(parts.len());
            if place == parts.len() {
                let to = match from {
                    Place::Original(_) => state.index_point_after(*seq).map(|point| point.index),
                    Place::Again { index, .. } => Some(index.next()),
                };
                let wanted = Vec::new();
                parts.push(Self {
                    from,
                    to,
                    first: *seq,
                    wanted,
                });
            }
            parts[place].wanted.push(*seq);
        }
        for part in &mut parts {
            part.wanted.sort_unstable();
        }
        parts
    }
}

/// What a reader does.
#[derive(Clone, Debug)]
pub(crate) enum ReaderJob {
    Read(ReadRequest),
    Fetch(FetchRequest),
    Examine(Term, Examination),
    /// Look up one dedup key.
    LookUp(Term, Reader, Vec<u8>),
}

/// The two kinds of jobs; a channel has at most one of each under way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReaderKind {
    Read,
    Fetch,
}

/// A job that is done.
#[derive(Debug)]
pub(crate) struct ReaderDone {
    /// The leadership that asked. The result is of no use to a later one.
    pub(super) term: Term,
    pub(super) reader: Reader,
    pub(super) found: Found,
}

/// What a reader found.
#[derive(Debug)]
pub(crate) enum Found {
    Ahead {
        read: Vec<ReadAhead>,
        /// Where reading may go on.
        resume: Option<ReadPosition>,
    },
    Messages(Vec<MessageView>),
    Examined(Result<Vec<ExaminedPublish>, StorageError>),
    Row(Result<Option<KeyRow>, StorageError>),
    /// `wanted` is the first message that could not be read. It may have been finished, or written again, and its log
    /// purged, meanwhile.
    Failed {
        kind: ReaderKind,
        wanted: Seq,
        /// The entry in which it had been written again.
        again: Option<LogIndex>,
        error: ReadError,
    },
}

/// From where a reader takes entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    Memory,
    Disk,
}

impl ReaderJob {
    /// Does the job from memory alone; `None` if the disk is needed.
    pub(crate) fn run_from_memory(&self, log: &dyn TopicLog) -> Option<ReaderDone> {
        self.run(log, Source::Memory)
    }

    /// Does the job. May touch the disk.
    pub(crate) fn run_from_disk(&self, log: &dyn TopicLog) -> ReaderDone {
        self.run(log, Source::Disk)
            .expect("only a reader without the disk gives up")
    }

    fn run(&self, log: &dyn TopicLog, source: Source) -> Option<ReaderDone> {
        match self {
            Self::Read(request) => {
                let found = request.run(log, source).unwrap_or_else(|error| {
                    Some(Found::Failed {
                        kind: ReaderKind::Read,
                        wanted: request.wanted,
                        again: request.from.again(),
                        error,
                    })
                })?;
                Some(ReaderDone {
                    term: request.term,
                    reader: request.reader,
                    found,
                })
            }
            Self::Fetch(request) => {
                let found = request.run(log, source)?;
                Some(ReaderDone {
                    term: request.term,
                    reader: request.reader,
                    found,
                })
            }
            Self::Examine(term, examination) => {
                (source == Source::Disk || examination.is_quick()).then(|| ReaderDone {
                    term: *term,
                    reader: Reader::Judging,
                    found: Found::Examined(examination.run(log)),
                })
            }
            Self::LookUp(term, reader, key) => (source == Source::Disk).then(|| ReaderDone {
                term: *term,
                reader: *reader,
                found: Found::Row(log.key(key)),
            }),
        }
    }
}

impl ReadRequest {
    fn run(&self, log: &dyn TopicLog, source: Source) -> Result<Option<Found>, ReadError> {
        let mut walk = match self.from {
            Place::Original(position) => position,
            Place::Again { index, end } => return self.run_again(log, source, index, end),
        };
        let mut batches = Vec::new();
        while batches.is_empty() && walk.index < self.end {
            let Some(entries) = read(log, source, walk.index, self.end)? else {
                return Ok(None);
            };
            for entry in entries {
                if let Some(batch) = step(&mut walk, &entry)?
                    && batch.header().end_seq() > self.wanted
                {
                    batches.push(ReadAhead::Batch(batch));
                }
            }
        }
        if batches.is_empty() {
            return Err(missing(self.wanted, self.end));
        }
        Ok(Some(Found::Ahead {
            read: batches,
            resume: Some(walk),
        }))
    }

    fn run_again(
        &self,
        log: &dyn TopicLog,
        source: Source,
        index: LogIndex,
        end: Seq,
    ) -> Result<Option<Found>, ReadError> {
        let Some((messages, _)) = read_again(log, source, index)? else {
            return Ok(None);
        };
        if !messages.iter().any(|message| message.seq == self.wanted) {
            return Err(missing(self.wanted, index.next()));
        }
        Ok(Some(Found::Ahead {
            read: vec![ReadAhead::Again { messages, end }],
            resume: None,
        }))
    }
}

impl FetchRequest {
    fn run(&self, log: &dyn TopicLog, source: Source) -> Option<Found> {
        let mut found = Fetched::default();
        for part in &self.parts {
            let failure = match part.read(log, source, self.end, &mut found) {
                Ok(true) if found.read_bytes < READ_BYTES_MAX => continue,
                Ok(true) => break,
                Ok(false) => None,
                Err(failure) => Some(failure),
            };
            // What was found comes first. The rest will be asked for again.
            if !found.messages.is_empty() {
                break;
            }
            let (wanted, error) = failure?;
            return Some(Found::Failed {
                kind: ReaderKind::Fetch,
                wanted,
                again: part.from.again(),
                error,
            });
        }
        Some(Found::Messages(found.messages))
    }
}

/// What a fetch has found so far.
#[derive(Debug, Default)]
struct Fetched {
    messages: Vec<MessageView>,
    read_bytes: usize,
    body_bytes: usize,
}

impl LogPart {
    /// Returns false if the disk is needed. A failure names the first message that was not found.
    fn read(
        &self,
        log: &dyn TopicLog,
        source: Source,
        end: LogIndex,
        found: &mut Fetched,
    ) -> Result<bool, (Seq, ReadError)> {
        let end = self.to.map_or(end, |to| to.min(end));
        let mut walk = match self.from {
            Place::Original(position) => position,
            Place::Again { index, .. } => return self.read_again(log, source, index, found),
        };
        let mut wanted = self.wanted.iter().copied().peekable();
        while let Some(next) = wanted.peek().copied() {
            if walk.index >= end {
                return Err((next, missing(next, end)));
            }
            let Some(entries) = read(log, source, walk.index, end).map_err(|error| (next, error))? else {
                return Ok(false);
            };
            for entry in entries {
                let Some(next) = wanted.peek().copied() else { break };
                found.read_bytes += entry.encoded_len();
                let Some(batch) = step(&mut walk, &entry).map_err(|error| (next, error))? else {
                    continue;
                };
                while let Some(message) = wanted.peek().and_then(|seq| message_of(&batch, *seq)) {
                    wanted.next();
                    // Between thinned index points a part may have gigabytes.
                    match (found.body_bytes < PART_BYTES_MAX, message.seq.cmp(&self.first)) {
                        (true, _) | (false, Ordering::Equal) => {}
                        (false, Ordering::Less) => continue,
                        (false, Ordering::Greater) => return Ok(true),
                    }
                    found.body_bytes += message.body.len();
                    found.messages.push(detached(message));
                }
                // Numbers rise: what is below this batch does not come any more.
                if let Some(next) = wanted.peek().filter(|seq| **seq < batch.header().end_seq()) {
                    return Err((*next, missing(*next, walk.index)));
                }
            }
        }
        Ok(true)
    }

    fn read_again(
        &self,
        log: &dyn TopicLog,
        source: Source,
        index: LogIndex,
        found: &mut Fetched,
    ) -> Result<bool, (Seq, ReadError)> {
        let first = *self.wanted.first().expect("a part is never empty");
        let read = read_again(log, source, index).map_err(|error| (first, error))?;
        let Some((mut messages, read_bytes)) = read else {
            return Ok(false);
        };
        found.read_bytes += read_bytes;
        messages.retain(|message| self.wanted.binary_search(&message.seq).is_ok());
        let is_missing = |seq: &&Seq| messages.binary_search_by_key(*seq, |message| message.seq).is_err();
        if let Some(seq) = self.wanted.iter().find(is_missing) {
            return Err((*seq, missing(*seq, index.next())));
        }
        found.messages.extend(messages.into_iter().map(detached));
        Ok(true)
    }
}

fn missing(seq: Seq, before: LogIndex) -> ReadError {
    ReadError::Damaged {
        index: before.get(),
        what: format!("message {seq} is not in the log before it"),
    }
}

/// A message that does not hold the whole entry in memory.
fn detached(message: MessageView) -> MessageView {
    MessageView {
        body: Bytes::copy_from_slice(&message.body),
        keys: message.keys.detached(),
        ..message
    }
}

fn read(log: &dyn TopicLog, source: Source, from: LogIndex, end: LogIndex) -> Result<Option<Vec<Entry>>, ReadError> {
    let entries = match (log.read_cached(from, end, READ_BYTES_MAX), source) {
        (Some(entries), _) => entries,
        (None, Source::Memory) => return Ok(None),
        // What lies before a damaged entry can be read.
        (None, Source::Disk) => match log.read(from, end, READ_BYTES_MAX) {
            Ok(entries) => entries,
            Err(_) => log.read(from, from.next(), READ_BYTES_MAX)?,
        },
    };
    // A log that was purged begins later.
    if entries.first().is_none_or(|first| first.header().index != from) {
        return Err(ReadError::Damaged {
            index: from.get(),
            what: "missing".into(),
        });
    }
    Ok(Some(entries))
}

/// The messages that an entry has again, and the bytes that were read. The state has it, so it counts.
fn read_again(
    log: &dyn TopicLog,
    source: Source,
    index: LogIndex,
) -> Result<Option<(Vec<MessageView>, usize)>, ReadError> {
    let Some(entries) = read(log, source, index, index.next())? else {
        return Ok(None);
    };
    let entry = &entries[0];
    let batch = batch_of(entry)?;
    let messages = batch.retained().map(MessageView::from).collect();
    Ok(Some((messages, entry.encoded_len())))
}

fn batch_of(entry: &Entry) -> Result<BatchView, ReadError> {
    BatchView::parse(entry.payload()).map_err(|error| ReadError::Damaged {
        index: entry.header().index.get(),
        what: error.to_string(),
    })
}

/// Moves over one entry; the batch if it counts.
fn step(walk: &mut ReadPosition, entry: &Entry) -> Result<Option<BatchView>, ReadError> {
    let header = entry.header();
    walk.index = header.index.next();
    if header.kind != EntryKind::TopicBatch {
        return Ok(None);
    }
    let batch = batch_of(entry)?;
    let accepted = walk.batches.step(header.term, &batch.header()) == Acceptance::Accepted;
    Ok(accepted.then_some(batch))
}

fn message_of(batch: &BatchView, seq: Seq) -> Option<MessageView> {
    let offset = seq.get().checked_sub(batch.header().first_seq.get())?;
    batch.message(u32::try_from(offset).ok()?)
}
