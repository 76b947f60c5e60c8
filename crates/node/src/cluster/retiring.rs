//! A node ends, and its directory is retired, when other nodes show that it lacks what it had promised to keep.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use nsquorum_consensus::{Membership, MetadataState, ReplicaId};
use nsquorum_ids::NodeId;
use nsquorum_links::{GrpcLinks, Links as _, PeerState, Peers};
use nsquorum_storage::{StorageError, retire};
use tokio::sync::watch;

use crate::process::exit::Exit;

/// The metadata as this node has applied them.
type Metadata = watch::Receiver<Arc<MetadataState>>;

/// Ends the process when a peer proves that this directory is an older copy.
pub(crate) async fn retire_when_outdated(links: Arc<GrpcLinks>, directory: PathBuf) {
    let by = links.outdated().await;
    let why = format!(
        "node {} has seen a later start of it, or still hears another, so this is an older copy of its directory",
        by.node
    );
    retire_now(&directory, why);
}

/// Ends the process of a cluster of one when members of another cluster expect one of theirs here: that node has lost
/// its disk. Its clients would not notice that they talk to a cluster that knows none of their messages.
pub(crate) async fn retire_when_sought(links: Arc<GrpcLinks>, metadata: Metadata, directory: PathBuf) {
    let by = links.sought().await;
    if metadata.borrow().has_only_had(links.local().node) {
        let why = format!(
            "it is a cluster of one, and node {} of another cluster expects a member here; to take that member's place, \
             move this directory aside, since only it has what was published here, and start with --join; to keep this cluster, correct that node's addresses",
            by.node
        );
        // A directory that was started before may be meant to run alone, and a wrong address must not retire it.
        if links.local().incarnation.start() > 1 {
            tracing::error!("this node ends: {why}");
            Exit::DataLost.now();
        }
        retire_now(&directory, format!("{why} and run `nsquorum recover`"));
    }
}

/// Ends the process when a member of this very cluster is linked of which the metadata know nothing, although this node
/// decides alone: the directory is a copy from the time before others joined.
pub(crate) async fn retire_when_outgrown(
    links: Arc<GrpcLinks>,
    metadata: Metadata,
    membership: watch::Receiver<Arc<Membership>>,
    directory: PathBuf,
) {
    let stranger = |peers: &Peers| {
        let metadata = metadata.borrow();
        let is_member =
            |state: &PeerState| matches!(state, PeerState::Up { identity, .. } if identity.cluster.is_some());
        let mut members = peers
            .iter()
            .filter(|(_, state)| is_member(state))
            .map(|(node, _)| *node);
        let decides_alone = membership
            .borrow()
            .is_only_voter(ReplicaId::new(links.local().node.get()));
        let is_known =
            |node: NodeId| metadata.nodes.is_removed(node) || metadata.members().any(|member| member == node);
        members.find(|node| decides_alone && !is_known(*node))
    };
    let mut peers = links.peers();
    loop {
        let linked = Arc::clone(&peers.borrow_and_update());
        if let Some(node) = stranger(&linked) {
            let why = format!("node {node} joined this cluster after this copy of the directory was made");
            retire_now(&directory, why);
        }
        if peers.changed().await.is_err() {
            return;
        }
    }
}

/// Ends the process, and keeps the directory from being started as this node again: it lacks what this node had
/// promised to keep.
pub(crate) fn retire_now(directory: &Path, why: String) -> ! {
    let error = StorageError::Lost {
        path: directory.to_owned(),
        what: why.as_str().into(),
    };
    tracing::error!("{error}");
    if let Err(error) = retire(directory, why) {
        tracing::error!(%error, "that could not be noted in the directory: do not start the node with it again");
    }
    Exit::DataLost.now()
}
