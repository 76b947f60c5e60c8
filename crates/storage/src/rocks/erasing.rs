//! Replaces all files of the database, so that none holds what was removed.
//!
//! A flush ends the write-ahead logs, a compaction drops what is removed from the tables, and the collection of garbage
//! copies the live entries out of the blob files. RocksDB reports no result of a compaction, so the files are checked.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::Path;

use super::database::Database;
use super::reclaiming::collected_bytes_max;
use crate::directory::{DATABASE_FOLDER, FORMER_FOLDER, FROZEN_FOLDER, GRAVEYARD_FOLDER, REPAIRED_PREFIX};
use crate::error::StorageError;
use crate::janitor::{DatabaseFile, Space, needed_tables_and_blobs};

/// Collections in a row that may free no file. One can meet a compaction of the database's own.
const COLLECTIONS_IN_VAIN_MAX: u32 = 3;

/// A rewrite that has ended.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rewritten {
    /// Of the last write before it.
    sequence: u64,
    /// Write-ahead logs with lower numbers are replaced.
    first_log: u64,
    /// So are the tables and blob files with lower numbers, unless the database uses them.
    first_file: u64,
}

fn failure(reason: &str) -> StorageError {
    StorageError::Io {
        doing: "rewrite the database".into(),
        reason: reason.into(),
    }
}

fn live_files(directory: &Path) -> Result<BTreeSet<DatabaseFile>, StorageError> {
    let database = directory.join(DATABASE_FOLDER);
    // The database may just have changed to a new manifest.
    let files = needed_tables_and_blobs(&database).or_else(|_| needed_tables_and_blobs(&database));
    files.map_err(|error| StorageError::at("read the manifest in", &database, &error))
}

/// How much one step may copy.
fn step_bytes(database: &Database, space: &Space, directory: &Path, spared_bytes: u64) -> Result<u64, StorageError> {
    let reader = database.reader()?;
    // The files of the step before may not be freed yet.
    let room = space.left_for_publishes().saturating_sub(spared_bytes) / 2;
    let table_bytes = reader.log_table_bytes();
    let collected = collected_bytes_max(table_bytes, database.memtable_bytes(), space.left());
    let bytes = collected.min(room.saturating_sub(table_bytes));
    // A compaction that finds no space ends the process.
    if bytes < reader.file_bytes().min(2 * database.memtable_bytes()).max(1) {
        return Err(failure("the disk has too little free space"));
    }
    // A backup keeps the replaced files, and is given up if they crowd the disk.
    if room < reader.file_bytes() && !files_in(&directory.join(FROZEN_FOLDER))?.is_empty() {
        return Err(failure(
            "a backup runs, and the disk has too little free space for both",
        ));
    }
    Ok(bytes)
}

pub(super) fn rewrite(
    database: &Database,
    space: &Space,
    directory: &Path,
    spared_bytes: u64,
    last: Option<Rewritten>,
) -> Result<Rewritten, StorageError> {
    let sequence = database.reader()?.sequence();
    if let Some(last) = last.filter(|last| last.sequence == sequence) {
        return Ok(last);
    }
    step_bytes(database, space, directory, spared_bytes)?;
    database.reader()?.flush()?;
    let in_use = database
        .reader()?
        .in_use()
        .ok_or_else(|| failure("its write-ahead logs are not known"))?;
    let before = live_files(directory)?;
    database.reader()?.compact_all();
    let mut old = live_files(directory)?;
    if old
        .intersection(&before)
        .any(|file| matches!(file, DatabaseFile::Table(_)))
    {
        return Err(failure("its tables were not compacted"));
    }
    let first_file = old.union(&before).map(|file| file.number() + 1).max().unwrap_or(0);
    old.retain(|file| matches!(file, DatabaseFile::Blob(_)));
    database.reader()?.collect_checkpoints()?;
    let mut in_vain = 0;
    loop {
        let count = old.len();
        old = &old & &live_files(directory)?;
        if old.is_empty() {
            return Ok(Rewritten {
                sequence,
                first_log: in_use.first_log,
                first_file,
            });
        }
        in_vain = if old.len() < count { 0 } else { in_vain + 1 };
        if in_vain > COLLECTIONS_IN_VAIN_MAX {
            return Err(failure("its blob files were not collected"));
        }
        let bytes_max = step_bytes(database, space, directory, spared_bytes)?;
        database.reader()?.collect_garbage(bytes_max)?;
    }
}

/// Empty if there is no such folder.
fn names_in(folder: &Path) -> Result<Vec<String>, StorageError> {
    let listing = std::fs::read_dir(folder).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    match listing {
        Ok(items) => Ok(items
            .iter()
            .map(|item| item.file_name().to_string_lossy().into_owned())
            .collect()),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(Vec::new()),
        Err(error) => Err(StorageError::at("list", folder, &error)),
    }
}

/// The files of a database in a folder and below it. A grave's name has one more ending.
fn files_in(folder: &Path) -> Result<BTreeSet<DatabaseFile>, StorageError> {
    let mut files = BTreeSet::new();
    for name in names_in(folder)? {
        let file = DatabaseFile::parse(&name).or_else(|| DatabaseFile::parse(name.rsplit_once('.')?.0));
        let path = folder.join(name);
        match file {
            Some(file) => _ = files.insert(file),
            None if !path.is_symlink() => files.append(&mut files_in(&path)?),
            None => {}
        }
    }
    Ok(files)
}

pub(super) fn leftovers(directory: &Path, last: Option<Rewritten>) -> Result<Vec<String>, StorageError> {
    let mut names = names_in(directory)?;
    names.retain(|name| name.starts_with(REPAIRED_PREFIX));
    if !files_in(&directory.join(FORMER_FOLDER))?.is_empty() {
        names.push(FORMER_FOLDER.to_owned());
    }
    let Some(last) = last else { return Ok(names) };
    let live = live_files(directory)?;
    let is_replaced = |file: &DatabaseFile| match *file {
        DatabaseFile::Manifest(_) => false,
        DatabaseFile::Log(number) => number < last.first_log,
        DatabaseFile::Table(number) | DatabaseFile::Blob(number) => number < last.first_file && !live.contains(file),
    };
    for folder in [DATABASE_FOLDER, GRAVEYARD_FOLDER, FROZEN_FOLDER] {
        if files_in(&directory.join(folder))?.iter().any(is_replaced) {
            names.push(folder.to_owned());
        }
    }
    Ok(names)
}
