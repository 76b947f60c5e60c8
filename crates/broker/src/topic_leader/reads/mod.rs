//! Gets messages and keys from memory or from the log.
//!
//! It changes nothing but itself. What needs the disk is one of the [`jobs`], which the shell runs on another thread.
//! - [`window`] has the newest batches in memory, and [`log_part`] reads older ones.
//! - [`read_ahead`] holds what was read for one queue.
//! - [`key_lookup`] gets the keys of a publish, and the earlier messages with those keys.
//! - [`text_search`] looks for a text in messages, and [`history_read`] for what has become of one.

mod history_read;
mod jobs;
mod key_lookup;
mod last_batch;
mod log_part;
mod read_ahead;
mod text_search;
mod window;

pub(super) use self::history_read::HistoryRead;
pub(super) use self::jobs::{
    Batches, FetchRequest, FetchResult, Fetcher, QueueId, ReadFailure, ReadRequest, ReadResult, ReaderKind,
};
pub(crate) use self::jobs::{ReaderDone, ReaderJob};
pub(super) use self::key_lookup::{
    IndexAnswer, KeyLookup, KeysOfMessage, PublishKeys, PublishToLookUp, Unkeyed, is_same,
};
pub(super) use self::last_batch::LastBatch;
pub(super) use self::log_part::{KeyShare, LogPart, LogPosition, PARTS_PER_FETCH, ReadError, ReadPosition};
pub(super) use self::read_ahead::{ReadAhead, bytes_of};
pub(super) use self::text_search::TextSearch;
pub(super) use self::window::Window;
