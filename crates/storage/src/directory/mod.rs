//! The data directory: whose it is, who holds it, and what lies in it.
//!
//! | name | content |
//! |---|---|
//! | `nsquorum.json` | identity: product, format, cluster, node, incarnation, checksum |
//! | `nsquorum.json.spare` | a copy of it, which has the cluster and the data key if the identity is damaged |
//! | `LOCK` | locked while a process holds the directory; names the process |
//! | `db/` | the database |
//! | `graveyard/` | second names of the database's files, so that none is ever freed at full size |
//! | `backup-in-progress/` | second names of the files that a backup is made from |
//! | `ballast` | space to give up when a start finds none |
//! | `synced` | up to where the write-ahead log is known to be on stable storage |
//! | `peers.json` | the last incarnation of each other node that this one has been linked with |
//! | `damage` | what was found to be damaged: the directory should become that of a new node |
//! | `findings.json` | what the node has found of loss and damage, until that is repaired |
//! | `former/NODE/` | what the directory had when it was that node's, until the cluster does without it |
//! | `erased.json` | how far the node has erased. Without it the time begins anew; if unreadable it causes a rewrite |
//! | `nsquorum.removed` | cluster and node, once the node has learnt of its removal; only `serve --check` reads it |
//! | `nsquorum.forwarding` | left by `--forward-keep`: while it exists, the node starts only with `--forward-to` |
//! | `nsquorum-download/` | the backup that `restore` reads; a start removes what is left |
//! | `repaired-N` | bytes that `repair` has cut off, synced before the cut |
//!
//! A power cut may take `LOCK`, `graveyard/`, `backup-in-progress/`, `ballast` and the download, which does no harm.
//! The identity is replaced by writing `nsquorum.json.tmp`, syncing it, renaming it and syncing the directory.
//!
//! A directory that holds anything else is refused before anything in it is touched: the default is the current
//! directory, and nobody's home directory should become a database by accident. Under nsqd's name other files may lie
//! beside these ([`Neighbours`]).

mod ballast;
mod burial;
mod data_key;
mod durable;
mod former;
mod identity;
mod lock;
mod names;
mod neighbours;
mod peer_incarnations;
mod removed;
mod synced;

use std::path::Path;

pub use data_key::refuse_wrong_key;
pub use durable::{create_folder, replace_file};
pub use former::{UnusableDirectory, delete_former_node, former_nodes, note_damage, noted_damage};
pub use identity::{Founding, Identity, Member, new_cluster};
pub use lock::DirectoryLock;
pub use names::{
    BALLAST_FILE, DATABASE_FOLDER, FROZEN_FOLDER, GRAVEYARD_FOLDER, IDENTITY_FILE, LOCK_FILE, PEER_INCARNATIONS_FILE,
    SYNCED_FILE,
};
pub use neighbours::{Neighbours, directory_among_neighbours, refuse_foreign_directory};
pub use nsquorum_ids::ClusterId;
use nsquorum_ids::NodeIncarnation;
pub use peer_incarnations::{PeerIncarnations, read_peer_incarnations, write_peer_incarnations};
pub use removed::{is_removed, note_removal};
pub use synced::SyncedMark;

pub(crate) use ballast::{free_ballast, make_ballast};
pub(crate) use burial::delete_folder;
pub(crate) use data_key::{data_key_of, follow_keys};
pub(crate) use former::forget_damage;
pub(crate) use names::{ERASED_FILE, FINDINGS_FILE, FORMER_FOLDER, REPAIRED_PREFIX, SPARE_IDENTITY_FILE};
pub(crate) use neighbours::{Found, refuse_foreign};
pub(crate) use synced::SyncedWriter;

use crate::error::StorageError;

/// Whether no other node can know of this one. The first node of a cluster lists only itself in its identity, so the
/// record of its peers has to tell. A damaged record once had peers.
pub fn has_no_peers(path: &Path, identity: &Identity) -> bool {
    identity.lists_no_others() && read_peer_incarnations(path).is_ok_and(|peers| peers.is_empty())
}

/// Whether [`begin_anew`] has made this cluster, and no node has joined it yet. Nothing else writes an empty record of
/// peers.
pub fn has_begun_anew(path: &Path) -> bool {
    path.join(PEER_INCARNATIONS_FILE).exists() && read_peer_incarnations(path).is_ok_and(|peers| peers.is_empty())
}

