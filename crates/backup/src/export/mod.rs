//! Exports.

pub mod chain;
pub mod writing;
