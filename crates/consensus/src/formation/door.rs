//! Lets nodes into the cluster by writing them into its metadata.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use nsquorum_ids::{FeatureLevel, NodeId};
use nsquorum_storage::Member;
use tokio::sync::watch;

use super::addresses::Addresses;
use super::admission::Doorkeeper;
use super::joining::Newcomer;
use crate::liveness::QuorumClock;
use crate::metadata::{MetadataCommand, MetadataState};
use crate::peers::command_submission::Commands;
use crate::status::ClusterStatus;

/// How long a node must be silent before it may rejoin under a new id. Longer than a leader's lease.
const SILENT_FOR: Duration = Duration::from_secs(2);

pub(crate) struct ClusterDoor {
    pub(crate) commands: Commands,
    pub(crate) metadata: watch::Receiver<Arc<MetadataState>>,
    pub(crate) addresses: Arc<Addresses>,
    pub(crate) quorum: Arc<QuorumClock>,
    pub(crate) status: Arc<dyn Fn() -> BoxFuture<'static, ClusterStatus> + Send + Sync>,
    /// This node.
    pub(crate) own: Member,
}

/// Why the command cannot be proposed, or had no effect; `None` if the node is there.
fn obstacle(metadata: &MetadataState, node: NodeId, level: FeatureLevel) -> Option<String> {
    if metadata.nodes.address_of(node).is_some() {
        return None;
    }
    if metadata.nodes.is_removed(node) {
        return Some("the node was removed from the cluster: give it an empty directory".to_owned());
    }
    let cluster = metadata.feature_level();
    Some(if level < cluster {
        format!("the cluster uses feature level {cluster}, and the node's release knows {level}: upgrade the node")
    } else {
        "the cluster has not decided yet".to_owned()
    })
}

/// Why a node that has the data of `former` and is at `address` should not join as a new one; `None` if it may, as far
/// as the metadata know.
fn reason_to_refuse(former: NodeId, address: &str, metadata: &MetadataState, silence: Duration) -> Option<String> {
    if metadata.nodes.is_removed(former) {
        return Some(format!(
            "node {former} was removed from the cluster: give it an empty directory"
        ));
    }
    if metadata.nodes.is_leaving(former) {
        return Some(format!(
            "node {former} is being removed from the cluster, which may still need its data"
        ));
    }
    if let Some(elsewhere) = metadata.nodes.address_of(former).filter(|at| *at != address) {
        return Some(format!("node {former} is at {elsewhere}, and this may be a copy of it"));
    }
    (silence < SILENT_FOR).then(|| format!("node {former} answered a moment ago"))
}

impl Doorkeeper for ClusterDoor {
    fn add_joining_node(&self, node: NodeId, address: &str) {
        self.addresses.add_joining_node(node, address);
    }

    fn set_address(&self, node: NodeId, address: &str) {
        self.addresses.set_address(node, address);
    }

    fn admit(&self, node: NodeId, newcomer: Newcomer) -> BoxFuture<'static, Result<Vec<Member>, String>> {
        let Newcomer {
            address,
            mut level,
            level_max,
            former,
            guards,
        } = newcomer;
        if !self.metadata.borrow().may_serve() {
            let reason = "the cluster waits for some of its members; its nodes' logs name them".to_owned();
            return Box::pin(std::future::ready(Err(reason)));
        }
        // If the newcomer holds a lower level than the cluster has, it keeps the cluster at the present one.
        let reached = self.metadata.borrow().feature_level();
        if level < reached {
            level = reached.min(level_max);
        }
        let reason = former.and_then(|former| {
            let silence = self.quorum.silent_for(former.node);
            reason_to_refuse(former.node, &address, &self.metadata.borrow(), silence)
        });
        let reason = reason.or_else(|| self.metadata.borrow().pins().refusal(&guards));
        if let Some(reason) = reason {
            return Box::pin(std::future::ready(Err(reason)));
        }
        let status = former.map(|former| (former.node, (self.status)()));
        let (commands, metadata, own) = (self.commands.clone(), self.metadata.clone(), self.own.clone());
        let quorum = Arc::clone(&self.quorum);
        Box::pin(async move {
            // A leader has a majority, and it cannot count on `former`, which has been silent for longer than a lease.
            if let Some((former, status)) = status {
                let status = status.await;
                if let Some(topic) = status.topic_that_needs(former, &metadata.borrow()) {
                    return Err(format!(
                        "the topic {topic} has no leader or no intact replica, and may need the data of this node"
                    ));
                }
            }
            let is_known = metadata.borrow().nodes.address_of(node) == Some(&address);
            if !is_known {
                let is_taken = {
                    let metadata = metadata.borrow();
                    let mut known = metadata
                        .nodes
                        .addresses()
                        .filter(|(of, _)| !metadata.nodes.is_leaving(*of));
                    known.any(|(of, at)| at == address && quorum.answers(of))
                };
                if is_taken {
                    return Err(format!("another node of the cluster is at {address}, and answers"));
                }
                let command = MetadataCommand::AdmitNode {
                    node: node.get(),
                    address,
                    level: level.get(),
                    replication_factor: None,
                    // Whoever was there is removed when this node serves (`Nodes::displaced_nodes`). It may be
                    // gone by the time that the cluster decides, and the other one back.
                    replaces: None,
                };
                commands.submit(command).await.map_err(|error| error.to_string())?;
            }
            let metadata = metadata.borrow();
            if let Some(obstacle) = obstacle(&metadata, node, level) {
                return Err(obstacle);
            }
            let me = own.node;
            let others = metadata
                .nodes
                .addresses()
                .filter(|(of, _)| *of != node && of.get() != me);
            let others = others.map(|(node, address)| Member {
                node: node.get(),
                address: address.to_owned(),
            });
            Ok(others.chain([own]).collect())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FORMER: NodeId = NodeId::new(3);

    #[test]
    fn a_copy_of_a_node_that_is_elsewhere_or_was_removed_is_refused() {
        let mut metadata = MetadataState::default();
        for node in 1..=3 {
            let command = MetadataCommand::admit(node, format!("node{node}:4170"), 4);
            metadata.apply(&command).expect("valid");
        }
        let refuses =
            |metadata: &MetadataState, address, silence| reason_to_refuse(FORMER, address, metadata, silence).is_some();
        assert!(!refuses(&metadata, "node3:4170", SILENT_FOR));
        assert!(refuses(&metadata, "node3:4170", SILENT_FOR / 2));
        assert!(refuses(&metadata, "node4:4170", SILENT_FOR));
        let removal = MetadataCommand::RemoveNode { node: FORMER.get() };
        metadata.apply(&removal).expect("valid");
        assert!(refuses(&metadata, "node3:4170", SILENT_FOR));
    }
}
