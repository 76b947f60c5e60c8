//! Hands messages to the forwarder.

mod clone_detection;
mod requests;
mod state;

pub(super) use self::state::OutboxState;
