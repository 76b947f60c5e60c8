//! A group's log as its holders see it: a call changes memory and queues the same change for the disk.

use std::sync::Arc;

use super::group::{Group, GroupState};
use super::job::{Change, Job, Message};
use super::open_store::OpenStore;
use crate::error::StorageError;
use crate::log::Completion;

/// A group's log in a [`crate::RocksStore`].
#[derive(Clone, derive_more::Debug)]
#[debug("RocksLog({})", group.id)]
pub struct RocksLog {
    pub(super) store: Arc<OpenStore>,
    pub(super) group: Arc<Group>,
}

/// What a call changes, for memory already done, and how many bytes that puts on the way to the disk.
pub(super) struct Prepared {
    pub(super) change: Change,
    pub(super) bytes: u64,
}

impl From<Change> for Prepared {
    fn from(change: Change) -> Self {
        Self { change, bytes: 0 }
    }
}

impl RocksLog {
    /// Changes memory and queues the change, under one lock, so that both see the same order.
    pub(super) fn submit(&self, done: Completion, prepare: impl FnOnce(&mut GroupState) -> Prepared) {
        let unsent = {
            let mut state = self.group.state.lock();
            let refused = if self.store.is_closed() {
                Some(StorageError::Closed)
            } else if let Some(failed) = self.store.shared.failure() {
                Some(failed)
            } else if state.deleted {
                Some(StorageError::Deleted(self.group.id))
            } else {
                None
            };
            let (prepared, first) = match refused {
                Some(error) => (Change::Refused(error).into(), None),
                None => {
                    let prepared = prepare(&mut state);
                    let idle = matches!(prepared.change, Change::Refused(_) | Change::Nothing);
                    let first = if idle { None } else { state.first.take() };
                    (prepared, first)
                }
            };
            let Prepared { change, bytes } = prepared;
            let keys = match change {
                Change::Refused(_) => Vec::new(),
                _ => state.keys.take_waiting(),
            };
            self.store.send(
                Message::Job(Job {
                    group: self.group.clone(),
                    first,
                    keys,
                    change,
                    bytes,
                    done: Some(done),
                }),
                bytes,
            )
        };
        // A job that could not be sent calls its completion when it is dropped: not under the lock.
        drop(unsent);
    }
}
