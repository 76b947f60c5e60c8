//! Takes a [data directory](crate::directory) for this process, and makes it if it is new.

use std::path::{Path, PathBuf};

use crate::directory::{
    ClusterId, DATABASE_FOLDER, DirectoryLock, Found, GRAVEYARD_FOLDER, Identity, Member, create_folder, follow_keys,
    free_ballast, has_no_peers, refuse_foreign, refuse_later_release, refuse_lost, refuse_plain, refuse_wrong_key,
};
use crate::error::StorageError;
use crate::free_space::free_bytes;
use crate::options::StoreOptions;

/// A directory that this process holds.
#[derive(Debug)]
pub(crate) struct DataDirectory {
    path: PathBuf,
    identity: Identity,
    _lock: DirectoryLock,
}

impl DataDirectory {
    /// Takes the directory and raises its incarnation; makes it if it is missing or empty. The incarnation of a member
    /// of a cluster is on disk only after [`note_start`](crate::note_start).
    pub(crate) fn open(options: &StoreOptions) -> Result<Self, StorageError> {
        let path = options.directory.clone();
        create_folder(&path)?;
        let new = refuse_foreign(&path, options.neighbours)? == Found::Nothing;
        refuse_later_release(&path)?;
        refuse_wrong_key(&path, &options.keys)?;
        refuse_plain(&path, &options.keys, options.begins_anew)?;
        let lock = DirectoryLock::acquire(&path)?;
        // Between the look and the lock another process may have made it.
        let new = new && refuse_foreign(&path, options.neighbours)? == Found::Nothing;
        if !new && free_bytes(&path)? < options.refuse_all_below_bytes {
            free_ballast(&path)?;
        }
        let random = options.environment.random.as_ref();
        let identity = if new {
            Identity {
                data_key: options.keys.new_data_key(),
                ..Identity::new(options.founding, random)
            }
        } else {
            let identity = Identity::read(&path)?;
            refuse_lost(&path, &identity, options.begins_anew)?;
            follow_keys(&path, identity, &options.keys)?.raised(random)
        };
        // Among several only starts count that another node may have seen: `note_start` writes them.
        if has_no_peers(&path, &identity) {
            identity.write(&path)?;
        }
        create_folder(&path.join(DATABASE_FOLDER))?;
        create_folder(&path.join(GRAVEYARD_FOLDER))?;
        Ok(Self {
            path,
            identity,
            _lock: lock,
        })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn identity(&self) -> &Identity {
        &self.identity
    }

    pub(crate) fn database(&self) -> PathBuf {
        self.path.join(DATABASE_FOLDER)
    }

    /// The database is there: to be called before anything is promised that rests on it.
    pub(crate) fn has_database(&mut self) -> Result<(), StorageError> {
        if self.identity.has_database {
            return Ok(());
        }
        self.identity.has_database = true;
        self.identity.write(&self.path)
    }
}

/// A directory that is held before its store is opened: while its node looks for its cluster.
#[derive(Debug)]
pub struct NodeDirectory(DataDirectory);

impl NodeDirectory {
    /// Takes the directory and raises its incarnation; makes it if it is missing or empty.
    ///
    /// # Errors
    /// As [`crate::RocksStore::open`].
    pub fn open(options: &StoreOptions) -> Result<Self, StorageError> {
        DataDirectory::open(options).map(Self)
    }

    /// Who the directory is.
    pub fn identity(&self) -> &Identity {
        &self.0.identity
    }

    /// Notes, durably, which cluster it belongs to from now on.
    ///
    /// # Errors
    /// If that cannot be written.
    ///
    /// # Panics
    /// If it belongs to a cluster already.
    pub fn found(&mut self, cluster: ClusterId, members: Vec<Member>) -> Result<(), StorageError> {
        let identity = &mut self.0.identity;
        assert!(identity.cluster.is_none(), "a node never changes its cluster");
        identity.cluster = Some(cluster);
        identity.members = members;
        identity.write(&self.0.path)
    }
}
