//! A node whose data are damaged, or older than what it has promised, can become a new node of its cluster in the same
//! directory. That one begins with an empty database and copies what the others have.
//!
//! What the directory had stays in `former/NODE`, as a data directory of its own, until the cluster does without that
//! node.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use nsquorum_environment::Environment;
use nsquorum_ids::{ClusterId, NodeId};

use super::burial::delete_folder;
use super::durable;
use super::identity::{Founding, Identity, Member};
use super::lock::DirectoryLock;
use super::names::{
    DAMAGE_FILE, DATABASE_FOLDER, FORMER_FOLDER, GRAVEYARD_FOLDER, IDENTITY_FILE, PEER_INCARNATIONS_FILE,
    SPARE_IDENTITY_FILE, SYNCED_FILE,
};
use crate::error::StorageError;

/// What belongs to the former node; the rest stays.
pub(super) const MOVED: [&str; 4] = [DATABASE_FOLDER, SYNCED_FILE, PEER_INCARNATIONS_FILE, DAMAGE_FILE];

/// Notes, durably, that the directory's data are damaged, for the next start: see [`UnusableDirectory`].
///
/// # Errors
/// If that cannot be written.
pub fn note_damage(path: &Path, what: &str) -> Result<(), StorageError> {
    durable::replace_file(path, DAMAGE_FILE, what.as_bytes())
}

/// What [`note_damage`] has noted, if anything.
pub fn noted_damage(path: &Path) -> Option<String> {
    fs::read_to_string(path.join(DAMAGE_FILE)).ok()
}

/// Takes that back: somebody has mended the data.
///
/// # Errors
/// If that cannot be written.
pub(crate) fn forget_damage(path: &Path) -> Result<(), StorageError> {
    durable::remove_file(path, DAMAGE_FILE)
}

/// The directory of a member whose data it should not go on with, held by this process.
#[derive(Debug)]
pub struct UnusableDirectory {
    path: PathBuf,
    cluster: ClusterId,
    former: Identity,
    new_identity: Identity,
    why: String,
    _lock: DirectoryLock,
}

impl UnusableDirectory {
    /// Takes the directory if its data are damaged, or if it was [retired](super::retire) at least `retired_for` ago:
    /// until then somebody may bring the newest data back. `None` if neither is so, or if no identity is readable.
    ///
    /// # Errors
    /// If the directory is in use, or cannot be read or written. It is as before then.
    pub fn take_if_unusable(
        path: &Path,
        retired_for: Duration,
        environment: &Environment,
    ) -> Result<Option<Self>, StorageError> {
        let (former, damage) = match Identity::read(path) {
            Err(error @ StorageError::Corrupt { .. }) => {
                (Identity::read_as(path, SPARE_IDENTITY_FILE), Some(error.to_string()))
            }
            read => (read, None),
        };
        // Whoever opens the directory says what is wrong with it.
        let Ok(former) = former else {
            return Ok(None);
        };
        let Some(cluster) = former.cluster.filter(|_| former.unfinished.is_none()) else {
            return Ok(None);
        };
        let Some(why) = reason(path, &former, retired_for, environment)?.or(damage) else {
            return Ok(None);
        };
        let lock = DirectoryLock::acquire(path)?;
        // Write before joining, to fail early on a full disk.
        let folder = folder_of(path, former.node);
        durable::create_folder(&folder)?;
        former.write(&folder)?;
        Ok(Some(Self {
            path: path.to_owned(),
            cluster,
            new_identity: Identity::new(Founding::Together, environment.random.as_ref()),
            former,
            why,
            _lock: lock,
        }))
    }

    /// What is wrong with the data.
    pub fn why(&self) -> &str {
        &self.why
    }

    /// The node that the directory has been so far.
    pub const fn former(&self) -> &Identity {
        &self.former
    }

    /// The cluster to which it belongs.
    pub const fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// The node that it can become. It has no cluster yet.
    pub const fn new_identity(&self) -> &Identity {
        &self.new_identity
    }

