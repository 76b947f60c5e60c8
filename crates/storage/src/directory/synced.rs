//! The mark up to where the write-ahead log is known to be on stable storage.
//!
//! Recovery refuses garbage in the log rather than lose what was acknowledged. After a power cut there may be garbage
//! behind the last synced byte, which nobody was promised; `repair` may cut that, and this file says where it begins at
//! the earliest. It is a lower bound: the janitor writes it at most once a second. The writer waits for it only after
//! its first write into a log, so that a start notices if that log was emptied.
//!
//! Two records of 32 bytes, written in turn, little-endian: magic `NSQS`, version u8, three zero bytes, number of the
//! log file u64, bytes u64, zero u32, CRC32C of the 28 bytes before. A torn write leaves the other one.

use std::fs::{File, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use super::names::SYNCED_FILE;
use crate::error::StorageError;

const RECORD_BYTES: usize = 32;
const MAGIC: [u8; 4] = *b"NSQS";
const VERSION: u8 = 1;

/// All log files with a lower number, and the first bytes of this one, are on stable storage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct SyncedMark {
    /// The number in the name of a write-ahead log file: `db/000012.log` is 12.
    pub log_file: u64,
    /// Bytes of that file.
    pub bytes: u64,
}

impl SyncedMark {
    /// The mark of a data directory; `None` if there is none (or none that is intact): then nothing is known.
    ///
    /// # Errors
    /// If the file cannot be read, or is of a later version.
    pub fn read(directory: &Path) -> Result<Option<Self>, StorageError> {
        let path = directory.join(SYNCED_FILE);
        match std::fs::read(&path) {
            Ok(bytes) => match bytes.chunks(RECORD_BYTES).find_map(later_version) {
                Some(version) => Err(StorageError::later_version(
                    path.display(),
                    version.into(),
                    VERSION.into(),
                )),
                None => Ok(bytes.chunks(RECORD_BYTES).filter_map(Self::decode).max()),
            },
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(StorageError::at("read", &path, &error)),
        }
    }

    fn encode(self) -> [u8; RECORD_BYTES] {
        let mut record = [0; RECORD_BYTES];
        record[..4].copy_from_slice(&MAGIC);
        record[4] = VERSION;
        record[8..16].copy_from_slice(&self.log_file.to_le_bytes());
        record[16..24].copy_from_slice(&self.bytes.to_le_bytes());
        let crc = crc32c::crc32c(&record[..28]);
        record[28..].copy_from_slice(&crc.to_le_bytes());
        record
    }

    fn decode(record: &[u8]) -> Option<Self> {
        let record: &[u8; RECORD_BYTES] = record.try_into().ok()?;
        let number = |at: usize| record[at..at + 8].try_into().ok().map(u64::from_le_bytes);
        let mark = Self {
            log_file: number(8)?,
            bytes: number(16)?,
        };
        (mark.encode() == *record).then_some(mark)
    }
}

/// The version of an intact record, if it is above [`VERSION`].
fn later_version(record: &[u8]) -> Option<u8> {
    let (content, crc) = record.split_last_chunk::<4>()?;
    let version = *content.strip_prefix(&MAGIC)?.first()?;
    (version > VERSION && crc32c::crc32c(content) == u32::from_le_bytes(*crc)).then_some(version)
}

/// Keeps the mark up to date. The writer and the janitor share it.
pub(crate) struct SyncedWriter {
    database: PathBuf,
    /// Where the last synced write of this process has ended.
    reached: Mutex<SyncedMark>,
    file: Mutex<MarkFile>,
}

impl SyncedWriter {
    pub(crate) fn open(path: &Path, database: PathBuf) -> Result<Self, StorageError> {
        Ok(Self {
            database,
            reached: Mutex::default(),
            file: Mutex::new(MarkFile::open(path)?),
        })
    }

    /// To be called by the only writer, after each synced write and before that is acknowledged.
    pub(crate) fn note_write(&self) {
        let before = *self.reached.lock();
        let same_log = end_of_log(&self.database, before.log_file);
        if same_log > before {
            *self.reached.lock() = same_log;
        } else if let Some(newest) = newest_used_log(&self.database)
            && newest > before
        {
            *self.reached.lock() = newest;
            self.catch_up();
        }
    }

    /// Moves the stored mark to the last synced write.
    pub(crate) fn catch_up(&self) {
        let mut file = self.file.lock();
        let reached = *self.reached.lock();
        if reached != SyncedMark::default() && reached != file.written {
            file.write(reached);
        }
    }

    /// Syncs the present mark once more, which changes nothing that is stored. Returns whether the disk works; a full
    /// one does.
    pub(crate) fn probe(&self) -> bool {
        self.file.lock().probe()
    }
}

struct MarkFile {
    file: File,
    path: PathBuf,
    written: SyncedMark,
    slot: u64,
}

impl MarkFile {
    fn open(path: &Path) -> Result<Self, StorageError> {
        let file = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .open(path)
            .map_err(|error| StorageError::at("open", path, &error))?;
        let written = match path.parent() {
            Some(directory) => SyncedMark::read(directory)?.unwrap_or_default(),
            None => SyncedMark::default(),
        };
        Ok(Self {
            file,
            path: path.into(),
            written,
            slot: 0,
        })
    }

