//! Gives back the space of log that was purged or deleted.
//!
//! The database notes that a range of the log is gone, and frees its bytes only when it rewrites its files, which takes
//! more writes. While a topic is busy that happens by itself. But when a long backlog has been consumed and little is
//! written after it, its files would stay, and a node that refuses publishes for want of space would refuse them for
//! ever. So one thread has the database rewrite the files that hold such ranges: as soon as less than twice the upper
//! watermark is left; when all files have grown by some memtables since the last time; and otherwise now and then.
//!
//! A blob file goes when all its entries are gone. If topics share it, a slow one keeps the garbage of the fast ones.
//! When that is a large part of all files, this thread has the live entries copied out (decision 0043).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use crossbeam_channel::{Receiver, RecvTimeoutError, Sender};
use nsquorum_ids::{GroupId, LogIndex};
use parking_lot::Mutex;

use super::database::Database;
use crate::error::StorageError;
use crate::janitor::Space;

/// How often it looks at the space left.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// Files may grow by so many memtables before they are rewritten.
const MEMTABLES_GONE_MAX: u64 = 3;

/// More than that may stay for so many looks after the files were rewritten, if they do not grow: ten minutes.
const LOOKS_BETWEEN: u32 = 2400;

/// Garbage is collected when it exceeds the size of all files divided by this.
const GARBAGE_SHARE: u64 = 3;
/// The same when space is getting short.
const GARBAGE_SHARE_WHEN_SHORT: u64 = 8;
/// One collection may copy so many times a memtable's size. Other compactions wait for it.
const MEMTABLES_COLLECTED: u64 = 16;
/// One collection may also copy so many times the size of the log's tables, because it rewrites all of them too.
const TABLES_COLLECTED: u64 = 4;
/// The most space that is reserved for rewriting tables. One compaction needs less.
const COMPACTION_BYTES_MAX: u64 = 2 << 30;
/// Looks without a collection after one that has freed nothing: ten seconds.
const LOOKS_AFTER_NO_GAIN: u32 = 40;

/// The log that is gone and may still take space: of each group everything before the index.
#[derive(Debug, Default)]
pub(super) struct Purged(Mutex<BTreeMap<GroupId, LogIndex>>);

impl Purged {
    pub(super) fn add(&self, group: GroupId, to: LogIndex) {
        self.0.lock().insert(group, to);
    }

    fn groups(&self) -> Vec<GroupId> {
        self.0.lock().keys().copied().collect()
    }

    fn take(&self, group: GroupId) -> Option<LogIndex> {
        self.0.lock().remove(&group)
    }
}

/// The running thread.
pub(super) struct Reclaimer {
    stop: Sender<()>,
    thread: JoinHandle<()>,
}

impl Reclaimer {
    pub(super) fn start(database: Arc<Database>, purged: Arc<Purged>, space: Arc<Space>) -> Result<Self, StorageError> {
        let (stop, stopped) = crossbeam_channel::bounded(1);
        let thread = std::thread::Builder::new()
            .name("storage-reclaimer".into())
            .spawn(move || run(&database, &purged, &space, &stopped))
            .map_err(|error| StorageError::io("start the reclaiming thread", &error))?;
        Ok(Self { stop, thread })
    }

    /// Asks it to end; what it does at the moment goes on.
    pub(super) fn ask_to_stop(&self) {
        // Full: it was asked before. Closed: it has ended.
        let _ = self.stop.try_send(());
    }

    /// Waits until it has ended.
    pub(super) fn join(self) {
        drop(self.thread.join());
    }
}

fn run(database: &Database, purged: &Purged, space: &Space, stopped: &Receiver<()>) {
    let file_bytes = || database.reader().map_or(0, |reader| reader.file_bytes());
    let gone_max = MEMTABLES_GONE_MAX * database.memtable_bytes();
    // Looks since files were rewritten last, and what all took then.
    let (mut looks, mut needed) = (0, 0);
    let mut looks_to_collection = 0u32;
    loop {
        match stopped.recv_timeout(LOOK_EVERY) {
            Err(RecvTimeoutError::Timeout) => {}
            Ok(()) | Err(RecvTimeoutError::Disconnected) => return,
        }
        looks += 1;
        if looks >= LOOKS_BETWEEN {
            needed = 0;
        }
        let mut has_rewritten = false;
        let is_due = || stopped.is_empty() && (space.is_getting_short() || file_bytes() > needed + gone_max);
        // Each group once: a busy one purges again before the others have had their turn.
        let groups = if is_due() { purged.groups() } else { Vec::new() };
        for group in groups.into_iter().take_while(|_| is_due()) {
            let Some(to) = purged.take(group) else { continue };
            let Ok(reader) = database.reader() else { return };
            tracing::debug!(%group, "rewriting files to free the space of finished messages");
            metrics::counter!("nsquorum_storage_reclaims_total").increment(1);
            reader.rewrite_purged(group, to);
            has_rewritten = true;
        }
        if has_rewritten {
            (looks, needed) = (0, file_bytes());
        }
        looks_to_collection = looks_to_collection.saturating_sub(1);
        if looks_to_collection == 0 && stopped.is_empty() {
            looks_to_collection = collect_garbage(database, space).unwrap_or_else(|error| {
                tracing::warn!(%error, "the space of some finished messages is not freed yet");
                LOOKS_AFTER_NO_GAIN
            });
        }
        needed = needed.min(file_bytes());
    }
}

/// Collects garbage once, if there is much of it and the disk has room. Returns how many looks to wait afterwards.
fn collect_garbage(database: &Database, space: &Space) -> Result<u32, StorageError> {
    let (reader, memtable) = (database.reader()?, database.memtable_bytes());
    let (garbage, all) = (reader.garbage_bytes(), reader.file_bytes());
    let garbage_max = match space.is_getting_short() {
        true => (all / GARBAGE_SHARE_WHEN_SHORT).max(memtable),
        false => (all / GARBAGE_SHARE).max(MEMTABLES_GONE_MAX * memtable),
    };
    if garbage <= garbage_max {
        return Ok(0);
    }
    let room = collected_bytes_max(reader.log_table_bytes(), memtable, space.left());
    tracing::debug!(garbage, all, room, "copying unfinished messages out of old files");
    metrics::counter!("nsquorum_storage_reclaims_total").increment(1);
    reader.collect_garbage(room)?;
    Ok(if reader.garbage_bytes() < garbage {
        0
    } else {
        LOOKS_AFTER_NO_GAIN
    })
}

/// How much one collection may copy.
pub(super) fn collected_bytes_max(table_bytes: u64, memtable_bytes: u64, free_bytes: u64) -> u64 {
    let room = free_bytes.saturating_sub(table_bytes.min(COMPACTION_BYTES_MAX)) / 2;
    let wanted = (MEMTABLES_COLLECTED * memtable_bytes).max(TABLES_COLLECTED * table_bytes);
    wanted.min(room)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn a_collection_grows_with_the_tables_until_space_is_short() {
        assert_eq!(collected_bytes_max(MIB, 8 * MIB, 10_000 * MIB), 128 * MIB);
        assert_eq!(collected_bytes_max(160 * MIB, 8 * MIB, 10_000 * MIB), 640 * MIB);
        assert_eq!(collected_bytes_max(160 * MIB, 8 * MIB, 360 * MIB), 100 * MIB);
    }
}
