//! Files and folders that survive a power cut: contents and names are synced, in this order.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::Path;

use crate::error::StorageError;

/// The name under which a file is written before it gets its own.
pub(crate) fn temporary_name(name: &str) -> String {
    format!("{name}.tmp")
}

/// Makes a folder (and its parents) if it is missing, and syncs its name. Nobody but its owner can look into it.
///
/// # Errors
/// If the system refuses it, or a file has the name.
pub fn create_folder(path: &Path) -> Result<(), StorageError> {
    match DirBuilder::new().mode(0o700).create(path) {
        Ok(()) => sync_parent(path),
        Err(error) if error.kind() == ErrorKind::AlreadyExists && path.is_dir() => Ok(()),
        Err(error) if error.kind() == ErrorKind::NotFound && path.parent().is_some_and(|parent| !parent.exists()) => {
            create_folder(path.parent().expect("the guard has seen one"))?;
            create_folder(path)
        }
        Err(error) => Err(StorageError::at("create", path, &error)),
    }
}

/// Replaces a file: after `Ok` it has the new content, after any crash the old or the new.
///
/// # Errors
/// If the system refuses a step.
pub fn replace_file(folder: &Path, name: &str, content: &[u8]) -> Result<(), StorageError> {
    let (temporary, path) = (folder.join(temporary_name(name)), folder.join(name));
    let write = || {
        let mut file = OpenOptions::new()
            .create(true)
            .truncate(true)
            .write(true)
            .mode(0o600)
            .open(&temporary)?;
        file.write_all(content)?;
        file.sync_all()?;
        fs::rename(&temporary, &path)
    };
    write().map_err(|error| StorageError::at("write", &path, &error))?;
    sync_folder(folder)
}

/// Moves a file or folder to another folder on the same file system, durably; nothing happens if it is not there.
pub(crate) fn move_between(from: &Path, to: &Path, name: &str) -> Result<(), StorageError> {
    let (source, target) = (from.join(name), to.join(name));
    match fs::rename(&source, target) {
        Ok(()) => {}
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(StorageError::at("move", &source, &error)),
    }
    sync_folder(to)?;
    sync_folder(from)
}

/// Removes a file, durably; nothing happens if it is not there.
pub(crate) fn remove_file(folder: &Path, name: &str) -> Result<(), StorageError> {
    let path = folder.join(name);
    match fs::remove_file(&path) {
        Ok(()) => sync_folder(folder),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) => Err(StorageError::at("remove", &path, &error)),
    }
}

fn sync_folder(path: &Path) -> Result<(), StorageError> {
    File::open(path)
        .and_then(|folder| folder.sync_all())
        .map_err(|error| StorageError::at("sync", path, &error))
}

fn sync_parent(path: &Path) -> Result<(), StorageError> {
    match path.parent() {
        Some(parent) if parent.as_os_str().is_empty() => sync_folder(Path::new(".")),
        Some(parent) => sync_folder(parent),
        None => Ok(()),
    }
}
