//! The version of a stored JSON record is read before its fields: a later release may have any others.

use std::fmt::Display;

use serde::Deserialize;

use crate::error::StorageError;

#[derive(Deserialize)]
struct Versioned {
    #[serde(alias = "version")]
    format: u64,
}

/// The record's field `format` or `version`. `None` if it has neither, or is not JSON.
pub fn stated_version(json: &[u8]) -> Option<u64> {
    serde_json::from_slice(json).ok().map(|record: Versioned| record.format)
}

/// Refuses a record whose version is above `known`. `name` says in the error which record it is.
///
/// # Errors
/// [`StorageError::Unsupported`]. Whatever else is wrong with the record is for its reader to find.
pub fn refuse_later_version(json: &[u8], known: u32, name: impl Display) -> Result<(), StorageError> {
    match stated_version(json) {
        Some(version) if version > u64::from(known) => Err(StorageError::later_version(name, version, known)),
        _ => Ok(()),
    }
}
