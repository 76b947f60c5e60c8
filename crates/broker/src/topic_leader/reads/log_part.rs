//! Messages from the log, for channels that lag and for messages that came back.
//!
//! A reader begins at an index point and follows the acceptance rule. A void entry has the same numbers as a later,
//! accepted one, so numbers alone would lead to messages that were never answered `OK`. It never reads beyond the last
//! applied entry, because later ones may not be committed.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use nsquorum_consensus::TopicLog;
use nsquorum_ids::LogIndex;
use nsquorum_storage::{Entry, EntryKind, StorageError};
use nsquorum_topic::{Acceptance, BatchView, BatchWalk, INDEX_POINT_BYTES, Key, MessageView, Seq, TopicState};

/// Bytes that one read takes from the log.
pub(super) const READ_BYTES_MAX: usize = 1 << 20;

/// Bytes of bodies after which a fetch ends within a part.
const PART_BYTES_MAX: usize = 2 * READ_BYTES_MAX;

/// Bytes of bodies after which a fetch takes nothing more along.
const ALONG_BYTES_MAX: usize = READ_BYTES_MAX;
/// Bytes of bodies that a fetch takes along where each key has a share. It is about the largest entry, so that all keys
/// of an entry get their share.
const SHARED_BYTES_MAX: usize = 5 << 20;

/// A fetch has read its bytes after so many parts.
pub(crate) const PARTS_PER_FETCH: usize = READ_BYTES_MAX / INDEX_POINT_BYTES as usize;

/// Numbers before a part's first needed message that may be taken along. A part between thinned points has millions.
const NUMBERS_BEFORE_MAX: u64 = 2048;

/// Where reading goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReadPosition {
    pub(in crate::topic_leader) index: LogIndex,
    pub(in crate::topic_leader) batches: BatchWalk,
}

/// Where a message is in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogPosition {
    /// Where it was published: at or behind this position.
    Original(ReadPosition),
    /// In this entry, where it was written again with all that are unfinished below `end`.
    Again { index: LogIndex, end: Seq },
}

impl LogPosition {
    /// Where a reader that wants an unfinished message begins.
    pub(in crate::topic_leader) fn of(seq: Seq, state: &TopicState) -> Self {
        if let Some(part) = state.retained.at(seq) {
            let end = part.range.last().next();
            return Self::Again { index: part.index, end };
        }
        let point = state
            .points
            .at(seq)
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
    pub(in crate::topic_leader) const fn again(self) -> Option<LogIndex> {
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

/// Where keys take turns: what a part takes along for each order key. The cache would drop more before its turn.
#[derive(Clone, Copy, Debug)]
pub(in crate::topic_leader) struct KeyShare {
    pub(in crate::topic_leader) messages: usize,
    pub(in crate::topic_leader) bytes: usize,
}

impl KeyShare {
    /// Returns whether the message still fits.
    fn spend(&mut self, message: &MessageView) -> bool {
        if self.messages == 0 || self.bytes < message.content_bytes() {
            self.messages = 0;
            return false;
        }
        self.messages -= 1;
        self.bytes -= message.content_bytes();
        true
    }
}

/// The log between two index points, or an entry with messages that were written again; and what is wanted from there.
#[derive(Clone, Debug)]
pub(crate) struct LogPart {
    pub(in crate::topic_leader) from: LogPosition,
    /// `None`: the last part.
    to: Option<LogIndex>,
    /// The one that is needed before the others.
    first: Seq,
    /// Ascending; never empty.
    wanted: Vec<Seq>,
    /// Those of them for which nobody waits yet, ascending.
    taken_along: Vec<Seq>,
    share: Option<KeyShare>,
}

impl LogPart {
    /// The parts that have these messages, in the order in which they are needed.
    pub(in crate::topic_leader) fn with(seqs: &[Seq], state: &TopicState) -> Vec<Self> {
        let mut parts: Vec<Self> = Vec::new();
        let mut places: BTreeMap<(LogIndex, Option<LogIndex>), usize> = BTreeMap::new();
        for seq in seqs {
            let from = LogPosition::of(*seq, state);
            let place = *places.entry((from.index(), from.again())).or_insert(parts.len());
            if place == parts.len() {
                let to = match from {
                    LogPosition::Original(_) => state.points.after(*seq).map(|point| point.index),
                    LogPosition::Again { index, .. } => Some(index.next()),
                };
                let wanted = Vec::new();
                parts.push(Self {
                    from,
                    to,
                    first: *seq,
                    wanted,
                    taken_along: Vec::new(),
                    share: None,
                });
            }
            parts[place].wanted.push(*seq);
        }
        for part in &mut parts {
            part.wanted.sort_unstable();
        }
        parts
    }

    /// The numbers of this part that may be [taken along](Self::take_along).
    pub(in crate::topic_leader) fn numbers(&self, state: &TopicState) -> Range<Seq> {
        let near = Seq::new(self.first.get().saturating_sub(NUMBERS_BEFORE_MAX));
        if let Some(part) = state.retained.at(self.first) {
            return part.range.first().max(near)..part.range.last().next();
        }
        let start = state.points.at(self.first).map_or(self.first, |point| point.next_seq);
        let end = state
            .points
            .after(self.first)
            .map_or(state.next_seq(), |point| point.next_seq);
        start.max(state.original_from()).max(near)..end
    }

    /// Also reads these unfinished messages, which ascend.
    pub(in crate::topic_leader) fn take_along(&mut self, mut seqs: Vec<Seq>, share: Option<KeyShare>) {
        self.share = share;
        seqs.retain(|seq| self.wanted.binary_search(seq).is_err());
        self.wanted.extend(&seqs);
        self.wanted.sort_unstable();
        self.taken_along = seqs;
    }

    fn is_taken_along(&self, seq: Seq) -> bool {
        self.taken_along.binary_search(&seq).is_ok()
    }

    /// Whether there is room for a message that nobody waits for yet. `shares` has what is left for each key.
    fn may_take_along(&self, message: &MessageView, found: &Fetched<'_>, shares: &mut BTreeMap<Key, KeyShare>) -> bool {
        match self.share.zip(message.keys.order.clone()) {
            Some((share, key)) => {
                found.along_bytes < SHARED_BYTES_MAX && shares.entry(key).or_insert(share).spend(message)
            }
            None => found.along_bytes < ALONG_BYTES_MAX,
        }
    }

    /// The first message that somebody waits for, and that a failure at `failed` keeps from being read.
    pub(super) fn held_up_by(&self, failed: Seq) -> Seq {
        let is_held_up = |seq: &Seq| *seq >= failed && !self.is_taken_along(*seq);
        self.wanted.iter().copied().find(is_held_up).unwrap_or(failed)
    }
}

/// From where a reader takes entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::topic_leader) enum Source {
    Memory,
    Disk,
}

/// What a fetch has found so far.
#[derive(Default)]
pub(in crate::topic_leader) struct Fetched<'a> {
    pub(in crate::topic_leader) messages: Vec<MessageView>,
    pub(super) read_bytes: usize,
    /// Of the messages that somebody waits for.
    body_bytes: usize,
    /// Of those that are taken along.
    along_bytes: usize,
    /// Gets the messages instead.
    visitor: Option<&'a mut dyn FnMut(MessageView)>,
}

impl Fetched<'_> {
    fn push(&mut self, message: MessageView) {
        if let Some(visit) = &mut self.visitor {
            return visit(message);
        }
        self.body_bytes += message.content_bytes();
        self.messages.push(detached(message));
    }
}

