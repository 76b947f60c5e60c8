//! Disks that lose what was not synced, and real ones.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use nsquorum_environment::Environment;
use nsquorum_storage::{Durability, MemoryStore, NodeStore, RocksStore, StoreOptions};
use nsquorum_virtual_time::Process;

/// One node's disk, over all starts of the node.
pub(crate) trait Disk: Send + 'static {
    type Store: NodeStore;

    fn new() -> Self;

    /// The store of the next start.
    fn open(&mut self) -> Self::Store;

    /// The process is gone, and the power with it: what was not synced is lost.
    fn cut_power(&mut self);
}

/// A store in memory whose operations become durable one by one, in a process of its own.
pub(crate) struct MemoryDisk {
    store: MemoryStore,
    /// Nothing becomes durable while this is set.
    pub(crate) stalled: Arc<AtomicBool>,
    /// How long a sync takes. It covers what was waiting when it began.
    pub(crate) sync_ms: Arc<AtomicU64>,
    syncing: Option<Process>,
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
}

impl Disk for MemoryDisk {
    type Store = MemoryStore;

    fn new() -> Self {
        Self {
            store: MemoryStore::new(Durability::Stepped),
            stalled: Arc::default(),
            sync_ms: Arc::default(),
            syncing: None,
        }
    }

    fn open(&mut self) -> MemoryStore {
        let process = self.syncing.insert(Process::start());
        let syncing = sync(self.store.clone(), Arc::clone(&self.stalled), Arc::clone(&self.sync_ms));
        drop(process.spawn(syncing));
        self.store.clone()
    }

    fn cut_power(&mut self) {
        self.syncing = None;
        self.store = self.store.crash();
    }
}

async fn sync(store: MemoryStore, stalled: Arc<AtomicBool>, sync_ms: Arc<AtomicU64>) {
    loop {
        let waiting = store.waiting();
        if waiting == 0 || stalled.load(Ordering::Relaxed) {
            tokio::time::sleep(Duration::from_millis(1)).await;
            continue;
        }
        let sync_time = Duration::from_millis(sync_ms.load(Ordering::Relaxed));
        if sync_time.is_zero() {
            // On real threads, the power may go between any two operations.
            store.step();
            tokio::task::yield_now().await;
            continue;
        }
        tokio::time::sleep(sync_time).await;
        for _ in 0..waiting {
            store.step();
        }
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
