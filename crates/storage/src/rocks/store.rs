//! The node's store: opening, groups, closing.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use nsquorum_ids::GroupId;
use parking_lot::Mutex;

use super::database::Database;
use super::group::Group;
use super::job::{Change, Flush, Job, Message};
use super::log_handle::RocksLog;
use super::open_store::{Groups, OpenStore, Running};
use super::probe::Probe;
use super::reclaiming::Reclaimer;
use super::vault::Vault;
use super::writer::{RocksEngine, Writer};
use super::writer_shared::WriterShared;
use super::{erasing, torn_blobs};
use crate::directory::{ERASED_FILE, FINDINGS_FILE, Identity, replace_file};
use crate::disk_activity::DiskActivity;
use crate::error::StorageError;
use crate::frozen_files::{self, FrozenFiles};
use crate::held_directory::DataDirectory;
use crate::janitor::{DeletedFiles, Janitor, Watched};
use crate::log::{Completion, Erase, NodeStore, SpaceState, TableFile};
use crate::options::StoreOptions;

/// A node's store in a directory. A clone refers to the same store; when the last one and all its logs are gone it
/// closes itself, but only [`NodeStore::close`] says whether that went well.
#[derive(Clone, derive_more::Debug)]
#[debug("RocksStore({:?})", store.path)]
pub struct RocksStore {
    store: Arc<OpenStore>,
}

impl RocksStore {
    /// Opens the directory, making it if it is missing or empty, and recovers what was written. Raises and syncs the
    /// incarnation.
    ///
    /// # Errors
    /// [`StorageError::Foreign`] or [`StorageError::InUse`] before anything is touched; [`StorageError::Corrupt`] if
    /// what was synced cannot be read back; otherwise what the system says.
    pub fn open(options: StoreOptions) -> Result<Self, StorageError> {
        let mut directory = DataDirectory::open(&options)?;
        frozen_files::clear(&options.directory);
        let watched = Watched::new(&directory, &options)?;
        let shared = Arc::new(WriterShared::new(options.on_fatal.clone()));
        let vault = Vault::of(directory.identity().data_key.as_ref(), &options.keys, directory.path())?;
        let torn = torn_blobs::find(&directory.database());
        let database = Arc::new(Database::open(
            &directory.database(),
            &options,
            &shared.purge_marks,
            vault,
        )?);
        torn_blobs::remove(&torn);
        directory.has_database()?;
        let markers = database.reader()?.groups()?;
        let (inbox, messages) = crossbeam_channel::unbounded();
        let writer = Writer::new(
            RocksEngine {
                database: database.clone(),
                space: watched.space(),
                synced: watched.synced(),
                uncompressed: (!directory.identity().is_compressed)
                    .then(|| options.directory.clone())
                    .into(),
            },
            messages,
            shared.clone(),
            options.environment.clock.clone(),
            options.cache_bytes,
        );
        let writer = std::thread::Builder::new()
            .name("storage-writer".into())
            .spawn(move || writer.run())
            .map_err(|error| StorageError::io("start the writer thread", &error))?;
        let space = watched.space();
        let deleted_files = watched.deleted_files();
        let probe = Probe {
            database: database.clone(),
            shared: shared.clone(),
            inbox: inbox.clone(),
        };
        let janitor = Janitor::start(watched, probe)?;
        let reclaimer = Reclaimer::start(database.clone(), shared.purged.clone(), space.clone())?;
        let store = OpenStore {
            path: options.directory,
            identity: directory.identity().clone(),
            database,
            shared,
            inbox,
            closed: AtomicBool::new(false),
            last_frozen: Mutex::default(),
            last_rewrite: Mutex::default(),
            groups: Mutex::new(Groups {
                known: markers.into_iter().map(|group| (group, None)).collect(),
                deleted: BTreeSet::new(),
            }),
            space,
            deleted_files,
            running: Mutex::new(Some(Running {
                writer,
                janitor,
                reclaimer,
                _directory: directory,
            })),
        };
        Ok(Self { store: Arc::new(store) })
    }

    /// Where the data are.
    pub fn path(&self) -> &std::path::Path {
        &self.store.path
    }

    /// Keeps all files as they are now, for a backup, until the result is dropped. Everything that was durable before
    /// the call is in them. Nothing is that was written after `noted` was called.
    /// Call it on a thread that may wait. With `flushes` the write-ahead logs are nearly empty.
    ///
    /// # Errors
    /// [`StorageError::NoSpace`] below the lower watermark, because deleted files take space meanwhile; otherwise what
    /// the system says. The store goes on in any case.
    pub fn freeze(&self, flushes: bool, noted: impl FnOnce()) -> Result<FrozenFiles, StorageError> {
        let OpenStore {
            path,
            space,
            database,
            last_frozen,
            ..
        } = &*self.store;
        frozen_files::refuse_full(space)?;
        let (reader, mut known) = (database.reader()?, Arc::clone(&last_frozen.lock()));
        if flushes {
            reader.flush()?;
            known = Arc::default();
        }
        let frozen = reader.without_deletions(|| FrozenFiles::make(path, Arc::clone(space), &known, noted))??;
        *last_frozen.lock() = frozen.files().into();
        Ok(frozen)
    }

    /// What other programs have deleted of the files that the database needs.
    pub fn deleted_files(&self) -> DeletedFiles {
        self.store.deleted_files.lock().clone()
    }

    /// Who this directory is.
    pub fn identity(&self) -> &Identity {
        &self.store.identity
    }

