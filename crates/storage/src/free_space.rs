//! How much the file system has left.

use std::path::Path;

use crate::error::StorageError;

/// Free bytes of the file system, as an unprivileged writer sees them.
///
/// # Errors
/// If the system does not say.
pub fn free_bytes(path: &Path) -> Result<u64, StorageError> {
    let found = rustix::fs::statvfs(path)
        .map_err(|error| StorageError::at("ask for the free space of", path, &error.into()))?;
    Ok(found.f_bavail.saturating_mul(found.f_frsize))
}
