//! What a backup reads, sends and deletes. Nothing here has IO or a clock.

mod coverage;
mod deleting;
mod files;
mod first_source;

pub(crate) use coverage::Coverage;
pub(crate) use deleting::{Retention, backups_to_delete, earlier_damaged};
pub(crate) use files::{FileStep, files_to_send, forget_missing};
pub(crate) use first_source::{first_sources, is_awaited};
