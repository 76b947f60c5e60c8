//! The check of a stopped node's directory: [`verify`].
//!
//! It goes from bytes to messages. Storage reads the files and their checksums (`nsquorum_storage::inspect`). Then
//! every group's log is walked: rows and entries, checksums of message bodies, the acceptance rule from a checkpoint to
//! the end, index points, checkpoints against the replayed state. Entries are applied by the state machines of a
//! running node.
//!
//! What the state comes to (digest, floors, finished sets) is part of the report, so that two directories, or one
//! before and after an accident, can be compared.

mod check;
mod key_index;
mod key_sums;
mod reading;
mod replay;
#[cfg(test)]
mod replay_tests;
mod report;
mod report_json;
mod topic;

pub use check::{KeyCheck, RECOVER_INTO, RESTORE_INTO, VerifyOptions, verify};
pub use report::{ChannelReport, CheckpointReport, GroupReport, MessageLine, NodeReport, Outcome, Report, TopicReport};
