//! Rules for the whole repository that no other tool checks. Each module holds one rule and returns what breaks it, a
//! line for each; `tests/repository.rs` asks all of them.

pub mod functions;
pub mod imports;
pub mod manifests;
pub mod metrics;
pub mod references;
pub mod sources;
pub mod width;
