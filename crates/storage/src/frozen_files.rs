//! The files of a running node as they are at one moment, for a backup.
//!
//! All files get a second name in a folder of their own, and the node goes on writing. What it deletes meanwhile keeps
//! its space until the names are gone. Read up to their listed lengths, the files are a whole data directory.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::directory::{
    DATABASE_FOLDER, FROZEN_FOLDER, GRAVEYARD_FOLDER, IDENTITY_FILE, Identity, SPARE_IDENTITY_FILE, delete_folder,
};
use crate::error::StorageError;
use crate::janitor::Space;
use crate::live_files::Moment;
use crate::log::SpaceState;

/// Bytes at a file's end that tell it from others of its name and length: tables end with the number of the session
/// that wrote them.
const MARK_BYTES_MAX: u64 = 64 << 10;

/// Each has a folder of its own: one that was given up may still be read from when the next is made.
static FOLDERS_MADE: AtomicU64 = AtomicU64::new(0);

/// One of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FrozenFile {
    /// Its path in a data directory, with slashes.
    pub name: String,
    /// Its length.
    pub bytes: u64,
    /// CRC32C of its last 64 KiB. A file of the same name, length and mark has the same content, if it is of the same
    /// node.
    pub mark: u32,
}

/// See the module documentation. Dropping it removes the names; call that on a thread that may wait.
#[derive(Debug)]
pub struct FrozenFiles {
    folder: PathBuf,
    graveyard: PathBuf,
    space: Arc<Space>,
    files: Vec<FrozenFile>,
}

/// A backup is most needed when publishes are refused already, so it goes on down to the lower watermark.
pub(crate) fn refuse_full(space: &Space) -> Result<(), StorageError> {
    if space.get() != SpaceState::RefuseAll {
        return Ok(());
    }
    Err(StorageError::NoSpace {
        doing: "keep deleted files for a backup".into(),
        reason: "the disk is full".into(),
    })
}

impl FrozenFiles {
    /// The database must delete no file meanwhile. `noted` is called once later writes are left out. The marks of
    /// `known` files are not read again.
    pub(crate) fn make(
        directory: &Path,
        space: Arc<Space>,
        known: &[FrozenFile],
        noted: impl FnOnce(),
    ) -> Result<Self, StorageError> {
        let database = directory.join(DATABASE_FOLDER);
        let failed = |error| StorageError::at("freeze", &database, &error);
        let moment = Moment::note(&database).map_err(failed)?;
        noted();
        let number = FOLDERS_MADE.fetch_add(1, Ordering::Relaxed);
        let folder = directory.join(FROZEN_FOLDER).join(number.to_string());
        // From now on whatever was made is removed with it.
        let mut frozen = Self {
            folder: folder.clone(),
            graveyard: directory.join(GRAVEYARD_FOLDER),
            space,
            files: Vec::new(),
        };
        fs::create_dir_all(folder.join(DATABASE_FOLDER)).map_err(failed)?;
        let linked = moment.link(&folder.join(DATABASE_FOLDER)).map_err(failed)?.into_iter();
        let mut files = BTreeMap::from_iter(linked.map(|(name, bytes)| (format!("{DATABASE_FOLDER}/{name}"), bytes)));
        let mut copy_identity = |from: &Path, name: &str| {
            fs::copy(from.join(IDENTITY_FILE), folder.join(name)).map(|bytes| files.insert(name.to_owned(), bytes))
        };
        copy_identity(directory, IDENTITY_FILE).map_err(failed)?;
        if Identity::read(&folder).is_ok_and(|identity| identity.data_key.is_some()) {
            copy_identity(&folder, SPARE_IDENTITY_FILE).map_err(failed)?;
        }
        for (name, bytes) in files {
            let never_changes = name.ends_with(".sst") || name.ends_with(".blob");
            let mark = match known.binary_search_by(|file| file.name.cmp(&name)) {
                Ok(at) if never_changes => known[at].mark,
                _ => mark_of(&folder.join(&name), bytes)?,
            };
            frozen.files.push(FrozenFile { name, bytes, mark });
        }
        Ok(frozen)
    }

    /// Whether the deleted files that it keeps take more than a backup may. Touches the disk.
    pub fn crowds_the_disk(&self) -> bool {
        let is_deleted = |file: &&FrozenFile| !self.graveyard.with_file_name(&file.name).exists();
        let length = |file: &FrozenFile| fs::metadata(self.folder.join(&file.name)).map_or(0, |found| found.len());
        self.files.iter().filter(is_deleted).map(length).sum::<u64>() > self.space.left_for_backups()
    }

    /// All files, by name.
    pub fn files(&self) -> &[FrozenFile] {
        &self.files
    }

    /// A part of a file: as much as there is from `offset` on, at most `bytes_max`. `None` if there is no such file.
    ///
    /// # Errors
    /// [`StorageError::NoSpace`] if the disk has become so full that this should be dropped; otherwise if the file
    /// cannot be read.
    pub fn read(&self, name: &str, offset: u64, bytes_max: usize) -> Result<Option<Vec<u8>>, StorageError> {
        refuse_full(&self.space)?;
        let Some(file) = self.files.iter().find(|file| file.name == name) else {
            return Ok(None);
        };
        let left = usize::try_from(file.bytes.saturating_sub(offset)).unwrap_or(usize::MAX);
        read_part(&self.folder.join(name), offset, left.min(bytes_max)).map(Some)
    }
}

impl Drop for FrozenFiles {
    fn drop(&mut self) {
        remove(&self.folder, &self.graveyard);
    }
}

/// Removes what a process has left that ended in the middle of a backup.
pub(crate) fn clear(directory: &Path) {
    remove(&directory.join(FROZEN_FOLDER), &directory.join(GRAVEYARD_FOLDER));
}

fn remove(folder: &Path, graveyard: &Path) {
    if !folder.exists() {
        return;
    }
    if let Err(error) = delete_folder(folder, graveyard) {
        tracing::warn!(%error, folder = %folder.display(), "what a backup was made from stays until the next start");
    }
}

fn mark_of(path: &Path, bytes: u64) -> Result<u32, StorageError> {
    let length = usize::try_from(bytes.min(MARK_BYTES_MAX)).expect("64 KiB are few");
    let end = read_part(path, bytes.saturating_sub(MARK_BYTES_MAX), length)?;
    Ok(crc32c::crc32c(&end))
}

fn read_part(path: &Path, offset: u64, length: usize) -> Result<Vec<u8>, StorageError> {
    let mut part = vec![0; length];
    File::open(path)
        .and_then(|file| file.read_exact_at(&mut part, offset))
        .map_err(|error| StorageError::at("read", path, &error))?;
    Ok(part)
}
