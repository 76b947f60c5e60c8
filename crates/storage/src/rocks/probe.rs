//! What the janitor asks of the store.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crossbeam_channel::Sender;

use super::database::Database;
use super::job::Message;
use super::writer_shared::WriterShared;
use crate::disk_activity::DiskActivity;
use crate::error::StorageError;
use crate::janitor::InUse;
use crate::log::SpaceState;

/// Rounds in which the writer may find out why a flush or a compaction has failed: a slow disk keeps it busy.
const ROUNDS_FOR_CAUSE: u32 = 5;

/// What the janitor asks of the store.
pub(crate) struct Probe {
    pub(super) database: Arc<Database>,
    pub(super) shared: Arc<WriterShared>,
    pub(super) inbox: Sender<Message>,
}

impl Probe {
    pub(crate) fn activity(&self) -> &DiskActivity {
        &self.database.activity
    }

    /// Which files the database uses beside those of its manifest.
    pub(crate) fn in_use(&self) -> Option<InUse> {
        self.database.reader().ok()?.in_use()
    }

    /// Writes the memtables into tables, and waits for that.
    pub(crate) fn flush(&self) -> Result<(), StorageError> {
        self.database.reader()?.flush()
    }

    /// How many writes have begun.
    pub(crate) fn writes_begun(&self) -> u64 {
        self.shared.writes_begun.load(Ordering::SeqCst)
    }

    /// What the next flush may take before it frees anything.
    pub(crate) fn next_flush_bytes(&self) -> u64 {
        self.database.reader().map_or(0, |reader| reader.next_flush_bytes())
    }

    /// To be called when there is space for flushes. Does nothing unless there was none at the start.
    pub(crate) fn restore_memtable_sizes(&self) {
        if let Ok(reader) = self.database.reader() {
            reader.restore_memtable_sizes();
        }
    }

    /// Tells the writer if a flush or a compaction failed, so that it finds the cause and fails the store. If it has
    /// not done so after some rounds, this does. Returns how many rounds ago the writer was told, for the next call.
    pub(crate) fn check_background(&self, told_since: u32, space: SpaceState) -> u32 {
        let errors = self.database.reader().map_or(0, |reader| reader.background_errors());
        if errors == 0 || self.shared.failure().is_some() {
            return 0;
        }
        if (1..ROUNDS_FOR_CAUSE).contains(&told_since) {
            return told_since + 1;
        }
        let doing = "flush or compact".into();
        let reason = format!("{errors} background errors; the database's LOG names them").into();
        // The database does not say why. What it could not finish is deleted, so there may be some space again.
        let error = if space == SpaceState::Ok {
            StorageError::Io { doing, reason }
        } else {
            StorageError::NoSpace { doing, reason }
        };
        if told_since > 0 || self.inbox.send(Message::Failed(error.clone())).is_err() {
            self.shared.fail(&error);
        }
        told_since + 1
    }
}
