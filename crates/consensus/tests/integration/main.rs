//! Three nodes in one process: real groups over links and disks that the test owns.
//!
//! The tests run in virtual time. Those of `histories` and those on RocksDB have real threads.

#![allow(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a test fails by panicking and says what it did"
)]

mod behaviour;
mod cluster;
mod damage;
mod disk;
mod divergence;
mod feature_levels;
mod full_disks;
mod health;
mod histories;
mod joining;
mod ledger;
mod memberships;
mod set_back;
mod writer;
