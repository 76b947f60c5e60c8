//! What the index of dedup keys says of a batch. The index follows from the log, so each replica makes its own.

use std::time::Duration;

use bytes::Bytes;
use nsquorum_ids::LogIndex;
use nsquorum_storage::{Entry, EntryKind, KeyRow};
use nsquorum_topic::{BatchView, MessageView, TopicState};

use crate::raft::{Impossible, Machine as _};

/// Applies an entry outside a running group, and returns its rows.
///
/// # Errors
/// If no correct leader can have written the entry.
pub fn apply_for_key_rows(state: &mut TopicState, entry: &Entry) -> Result<Vec<(Bytes, KeyRow)>, Impossible> {
    let void_batches = state.void_batches();
    state.apply(entry)?;
    if entry.header().kind != EntryKind::TopicBatch || state.void_batches() != void_batches {
        return Ok(Vec::new());
    }
    let batch = BatchView::parse(entry.payload()).map_err(|error| Impossible(error.to_string()))?;
    Ok(key_rows(state, entry.header().index, &batch))
}

/// The rows for the batch of this entry, which `state` has just accepted.
pub fn key_rows(state: &TopicState, index: LogIndex, batch: &BatchView) -> Vec<(Bytes, KeyRow)> {
    if state.settings().dedup_key().is_none() {
        return Vec::new();
    }
    let Some(kept) = state.queue.kept() else {
        return Vec::new();
    };
    let age = kept.age_at(state.time());
    let row = |message: &MessageView, age| KeyRow {
        index,
        seq: message.seq.get(),
        age,
        length: u32::try_from(message.body.len()).expect("a body is part of an entry, whose length is a u32"),
        crc32c: message.crc32c,
    };
    let mut rows = Vec::new();
    // A key counts while its message is unfinished, and the first row goes with the first entry.
    if state.has_level_18() && state.retained.last_index() == Some(index) {
        for message in batch.retained().map(MessageView::from) {
            if let Some(key) = &message.keys.dedup {
                rows.push((key.of_rewritten().bytes().clone(), row(&message, Duration::ZERO)));
            }
        }
    }
    for message in batch.messages() {
        if let Some(key) = &message.keys.dedup {
            rows.push((key.detached().bytes().clone(), row(&message, age)));
        }
    }
    rows
}
