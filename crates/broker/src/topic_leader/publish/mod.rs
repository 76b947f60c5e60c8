//! Decides which messages are stored.

mod admission;
mod channel_bootstrap;
mod deduplication;
mod sessions;
mod verdict_draft;

pub(super) use self::deduplication::Deduplication;
