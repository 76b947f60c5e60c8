//! Which of its files the database still needs.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::Path;

use crate::inspect::Manifest;

/// The file that names the present manifest.
pub(super) const CURRENT: &str = "CURRENT";

/// A file of the database that holds data, with its number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
pub(crate) enum DatabaseFile {
    #[display("MANIFEST-{_0:06}")]
    Manifest(u64),
    #[display("{_0:06}.log")]
    Log(u64),
    #[display("{_0:06}.sst")]
    Table(u64),
    #[display("{_0:06}.blob")]
    Blob(u64),
}

impl DatabaseFile {
    pub(crate) fn parse(name: &str) -> Option<Self> {
        let file = match name.split_once('.') {
            None => Self::Manifest(name.strip_prefix("MANIFEST-")?.parse().ok()?),
            Some((number, "log")) => Self::Log(number.parse().ok()?),
            Some((number, "sst")) => Self::Table(number.parse().ok()?),
            Some((number, "blob")) => Self::Blob(number.parse().ok()?),
            Some(_) => return None,
        };
        (file.to_string() == name).then_some(file)
    }

    /// The manifest that `CURRENT` names.
    pub(super) fn current_manifest(database: &Path) -> io::Result<Self> {
        match Self::parse(fs::read_to_string(database.join(CURRENT))?.trim_end()) {
            Some(manifest @ Self::Manifest(_)) => Ok(manifest),
            _ => Err(io::Error::new(io::ErrorKind::InvalidData, "CURRENT names no manifest")),
        }
    }

    pub(crate) const fn number(self) -> u64 {
        match self {
            Self::Manifest(number) | Self::Log(number) | Self::Table(number) | Self::Blob(number) => number,
        }
    }
}

/// What the open database knows and its manifest does not say.
#[derive(Clone, Copy, Debug)]
pub(crate) struct InUse {
    /// The lowest write-ahead log that it keeps.
    pub(crate) first_log: u64,
    /// Tables and blob files from this number on may belong to a flush or a compaction that has not ended.
    pub(crate) first_unfinished: u64,
}

/// Whether a file that has lost its name may be freed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Needed,
    /// The manifest may still come to name it, or still names it.
    Undecided,
    Released,
}

/// What one reading of the manifest has found.
#[derive(Debug)]
pub(super) struct NeededFiles {
    manifest: DatabaseFile,
    /// Its length before it was read. A manifest only grows.
    manifest_bytes: u64,
    /// What the next reading goes on from.
    read: Manifest,
    /// Whether the manifest has changed since the reading before.
    pub(super) is_news: bool,
    pub(super) tables_and_blobs: BTreeSet<DatabaseFile>,
    first_log: u64,
    /// The database writes to the log of this number, or to a later one.
    pub(super) newest_log: u64,
}

pub(crate) fn needed_tables_and_blobs(database: &Path) -> io::Result<BTreeSet<DatabaseFile>> {
    Ok(NeededFiles::read(database, None)?.tables_and_blobs)
}

impl NeededFiles {
    /// Reads what the manifest has got since `earlier`.
    ///
    /// # Errors
    /// [`io::ErrorKind::InvalidData`] if the manifest is damaged.
    pub(super) fn read(database: &Path, earlier: Option<Self>) -> io::Result<Self> {
        let manifest = DatabaseFile::current_manifest(database)?;
        let path = database.join(manifest.to_string());
        let manifest_bytes = fs::metadata(&path)?.len();
        let before = match earlier.filter(|earlier| earlier.manifest == manifest) {
            Some(earlier) if earlier.manifest_bytes == manifest_bytes => {
                return Ok(Self {
                    is_news: false,
                    ..earlier
                });
            }
            Some(earlier) if earlier.manifest_bytes < manifest_bytes => earlier.read,
            _ => Manifest::default(),
        };
        let read = before.read_on(&path, manifest.number())?;
        if let Some(damage) = read.scan.damage.first() {
            let what = format!("{manifest}: {}", damage.what);
            return Err(io::Error::new(io::ErrorKind::InvalidData, what));
        }
        if read.version.families.is_empty() {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!("{manifest} is empty"),
            ));
        }
        let mut tables_and_blobs = Vec::new();
        for family in read.version.families.values() {
            tables_and_blobs.extend(family.tables.keys().copied().map(DatabaseFile::Table));
            tables_and_blobs.extend(family.live_blobs().map(|(number, _)| DatabaseFile::Blob(number)));
        }
        let logs = read.version.families.values().map(|family| family.log_number);
        Ok(Self {
            manifest,
            manifest_bytes,
            tables_and_blobs: tables_and_blobs.into_iter().collect(),
            first_log: read.version.first_log(),
            newest_log: logs.max().unwrap_or(0),
            read,
            is_news: true,
        })
    }

    /// Has the next change read from the manifest's beginning, which finds damage there.
    pub(super) fn read_whole_next(&mut self) {
        self.read = Manifest::default();
    }

    /// Whether the next start would read the file.
    pub(super) fn is_read_at_start(&self, file: DatabaseFile) -> bool {
        match file {
            DatabaseFile::Manifest(_) => file == self.manifest,
            DatabaseFile::Log(number) => number >= self.first_log,
            DatabaseFile::Table(_) | DatabaseFile::Blob(_) => self.tables_and_blobs.contains(&file),
        }
    }

    /// The file must have been missed first, then `in_use` asked for, and then the manifest read. In that order no
    /// file counts as needed that the database has deleted itself.
    pub(super) fn fate(&self, file: DatabaseFile, in_use: InUse) -> Fate {
        let is_read_at_start = self.is_read_at_start(file);
        match file {
            DatabaseFile::Log(number) if number >= in_use.first_log => Fate::Needed,
            DatabaseFile::Log(_) if is_read_at_start => Fate::Undecided,
            _ if is_read_at_start => Fate::Needed,
            DatabaseFile::Manifest(_) if file > self.manifest => Fate::Undecided,
            DatabaseFile::Table(number) | DatabaseFile::Blob(number) if number >= in_use.first_unfinished => {
                Fate::Undecided
            }
            _ => Fate::Released,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::DatabaseFile::{Blob, Log, Manifest, Table};
    use super::*;

    #[test]
    fn a_file_is_released_only_when_neither_the_database_nor_its_manifest_can_need_it() {
        let needed = NeededFiles {
            read: crate::inspect::Manifest::default(),
            is_news: true,
            manifest: Manifest(5),
            manifest_bytes: 0,
            tables_and_blobs: [Table(8), Blob(9)].into(),
            first_log: 10,
            newest_log: 12,
        };
        let in_use = InUse {
            first_log: 12,
            first_unfinished: 14,
        };
        for (fate, files) in [
            (Fate::Needed, [Manifest(5), Log(12), Table(8), Blob(9)]),
            (Fate::Undecided, [Manifest(15), Log(10), Table(14), Blob(16)]),
            (Fate::Released, [Manifest(1), Log(4), Table(13), Blob(7)]),
        ] {
            assert_eq!(files.map(|file| needed.fate(file, in_use)), [fate; 4]);
        }
    }

    #[test]
    fn only_the_names_that_the_database_gives_are_its_files() {
        assert_eq!(DatabaseFile::parse("000004.log"), Some(Log(4)));
        for name in ["4.log", "000004.log.1", "LOG", "MANIFEST-", "000004.dbtmp"] {
            assert_eq!(DatabaseFile::parse(name), None, "{name}");
        }
    }
}