/// Refuses a directory in which a later release has written a file. Touches nothing, so call it before anything else.
///
/// # Errors
/// [`StorageError::Unsupported`]. Files that are missing or damaged are for their readers to find.
pub fn refuse_later_release(path: &Path) -> Result<(), StorageError> {
    let errors = [
        // This runs before the ports are open, and anything but a file might block.
        path.join(IDENTITY_FILE)
            .is_file()
            .then(|| Identity::read(path).err())
            .flatten(),
        Identity::read_as(path, SPARE_IDENTITY_FILE).err(),
        read_peer_incarnations(path).err(),
        SyncedMark::read(path).err(),
    ];
    let is_later = |error: &StorageError| matches!(error, StorageError::Unsupported { .. });
    errors.into_iter().flatten().find(is_later).map_or(Ok(()), Err)
}

/// Refuses keys for the plain directory of a lone node, or of one that `begins_anew`. A member starts with them: while
/// nodes are replaced, a restart must not cost the majority.
///
/// # Errors
/// [`StorageError::Key`].
pub fn refuse_plain(
    path: &Path,
    keys: &crate::encryption::EncryptionKeys,
    begins_anew: bool,
) -> Result<(), StorageError> {
    let is_refused = |identity: Identity| {
        identity.has_database && identity.data_key.is_none() && (begins_anew || has_no_peers(path, &identity))
    };
    if keys.is_empty() || !Identity::read(path).is_ok_and(is_refused) {
        return Ok(());
    }
    let what = "is not encrypted; `nsquorum recover --into NEW` with the key makes an encrypted copy of it".into();
    Err(StorageError::Key {
        path: path.into(),
        what,
    })
}

/// Refuses a directory that has lost data which its node had confirmed: it would vote, and acknowledge, as if it had
/// never known of it.
pub(crate) fn refuse_lost(path: &Path, identity: &Identity, begins_anew: bool) -> Result<(), StorageError> {
    if let Some(command) = identity.unfinished.as_ref().filter(|_| !begins_anew) {
        return Err(StorageError::Unfinished {
            path: path.into(),
            command: command.as_str().into(),
        });
    }
    let what = if let Some(why) = identity.retired.as_ref().filter(|_| !begins_anew) {
        why.as_str()
    } else if former::has_lost_database(path, identity) {
        former::DATABASE_GONE
    } else {
        return Ok(());
    };
    Err(StorageError::Lost {
        path: path.into(),
        what: what.into(),
    })
}

/// Writes a node's present incarnation into its directory, durably. To be called before another node may learn of it.
///
/// A start that no other node has seen does not count. Otherwise an older copy of the directory could be started again
/// and again until its incarnation is higher than the last one that the others remember, and they would take it for the
/// newest.
///
/// # Errors
/// If that cannot be written.
pub fn note_start(path: &Path, identity: &Identity) -> Result<(), StorageError> {
    identity.write(path)?;
    identity.write_as(path, SPARE_IDENTITY_FILE)
}

/// Keeps a directory from being started as this node again, durably: a peer has shown that it is older than what its
/// node had promised. To be called by whoever holds the directory; the process must end then.
///
/// # Errors
/// If that cannot be written.
pub fn retire(path: &Path, why: String) -> Result<(), StorageError> {
    let identity = Identity::read(path)?;
    let retired = Some(why);
    Identity { retired, ..identity }.write(path)
}

/// Gives the directory this identity, durably, and keeps nodes from starting in it until [`begin_anew`]. `command` is
/// what has to be run again if it is cut off. To be called by whoever holds the directory.
///
/// # Errors
/// If that cannot be written. The identity is unchanged then, but its spare copy may be gone.
pub fn mark_unfinished(path: &Path, identity: Identity, command: &str) -> Result<(), StorageError> {
    durable::remove_file(path, SPARE_IDENTITY_FILE)?;
    let unfinished = Some(command.to_owned());
    Identity { unfinished, ..identity }.write(path)
}

/// Gives the directory to a new cluster, durably, and lifts whatever kept it from being started. `members` are as in
/// [`Identity::members`]. Later starts get higher incarnations than `last_known`. To be called by whoever holds the
/// directory, when everything in it belongs to that cluster.
///
/// # Errors
/// If that cannot be written. The directory is as before then.
pub fn begin_anew(
    path: &Path,
    cluster: ClusterId,
    members: Vec<Member>,
    last_known: NodeIncarnation,
) -> Result<(), StorageError> {
    let identity = Identity::read(path)?;
    forget_damage(path)?;
    durable::remove_file(path, FINDINGS_FILE)?;
    // The new cluster's nodes have nothing to do with those of the old one.
    write_peer_incarnations(path, &PeerIncarnations::new())?;
    let identity = Identity {
        cluster: Some(cluster),
        incarnation: identity.incarnation.max(last_known),
        retired: None,
        unfinished: None,
        members,
        ..identity
    };
    identity.write(path)
}

#[cfg(test)]
mod tests;