    fn read_note(&self, name: &str) -> Result<Vec<u8>, StorageError> {
        let path = self.store.path.join(name);
        match std::fs::read(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(Vec::new()),
            read => read.map_err(|error| StorageError::at("read", &path, &error)),
        }
    }

    fn write_note(&self, name: &str, note: &[u8]) -> Result<(), StorageError> {
        // Another process may hold the directory by then.
        if self.store.is_closed() {
            return Err(StorageError::Closed);
        }
        replace_file(&self.store.path, name, note)
    }
}

impl Erase for RocksStore {
    fn rewrite_files(&self, spared_bytes: u64) -> Result<(), StorageError> {
        let store = &self.store;
        let last = *store.last_rewrite.lock();
        let rewritten = erasing::rewrite(&store.database, &store.space, &store.path, spared_bytes, last)?;
        *store.last_rewrite.lock() = Some(rewritten);
        Ok(())
    }

    fn leftovers(&self) -> Result<Vec<String>, StorageError> {
        let last = *self.store.last_rewrite.lock();
        erasing::leftovers(&self.store.path, last)
    }

    fn record(&self) -> Result<Vec<u8>, StorageError> {
        self.read_note(ERASED_FILE)
    }

    fn keep_record(&self, record: &[u8]) -> Result<(), StorageError> {
        self.write_note(ERASED_FILE, record)
    }
}

impl NodeStore for RocksStore {
    type Log = RocksLog;

    fn groups(&self) -> Result<Vec<GroupId>, StorageError> {
        if self.store.is_closed() {
            return Err(StorageError::Closed);
        }
        Ok(self.store.groups.lock().known.keys().copied().collect())
    }

    fn open_group(&self, group: GroupId) -> Result<RocksLog, StorageError> {
        let mut groups = self.store.groups.lock();
        if self.store.is_closed() {
            return Err(StorageError::Closed);
        }
        let cached = self.store.shared.cached_bytes.clone();
        let known = groups.known.get(&group).cloned();
        let handle = match known {
            Some(Some(open)) => open,
            None if groups.deleted.contains(&group) => Arc::new(Group::empty(group, cached)),
            found => {
                let loaded = Group::load(group, found.is_some(), &self.store.database, cached)?;
                if let Some(purged) = loaded.state.lock().last_purged {
                    self.store.shared.purged.add(group, purged.index.next());
                    self.store.shared.purge_marks.set(group, purged.index);
                }
                Arc::new(loaded)
            }
        };
        groups.known.insert(group, Some(handle.clone()));
        Ok(RocksLog {
            store: self.store.clone(),
            group: handle,
        })
    }

    fn delete_group(&self, group: GroupId, done: Completion) {
        let unsent = {
            let mut groups = self.store.groups.lock();
            let open = groups.known.get(&group).cloned().flatten();
            let failure = if self.store.is_closed() {
                Some(StorageError::Closed)
            } else {
                self.store.shared.failure()
            };
            // A group that was never opened need not be readable to be deleted.
            let handle = open.unwrap_or_else(|| Arc::new(Group::empty(group, self.store.shared.cached_bytes.clone())));
            let change = match failure {
                Some(error) => Change::Refused(error),
                None => {
                    groups.known.remove(&group);
                    groups.deleted.insert(group);
                    Change::DeleteGroup
                }
            };
            let mut state = handle.state.lock();
            if matches!(change, Change::DeleteGroup) {
                state.forget();
            }
            self.store.send(
                Message::Job(Job {
                    group: handle.clone(),
                    first: None,
                    keys: Vec::new(),
                    change,
                    bytes: 0,
                    done: Some(done),
                }),
                0,
            )
        };
        drop(unsent);
    }

    fn space(&self) -> SpaceState {
        self.store.space.get()
    }

    fn disk_activity(&self) -> DiskActivity {
        self.store.database.activity.clone()
    }

    fn room_for_publishes(&self) -> u64 {
        self.store.space.left_for_publishes()
    }

    fn tables(&self) -> Result<Vec<TableFile>, StorageError> {
        self.store.database.reader()?.tables()
    }

    fn check_table(&self, table: &TableFile) -> Result<(), StorageError> {
        let checked = crate::inspect::check_table(&table.path, table.bytes);
        let error = match checked.map(|checked| checked.damage.into_iter().next()) {
            Ok(None) => return Ok(()),
            Ok(Some((offset, what))) => StorageError::Corrupt {
                group: None,
                index: None,
                what: format!("{} at offset {offset}: {what}", table.path.display()).into(),
            },
            Err(error) => StorageError::at("read", &table.path, &error),
        };
        // A deleted file may have been shrunk while it was read.
        if self.tables()?.contains(table) {
            Err(error)
        } else {
            Ok(())
        }
    }

    fn lost_file(&self) -> Option<StorageError> {
        Some(StorageError::Corrupt {
            group: None,
            index: None,
            what: self.deleted_files().lost?.into(),
        })
    }

    fn findings(&self) -> Result<Vec<u8>, StorageError> {
        self.read_note(FINDINGS_FILE)
    }

    fn keep_findings(&self, findings: &[u8]) -> Result<(), StorageError> {
        self.write_note(FINDINGS_FILE, findings)
    }

    fn pending_bytes(&self) -> u64 {
        self.store.shared.pending_bytes.load(Ordering::SeqCst)
    }

    fn flush(&self, done: Completion) {
        drop(self.store.send(Message::Flush(Flush(Some(done))), 0));
    }

    fn close(self) -> Result<(), StorageError> {
        self.store.end();
        self.store.shared.failure().map_or(Ok(()), Err)
    }
}
