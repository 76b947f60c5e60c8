//! The data directory of a stopped node, held so that no node starts in it meanwhile.

use std::fs::{self, File, TryLockError};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use super::database::Database;
use super::files::{self, DurableMark};
use super::finding::{Finding, Place};
use super::manifest::Version;
use crate::directory::{
    DATABASE_FOLDER, DirectoryLock, Found, IDENTITY_FILE, Identity, LOCK_FILE, Neighbours, PEER_INCARNATIONS_FILE,
    SYNCED_FILE, SyncedMark, data_key_of, read_peer_incarnations, refuse_foreign, refuse_later_release,
};
use crate::encryption::EncryptionKeys;
use crate::error::StorageError;
use crate::rocks::vault::Vault;

/// How a directory is held.
#[derive(Debug)]
enum Hold {
    /// Without a byte written: several may read at once, a node cannot start.
    Shared {
        _file: Option<File>,
    },
    Exclusive {
        _lock: DirectoryLock,
    },
}

/// A stopped node's directory. While this exists no node starts in it.
#[derive(Debug)]
pub struct StoppedNode {
    path: PathBuf,
    _hold: Hold,
}

/// How much was read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct FileCounts {
    /// Write-ahead logs.
    pub logs: u64,
    /// Records in them.
    pub log_records: u64,
    /// Table files.
    pub tables: u64,
    /// Blob files.
    pub blobs: u64,
    /// Bytes of all of them, manifest included.
    pub bytes: u64,
}

/// What the files of a stopped node came to.
#[derive(Debug, Default)]
pub struct CheckedFiles {
    /// Damage.
    pub findings: Vec<Finding>,
    /// What is worth knowing and no damage: incomplete writes at the end of a file, and files that no longer count.
    pub notes: Vec<Finding>,
    /// Files read.
    pub counts: FileCounts,
    /// Folder and version of the database, unless its manifest is missing or damaged.
    database: Option<(PathBuf, Version)>,
    vault: Vault,
}

impl CheckedFiles {
    /// Opens the database read-only; `None` if there is none that can be opened: the findings and notes say why.
    ///
    /// # Errors
    /// If RocksDB refuses it: its words.
    pub fn open_database(&self) -> Option<Result<Database, String>> {
        let (folder, version) = self.database.as_ref()?;
        Some(Database::open(folder, version, self.vault.clone()))
    }
}

impl StoppedNode {
    /// Holds the directory against a node's start, without touching it.
    ///
    /// # Errors
    /// If the directory is in use (trying again later may help), is not one of nsquorum's, or cannot be read.
    pub fn hold(path: &Path) -> Result<Self, StorageError> {
        refuse_strange(path)?;
        let lock = path.join(LOCK_FILE);
        let file = match File::open(&lock) {
            Ok(file) => Some(file),
            // A copy of a directory may lack it. A node takes it before anything else, so none is running.
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(StorageError::at("lock", &lock, &error)),
        };
        match file.as_ref().map(File::try_lock_shared) {
            None | Some(Ok(())) => Ok(Self {
                path: path.to_owned(),
                _hold: Hold::Shared { _file: file },
            }),
            Some(Err(TryLockError::Error(error))) => Err(StorageError::at("lock", &lock, &error)),
            Some(Err(TryLockError::WouldBlock)) => Err(StorageError::InUse {
                path: path.into(),
                holder: holder(file).into(),
            }),
        }
    }

    /// Holds the directory for changing it.
    pub(super) fn hold_to_change(path: &Path) -> Result<Self, StorageError> {
        refuse_strange(path)?;
        let lock = DirectoryLock::acquire(path)?;
        Ok(Self {
            path: path.to_owned(),
            _hold: Hold::Exclusive { _lock: lock },
        })
    }

    pub(super) fn database_folder(&self) -> PathBuf {
        self.path.join(DATABASE_FOLDER)
    }

