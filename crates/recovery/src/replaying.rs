//! What a group's log adds up to, from its newest checkpoint on.

use nsquorum_consensus::{Impossible, Machine};
use nsquorum_ids::LogIndex;
use nsquorum_storage::{CheckpointSlot, GroupLog};

use crate::error::RecoveryError;

const READ_BYTES_MAX: usize = 4 << 20;

/// Brings a machine, which has the state of an empty log, to the end of the log.
pub(crate) fn replay(log: &dyn GroupLog, machine: &mut dyn Machine) -> Result<(), RecoveryError> {
    let mut next = LogIndex::new(0);
    if let Some(newest) = log.checkpoint(CheckpointSlot::Newest)? {
        let at = newest.log_id.map(|log_id| log_id.index);
        machine.restore(&newest.state, at)?;
        next = at.map_or(next, LogIndex::next);
    }
    let end = log.state().last.map_or(LogIndex::new(0), |last| last.index.next());
    while next < end {
        let entries = log.read(next, end, READ_BYTES_MAX)?;
        let Some(last) = entries.last() else {
            let group = log.group();
            return Err(Impossible(format!("entry {next} of group {group} is missing")).into());
        };
        next = last.header().index.next();
        for entry in &entries {
            machine.apply(entry)?;
        }
    }
    Ok(())
}
