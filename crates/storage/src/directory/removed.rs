//! The note that a node was removed from its cluster, for supervisors that should not start it again.
//!
//! The note names cluster and node, so it lapses when the directory becomes that of another.

use std::path::Path;

use super::names::REMOVED_FILE;
use super::{Identity, durable};
use crate::error::StorageError;

fn note(path: &Path) -> Result<Vec<u8>, StorageError> {
    let Identity { cluster, node, .. } = Identity::read(path)?;
    let cluster = cluster.map(|cluster| cluster.to_string()).unwrap_or_default();
    Ok(format!("{cluster} {}\n", node.get()).into())
}

/// Writes the note, durably.
///
/// # Errors
/// If it cannot be written.
pub fn note_removal(path: &Path) -> Result<(), StorageError> {
    durable::replace_file(path, REMOVED_FILE, &note(path)?)
}

/// Whether the directory has the note for its present node.
pub fn is_removed(path: &Path) -> bool {
    std::fs::read(path.join(REMOVED_FILE)).is_ok_and(|found| note(path).is_ok_and(|own| own == found))
}
