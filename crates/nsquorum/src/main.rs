//! `nsquorum`: a durable, replicated message queue that NSQ clients use unchanged.
//!
//! One binary: the server (`serve`), small clients (`pub`, `tail`), `import` of a stock nsqd's data, the benchmark
//! (`bench`), `backup` and `restore`, and tools for the directory of a stopped node (`verify`, `repair`, `recover`).
//! Here everything is put together; what it does is in the libraries.

mod access_checks;
mod allocator;
mod backup_guard;
mod beginning;
mod cli;
mod cluster;
mod commands;
mod complaint;
mod compose;
mod config;
mod credentials;
mod descriptors;
mod exit;
mod forwarding;
mod log_output;
mod machine;
mod memory_limit;
mod metric_help;
mod node_address;
mod node_warnings;
mod peer_port;
mod privacy;
mod receipt_key;
mod rejoining;
mod retiring;
mod serve;
mod stopped;
mod systemd;
mod threads;
mod vitals;

use std::process::ExitCode;

fn main() -> ExitCode {
    let exit = commands::run();
    log_output::flush();
    exit.into()
}
