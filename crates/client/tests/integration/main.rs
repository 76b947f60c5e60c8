//! The crate's integration tests. They are one program, so that they are linked once.

mod consumer;
mod handshake;
mod producer;
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod server;