    /// Moves the old data to `former/NODE` and writes the new identity. After a crash either the change is complete,
    /// or [`Self::take_if_unusable`] takes it again.
    ///
    /// # Errors
    /// If that cannot be written.
    pub fn become_new_node(self, members: Vec<Member>) -> Result<(), StorageError> {
        let folder = folder_of(&self.path, self.former.node);
        for name in MOVED {
            durable::move_between(&self.path, &folder, name)?;
        }
        let new_identity = Identity {
            cluster: Some(self.cluster),
            members,
            ..self.new_identity
        };
        new_identity.write(&self.path)?;
        new_identity.write_as(&self.path, SPARE_IDENTITY_FILE)
    }

    /// Keeps the old identity. Moves back any files that an interrupted [`Self::become_new_node`] has moved.
    ///
    /// # Errors
    /// If that cannot be written.
    pub fn keep(self) -> Result<(), StorageError> {
        let folder = folder_of(&self.path, self.former.node);
        for name in MOVED {
            durable::move_between(&folder, &self.path, name)?;
        }
        fs::remove_dir_all(&folder).map_err(|error| StorageError::at("remove", &folder, &error))
    }
}

pub(super) const DATABASE_GONE: &str = "its database is gone";

pub(super) fn has_lost_database(path: &Path, identity: &Identity) -> bool {
    identity.has_database && !path.join(DATABASE_FOLDER).join("CURRENT").exists()
}

pub(super) fn folder_of(path: &Path, node: NodeId) -> PathBuf {
    path.join(FORMER_FOLDER).join(node.to_string())
}

fn reason(
    path: &Path,
    identity: &Identity,
    retired_for: Duration,
    environment: &Environment,
) -> Result<Option<String>, StorageError> {
    let folder = folder_of(path, identity.node);
    if MOVED.iter().any(|name| folder.join(name).exists()) {
        return Ok(Some("the node was stopped while it was being replaced".to_owned()));
    }
    let damage = path.join(DAMAGE_FILE);
    match fs::read_to_string(&damage) {
        Ok(what) => return Ok(Some(what)),
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(error) => return Err(StorageError::at("read", &damage, &error)),
    }
    let why = match &identity.retired {
        Some(why) => why,
        None if !has_lost_database(path, identity) => return Ok(None),
        None if path.join(DATABASE_FOLDER).exists() => return Ok(Some(DATABASE_GONE.to_owned())),
        // The whole folder may be on a volume that somebody is about to mount.
        None => DATABASE_GONE,
    };
    // No start writes it any more in either case.
    let record = path.join(IDENTITY_FILE);
    let written = fs::metadata(&record).and_then(|found| found.modified());
    let written = written.map_err(|error| StorageError::at("read", &record, &error))?;
    let now = UNIX_EPOCH + Duration::from_nanos(environment.clock.wall().as_nanos());
    let age = now.duration_since(written).unwrap_or_default();
    Ok((age >= retired_for).then(|| why.to_owned()))
}

/// The nodes that the directory has been before, and whose data it still has.
///
/// # Errors
/// If that cannot be read.
pub fn former_nodes(path: &Path) -> Result<Vec<NodeId>, StorageError> {
    let folder = path.join(FORMER_FOLDER);
    let listing = match fs::read_dir(&folder) {
        Ok(listing) => listing,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(StorageError::at("list", &folder, &error)),
    };
    let number = |item: fs::DirEntry| item.file_name().to_str()?.parse().ok().map(NodeId::new);
    Ok(listing.flatten().filter_map(number).collect())
}

/// Deletes what the directory has of a former node. Its large files are freed little by little. Call it on a thread
/// that may wait.
///
/// # Errors
/// If that cannot be done. The rest is deleted when this is called again.
pub fn delete_former_node(path: &Path, node: NodeId) -> Result<(), StorageError> {
    let folder = folder_of(path, node);
    delete_folder(&folder, &path.join(GRAVEYARD_FOLDER)).map_err(|error| StorageError::at("delete", &folder, &error))
}