    /// Whose directory it is.
    ///
    /// # Errors
    /// If that cannot be read or is damaged.
    pub fn identity(&self) -> Result<Identity, Finding> {
        Identity::read(&self.path).map_err(|error| in_file(IDENTITY_FILE, error.to_string()))
    }

    /// As [`mark_of`].
    pub(super) fn mark(&self) -> Result<Option<DurableMark>, Finding> {
        mark_of(&self.path)
    }

    /// Reads every file but the identity and checks its checksums.
    ///
    /// # Errors
    /// If a file cannot be read, or there are keys and none fits. Damage is no error: it is among the findings.
    pub fn check_files(&self, keys: &EncryptionKeys) -> Result<CheckedFiles, StorageError> {
        let vault = match data_key_of(&self.path) {
            Some(_) if keys.is_empty() => Vault::Locked,
            data_key => Vault::of(data_key.as_ref(), keys, &self.path)?,
        };
        let mut checked = CheckedFiles {
            vault,
            ..CheckedFiles::default()
        };
        let mark = self.mark().unwrap_or_else(|finding| {
            checked.findings.push(finding);
            None
        });
        if let Err(error) = read_peer_incarnations(&self.path) {
            checked
                .findings
                .push(in_file(PEER_INCARNATIONS_FILE, error.to_string()));
        }
        let folder = self.database_folder();
        if !folder.is_dir() {
            let what = "missing: there is no database".to_owned();
            checked.findings.push(in_file(DATABASE_FOLDER, what));
            return Ok(checked);
        }
        let check = files::check(&folder, DATABASE_FOLDER, mark)
            .map_err(|error| StorageError::at("read", &self.path, &error))?;
        checked.counts = FileCounts {
            logs: check.logs.len() as u64,
            log_records: check.logs.iter().map(|log| log.scan.records).sum(),
            tables: check.tables,
            blobs: check.blobs,
            bytes: check.bytes,
        };
        checked.findings.extend(check.findings);
        checked.notes.extend(check.notes);
        if check.manifest_is_damaged {
            checked.notes.push(Finding {
                place: Place::Database,
                what: "not opened, because its manifest is damaged: groups were not checked".to_owned(),
            });
        } else {
            checked.database = check.version.map(|version| (folder, version));
        }
        Ok(checked)
    }
}

fn in_file(name: &str, what: String) -> Finding {
    Finding {
        place: Place::File {
            file: name.to_owned(),
            offset: 0,
        },
        what,
    }
}

/// Up to where the write-ahead log is known to be synced. An error if that was known once and cannot be read.
pub(crate) fn mark_of(directory: &Path) -> Result<Option<DurableMark>, Finding> {
    let damaged = |what: String| in_file(SYNCED_FILE, what);
    let bytes = match fs::read(directory.join(SYNCED_FILE)) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(damaged(error.to_string())),
    };
    match SyncedMark::read(directory) {
        Err(error) => Err(damaged(error.to_string())),
        Ok(Some(mark)) => Ok(Some(DurableMark {
            log: mark.log_file,
            bytes: mark.bytes,
        })),
        Ok(None) if bytes.iter().all(|byte| *byte == 0) => Ok(None),
        Ok(None) => Err(damaged(
            "no record in it is intact: it is not known how far the log was synced".to_owned(),
        )),
    }
}

fn refuse_strange(path: &Path) -> Result<(), StorageError> {
    match refuse_foreign(path, Neighbours::Refused)? {
        Found::Ours => refuse_later_release(path),
        Found::Nothing => Err(StorageError::Foreign {
            path: path.into(),
            what: "it is empty".into(),
        }),
    }
}

fn holder(file: Option<File>) -> String {
    let mut process = String::new();
    let is_named = file.is_some_and(|mut file| file.read_to_string(&mut process).is_ok());
    match process.trim() {
        named if is_named && !named.is_empty() => format!("process {named}"),
        _ => "another process".to_owned(),
    }
}