impl LogPart {
    /// Shows all wanted messages in their order, and keeps none. Returns the bytes that were read.
    pub(super) fn visit(
        &self,
        log: &dyn TopicLog,
        end: LogIndex,
        visitor: &mut dyn FnMut(MessageView),
    ) -> Result<usize, ReadError> {
        let mut found = Fetched {
            visitor: Some(visitor),
            ..Fetched::default()
        };
        self.read(log, Source::Disk, end, &mut found)
            .map_err(|(_, error)| error)?;
        Ok(found.read_bytes)
    }

    /// Returns false if the disk is needed. A failure names the first message that was not found.
    pub(in crate::topic_leader) fn read(
        &self,
        log: &dyn TopicLog,
        source: Source,
        end: LogIndex,
        found: &mut Fetched<'_>,
    ) -> Result<bool, (Seq, ReadError)> {
        let end = self.to.map_or(end, |to| to.min(end));
        let mut walk = match self.from {
            LogPosition::Original(position) => position,
            LogPosition::Again { index, .. } => return self.read_again(log, source, index, found),
        };
        let mut wanted = self.wanted.iter().copied().peekable();
        let mut shares = BTreeMap::new();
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
                    if self.is_taken_along(message.seq) {
                        if self.may_take_along(&message, found, &mut shares) {
                            found.along_bytes += message.content_bytes();
                            found.messages.push(detached(message));
                        }
                        continue;
                    }
                    // Between thinned index points a part may have gigabytes.
                    match (found.body_bytes < PART_BYTES_MAX, message.seq.cmp(&self.first)) {
                        (true, _) | (false, Ordering::Equal) => {}
                        (false, Ordering::Less) => continue,
                        (false, Ordering::Greater) => return Ok(true),
                    }
                    found.push(message);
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
        found: &mut Fetched<'_>,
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
        messages.into_iter().for_each(|message| found.push(message));
        Ok(true)
    }
}

pub(in crate::topic_leader) fn missing(seq: Seq, before: LogIndex) -> ReadError {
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

pub(in crate::topic_leader) fn read(
    log: &dyn TopicLog,
    source: Source,
    from: LogIndex,
    end: LogIndex,
) -> Result<Option<Vec<Entry>>, ReadError> {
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
pub(super) fn read_again(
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

/// The batch of an applied entry; `None` if the disk is needed.
pub(super) fn batch_at(log: &dyn TopicLog, source: Source, index: LogIndex) -> Option<Result<BatchView, ReadError>> {
    Some(
        read(log, source, index, index.next())
            .transpose()?
            .and_then(|entries| batch_of(&entries[0])),
    )
}

pub(super) fn batch_of(entry: &Entry) -> Result<BatchView, ReadError> {
    BatchView::parse(entry.payload()).map_err(|error| ReadError::Damaged {
        index: entry.header().index.get(),
        what: error.to_string(),
    })
}

/// Moves over one entry; the batch if it counts.
pub(in crate::topic_leader) fn step(walk: &mut ReadPosition, entry: &Entry) -> Result<Option<BatchView>, ReadError> {
    let header = entry.header();
    walk.index = header.index.next();
    if header.kind != EntryKind::TopicBatch {
        return Ok(None);
    }
    let batch = batch_of(entry)?;
    let accepted = walk.batches.step(header.term, &batch.header()) == Acceptance::Accepted;
    Ok(accepted.then_some(batch))
}

pub(super) fn message_of(batch: &BatchView, seq: Seq) -> Option<MessageView> {
    let offset = seq.get().checked_sub(batch.header().first_seq.get())?;
    batch.message(u32::try_from(offset).ok()?)
}
