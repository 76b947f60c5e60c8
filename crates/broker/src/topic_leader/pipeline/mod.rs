//! Turns requests into batches, in order.

mod batch_content;
mod finishes;
mod proposals;

pub(super) use self::batch_content::{CommandResult, EventsMark, Mark, Stored, Verdict};
#[cfg(test)]
pub(super) use self::finishes::{BUSY_FINISHES_MAX, FINISH_LINGER};
pub(super) use self::proposals::{Done, Pipeline};
#[cfg(test)]
pub(super) use self::proposals::{REFUSAL_PAUSE, Ready};
