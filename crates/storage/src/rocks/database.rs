//! The database: settings, opening, and the only places that read it.

use bytes::Bytes;
use nsquorum_ids::{GroupId, LogIndex};
use parking_lot::{Mutex, RwLock, RwLockReadGuard};
use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, BottommostLevelCompaction, Cache, ColumnFamily, ColumnFamilyDescriptor,
    CompactOptions, DB, DBCompressionType, DBRecoveryMode, ErrorKind, FlushOptions, LiveFile, LogLevel, Options,
    ReadOptions, ReadTier, WriteBatch, WriteOptions,
};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use super::keys::PurgeMarks;
use super::layout::{self, KEYS, LOG, ROWS, STATE, StateKey};
use super::vault::Vault;
use crate::disk_activity::DiskActivity;
use crate::entry::{ENTRY_HEADER_BYTES, Entry};
use crate::error::StorageError;
use crate::free_space::free_bytes;
use crate::janitor::InUse;
use crate::log::{EntryRow, KeyRow, KeyScan, TableFile};
use crate::options::StoreOptions;

const TABLE_BYTES: &str = "rocksdb.live-sst-files-size";
const BLOB_BYTES: &str = "rocksdb.live-blob-file-size";
const GC_ENABLED: &str = "enable_blob_garbage_collection";
/// Of a family's blob files, oldest first.
const GC_SHARE: &str = "blob_garbage_collection_age_cutoff";
const GC_SHARE_DEFAULT: &str = "0.25";

/// An open database; empty after closing.
pub(super) struct Database {
    db: RwLock<Option<DB>>,
    pub(super) vault: Vault,
    pub(super) activity: DiskActivity,
    /// Bytes of one memtable for entries, as asked for.
    memtable_bytes: u64,
    /// The memtables are larger, because there was no space for a flush when the database was opened.
    has_large_memtables: AtomicBool,
    /// Held while the log's garbage collection is on.
    collecting: Mutex<()>,
}

/// What a database error means. The binding has only text, whose first word is the class.
pub(crate) fn database_error(doing: &str, error: &rocksdb::Error) -> StorageError {
    let reason = error.to_string();
    let (doing, kind) = (doing.into(), error.kind());
    if reason.contains("No space left on device") || reason.contains("Disk quota exceeded") {
        StorageError::NoSpace {
            doing,
            reason: reason.into(),
        }
    } else if matches!(kind, ErrorKind::Corruption) {
        StorageError::Corrupt {
            group: None,
            index: None,
            what: reason.into(),
        }
    } else {
        StorageError::Io {
            doing,
            reason: reason.into(),
        }
    }
}

fn node_options(options: &StoreOptions) -> Options {
    let mut db = Options::default();
    db.create_if_missing(true);
    db.create_missing_column_families(true);
    // An acknowledged entry must never disappear silently: point-in-time recovery would stop at a flipped bit and open.
    db.set_wal_recovery_mode(DBRecoveryMode::TolerateCorruptedTailRecords);
    db.set_paranoid_checks(true);
    db.set_track_and_verify_wals_in_manifest(true);
    // A family that is written rarely would otherwise keep every log file alive.
    db.set_atomic_flush(true);
    db.set_max_total_wal_size(8 * options.memtable_bytes);
    db.set_allow_concurrent_memtable_write(false); // one writer
    db.set_bytes_per_sync(1 << 20);
    db.set_max_background_jobs(2);
    // The default starts 15 threads at each opening, and aborts the process if the system refuses one.
    db.set_max_file_opening_threads(2);
    db.set_max_open_files(i32::try_from(options.open_files_max).unwrap_or(i32::MAX));
    // Each restore point reads the manifest. RocksDB raises this bound if the live files alone need more.
    db.set_max_manifest_file_size(8 << 20);
    db.set_keep_log_file_num(3);
    db.set_max_log_file_size(4 << 20);
    db.set_log_level(LogLevel::Warn);
    db.set_stats_dump_period_sec(0);
    db.set_stats_persist_period_sec(0);
    db
}

