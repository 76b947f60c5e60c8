//! A directory's data key: making it, checking for it, and wrapping it anew.

use std::path::Path;

use super::former::{folder_of, former_nodes};
use super::identity::Identity;
use super::names::{IDENTITY_FILE, SPARE_IDENTITY_FILE};
use crate::encryption::{EncryptionKeys, WrappedKey};
use crate::error::StorageError;

/// That of the identity, or of its spare if it is damaged.
pub(crate) fn data_key_of(path: &Path) -> Option<WrappedKey> {
    let mut files = [IDENTITY_FILE, SPARE_IDENTITY_FILE]
        .into_iter()
        .filter(|name| path.join(name).is_file());
    files.find_map(|name| Identity::read_as(path, name).ok())?.data_key
}

/// Refuses an encrypted directory that none of these keys opens. Touches nothing, so call it before anything else.
///
/// # Errors
/// [`StorageError::Key`].
pub fn refuse_wrong_key(path: &Path, keys: &EncryptionKeys) -> Result<(), StorageError> {
    data_key_of(path).map_or(Ok(()), |wrapped| keys.open(&wrapped, path).map(drop))
}

/// Brings the data keys of the directory and of its former nodes under the first key. A directory without a database
/// gets its data key here.
pub(crate) fn follow_keys(
    path: &Path,
    mut identity: Identity,
    keys: &EncryptionKeys,
) -> Result<Identity, StorageError> {
    let next = match &identity.data_key {
        Some(wrapped) => keys.rewrapped(wrapped),
        None => keys.new_data_key().filter(|_| !identity.has_database),
    };
    if next.is_some() {
        identity.data_key = next;
        identity.write(path)?;
    }
    for folder in former_nodes(path)
        .unwrap_or_default()
        .into_iter()
        .map(|node| folder_of(path, node))
    {
        for name in [IDENTITY_FILE, SPARE_IDENTITY_FILE] {
            if let Ok(former) = Identity::read_as(&folder, name)
                && let data_key @ Some(_) = former.data_key.as_ref().and_then(|wrapped| keys.rewrapped(wrapped))
            {
                Identity { data_key, ..former }.write_as(&folder, name)?;
            }
        }
    }
    Ok(identity)
}
