//! How a node's store is opened.

use std::path::PathBuf;
use std::sync::Arc;

use nsquorum_environment::Environment;

use crate::directory::{Founding, Neighbours};
use crate::encryption::EncryptionKeys;
use crate::error::StorageError;

const MIB: u64 = 1 << 20;

/// Called once when a write or a sync has failed: the process is expected to exit with the code of the error's class.
/// It runs on the writer's (or the janitor's) thread, before the waiting completions get the error.
pub type FatalHook = Arc<dyn Fn(&StorageError) + Send + Sync>;

/// What [`crate::RocksStore::open`] needs to know. Start from [`StoreOptions::new`].
#[derive(Clone, derive_more::Debug)]
#[debug("StoreOptions({directory:?})")]
pub struct StoreOptions {
    /// The data directory. Missing or empty: it is made. Otherwise it must be one of nsquorum's and not in use.
    pub directory: PathBuf,
    /// What else may be in a new directory. Default nothing.
    pub neighbours: Neighbours,
    /// How a new directory gets its cluster; an existing one keeps its own. Default alone.
    pub founding: Founding,
    /// Opens also a directory that may not be started any more, to make a new cluster of it. Default no.
    pub begins_anew: bool,
    /// They encrypt a directory that has no database yet, and open an encrypted one. Default none.
    pub keys: EncryptionKeys,
    /// Size of one memtable for entries, in bytes; two exist at a time. Large ones save writes: what is consumed and
    /// purged while it is still in the memtable is written once, to the log. Default 64 MiB.
    pub memtable_bytes: u64,
    /// Bytes of already written entries of all groups that stay in memory, the least recently appended groups giving
    /// way first. Default 32 MiB.
    pub cache_bytes: u64,
    /// Bytes of the database's cache of blocks (keys and references; bodies are not in it). Default 16 MiB.
    pub block_cache_bytes: u64,
    /// Files of the database that stay open; others are opened when they are read. Default 512.
    pub open_files_max: usize,
    /// Publishes are refused while less is free, in bytes. Default 1 GiB.
    pub refuse_publishes_below_bytes: u64,
    /// No more messages are taken while less is free, in bytes; what frees space is written. Default 256 MiB.
    pub refuse_all_below_bytes: u64,
    /// Size of the file that is given up at a start without space, in bytes; 0 for none. Default 16 MiB.
    pub ballast_bytes: u64,
    /// What happens on a failed write.
    pub on_fatal: FatalHook,
    /// Clock and randomness.
    pub environment: Environment,
}

impl StoreOptions {
    /// The defaults for a directory. A failed write is only logged and returned; the binary sets its own hook.
    pub fn new(directory: impl Into<PathBuf>, environment: Environment) -> Self {
        Self {
            directory: directory.into(),
            neighbours: Neighbours::Refused,
            founding: Founding::Alone,
            begins_anew: false,
            keys: EncryptionKeys::default(),
            memtable_bytes: 64 * MIB,
            cache_bytes: 32 * MIB,
            block_cache_bytes: 16 * MIB,
            open_files_max: 512,
            refuse_publishes_below_bytes: 1024 * MIB,
            refuse_all_below_bytes: 256 * MIB,
            ballast_bytes: 16 * MIB,
            on_fatal: Arc::new(|_| {}),
            environment,
        }
    }

    /// Scales memtables and caches to the memory that storage may use, in bytes: at most an eighth for the two
    /// memtables, a thirty-second for written entries, and an eighth for blocks. Larger memtables and more entries were
    /// measured to gain no speed.
    pub fn memory_budget(mut self, bytes: u64) -> Self {
        let memtable_max = (bytes / 16).clamp(2 * MIB, 256 * MIB);
        // Replicas get the same writes. With memtables of one size, they would all flush and compact at the same time.
        self.memtable_bytes = memtable_max - self.environment.random.below(memtable_max / 4);
        self.cache_bytes = (bytes / 32).clamp(MIB, 256 * MIB);
        self.block_cache_bytes = (bytes / 8).clamp(MIB, 64 * MIB);
        self
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use nsquorum_environment::SeededRandom;

    use super::*;

    #[test]
    fn nodes_with_the_same_budget_get_memtables_of_different_sizes_within_it() {
        let size_with = |seed| {
            let environment = Environment {
                random: Arc::new(SeededRandom::new(seed)),
                ..Environment::system()
            };
            let options = StoreOptions::new("data", environment).memory_budget(128 * MIB);
            options.memtable_bytes
        };
        let sizes = BTreeSet::from([1, 2, 3].map(size_with));
        assert_eq!(sizes.range(6 * MIB..=8 * MIB).count(), 3);
    }
}