/// The families, each with the size of its memtables. Rows and state are small beside entries: the log family decides
/// when to flush.
fn families(memtable_bytes: u64) -> [(&'static str, u64); 4] {
    let small = (memtable_bytes / 4).max(1 << 20);
    [(KEYS, small), (LOG, memtable_bytes), (ROWS, small), (STATE, small)]
}

/// The write-ahead logs in a database's folder.
fn log_files(path: &Path) -> impl Iterator<Item = std::fs::DirEntry> {
    let files = std::fs::read_dir(path).into_iter().flatten().flatten();
    files.filter(|file| file.path().extension().is_some_and(|extension| extension == "log"))
}

/// Bytes of the write-ahead logs. Most of them would be written once more when the database is opened.
fn log_bytes(path: &Path) -> u64 {
    log_files(path)
        .filter_map(|file| Some(file.metadata().ok()?.len()))
        .sum()
}

/// What a killed process has written may be in the page cache only. It counts as stored once it is replayed.
fn sync_logs(path: &Path) -> Result<(), StorageError> {
    log_files(path).try_for_each(|file| {
        let synced = std::fs::File::open(file.path()).and_then(|log| log.sync_all());
        synced.map_err(|error| StorageError::at("sync", &file.path(), &error))
    })
}

/// A blob file ends with the entry that reaches so many bytes.
fn blob_file_bytes(memtable_bytes: u64) -> u64 {
    (2 * memtable_bytes).min(64 << 20)
}

/// Lets a memtable begin each search where the same group wrote last. With many groups that halves an insert's cost.
fn with_insert_hints(family: &str) -> Options {
    let mut options = Options::default();
    let Some(bytes) = layout::group_prefix_bytes(family) else {
        return options;
    };
    let hints = format!("memtable_insert_with_hint_prefix_extractor=fixed:{bytes}");
    options
        .get_options_from_string(hints)
        .expect("a setting that RocksDB knows")
}

fn family_options(name: &str, memtable_bytes: u64, cache: &Cache, purge_marks: &PurgeMarks) -> Options {
    let mut family = with_insert_hints(name);
    family.set_write_buffer_size(usize::try_from(memtable_bytes).unwrap_or(usize::MAX));
    family.set_max_write_buffer_number(2);
    family.set_compression_type(DBCompressionType::None);
    family.set_level_zero_file_num_compaction_trigger(4);
    // A backlog of compactions slows reads down. It must not stop writes, for which all topics of the node wait.
    family.set_level_zero_slowdown_writes_trigger(i32::MAX);
    family.set_level_zero_stop_writes_trigger(i32::MAX);
    family.set_soft_pending_compaction_bytes_limit(0);
    family.set_hard_pending_compaction_bytes_limit(0);
    let mut table = BlockBasedOptions::default();
    table.set_block_size(16 << 10);
    table.set_block_cache(cache);
    // Outside of the cache the indexes of a long log would take gigabytes.
    table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    table.set_cache_index_and_filter_blocks(true);
    table.set_pin_top_level_index_and_filter(true);
    if name == KEYS {
        // Nearly every key that is looked up is new.
        table.set_bloom_filter(10.0, false);
        table.set_partition_filters(true);
        table.set_block_size(4 << 10);
        let marks = purge_marks.clone();
        family.set_compaction_filter("nsquorum.purged-keys", move |_, key: &[u8], row: &[u8]| {
            marks.decide(key, row)
        });
        // Files of ascending keys overlap no others, and would never be compacted.
        family.set_periodic_compaction_seconds(24 * 3600);
        // Scattered keys overlap all files, so each merge of a few small memtables rewrites the whole first level.
        family.set_max_bytes_for_level_base(16 << 20);
        family.set_max_bytes_for_level_multiplier(4.0);
        family.set_target_file_size_base(4 << 20);
    }
    family.set_block_based_table_factory(&table);
    if [LOG, STATE].contains(&name) {
        // Bodies are written once and die with their file; without this every compaction rewrites them.
        family.set_enable_blob_files(true);
        // One message of 1 KB is above the smaller bound also when it is compressed.
        family.set_min_blob_size(if name == LOG { 512 } else { 4096 });
        family.set_blob_file_size(blob_file_bytes(memtable_bytes));
        // Always on for checkpoints, which are few. For the log see `Reader::collect_garbage`.
        family.set_enable_blob_gc(name == STATE);
    }
    family
}

impl Database {
    /// Opens it and reads its write-ahead logs. That usually ends with a flush. If the disk has no room for one, all
    /// that the logs have stays in memory, and the logs stay too, until [`Reader::restore_memtable_sizes`]. So a node
    /// can start on a full disk, and free what is consumed.
    pub(super) fn open(
        path: &Path,
        options: &StoreOptions,
        purge_marks: &PurgeMarks,
        vault: Vault,
    ) -> Result<Self, StorageError> {
        let failed = |error: &rocksdb::Error| database_error(&format!("open {}", path.display()), error);
        let cache = Cache::new_lru_cache(usize::try_from(options.block_cache_bytes).unwrap_or(usize::MAX));
        let logs = log_bytes(path);
        let has_large_memtables = logs > 0 && free_bytes(path)? < logs;
        let mut node = node_options(options);
        if has_large_memtables {
            tracing::warn!(path = %path.display(), logs, "no space for a flush: opening the database without one");
            sync_logs(path)?;
            // There is no space to reserve for the next log either.
            let settings = "avoid_flush_during_recovery=true;allow_fallocate=false";
            node = node.get_options_from_string(settings).map_err(|error| failed(&error))?;
        }
        // Small entries take several times their size in a memtable.
        let least = if has_large_memtables { 4 * logs } else { 0 };
        let families = families(options.memtable_bytes).map(|(name, bytes)| {
            ColumnFamilyDescriptor::new(name, family_options(name, bytes.max(least), &cache, purge_marks))
        });
        let db = DB::open_cf_descriptors(&node, path, families).map_err(|error| failed(&error))?;
        Ok(Self {
            db: RwLock::new(Some(db)),
            vault,
            activity: DiskActivity::default(),
            memtable_bytes: options.memtable_bytes,
            has_large_memtables: AtomicBool::new(has_large_memtables),
            collecting: Mutex::default(),
        })
    }

    pub(super) fn reader(&self) -> Result<Reader<'_>, StorageError> {
        let guard = self.db.read();
        if guard.is_none() {
            return Err(StorageError::Closed);
        }
        Ok(Reader { guard, database: self })
    }

    /// Bytes of one memtable for entries.
    pub(super) const fn memtable_bytes(&self) -> u64 {
        self.memtable_bytes
    }

    /// Waits for readers, then closes.
    pub(super) fn close(&self) {
        let db = self.db.write().take();
        drop(db);
    }
}

