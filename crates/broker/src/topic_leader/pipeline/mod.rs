//! Turns requests into batches, in order.
//!
//! It changes no other part, but answers this node's publishers itself.
//! - [`proposals`] has what waits and what is under way, and proposes it again after a refusal.
//! - [`finishes`] holds `FIN`s back for a moment, so that many share one batch.
//! - [`throttle`] keeps the batches of an overloaded topic small.
//! - [`batch_content`] remembers whom to answer when a batch is applied.
//! - [`proposal`] shows what a batch is going to do.

mod batch_content;
mod finishes;
mod proposal;
mod proposals;
mod throttle;

pub(super) use self::batch_content::{CommandResult, EventsMark, Mark, Stored, Verdict};
#[cfg(test)]
pub(super) use self::finishes::{BUSY_FINISHES_MAX, DRAIN_FINISHES_MIN, DRAIN_LINGER};
pub(super) use self::finishes::{FINISH_LINGER, FinishKind};
pub(super) use self::proposal::Proposal;
pub(super) use self::proposals::{Done, Pipeline};
#[cfg(test)]
pub(super) use self::proposals::{OFF_BEAT_MESSAGES, REFUSAL_PAUSE, Ready};
