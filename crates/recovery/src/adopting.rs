//! Taking over a group's log from another directory.

use std::sync::mpsc;

use nsquorum_ids::{GroupId, LogIndex};
use nsquorum_storage::inspect::{Database, GroupFindings, StoredGroup};
use nsquorum_storage::{
    CheckpointSlot, Completion, Entry, EntryRow, GroupLog, LogId, NodeStore, RocksLog, RocksStore, StorageError,
};

/// Bytes that are written with one sync.
const WRITE_BYTES_MAX: usize = 4 << 20;
const ROWS_PER_READ: u64 = 4096;

/// Runs an operation and waits until it is durable.
pub(crate) fn durably(operation: impl FnOnce(Completion)) -> Result<(), StorageError> {
    let (sender, receiver) = mpsc::channel();
    operation(Box::new(move |result| drop(sender.send(result))));
    receiver.recv().unwrap_or(Err(StorageError::Closed))
}

/// Makes the group's log in `store` equal to that in `source`. `is_intact`: what `store` has of it can be used.
///
/// Two logs that have an entry of the same term at an index are equal up to there. So only what follows the last such
/// entry is replaced, if there is one.
pub(crate) fn adopt(
    store: &RocksStore,
    source: &Database,
    group: GroupId,
    is_intact: bool,
) -> Result<(), StorageError> {
    let mut findings = GroupFindings::new(group);
    let mut stored = source.group(group, &mut findings);
    if is_intact {
        let log = store.open_group(group)?;
        let applied = log.checkpoint(CheckpointSlot::Newest)?.and_then(|newest| newest.log_id);
        // If more was applied here than both logs have, this log is from another past: it is replaced.
        if let Some(common) = last_common(&log, &stored)?.filter(|common| applied <= Some(*common)) {
            durably(|done| log.truncate_after(Some(common.index), done))?;
            stored.purged = Some(common);
            return copy_entries(&log, source, &stored);
        }
    }
    durably(|done| store.delete_group(group, done))?;
    let log = store.open_group(group)?;
    for (slot, checkpoint) in &stored.checkpoints {
        durably(|done| log.put_checkpoint(&[*slot], checkpoint.clone(), done))?;
    }
    // Last: whoever finds the log purged finds the checkpoints that stand for what is gone.
    if let Some(purged) = stored.purged {
        durably(|done| log.purge(purged, done))?;
    }
    copy_entries(&log, source, &stored)
}

/// The last entry that both logs have.
fn last_common(log: &RocksLog, stored: &StoredGroup) -> Result<Option<LogId>, StorageError> {
    let state = log.state();
    let Some(last) = state.last else { return Ok(None) };
    let is_common = |own: &LogId| stored.purged == Some(*own) || stored.runs.first_from(own.index) == Some(*own);
    let begin = state.last_purged.map_or(0, |purged| purged.index.next().get());
    let mut end = last.index.next().get();
    while end > begin {
        let from = end.saturating_sub(ROWS_PER_READ).max(begin);
        let rows = log.rows(LogIndex::new(from), LogIndex::new(end))?;
        if let Some(common) = rows.iter().map(EntryRow::log_id).rfind(is_common) {
            return Ok(Some(common));
        }
        end = from;
    }
    Ok(state.last_purged.filter(is_common))
}

fn copy_entries(log: &RocksLog, source: &Database, stored: &StoredGroup) -> Result<(), StorageError> {
    let (mut waiting, mut bytes, mut failed) = (Vec::new(), 0, None);
    source.entries(stored, &mut |index, entry| {
        if failed.is_some() {
            return;
        }
        let parsed = entry.and_then(|bytes| Entry::parse(bytes).map_err(|error| error.to_string()));
        match parsed {
            Ok(entry) => {
                bytes += entry.encoded_len();
                waiting.push(entry);
            }
            Err(what) => {
                let (group, index, what) = (Some(stored.group), Some(index), what.into());
                failed = Some(StorageError::Corrupt { group, index, what });
            }
        }
        if bytes >= WRITE_BYTES_MAX {
            bytes = 0;
            let entries = std::mem::take(&mut waiting);
            failed = durably(|done| log.append(entries, done)).err();
        }
    });
    match failed {
        Some(error) => Err(error),
        None => durably(|done| log.append(waiting, done)),
    }
}
