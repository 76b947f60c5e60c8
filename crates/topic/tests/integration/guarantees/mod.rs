//! The rules of topics with settings, one by one, and their formats.

#![allow(clippy::unwrap_used)]

mod configuring;
mod copies;
mod dead_letters;
mod dropped_duplicates;
mod endings;
mod failures;
mod format;
mod forwarding;
mod given_up;
mod histories;
mod kept_log;
mod leases;
mod order_keys;

mod set_ups;
mod term_starts;
mod topic;
