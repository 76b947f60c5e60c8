//! Whether a topic's index of dedup keys has exactly the rows that its log gives, by a sum over each.
//!
//! The index is read once in its own order, and the log's side rides on the replay. Both sums leave out the rows that
//! hold no key any more, because the index has only the last row of a key that was used again. Sums also differ without
//! damage, if a key was used again while its first message is still retained. That happens when the key's window has
//! ended, or when it was released after the newest checkpoint. [`crate::key_index`] then looks each row up.

use nsquorum_consensus::key_rows;
use nsquorum_ids::LogIndex;
use nsquorum_storage::inspect::{Database, KeyRowSum, StoredGroup};
use nsquorum_storage::{CheckpointSlot, KeyRow};
use nsquorum_topic::{BatchView, Seq, SeqSet, TopicState};

/// The rows whose keys are free for good.
#[derive(Debug, Default)]
struct EndedRows {
    /// Compactions drop the rows up to this entry at any time.
    purged: Option<LogIndex>,
    kept_from: Seq,
    released: SeqSet,
}

impl EndedRows {
    fn of(stored: &StoredGroup) -> Self {
        let mut ended = Self {
            purged: stored.checkpoint_position(CheckpointSlot::Purge),
            ..Self::default()
        };
        let newest = stored.checkpoint(CheckpointSlot::Newest);
        // The replay reports a checkpoint that cannot be read.
        if let Some(Ok(state)) = newest.map(|newest| TopicState::decode(&newest.state)) {
            ended.kept_from = state.kept_from();
            ended.released = state.queue.released().clone();
        }
        ended
    }

    fn contains(&self, row: &KeyRow) -> bool {
        let seq = Seq::new(row.seq);
        Some(row.index) <= self.purged || seq < self.kept_from || self.released.contains(seq)
    }
}

#[derive(Debug)]
pub(crate) struct KeySums {
    ended: EndedRows,
    /// The last entry whose rows must be there: that of the newest checkpoint, or of the index's last row if it is
    /// later. Rows are written in the order of the log, and a start writes those behind the checkpoint again.
    written: Option<LogIndex>,
    of_index: KeyRowSum,
    of_log: KeyRowSum,
}

impl KeySums {
    /// `None` if the index is damaged.
    pub(crate) fn of_index(database: &Database, stored: &StoredGroup) -> Option<Self> {
        let ended = EndedRows::of(stored);
        let mut written = stored.checkpoint_position(CheckpointSlot::Newest);
        let mut of_index = KeyRowSum::default();
        let is_read = database.key_rows(stored.group, &mut |key, row| {
            if !ended.contains(&row) {
                of_index.add(key, &row);
                written = written.max(Some(row.index));
            }
        });
        is_read.then_some(Self {
            ended,
            written,
            of_index,
            of_log: KeyRowSum::default(),
        })
    }

    /// Takes the batch that `state` has just accepted.
    pub(crate) fn add(&mut self, state: &TopicState, index: LogIndex, batch: &BatchView) {
        if Some(index) > self.written {
            return;
        }
        for (key, row) in key_rows(state, index, batch) {
            if !self.ended.contains(&row) {
                self.of_log.add(&key, &row);
            }
        }
    }

    pub(crate) fn are_equal(&self) -> bool {
        self.of_index == self.of_log
    }
}