    fn probe(&mut self) -> bool {
        if self.written == SyncedMark::default() {
            return true;
        }
        match self.try_write(self.written) {
            Ok(()) => true,
            Err(error) if error.kind() == std::io::ErrorKind::StorageFull => true,
            Err(error) => {
                tracing::warn!(%error, path = %self.path.display(), "the probe of the disk has failed");
                false
            }
        }
    }

    fn write(&mut self, mark: SyncedMark) {
        // The data are safe without it, and a full disk must not stop the writes that free space.
        if let Err(error) = self.try_write(mark) {
            tracing::warn!(%error, path = %self.path.display(), "could not move the mark of what is synced");
        }
    }

    fn try_write(&mut self, mark: SyncedMark) -> std::io::Result<()> {
        self.file
            .write_all_at(&mark.encode(), self.slot * RECORD_BYTES as u64)?;
        self.file.sync_data()?;
        self.slot = 1 - self.slot;
        self.written = mark;
        Ok(())
    }
}

/// A log that is missing has no bytes.
fn end_of_log(database: &Path, log_file: u64) -> SyncedMark {
    let found = std::fs::metadata(database.join(format!("{log_file:06}.log")));
    let bytes = found.map_or(0, |found| found.len());
    SyncedMark { log_file, bytes }
}

/// The end of the newest write-ahead log with content. A flush may have begun an empty one since the last write.
fn newest_used_log(database: &Path) -> Option<SyncedMark> {
    let number = |name: &std::ffi::OsStr| name.to_str()?.strip_suffix(".log")?.parse::<u64>().ok();
    std::fs::read_dir(database)
        .ok()?
        .flatten()
        .filter_map(|item| number(&item.file_name()))
        .map(|log_file| end_of_log(database, log_file))
        .filter(|end| end.bytes > 0)
        .max()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn setup() -> (tempfile::TempDir, SyncedWriter) {
        let directory = tempfile::tempdir().unwrap();
        let database = directory.path().join("db");
        std::fs::create_dir(&database).unwrap();
        let writer = SyncedWriter::open(&directory.path().join(SYNCED_FILE), database).unwrap();
        (directory, writer)
    }

    fn read(directory: &tempfile::TempDir) -> Option<SyncedMark> {
        SyncedMark::read(directory.path()).unwrap()
    }

    #[test]
    fn the_first_write_into_a_log_is_marked_at_once_and_later_ones_by_the_janitor() {
        let (directory, writer) = setup();
        let grow = |log: &str, bytes| std::fs::write(directory.path().join("db").join(log), vec![0; bytes]).unwrap();
        let mark = |log_file, bytes| Some(SyncedMark { log_file, bytes });
        grow("000009.log", 3);
        grow("000012.log", 100);
        writer.note_write();
        assert_eq!(read(&directory), mark(12, 100));
        grow("000012.log", 300);
        writer.note_write();
        assert_eq!(read(&directory), mark(12, 100));
        grow("000012.log", 400);
        writer.catch_up();
        assert_eq!(read(&directory), mark(12, 300), "the last bytes are not synced yet");
        writer.note_write();
        grow("000015.log", 20);
        grow("000017.log", 0);
        writer.note_write();
        assert_eq!(read(&directory), mark(15, 20));
    }

    #[test]
    fn what_another_process_has_written_is_not_marked() {
        let (directory, writer) = setup();
        std::fs::write(directory.path().join("db/000012.log"), [0; 100]).unwrap();
        writer.catch_up();
        assert_eq!(read(&directory), None);
    }

    #[test]
    fn a_torn_record_leaves_the_other() {
        let (directory, writer) = setup();
        let mut writer = writer.file.into_inner();
        writer.write(SyncedMark { log_file: 1, bytes: 10 });
        writer.write(SyncedMark { log_file: 1, bytes: 20 });
        assert_eq!(read(&directory), Some(SyncedMark { log_file: 1, bytes: 20 }));
        let path = directory.path().join(SYNCED_FILE);
        let good = std::fs::read(&path).unwrap();
        for at in RECORD_BYTES..2 * RECORD_BYTES {
            let mut torn = good.clone();
            torn[at] ^= 0x10;
            std::fs::write(&path, torn).unwrap();
            assert_eq!(
                read(&directory),
                Some(SyncedMark { log_file: 1, bytes: 10 }),
                "byte {at}"
            );
        }
        std::fs::write(&path, &good[..40]).unwrap();
        assert_eq!(read(&directory), Some(SyncedMark { log_file: 1, bytes: 10 }));
    }

    #[test]
    fn a_probe_keeps_the_mark_and_reports_a_disk_that_takes_no_write() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(SYNCED_FILE);
        let mut writer = MarkFile::open(&path).unwrap();
        let mark = SyncedMark {
            log_file: 3,
            bytes: 100,
        };
        writer.write(mark);
        assert!(writer.probe());
        assert_eq!(SyncedMark::read(directory.path()).unwrap(), Some(mark));
        writer.file = File::open(&path).unwrap();
        assert!(!writer.probe());
    }
}