/// The database has no room for a write at the moment; nothing was written.
pub(super) struct Stalled;

/// Access to the open database, which stays open meanwhile.
pub(super) struct Reader<'a> {
    guard: RwLockReadGuard<'a, Option<DB>>,
    database: &'a Database,
}

impl Reader<'_> {
    fn db(&self) -> &DB {
        self.guard
            .as_ref()
            .expect("checked when the reader was made, and it holds the lock")
    }

    fn family(&self, name: &str) -> &ColumnFamily {
        self.db()
            .cf_handle(name)
            .expect("all families are opened with the database")
    }

    /// Makes a single read, which may hang.
    fn tracked<T>(&self, read: impl FnOnce() -> T) -> T {
        self.database.activity.track(read)
    }

    fn range(lower: Vec<u8>, upper: Vec<u8>) -> ReadOptions {
        let mut options = ReadOptions::default();
        // Bounds on both sides, always: an unbounded seek walks over every tombstone of the purged prefix.
        options.set_iterate_lower_bound(lower);
        options.set_iterate_upper_bound(upper);
        options
    }

    /// Writes the memtables into tables.
    pub(super) fn flush(&self) -> Result<(), StorageError> {
        let families = [KEYS, LOG, ROWS, STATE].map(|name| self.family(name));
        self.db()
            .flush_cfs_opt(&families, &FlushOptions::default())
            .map_err(|error| database_error("flush", &error))
    }

    /// Calls may overlap: the database counts them.
    pub(super) fn without_deletions<T>(&self, work: impl FnOnce() -> T) -> Result<T, StorageError> {
        let failed = |error| database_error("freeze the files", &error);
        self.db().disable_file_deletions().map_err(failed)?;
        let done = work();
        self.db().enable_file_deletions().map(|()| done).map_err(failed)
    }

    /// Writes a batch; with `None` it is on stable storage. Never waits for room in memory.
    pub(super) fn write_synced(&self, batch: WriteBatch) -> Result<Option<Stalled>, StorageError> {
        let mut options = WriteOptions::default();
        options.set_sync(true);
        options.set_no_slowdown(true);
        match self.db().write_opt(batch, &options) {
            Ok(()) => Ok(None),
            // With another text it is a stall that will not end, because the flush has failed.
            Err(error) if error.kind() == ErrorKind::Incomplete && error.as_ref().ends_with("Write stall") => {
                Ok(Some(Stalled))
            }
            Err(error) => Err(database_error("write", &error)),
        }
    }

    pub(super) fn log(&self) -> &ColumnFamily {
        self.family(LOG)
    }

    pub(super) fn rows_family(&self) -> &ColumnFamily {
        self.family(ROWS)
    }

    pub(super) fn keys(&self) -> &ColumnFamily {
        self.family(KEYS)
    }

    /// The checked row of a dedup key. It is an error if the tier does not have all that the answer needs.
    pub(super) fn key_row(&self, group: GroupId, key: &[u8], tier: ReadTier) -> Result<Option<KeyRow>, StorageError> {
        let mut options = ReadOptions::default();
        options.set_read_tier(tier);
        let key = layout::row_key(group, key);
        let key = self.database.vault.row_key(&key);
        let read = || self.db().get_pinned_cf_opt(self.keys(), &key, &options);
        let found = if tier == ReadTier::All {
            self.tracked(read)
        } else {
            read()
        };
        let Some(found) = found.map_err(|error| self.located(group, None, &error))? else {
            return Ok(None);
        };
        self.database
            .vault
            .key_row(&key, &found, &|_| true)
            .ok_or_else(|| damaged_row(group))
    }

    pub(super) fn scan_keys(&self, group: GroupId, scan: &mut KeyScan<'_>) -> Result<Option<Vec<u8>>, StorageError> {
        let end = layout::row_key(GroupId::new(group.get().saturating_add(1)), &[]);
        let (mut options, prefix_bytes) = (ReadOptions::default(), end.len());
        options.set_iterate_upper_bound(end);
        // The cache is for the filters, which each publish needs.
        options.fill_cache(false);
        options.set_readahead_size(256 << 10);
        let mut rows = self.db().raw_iterator_cf_opt(self.keys(), options);
        self.tracked(|| rows.seek(layout::row_key(group, scan.from)));
        for _ in 0..scan.count {
            let Some(key) = rows.key() else { break };
            let row = self
                .database
                .vault
                .key_row(key, rows.value().unwrap_or_default(), scan.fits);
            scan.found.extend(row.ok_or_else(|| damaged_row(group))?);
            self.tracked(|| rows.next());
        }
        rows.status().map_err(|error| self.located(group, None, &error))?;
        Ok(rows.key().map(|key| key[prefix_bytes..].to_vec()))
    }

    pub(super) fn state(&self) -> &ColumnFamily {
        self.family(STATE)
    }

    /// Rewrites the files that hold a group's log before the index, which was removed: their space comes back. Takes
    /// long.
    pub(super) fn rewrite_purged(&self, group: GroupId, to: LogIndex) {
        let (from, to) = (layout::entry_key(group, LogIndex::new(0)), layout::entry_key(group, to));
        let mut options = CompactOptions::default();
        options.set_exclusive_manual_compaction(false);
        for family in [self.log(), self.rows_family()] {
            self.db().compact_range_cf_opt(family, Some(from), Some(to), &options);
        }
    }

    /// Bytes of entries that are gone, in blob files that other entries keep alive.
    pub(super) fn garbage_bytes(&self) -> u64 {
        self.property(LOG, "rocksdb.live-blob-file-garbage-size")
    }

    /// Bytes of the log's tables: small entries, and references to large ones.
    pub(super) fn log_table_bytes(&self) -> u64 {
        self.property(LOG, TABLE_BYTES)
    }

    /// Copies the live entries out of the log's oldest blob files, at most `bytes_max`, and so frees those files.
    /// Also rewrites the log's tables.
    ///
    /// RocksDB's garbage collection is on only during this call. It picks files by age, not by garbage: left on, it
    /// would copy a part of every backlog at every compaction.
    pub(super) fn collect_garbage(&self, bytes_max: u64) -> Result<(), StorageError> {
        let _alone = self.database.collecting.lock();
        let all = self.property(LOG, "rocksdb.num-blob-files");
        let live_bytes = self.property(LOG, BLOB_BYTES).saturating_sub(self.garbage_bytes());
        let chosen = if live_bytes <= bytes_max {
            all
        } else {
            bytes_max / blob_file_bytes(self.database.memtable_bytes)
        };
        if chosen == 0 {
            return Ok(());
        }
        // The database wants a share of the number of files, and rounds down.
        #[allow(clippy::cast_precision_loss)]
        let share = ((chosen as f64 + 0.5) / all as f64).min(1.0);
        self.set(LOG, &[(GC_ENABLED, "true"), (GC_SHARE, &share.to_string())])?;
        self.compact(LOG, BottommostLevelCompaction::ForceOptimized);
        self.set(LOG, &[(GC_ENABLED, "false")])
    }

    /// Copies all checkpoints into new blob files.
    pub(super) fn collect_checkpoints(&self) -> Result<(), StorageError> {
        self.set(STATE, &[(GC_SHARE, "1")])?;
        self.compact(STATE, BottommostLevelCompaction::Force);
        self.set(STATE, &[(GC_SHARE, GC_SHARE_DEFAULT)])
    }

    /// Rewrites all tables without what was removed.
    pub(super) fn compact_all(&self) {
        for family in [KEYS, LOG, ROWS, STATE] {
            self.compact(family, BottommostLevelCompaction::Force);
        }
    }

    fn compact(&self, family: &str, bottom: BottommostLevelCompaction) {
        let mut options = CompactOptions::default();
        options.set_exclusive_manual_compaction(false);
        options.set_bottommost_level_compaction(bottom);
        self.db()
            .compact_range_cf_opt(self.family(family), None::<&[u8]>, None::<&[u8]>, &options);
    }

    fn set(&self, family: &str, settings: &[(&str, &str)]) -> Result<(), StorageError> {
        let changed = self.db().set_options_cf(self.family(family), settings);
        changed.map_err(|error| database_error("switch the garbage collection", &error))
    }

    /// Grows with every write.
    pub(super) fn sequence(&self) -> u64 {
        self.db().latest_sequence_number()
    }

    /// The table files that the database consists of now.
    pub(super) fn tables(&self) -> Result<Vec<TableFile>, StorageError> {
        let files = self
            .db()
            .live_files()
            .map_err(|error| database_error("list the tables", &error))?;
        let table = |file: LiveFile| TableFile {
            path: self.db().path().join(file.name.trim_start_matches('/')),
            bytes: file.size as u64,
        };
        Ok(files.into_iter().map(table).collect())
    }

    /// The two numbers below which the database itself deletes files that its manifest does not name.
    pub(super) fn in_use(&self) -> Option<InUse> {
        let number = |property: &str| self.db().property_int_value(property).ok().flatten();
        Some(InUse {
            first_log: number("rocksdb.min-log-number-to-keep")?,
            first_unfinished: number("rocksdb.min-obsolete-sst-number-to-keep")?,
        })
    }

    /// A family's numeric property; 0 if it is not known.
    fn property(&self, family: &str, property: &str) -> u64 {
        let value = self.db().property_int_value_cf(self.family(family), property);
        value.ok().flatten().unwrap_or(0)
    }

    /// Ends flushes and compactions early. Nothing may be written any more.
    pub(super) fn cancel_background_work(&self) {
        self.db().cancel_all_background_work(false);
    }

    /// What the next flush may take before it frees anything: all that is in memtables, and the room that is reserved
    /// for the next write-ahead log.
    pub(super) fn next_flush_bytes(&self) -> u64 {
        let family = |name| self.property(name, "rocksdb.cur-size-all-mem-tables");
        let unflushed: u64 = [KEYS, LOG, ROWS, STATE].into_iter().map(family).sum();
        let has_large_memtables = self.database.has_large_memtables.load(Ordering::Relaxed);
        let reserved = if has_large_memtables {
            0
        } else {
            self.database.memtable_bytes / 10 * 11
        };
        unflushed + reserved
    }

    /// What the tables and blob files take, write-ahead logs not counted.
    pub(super) fn file_bytes(&self) -> u64 {
        let family = |name| self.property(name, TABLE_BYTES) + self.property(name, BLOB_BYTES);
        [KEYS, LOG, ROWS, STATE].into_iter().map(family).sum()
    }

    /// There is space for a flush. If there was none when the database was opened, its memtables get their usual size
    /// now.
    pub(super) fn restore_memtable_sizes(&self) {
        if !self.database.has_large_memtables.swap(false, Ordering::Relaxed) {
            return;
        }
        for (name, bytes) in families(self.database.memtable_bytes) {
            let settings = [("write_buffer_size", bytes.to_string())];
            let settings = settings.each_ref().map(|(name, value)| (*name, value.as_str()));
            if let Err(error) = self.db().set_options_cf(self.family(name), &settings) {
                // The next start sets them.
                tracing::warn!(family = name, %error, "memtables stay large");
            }
        }
    }

    /// Errors of flushes and compactions since the database was opened.
    pub(super) fn background_errors(&self) -> u64 {
        self.db()
            .property_int_value(rocksdb::properties::BACKGROUND_ERRORS)
            .ok()
            .flatten()
            .unwrap_or(0)
    }

    /// The checked value at a key of the state family.
    pub(super) fn state_value(&self, group: GroupId, key: StateKey) -> Result<Option<Bytes>, StorageError> {
        let encoded = key.encode();
        let found = self
            .tracked(|| self.db().get_pinned_cf(self.state(), &encoded))
            .map_err(|error| self.located(group, None, &error))?;
        let Some(found) = found else { return Ok(None) };
        match self.database.vault.state_value(&encoded, &found) {
            Some(value) => Ok(Some(value.into())),
            None => Err(StorageError::corrupt(
                group,
                None,
                format!("checksum of {key:?} does not match"),
            )),
        }
    }

    fn located(&self, group: GroupId, index: Option<LogIndex>, error: &rocksdb::Error) -> StorageError {
        match database_error("read", error) {
            StorageError::Corrupt { what, .. } => StorageError::corrupt(group, index, what),
            other => other,
        }
    }

    /// The groups that have a marker.
    pub(super) fn groups(&self) -> Result<Vec<GroupId>, StorageError> {
        let lower = StateKey::Marker(GroupId::new(0)).encode();
        let options = Self::range(lower, vec![1]);
        let mut cursor = self.db().raw_iterator_cf_opt(self.state(), options);
        self.tracked(|| cursor.seek_to_first());
        let mut groups = Vec::new();
        while let Some((key, value)) = cursor.item() {
            let damaged = |what: &str| StorageError::Corrupt {
                group: None,
                index: None,
                what: what.into(),
            };
            let Some(StateKey::Marker(group)) = StateKey::parse(key) else {
                return Err(damaged("a group marker has an odd key"));
            };
            let marker = layout::unseal(key, value);
            let marker = marker.ok_or_else(|| StorageError::corrupt(group, None, "group marker is damaged"))?;
            if layout::decode_marker(marker).is_none() {
                return Err(StorageError::Unsupported {
                    group: Some(group),
                    index: None,
                    what: "the group's marker names an unknown layout".into(),
                });
            }
            groups.push(group);
            self.tracked(|| cursor.next());
        }
        cursor
            .status()
            .map_err(|error| database_error("read the group markers", &error))?;
        Ok(groups)
    }

    /// The contents of which some chunk exists, with the number of the last chunk.
    pub(super) fn contents(&self, group: GroupId) -> Result<Vec<u64>, StorageError> {
        let (lower, upper) = StateKey::chunks_of(group);
        let mut cursor = self.db().raw_iterator_cf_opt(self.state(), Self::range(lower, upper));
        self.tracked(|| cursor.seek_to_first());
        let mut contents = Vec::new();
        while let Some(key) = cursor.key() {
            let Some(StateKey::Chunk { content, .. }) = StateKey::parse(key) else {
                return Err(StorageError::corrupt(group, None, "a checkpoint chunk has an odd key"));
            };
            contents.push(content);
            let last_chunk = StateKey::Chunk {
                group,
                content,
                chunk: u32::MAX,
            };
            self.tracked(|| cursor.seek(last_chunk.encode()));
        }
        cursor.status().map_err(|error| self.located(group, None, &error))?;
        Ok(contents)
    }

    /// First and last row above `purged`.
    pub(super) fn ends(
        &self,
        group: GroupId,
        purged: Option<LogIndex>,
    ) -> Result<Option<(EntryRow, EntryRow)>, StorageError> {
        let from = purged.map_or(LogIndex::new(0), LogIndex::next);
        let range = || {
            let upper = layout::entry_key(group, LogIndex::new(u64::MAX));
            Self::range(layout::entry_key(group, from).to_vec(), upper.to_vec())
        };
        let mut ends = [None; 2];
        for (end, backwards) in ends.iter_mut().zip([false, true]) {
            let mut cursor = self.db().raw_iterator_cf_opt(self.rows_family(), range());
            if backwards {
                self.tracked(|| cursor.seek_to_last());
            } else {
                self.tracked(|| cursor.seek_to_first());
            }
            *end = cursor
                .item()
                .map(|(key, value)| parse_row(group, key, value))
                .transpose()?;
            cursor.status().map_err(|error| self.located(group, None, &error))?;
        }
        Ok(ends[0].zip(ends[1]))
    }

    /// The row at `index`.
    pub(super) fn row(&self, group: GroupId, index: LogIndex) -> Result<EntryRow, StorageError> {
        let key = layout::entry_key(group, index);
        match self.tracked(|| self.db().get_pinned_cf(self.rows_family(), key)) {
            Err(error) => Err(self.located(group, Some(index), &error)),
            Ok(None) => Err(StorageError::corrupt(group, Some(index), "row is missing")),
            Ok(Some(value)) => parse_row(group, &key, &value),
        }
    }

    /// The rows of `from..to`, all of which must exist.
    pub(super) fn rows(&self, group: GroupId, from: LogIndex, to: LogIndex) -> Result<Vec<EntryRow>, StorageError> {
        let mut rows = Vec::new();
        self.scan(self.rows_family(), group, from, to, |key, value| {
            rows.push(parse_row(group, key, value)?);
            Ok(true)
        })?;
        Ok(rows)
    }

    /// The entries of `from..to`, all of which must exist, until `bytes_max`, at least one; each is checked.
    pub(super) fn entries(
        &self,
        group: GroupId,
        from: LogIndex,
        to: LogIndex,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, StorageError> {
        let (mut entries, mut bytes) = (Vec::new(), 0usize);
        self.scan(self.log(), group, from, to, |key, value| {
            let index = layout::parse_entry_key(key).map(|(_, index)| index);
            let value = self
                .database
                .vault
                .decode(LOG, key, value)
                .ok_or_else(|| StorageError::corrupt(group, index, "the entry cannot be decrypted"))?;
            let length = Entry::parse_header(&value)
                .map_or(value.len(), |header| ENTRY_HEADER_BYTES + header.payload_bytes as usize);
            bytes += length;
            if bytes > bytes_max && !entries.is_empty() {
                return Ok(false);
            }
            let entry = parse_entry(group, key, value.into_owned().into())?;
            let next = entry.header().index.next();
            entries.push(entry);
            // Advancing the cursor loads the next body. If another one of this size would not fit, ask its row first.
            let fits = |entry_bytes: usize| bytes.saturating_add(entry_bytes) <= bytes_max;
            if next >= to || fits(length) {
                return Ok(true);
            }
            let row = self.row(group, next).ok();
            Ok(row.is_none_or(|row| fits(row.encoded_bytes as usize)))
        })?;
        Ok(entries)
    }

    /// Visits `from..to` in order until `visit` says no; a missing key is damage.
    fn scan(
        &self,
        family: &ColumnFamily,
        group: GroupId,
        from: LogIndex,
        to: LogIndex,
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<bool, StorageError>,
    ) -> Result<(), StorageError> {
        let range = Self::range(
            layout::entry_key(group, from).to_vec(),
            layout::entry_key(group, to).to_vec(),
        );
        let mut cursor = self.db().raw_iterator_cf_opt(family, range);
        self.tracked(|| cursor.seek_to_first());
        let mut expected = from;
        while expected < to {
            let Some((key, value)) = cursor.item() else {
                cursor
                    .status()
                    .map_err(|error| self.located(group, Some(expected), &error))?;
                return Err(StorageError::corrupt(group, Some(expected), "entry is missing"));
            };
            if layout::parse_entry_key(key) != Some((group, expected)) {
                return Err(StorageError::corrupt(group, Some(expected), "entry is missing"));
            }
            if !visit(key, value)? {
                return Ok(());
            }
            expected = expected.next();
            self.tracked(|| cursor.next());
        }
        cursor
            .status()
            .map_err(|error| self.located(group, Some(expected), &error))
    }
}

