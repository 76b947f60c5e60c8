//! A group's log in memory.

use bytes::Bytes;
use nsquorum_ids::{GroupId, LogIndex};

use super::MemoryLog;
use super::data::{GroupData, Operation};
use crate::entry::Entry;
use crate::error::StorageError;
use crate::log::{
    Checkpoint, CheckpointSlot, Completion, EntryRow, GroupLog, KeyRow, KeyScan, LogId, LogState, Vote, contract,
};

impl MemoryLog {
    fn submit(&self, operation: Operation, done: Completion) {
        self.shared.submit(self, |_| operation, Some(done));
    }

    fn with_data<T>(&self, read: impl FnOnce(&GroupData) -> T) -> Option<T> {
        let inner = self.shared.inner.lock();
        inner
            .groups
            .get(&self.group)
            .filter(|group| group.incarnation == self.incarnation)
            .map(|group| read(&group.data))
    }

    /// `None` if the group was deleted.
    fn entries(&self, from: LogIndex, to: LogIndex, bytes_max: usize) -> Option<Result<Vec<Entry>, StorageError>> {
        let entries = self.with_data(|data| {
            let (mut entries, mut bytes) = (Vec::new(), 0);
            for entry in data.range(from, to) {
                bytes += entry.encoded_len();
                if bytes > bytes_max && !entries.is_empty() {
                    break;
                }
                entries.push(entry.clone());
            }
            entries
        })?;
        let inner = self.shared.inner.lock();
        let mut indices = entries.iter().map(|entry| entry.header().index);
        let damaged = indices.find(|index| inner.damaged.contains(&(self.group, *index)));
        let error = |index| StorageError::corrupt(self.group, Some(index), "damaged by a test");
        Some(damaged.map_or(Ok(entries), |index| Err(error(index))))
    }

    fn alive<T>(&self, found: Option<T>) -> Result<T, StorageError> {
        if self.shared.inner.lock().closed {
            return Err(StorageError::Closed);
        }
        found.ok_or(StorageError::Deleted(self.group))
    }
}

impl GroupLog for MemoryLog {
    fn group(&self) -> GroupId {
        self.group
    }

    fn state(&self) -> LogState {
        self.with_data(GroupData::state).unwrap_or_default()
    }

    fn vote(&self) -> Option<Vote> {
        self.with_data(|data| data.vote).flatten()
    }

    fn committed(&self) -> Option<LogId> {
        self.with_data(|data| data.committed).flatten()
    }

    fn save_vote(&self, vote: Vote, done: Completion) {
        self.submit(Operation::Vote(vote), done);
    }

    fn save_committed(&self, committed: LogId) {
        self.shared.submit(self, |_| Operation::Committed(committed), None);
    }

    fn append(&self, entries: Vec<Entry>, done: Completion) {
        self.shared.submit(
            self,
            |state| {
                contract::assert_appendable(self.group, state, &entries);
                Operation::Append(entries)
            },
            Some(done),
        );
    }

    fn truncate_after(&self, last_kept: Option<LogIndex>, done: Completion) {
        self.submit(Operation::TruncateAfter(last_kept), done);
    }

    fn purge(&self, up_to: LogId, done: Completion) {
        self.submit(Operation::Purge(up_to), done);
    }

    fn read_cached(&self, from: LogIndex, to: LogIndex, bytes_max: usize) -> Option<Vec<Entry>> {
        let evicted = self.shared.inner.lock().evicted.get(&self.group).copied();
        if evicted.is_some_and(|last| from <= last) {
            return None;
        }
        self.entries(from, to, bytes_max)?.ok()
    }

    fn read(&self, from: LogIndex, to: LogIndex, bytes_max: usize) -> Result<Vec<Entry>, StorageError> {
        self.alive(self.entries(from, to, bytes_max))?
    }

    fn rows(&self, from: LogIndex, to: LogIndex) -> Result<Vec<EntryRow>, StorageError> {
        let found = self.with_data(|data| data.range(from, to).map(EntryRow::of).collect());
        self.alive(found)
    }

    fn put_checkpoint(&self, slots: &[CheckpointSlot], checkpoint: Checkpoint, done: Completion) {
        contract::assert_checkpoint(self.group, slots, &checkpoint);
        self.submit(Operation::PutCheckpoint(slots.to_vec(), checkpoint), done);
    }

    fn move_checkpoint(&self, from: CheckpointSlot, to: CheckpointSlot, done: Completion) {
        self.submit(Operation::MoveCheckpoint(from, to), done);
    }

    fn clear_checkpoint(&self, slot: CheckpointSlot, done: Completion) {
        self.submit(Operation::ClearCheckpoint(slot), done);
    }

    fn checkpoint(&self, slot: CheckpointSlot) -> Result<Option<Checkpoint>, StorageError> {
        let found = self.with_data(|data| data.checkpoints.get(&slot).cloned());
        self.alive(found)
    }

    fn checkpoint_position(&self, slot: CheckpointSlot) -> Option<LogId> {
        self.with_data(|data| data.checkpoints.get(&slot)?.log_id)?
    }

    fn put_keys(&self, rows: Vec<(Bytes, KeyRow)>) {
        self.shared.submit(self, |_| Operation::PutKeys(rows), None);
    }

    fn unwritten_key_bytes(&self) -> usize {
        0
    }

    fn key(&self, key: &[u8]) -> Result<Option<KeyRow>, StorageError> {
        let found = self.with_data(|data| data.keys.get(key).copied());
        self.alive(found)
    }

    /// Misses for half of all keys, so that callers take both ways.
    fn key_cached(&self, key: &[u8]) -> Option<Option<KeyRow>> {
        self.key(key).ok().filter(|_| crc32c::crc32c(key).is_multiple_of(2))
    }

    fn scan_keys(&self, scan: &mut KeyScan<'_>) -> Result<Option<Vec<u8>>, StorageError> {
        self.alive(self.with_data(|data| scan.through(&data.keys)))
    }

    fn clear_keys(&self, done: Completion) {
        self.submit(Operation::ClearKeys, done);
    }
}
