//! The index of dedup keys: rows on their way to the disk, and rows that are no longer needed.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use nsquorum_ids::{GroupId, LogIndex};
use parking_lot::RwLock;
use rocksdb::CompactionDecision;

use super::layout;
use crate::log::KeyRow;

/// What a row takes in memory beside its key.
const ROW_OVERHEAD_BYTES: usize = 160;

pub(super) type KeyRows = Vec<(Bytes, KeyRow)>;

/// A group's rows that are not on disk.
#[derive(Debug, Default)]
pub(super) struct UnwrittenKeys {
    visible: BTreeMap<Bytes, KeyRow>,
    /// Those that no job has taken along yet.
    waiting: KeyRows,
    bytes: usize,
}

impl UnwrittenKeys {
    pub(super) fn put(&mut self, rows: KeyRows) {
        self.bytes += bytes_of(&rows);
        self.visible.extend(rows.iter().cloned());
        self.waiting.extend(rows);
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<KeyRow> {
        self.visible.get(key).copied()
    }

    pub(super) const fn visible(&self) -> &BTreeMap<Bytes, KeyRow> {
        &self.visible
    }

    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// For the job that is submitted now.
    pub(super) fn take_waiting(&mut self) -> KeyRows {
        std::mem::take(&mut self.waiting)
    }

    /// The database has these rows. A key may have got a later one meanwhile.
    pub(super) fn written(&mut self, rows: &KeyRows) {
        self.bytes = self.bytes.saturating_sub(bytes_of(rows));
        for (key, row) in rows {
            if self.visible.get(key) == Some(row) {
                self.visible.remove(key);
            }
        }
    }
}

fn bytes_of(rows: &KeyRows) -> usize {
    rows.iter().map(|(key, _)| key.len() + ROW_OVERHEAD_BYTES).sum()
}

/// Up to where each open group's log is purged on disk. Compactions drop the rows of those entries.
#[derive(Clone, Debug, Default)]
pub(super) struct PurgeMarks(Arc<RwLock<BTreeMap<GroupId, LogIndex>>>);

impl PurgeMarks {
    pub(super) fn set(&self, group: GroupId, purged: LogIndex) {
        self.0.write().insert(group, purged);
    }

    pub(super) fn forget(&self, group: GroupId) {
        self.0.write().remove(&group);
    }

    /// A damaged row stays: without it, its key would be taken for new.
    pub(super) fn decide(&self, row_key: &[u8], value: &[u8]) -> CompactionDecision {
        let is_purged = |(group, index)| self.0.read().get(&group).is_some_and(|mark| *mark >= index);
        match layout::entry_of_key_row(row_key, value).is_some_and(is_purged) {
            true => CompactionDecision::Remove,
            false => CompactionDecision::Keep,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use nsquorum_environment::Environment;
    use rocksdb::WriteBatch;

    use super::*;
    use crate::options::StoreOptions;
    use crate::rocks::database::Database;
    use crate::rocks::vault::Vault;

    /// RocksDB's default slows writes down at 20 files, and stops them at 36.
    const FLUSHES: usize = 40;

    /// Returns how many of the writes were taken.
    fn write_and_flush(database: &Database) -> usize {
        let reader = database.reader().unwrap();
        let key = layout::row_key(GroupId::new(1), b"key");
        let row = KeyRow {
            index: LogIndex::new(1),
            seq: 1,
            age: Duration::ZERO,
            length: 1,
            crc32c: 0,
        };
        let mut taken = 0;
        for _ in 0..FLUSHES {
            let mut batch = WriteBatch::default();
            batch.put_cf(reader.keys(), &key, layout::encode_key_row(&key, &row));
            taken += usize::from(reader.write_synced(batch).unwrap().is_none());
            reader.flush().unwrap();
        }
        taken
    }

    #[test]
    fn writes_go_on_while_no_compaction_ends() {
        let folder = tempfile::tempdir().unwrap();
        let marks = PurgeMarks::default();
        let options = StoreOptions::new(folder.path(), Environment::system());
        let database = Database::open(folder.path(), &options, &marks, Vault::default()).unwrap();
        let (done, taken) = mpsc::channel();
        std::thread::scope(|threads| {
            // Each compaction of the keys waits for this lock.
            let _blocking = marks.0.write();
            threads.spawn(|| done.send(write_and_flush(&database)));
            assert_eq!(taken.recv_timeout(Duration::from_secs(60)), Ok(FLUSHES));
            assert_eq!(database.reader().unwrap().tables().unwrap().len(), FLUSHES);
        });
    }
}
