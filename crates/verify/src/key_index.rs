//! Compares a topic's index of dedup keys with its log. Without its row, a key would be taken for new.

use nsquorum_consensus::{Machine as _, key_rows};
use nsquorum_ids::LogIndex;
use nsquorum_storage::inspect::{Database, GroupFindings, StoredGroup};
use nsquorum_storage::{CheckpointSlot, Entry};
use nsquorum_topic::{BatchView, Seq, TopicState};

/// Reports the first row that is missing or wrong. Damage of the log itself ends the comparison; others report it.
pub(crate) fn check(database: &Database, stored: &StoredGroup, seq_base: Seq, findings: &mut GroupFindings) {
    let begin = stored.checkpoint(CheckpointSlot::Purge);
    let begin = begin.map(|begin| TopicState::decode(&begin.state));
    let Ok(mut state) = begin.unwrap_or(Ok(TopicState::new(seq_base))) else {
        return;
    };
    // A start writes the rows of later entries again.
    let written = stored.checkpoint_position(CheckpointSlot::Newest);
    let mut is_over = false;
    database.entries(stored, &mut |index, bytes| {
        if is_over || state.applied().is_some_and(|(applied, _)| index <= applied) {
            return;
        }
        let before = state.next_seq();
        let entry = bytes.ok().and_then(|bytes| Entry::parse(bytes).ok());
        let Some(entry) = entry.filter(|entry| state.apply(entry).is_ok()) else {
            is_over = true;
            return;
        };
        let batch = BatchView::parse(entry.payload())
            .ok()
            .filter(|_| state.next_seq() > before);
        let mut rows = batch.iter().flat_map(|batch| key_rows(&state, index, batch));
        let is_due = |index: LogIndex| Some(index) <= written;
        let fault = rows.find_map(|(key, row)| match database.key_row(stored.group, &key) {
            Ok(Some(found)) if found == row || found.seq > row.seq || found.index > row.index => None,
            Ok(Some(found)) if found.seq == row.seq => Some((row.seq, "says something else".to_owned())),
            Ok(_) => is_due(index).then(|| (row.seq, "is missing".to_owned())),
            Err(what) => Some((row.seq, format!("cannot be read: {what}"))),
        });
        if let Some((seq, what)) = fault {
            findings.group(format!("the row of the dedup key of message {seq} {what}"));
            is_over = true;
        }
    });
}
