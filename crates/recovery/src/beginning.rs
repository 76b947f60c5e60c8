//! Making a directory that of a new cluster.

use std::path::PathBuf;

use nsquorum_consensus::OfflineMetadata;
use nsquorum_environment::Environment;
use nsquorum_ids::{ClusterId, GroupId, NodeId};
use nsquorum_storage::{
    DirectoryLock, EncryptionKeys, GroupLog, Identity, Member, NodeStore, RocksStore, SpaceState, StorageError,
    StoreOptions, mark_unfinished, new_cluster,
};
use nsquorum_verify::{RECOVER_INTO, RESTORE_INTO};

use crate::adopting::adopt;
use crate::alone::{GroupsLeft, go_on_alone};
use crate::error::RecoveryError;
use crate::replaying::replay;
use crate::survey::{Survey, Survivor};

/// Bytes that have to be free.
const SPACE_MIN: u64 = 16 << 20;

/// Why a new cluster begins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Occasion {
    /// The majority of the old one is lost. The node stays where it was, and keeps its address for other nodes.
    LostMajority,
    /// A backup is restored.
    Restore {
        /// Where other nodes will reach the new one, if somebody has said so.
        address: Option<String>,
        /// Whether forwarding nodes should resend what came after the backup.
        resends: bool,
        /// Whether forwarding nodes must not take it for their cluster.
        is_drill: bool,
    },
}

/// The command that restores a backup. It has to be run again if it is cut off.
pub const RESTORE: &str = "nsquorum restore";
/// The same for a lost majority.
const RECOVER: &str = "nsquorum recover";

/// What has begun.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewCluster {
    /// The cluster.
    pub cluster: ClusterId,
    /// Its only node.
    pub node: NodeId,
    /// The node's directory.
    pub directory: PathBuf,
    /// Where other nodes reach it, if that is known.
    pub address: Option<String>,
}

/// Makes the survey's first directory that of a new cluster. If it is cut off, do it all again, with a new survey.
///
/// # Errors
/// See [`RecoveryError`].
pub fn begin_anew(
    mut survey: Survey,
    occasion: Occasion,
    environment: &Environment,
) -> Result<NewCluster, RecoveryError> {
    let (identity, is_in_place) = (survey.survivors[0].identity.clone(), survey.into.is_none());
    let intact = if is_in_place {
        survey.survivors[0].logs().intact_groups()
    } else {
        Default::default()
    };
    let with_key_index = survey.groups_with_key_index();
    let store = open_unfinished(&mut survey, &occasion, environment)?;
    let (node, path) = (identity.node, store.path().to_owned());
    let Survey {
        survivors,
        logs,
        left_out,
        last_group,
        keys,
        cluster: old_cluster,
        ..
    } = survey;
    for (at, survivor) in (usize::from(is_in_place)..).zip(&survivors) {
        let furthest = logs.iter().filter(|(_, log)| log.survivor == at);
        let groups = furthest.map(|(group, _)| (*group, intact.contains(group)));
        take_over(&store, survivor, &keys, groups.collect())?;
    }
    let resends = !matches!(occasion, Occasion::Restore { resends: false, .. });
    let is_drill = match occasion {
        Occasion::LostMajority => old_cluster.is_drill(),
        Occasion::Restore { is_drill, .. } => is_drill,
    };
    let address = match occasion {
        Occasion::LostMajority => own_address(&store, &identity)?,
        Occasion::Restore { address, .. } => address,
    };
    let groups = GroupsLeft {
        with_log: logs.into_keys().collect(),
        with_key_index,
        left_out,
        last: last_group,
        cluster: old_cluster,
        resends,
    };
    let last_used = go_on_alone(&store, node, groups, environment.clock.wall())?;
    let last_known = last_used.incarnation.max(identity.incarnation);

    let member = |address: &String| Member {
        node: node.get(),
        address: address.clone(),
    };
    let members: Vec<Member> = address.iter().map(member).collect();
    let cluster = new_cluster(environment.random.as_ref()).restored(last_used.id, is_drill);
    nsquorum_storage::begin_anew(&path, cluster, members, last_known)?;
    store.close()?;
    Ok(NewCluster {
        cluster,
        node,
        directory: path,
        address,
    })
}

/// Opens the new cluster's directory, and keeps nodes from starting in it. If it is the survey's first, it leaves that.
fn open_unfinished(
    survey: &mut Survey,
    occasion: &Occasion,
    environment: &Environment,
) -> Result<RocksStore, RecoveryError> {
    let (path, has_keys) = survey.into.clone().unwrap_or((survey.survivors[0].path.clone(), true));
    let options = StoreOptions {
        begins_anew: true,
        keys: if has_keys {
            survey.keys.clone()
        } else {
            EncryptionKeys::default()
        },
        // A node with less would be allowed to run: it writes next to nothing.
        refuse_all_below_bytes: SPACE_MIN,
        refuse_publishes_below_bytes: SPACE_MIN,
        ..StoreOptions::new(&path, environment.clone())
    };
    let (in_place, into) = match occasion {
        Occasion::LostMajority => (RECOVER, RECOVER_INTO),
        Occasion::Restore { .. } => (RESTORE, RESTORE_INTO),
    };
    if survey.into.is_some() {
        let identity = Identity {
            has_database: false,
            data_key: None,
            ..survey.survivors[0].identity.clone()
        };
        DirectoryLock::acquire(&path).and_then(|_lock| mark_unfinished(&path, identity, into))?;
        return Ok(RocksStore::open(options)?);
    }
    let first = survey.survivors.remove(0);
    let own = survey.logs.iter().filter(|(_, log)| log.survivor == 0);
    let own: Vec<_> = own
        .map(|(group, _)| (*group, first.logs().last_entry(*group)))
        .collect();
    drop(first);
    let store = RocksStore::open(options)?;
    for (group, last) in own {
        if store.open_group(group)?.state().last != last {
            return Err(RecoveryError::Changed(path));
        }
    }
    refuse_full_disk(&store)?;
    mark_unfinished(&path, Identity::read(&path)?, in_place)?;
    Ok(store)
}

/// This node's peer address. A founder has it in its identity. A node that joined has it only in the metadata.
fn own_address(store: &RocksStore, identity: &Identity) -> Result<Option<String>, RecoveryError> {
    let mut members = identity.members.iter();
    let own = members.find(|member| member.node == identity.node.get());
    if own.is_some() || identity.members.is_empty() {
        return Ok(own.map(|own| own.address.clone()));
    }
    let mut metadata = OfflineMetadata::default();
    replay(&store.open_group(GroupId::METADATA)?, &mut metadata)?;
    Ok(metadata.state().nodes.address_of(identity.node).cloned())
}

fn refuse_full_disk(store: &RocksStore) -> Result<(), StorageError> {
    if store.space() != SpaceState::RefuseAll {
        return Ok(());
    }
    Err(StorageError::NoSpace {
        doing: format!("write to {}", store.path().display()).into(),
        reason: format!("{} MiB have to be free", SPACE_MIN >> 20).into(),
    })
}

/// Copies the logs of these groups from another directory; each with whether the store's own is intact.
fn take_over(
    store: &RocksStore,
    survivor: &Survivor,
    keys: &EncryptionKeys,
    groups: Vec<(GroupId, bool)>,
) -> Result<(), RecoveryError> {
    if groups.is_empty() {
        return Ok(());
    }
    let database = survivor.open_database(keys)?;
    for (group, is_intact) in groups {
        adopt(store, &database, group, is_intact)?;
    }
    Ok(())
}
