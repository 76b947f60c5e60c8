//! What the writer shares with the rest of the store.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use parking_lot::Mutex;

use super::group::Group;
use super::keys::PurgeMarks;
use super::reclaiming::Purged;
use crate::error::StorageError;
use crate::options::FatalHook;

/// What the writer shares with the rest of the store.
pub(super) struct WriterShared {
    pub(super) pending_bytes: AtomicU64,
    pub(super) cached_bytes: Arc<AtomicU64>,
    /// Groups whose commit mark waits for a batch.
    pub(super) committed: Mutex<Vec<Arc<Group>>>,
    /// Set by the first failed write; never cleared.
    pub(super) failed: Mutex<Option<StorageError>>,
    pub(super) on_fatal: FatalHook,
    /// While this count stands still, the janitor probes the disk.
    pub(super) writes_begun: AtomicU64,
    pub(super) purged: Arc<Purged>,
    pub(super) purge_marks: PurgeMarks,
}

impl WriterShared {
    pub(super) fn new(on_fatal: FatalHook) -> Self {
        Self {
            pending_bytes: AtomicU64::new(0),
            cached_bytes: Arc::new(AtomicU64::new(0)),
            committed: Mutex::new(Vec::new()),
            failed: Mutex::new(None),
            on_fatal,
            writes_begun: AtomicU64::new(0),
            purged: Arc::default(),
            purge_marks: PurgeMarks::default(),
        }
    }

    /// Notes a failure that ends the store, and calls the hook if it is the first.
    pub(super) fn fail(&self, error: &StorageError) {
        let first = {
            let mut failed = self.failed.lock();
            let first = failed.is_none();
            failed.get_or_insert_with(|| error.clone());
            first
        };
        if first {
            tracing::error!(%error, "storage failed; nothing is acknowledged any more");
            (self.on_fatal)(error);
        }
    }

    pub(super) fn failure(&self) -> Option<StorageError> {
        self.failed.lock().clone()
    }
}
