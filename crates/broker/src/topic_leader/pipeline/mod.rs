//! Turns requests into batches, in order.

mod batch_content;
mod proposals;

pub(super) use self::batch_content::{CommandResult, EventsMark, Mark, Stored, Verdict};
#[cfg(test)]
pub(super) use self::proposals::{BUSY_FINISHES_MAX, FINISH_LINGER, REFUSAL_PAUSE, Ready};
pub(super) use self::proposals::{Done, Pipeline};
