//! The jobs that a leader does away from its task, because they may touch the disk.

use nsquorum_consensus::TopicLog;
use nsquorum_ids::{LogIndex, Term};
use nsquorum_keys::key_as_printed;
use nsquorum_storage::{KeyRow, StorageError};
use nsquorum_topic::{ChannelIncarnation, MessageView, Seq};

use super::key_lookup::{KeyLookup, PublishKeys};
use super::log_part::{
    Fetched, LogPart, LogPosition, READ_BYTES_MAX, ReadError, ReadPosition, Source, missing, read, read_again, step,
};
use super::read_ahead::ReadAhead;
use super::text_search::TextSearch;
use crate::sifting::Sifted;

/// Who gets what a job finds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reader {
    /// The queue of a channel, by how many it had before: what an earlier one asked for would mislead this one.
    Queue(ChannelIncarnation, u32),
    /// Whoever writes old messages into the log again.
    Compaction,
    Deduplication,
    /// The forwarder of a forwarding node.
    Outbox,
    /// An administrator's request, by its number.
    Operation(u64),
}

/// Read on from `from`, up to the applied end, about a mebibyte.
#[derive(Clone, Debug)]
pub(crate) struct ReadRequest {
    /// Who asks.
    pub(in crate::topic_leader) term: Term,
    pub(in crate::topic_leader) reader: Reader,
    pub(in crate::topic_leader) from: LogPosition,
    /// Batches that end at or below it are read and not kept.
    pub(in crate::topic_leader) wanted: Seq,
    /// One past the last applied entry.
    pub(in crate::topic_leader) end: LogIndex,
}

/// Read single messages: as many as about a mebibyte of the log has, the first one in any case.
#[derive(Clone, Debug)]
pub(crate) struct FetchRequest {
    /// Who asks.
    pub(in crate::topic_leader) term: Term,
    pub(in crate::topic_leader) reader: Reader,
    pub(in crate::topic_leader) parts: Vec<LogPart>,
    pub(in crate::topic_leader) end: LogIndex,
}

/// What a reader does.
#[derive(Clone, Debug)]
pub(crate) enum ReaderJob {
    Read(ReadRequest),
    Fetch(FetchRequest),
    Examine(Term, KeyLookup),
    /// Look up one dedup key, which may be written as commands print it.
    LookUp(Term, Reader, Vec<u8>),
    Sift(Term, Reader, Box<TextSearch>),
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
    pub(in crate::topic_leader) term: Term,
    pub(in crate::topic_leader) reader: Reader,
    pub(in crate::topic_leader) found: Found,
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
    Examined(Result<Vec<PublishKeys>, StorageError>),
    Row(Result<Option<KeyRow>, StorageError>),
    Sifted(Result<Sifted, ReadError>),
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
            Self::Examine(term, lookup) => lookup.run(log, source).map(|looked_up| ReaderDone {
                term: *term,
                reader: Reader::Deduplication,
                found: Found::Examined(looked_up),
            }),
            Self::LookUp(term, reader, key) => (source == Source::Disk).then(|| ReaderDone {
                term: *term,
                reader: *reader,
                found: Found::Row(match log.key(key) {
                    Ok(None) => log.key(&key_as_printed(&String::from_utf8_lossy(key))),
                    row => row,
                }),
            }),
            Self::Sift(term, reader, search) => (source == Source::Disk).then(|| ReaderDone {
                term: *term,
                reader: *reader,
                found: Found::Sifted(search.run(log)),
            }),
        }
    }
}

impl ReadRequest {
    fn run(&self, log: &dyn TopicLog, source: Source) -> Result<Option<Found>, ReadError> {
        let mut walk = match self.from {
            LogPosition::Original(position) => position,
            LogPosition::Again { index, end } => return self.run_again(log, source, index, end),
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
