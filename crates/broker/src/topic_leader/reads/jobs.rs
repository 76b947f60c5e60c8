//! The jobs that a leader does away from its task, because they may touch the disk.

use nsquorum_consensus::TopicLog;
use nsquorum_ids::{LogIndex, Term};
use nsquorum_keys::key_as_printed;
use nsquorum_storage::{KeyRow, StorageError};
use nsquorum_topic::{ChannelIncarnation, MessageView, Seq, TopicState};

use super::history_read::HistoryRead;
use super::key_lookup::{KeyLookup, PublishKeys, row_of_any};
use super::log_part::{
    Fetched, LogPart, LogPosition, READ_BYTES_MAX, ReadError, ReadPosition, Source, missing, read, read_again, step,
};
use super::read_ahead::ReadAhead;
use super::text_search::TextSearch;
use crate::administration::message_history::Traced;
use crate::administration::sifting::Sifted;

/// The queue of a channel. What an earlier queue of the channel has asked for would mislead a later one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct QueueId {
    pub(in crate::topic_leader) channel: ChannelIncarnation,
    /// How many queues the channel had before this one.
    pub(in crate::topic_leader) renewals: u32,
}

/// Who gets the messages that a fetch finds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fetcher {
    Queue(QueueId),
    Compaction,
    Outbox,
    /// An administrator's request, by its number.
    Operation(u64),
}

/// Read on from `from`, up to the applied end, about a mebibyte.
#[derive(Clone, Debug)]
pub(crate) struct ReadRequest {
    pub(in crate::topic_leader) term: Term,
    pub(in crate::topic_leader) queue: QueueId,
    pub(in crate::topic_leader) from: LogPosition,
    /// Batches that end at or below it are read and not kept.
    pub(in crate::topic_leader) wanted: Seq,
    /// One past the last applied entry.
    pub(in crate::topic_leader) end: LogIndex,
}

/// Read single messages: as many as about a mebibyte of the log has, the first one in any case.
#[derive(Clone, Debug)]
pub(crate) struct FetchRequest {
    pub(in crate::topic_leader) term: Term,
    pub(in crate::topic_leader) fetcher: Fetcher,
    pub(in crate::topic_leader) parts: Vec<LogPart>,
    /// One past the last applied entry.
    pub(in crate::topic_leader) end: LogIndex,
}

/// What a reader does. Each job names the term of the leadership that asks.
#[derive(Clone, Debug)]
pub(crate) enum ReaderJob {
    Read(ReadRequest),
    Fetch(FetchRequest),
    /// Find the keys of publishes, and look them up.
    LookUpKeys {
        term: Term,
        lookup: Box<KeyLookup>,
    },
    /// Look up one dedup key for an administrator's request. The key may be written as commands print it.
    LookUpKey {
        term: Term,
        operation: u64,
        key: Vec<u8>,
    },
    Search {
        term: Term,
        operation: u64,
        search: Box<TextSearch>,
    },
    History {
        term: Term,
        operation: u64,
        read: Box<HistoryRead>,
    },
}

/// The two kinds of jobs of a channel, which has at most one of each under way.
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
    pub(in crate::topic_leader) result: ReadResult,
}

/// One variant for each kind of [`ReaderJob`].
#[derive(Debug)]
pub(crate) enum ReadResult {
    Read(QueueId, Result<Batches, ReadFailure>),
    Fetch(Fetcher, FetchResult),
    Keys(Result<Vec<PublishKeys>, StorageError>),
    Key {
        operation: u64,
        row: Result<Option<KeyRow>, StorageError>,
    },
    Search {
        operation: u64,
        sifted: Result<Sifted, ReadError>,
    },
    History {
        operation: u64,
        traced: Result<Traced, ReadError>,
    },
}

/// What a [`ReadRequest`] has found.
#[derive(Debug)]
pub(crate) struct Batches {
    pub(in crate::topic_leader) read: Vec<ReadAhead>,
    /// Where reading may go on.
    pub(in crate::topic_leader) resume: Option<ReadPosition>,
}

pub(crate) type FetchResult = Result<Vec<MessageView>, ReadFailure>;

/// A message that could not be read. It may have been finished, or written again, and its log purged, meanwhile.
#[derive(Debug)]
pub(crate) struct ReadFailure {
    pub(in crate::topic_leader) wanted: Seq,
    /// The entry in which it had been written again.
    again: Option<LogIndex>,
    pub(in crate::topic_leader) error: ReadError,
}

impl ReadFailure {
    /// Whether the message was written into the log again while it was being read, and is to be read there.
    pub(in crate::topic_leader) fn has_moved(&self, state: &TopicState) -> bool {
        state.retained.at(self.wanted).map(|part| part.index) != self.again
    }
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

    const fn term(&self) -> Term {
        match self {
            Self::Read(ReadRequest { term, .. })
            | Self::Fetch(FetchRequest { term, .. })
            | Self::LookUpKeys { term, .. }
            | Self::LookUpKey { term, .. }
            | Self::History { term, .. }
            | Self::Search { term, .. } => *term,
        }
    }

    fn run(&self, log: &dyn TopicLog, source: Source) -> Option<ReaderDone> {
        let result = match self {
            Self::Read(request) => {
                let batches = request.run(log, source).map_err(|error| ReadFailure {
                    wanted: request.wanted,
                    again: request.from.again(),
                    error,
                });
                ReadResult::Read(request.queue, batches.transpose()?)
            }
            Self::Fetch(request) => ReadResult::Fetch(request.fetcher, request.run(log, source)?),
            Self::LookUpKeys { lookup, .. } => ReadResult::Keys(lookup.run(log, source)?),
            Self::LookUpKey { .. } | Self::Search { .. } | Self::History { .. } if source == Source::Memory => {
                return None;
            }
            Self::LookUpKey { operation, key, .. } => ReadResult::Key {
                operation: *operation,
                row: match row_of_any(key, log) {
                    Ok(None) => row_of_any(&key_as_printed(&String::from_utf8_lossy(key)), log),
                    row => row,
                },
            },
            Self::History { operation, read, .. } => ReadResult::History {
                operation: *operation,
                traced: read.run(log),
            },
            Self::Search { operation, search, .. } => ReadResult::Search {
                operation: *operation,
                sifted: search.run(log),
            },
        };
        let term = self.term();
        Some(ReaderDone { term, result })
    }
}

impl ReadRequest {
    fn run(&self, log: &dyn TopicLog, source: Source) -> Result<Option<Batches>, ReadError> {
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
        Ok(Some(Batches {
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
    ) -> Result<Option<Batches>, ReadError> {
        let Some((messages, _)) = read_again(log, source, index)? else {
            return Ok(None);
        };
        if !messages.iter().any(|message| message.seq == self.wanted) {
            return Err(missing(self.wanted, index.next()));
        }
        Ok(Some(Batches {
            read: vec![ReadAhead::Again { messages, end }],
            resume: None,
        }))
    }
}

impl FetchRequest {
    fn run(&self, log: &dyn TopicLog, source: Source) -> Option<FetchResult> {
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
            return Some(Err(ReadFailure {
                wanted: part.held_up_by(wanted),
                again: part.from.again(),
                error,
            }));
        }
        Some(Ok(found.messages))
    }
}
