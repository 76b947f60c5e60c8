//! Disks that lose what was not synced, and real ones.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use nsquorum_environment::Environment;
use nsquorum_storage::{Durability, MemoryStore, NodeStore, RocksStore, StoreOptions};

/// One node's disk, over all starts of the node.
pub(crate) trait Disk: Send + 'static {
    type Store: NodeStore;

    fn new() -> Self;

    /// The store of the next start.
    fn open(&mut self) -> Self::Store;

    /// The process is gone, and the power with it: what was not synced is lost.
    fn cut_power(&mut self);
}

/// A store in memory whose operations become durable one by one, on a thread of its own.
pub(crate) struct MemoryDisk {
    store: MemoryStore,
    /// Nothing becomes durable while this is set.
    pub(crate) stalled: Arc<AtomicBool>,
    /// How long a sync takes. It covers what was waiting when it began.
    pub(crate) sync_ms: Arc<AtomicU64>,
    spinning: Option<(Arc<AtomicBool>, std::thread::JoinHandle<()>)>,
}

impl MemoryDisk {
    /// What is durable at this moment, as a snapshot of the machine has it.
    pub(crate) fn snapshot(&self) -> MemoryStore {
        self.store.copy(Durability::Stepped)
    }

    /// Another program deletes the node's findings.
    pub(crate) fn delete_findings(&self) {
        nsquorum_storage::NodeStore::keep_findings(&self.store, &[]).unwrap();
    }

    /// The machine is set back. Its node must not run.
    pub(crate) fn set_back(&mut self, snapshot: MemoryStore) {
        self.store = snapshot;
    }

    fn stop(&mut self) {
        if let Some((stop, thread)) = self.spinning.take() {
            stop.store(true, Ordering::Relaxed);
            thread.join().unwrap();
        }
    }
}

impl Disk for MemoryDisk {
    type Store = MemoryStore;

    fn new() -> Self {
        Self {
            store: MemoryStore::new(Durability::Stepped),
            stalled: Arc::default(),
            sync_ms: Arc::default(),
            spinning: None,
        }
    }

    fn open(&mut self) -> MemoryStore {
        self.stop();
        let stop = Arc::new(AtomicBool::new(false));
        let thread = std::thread::spawn({
            let (store, stop, stalled) = (self.store.clone(), Arc::clone(&stop), Arc::clone(&self.stalled));
            let sync_ms = Arc::clone(&self.sync_ms);
            move || {
                while !stop.load(Ordering::Relaxed) {
                    let (waiting, sync_ms) = (store.waiting(), sync_ms.load(Ordering::Relaxed));
                    if waiting > 0 && sync_ms > 0 {
                        std::thread::sleep(Duration::from_millis(sync_ms));
                        (0..waiting).for_each(|_| _ = store.step());
                    } else if sync_ms > 0 || stalled.load(Ordering::Relaxed) || !store.step() {
                        std::thread::sleep(Duration::from_micros(50));
                    }
                }
            }
        });
        self.spinning = Some((stop, thread));
        self.store.clone()
    }

    fn cut_power(&mut self) {
        self.stop();
        self.store = self.store.crash();
    }
}

impl Drop for MemoryDisk {
    fn drop(&mut self) {
        self.stop();
    }
}

/// RocksDB in a directory. Its power is never cut here: the storage tests do that.
pub(crate) struct RocksDisk {
    directory: tempfile::TempDir,
    store: Option<RocksStore>,
}

impl Disk for RocksDisk {
    type Store = RocksStore;

    fn new() -> Self {
        Self {
            directory: tempfile::tempdir().unwrap(),
            store: None,
        }
    }

    fn open(&mut self) -> RocksStore {
        self.cut_power();
        let options = StoreOptions::new(self.directory.path(), Environment::system()).memory_budget(64 << 20);
        let store = RocksStore::open(options).unwrap();
        self.store = Some(store.clone());
        store
    }

    fn cut_power(&mut self) {
        if let Some(store) = self.store.take() {
            store.close().unwrap();
        }
    }
}
