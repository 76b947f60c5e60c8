//! What administrators ask of a topic's leader, and what they are answered.

pub(crate) mod message_history;
pub(crate) mod operation;
#[cfg(test)]
pub(crate) mod operation_text;
pub(crate) mod refusals;
pub(crate) mod repeated_actions;
pub(crate) mod sifting;
