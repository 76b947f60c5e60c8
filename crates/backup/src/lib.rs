//! Backups, restore points and exports.

pub mod coverage;
pub mod export;
pub mod manifest;
pub mod place;
pub mod stored;
