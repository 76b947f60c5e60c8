//! Lets the log's beginning go.

mod compaction;
mod expiry;
mod log_sizes;
mod rewrite;
mod size_limit;
mod steps;

pub(super) use self::compaction::Compaction;
pub(super) use self::expiry::Expiry;
pub(super) use self::log_sizes::LogBytes;
