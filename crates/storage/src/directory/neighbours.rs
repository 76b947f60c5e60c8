//! What may lie beside a node's data.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use super::durable;
use super::lock::DirectoryLock;
use super::names::{
    BALLAST_FILE, DAMAGE_FILE, DATABASE_FOLDER, FORMER_FOLDER, FROZEN_FOLDER, GRAVEYARD_FOLDER, IDENTITY_FILE,
    LOCK_FILE, PEER_INCARNATIONS_FILE, SYNCED_FILE,
};
use crate::error::StorageError;

/// See [`directory_among_neighbours`].
const OWN_FOLDER: &str = "nsqd.nsquorum";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Found {
    Nothing,
    Ours,
}

/// What may be in a new data directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Neighbours {
    /// Nothing.
    #[default]
    Refused,
    /// Anything that is neither the data of a stock nsqd nor has a name that the data directory uses: nsqd starts
    /// beside other files.
    Allowed,
}

impl Neighbours {
    fn refuse(self, name: &std::ffi::OsStr) -> bool {
        let ours = [
            DATABASE_FOLDER,
            FROZEN_FOLDER,
            GRAVEYARD_FOLDER,
            BALLAST_FILE,
            DAMAGE_FILE,
            FORMER_FOLDER,
            SYNCED_FILE,
            PEER_INCARNATIONS_FILE,
        ];
        match self {
            Self::Refused => true,
            Self::Allowed => is_of_stock_nsqd(&name.to_string_lossy()) || ours.iter().any(|ours| name == *ours),
        }
    }
}

/// Where a node keeps its data in a path that others use too: in the path itself, or in a folder of its own if others
/// have taken a name that a data directory needs.
///
/// # Errors
/// If the path cannot be listed.
pub fn directory_among_neighbours(path: &Path) -> Result<PathBuf, StorageError> {
    let names = std::fs::read_dir(path).and_then(|listing| listing.map(|item| Ok(item?.file_name())).collect());
    let names: Vec<OsString> = names.map_err(|error| StorageError::at("list", path, &error))?;
    let has = |name: &str| names.iter().any(|found| found == name);
    // Opening refuses these with the reason. An empty queue beside them would hide their messages.
    let has_messages = (has(DATABASE_FOLDER) && (has(GRAVEYARD_FOLDER) || has(SYNCED_FILE)))
        || names.iter().any(|name| is_of_stock_nsqd(&name.to_string_lossy()));
    // A lock that is held may be that of a node which is writing its identity.
    let is_taken = names.iter().any(|name| Neighbours::Allowed.refuse(name))
        || (has(LOCK_FILE) && DirectoryLock::refuse_held(path).is_ok());
    let needs_folder = !has(IDENTITY_FILE) && (has(OWN_FOLDER) || (is_taken && !has_messages));
    Ok(if needs_folder {
        path.join(OWN_FOLDER)
    } else {
        path.to_owned()
    })
}

fn is_of_stock_nsqd(name: &str) -> bool {
    name == "nsqd.dat" || name.contains(".diskqueue.")
}

/// Refuses a directory as opening it would, if it holds something else. A missing one is fine. Touches nothing.
///
/// # Errors
/// [`StorageError::Foreign`], or [`StorageError::Io`] if a file is in the way. A directory that cannot be listed now is
/// left to whoever opens it.
pub fn refuse_foreign_directory(path: &Path, neighbours: Neighbours) -> Result<(), StorageError> {
    if let Err(error) = std::fs::read_dir(path)
        && error.kind() == std::io::ErrorKind::NotADirectory
    {
        return Err(StorageError::at("list", path, &error));
    }
    match refuse_foreign(path, neighbours) {
        Err(error @ StorageError::Foreign { .. }) => Err(error),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Says whether the directory is ours or empty (or holds only such neighbours); anything else is refused. Touches
/// nothing.
pub(crate) fn refuse_foreign(path: &Path, neighbours: Neighbours) -> Result<Found, StorageError> {
    let mut strangers: Vec<OsString> = Vec::new();
    let listing = std::fs::read_dir(path).map_err(|error| StorageError::at("list", path, &error))?;
    for item in listing {
        let name = item
            .map_err(|error| StorageError::at("list", path, &error))?
            .file_name();
        if name == IDENTITY_FILE {
            return Ok(Found::Ours);
        }
        // What a start leaves behind that died before it had written the identity, and what mkfs makes.
        let known = name == LOCK_FILE || name == "lost+found" || *name == *durable::temporary_name(IDENTITY_FILE);
        if !known && neighbours.refuse(&name) {
            strangers.push(name);
        }
    }
    if strangers.is_empty() {
        return Ok(Found::Nothing);
    }
    strangers.sort();
    let names: Vec<String> = strangers
        .iter()
        .map(|name| name.to_string_lossy().into_owned())
        .collect();
    let nsqd = names.iter().any(|name| is_of_stock_nsqd(name));
    let shown = names.iter().take(3).map(String::as_str).collect::<Vec<_>>().join(", ");
    let what = if nsqd {
        format!("it holds the data of a stock nsqd ({shown}), which uses another format; choose an empty directory")
    } else {
        format!("it holds {shown} and no {IDENTITY_FILE}; choose an empty directory")
    };
    Err(StorageError::Foreign {
        path: path.into(),
        what: what.into(),
    })
}
