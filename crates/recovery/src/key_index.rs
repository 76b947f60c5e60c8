//! The index of dedup keys of a recovered topic. Its log may come from another directory, whose rows do not come along,
//! and rows of entries that were replaced would call a new message a duplicate.

use nsquorum_consensus::apply_for_key_rows;
use nsquorum_storage::{CheckpointSlot, GroupLog};
use nsquorum_topic::{Seq, TopicState};

use crate::adopting::durably;
use crate::error::RecoveryError;
use crate::replaying::replay_from;

/// Rows that are written with one sync.
const WRITE_BYTES_MAX: usize = 16 << 20;

/// Makes the index anew from the whole log.
pub(crate) fn rebuild(log: &dyn GroupLog, seq_base: Seq) -> Result<(), RecoveryError> {
    let write = || durably(|done| log.append(Vec::new(), done));
    replay_from(
        CheckpointSlot::Purge,
        log,
        &mut TopicState::new(seq_base),
        |state, entry| {
            log.put_keys(apply_for_key_rows(state, entry)?);
            if log.unwritten_key_bytes() > WRITE_BYTES_MAX {
                write()?;
            }
            Ok(())
        },
    )?;
    Ok(write()?)
}
