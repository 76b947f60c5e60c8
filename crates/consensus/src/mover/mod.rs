//! Replicas follow what the metadata want: a loop on each node, for the groups that it leads.
//!
//! A change has steps, and each begins only when the one before is in the group's log. New replicas copy the log first.
//! When they are level, one joint change makes them voters and ends the votes of those that leave. So a group never
//! waits for a replica that lacks the log, and never has fewer complete voters than before or after the change.
//!
//! Nothing about a change is remembered anywhere else than in the group's own membership. Whoever leads next goes on
//! from there, and finishes a joint membership that a dead leader has left.

mod driver;
mod plan;
mod steps;

pub(crate) use driver::Mover;
pub(crate) use plan::pending_metadata_voters;