fn damaged_row(group: GroupId) -> StorageError {
    StorageError::corrupt(group, None, "checksum of a dedup key's row does not match")
}

fn parse_row(group: GroupId, key: &[u8], value: &[u8]) -> Result<EntryRow, StorageError> {
    let index = match layout::parse_entry_key(key) {
        Some((found, index)) if found == group => index,
        _ => return Err(StorageError::corrupt(group, None, "a row has an odd key")),
    };
    match layout::unseal(key, value).and_then(|value| layout::decode_row(index, value)) {
        Some(row) => row.map_err(|error| StorageError::entry(group, index, error)),
        None => Err(StorageError::corrupt(
            group,
            Some(index),
            "checksum of the row does not match",
        )),
    }
}

fn parse_entry(group: GroupId, key: &[u8], value: Bytes) -> Result<Entry, StorageError> {
    let index = match layout::parse_entry_key(key) {
        Some((found, index)) if found == group => index,
        _ => return Err(StorageError::corrupt(group, None, "an entry has an odd key")),
    };
    let entry = Entry::parse(value).map_err(|error| StorageError::entry(group, index, error))?;
    if entry.header().group != group || entry.header().index != index {
        return Err(StorageError::corrupt(
            group,
            Some(index),
            "the entry stored here belongs elsewhere",
        ));
    }
    Ok(entry)
}
