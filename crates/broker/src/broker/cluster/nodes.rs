//! This node and the others: who they are, and how they are.

use std::time::Duration;

use nsquorum_api::Error;
use nsquorum_consensus::{Cluster, ClusterStatus, NodeDescription, StopTurn, TopicRecord, Verdict};
use nsquorum_ids::NodeId;
use nsquorum_protocol::TopicName;

use super::ClusterHandle;

/// Another storage node that answers.
#[derive(Clone, Debug)]
pub struct OtherNode {
    /// Which.
    pub node: NodeId,
    /// How clients reach it.
    pub description: NodeDescription,
    /// How long it has not answered this node.
    pub silent_for: Duration,
}

/// Whether publishes can succeed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Health {
    /// They can.
    Ok,
    /// They cannot, and why.
    NotOk(String),
}

/// A node that is leaving refuses consumers, and go-nsq asks again at once. So it is left out even if it is the last.
fn is_listed(cluster: &dyn Cluster, node: NodeId, topic: &TopicRecord) -> bool {
    cluster.verdict(node) != Verdict::Leaving && cluster.is_listed_for(node, topic)
}

impl ClusterHandle {
    /// This node; `None` while it recovers.
    pub fn node_id(&self) -> Option<NodeId> {
        self.get().map(|cluster| cluster.identity().node)
    }

    /// The other nodes, with how long each has not answered.
    pub fn silences(&self) -> Vec<(NodeId, Duration)> {
        let Some(cluster) = self.get() else {
            return Vec::new();
        };
        let members: Vec<NodeId> = cluster.metadata().borrow().members().collect();
        let others = members.into_iter().filter(|node| *node != cluster.identity().node);
        others.map(|node| (node, cluster.silent_for(node))).collect()
    }

    /// Where the other nodes reach a node.
    pub fn peer_address(&self, node: NodeId) -> Option<String> {
        self.get()?.metadata().borrow().nodes.address_of(node).cloned()
    }

    /// How clients reach the other nodes that hold a topic's log, as far as those serve its consumers.
    pub fn other_replicas(&self, topic: &TopicName) -> Vec<OtherNode> {
        self.others(|cluster| {
            let record = cluster.metadata().borrow().topic(topic);
            let Some(record) = record else { return Vec::new() };
            let mut replicas = cluster.replicas(&record);
            replicas.retain(|node| is_listed(cluster, *node, &record));
            replicas
        })
    }

    /// How clients reach all other storage nodes that are not silent.
    pub fn other_nodes(&self) -> Vec<OtherNode> {
        self.others(|cluster| cluster.metadata().borrow().members().collect())
    }

    fn others(&self, nodes: impl FnOnce(&dyn Cluster) -> Vec<NodeId>) -> Vec<OtherNode> {
        let Some(cluster) = self.get() else {
            return Vec::new();
        };
        let me = cluster.identity().node;
        let nodes = nodes(&**cluster);
        let metadata = cluster.metadata();
        let state = metadata.borrow();
        let others = nodes
            .into_iter()
            .filter(|node| *node != me && cluster.verdict(*node) != Verdict::Silent);
        let other = |node| {
            Some(OtherNode {
                node,
                description: state.nodes.node(node)?.clone(),
                silent_for: cluster.silent_for(node),
            })
        };
        others.filter_map(other).collect()
    }

    /// The cluster as this node sees it; takes a second at most. `None` while the node recovers.
    pub async fn cluster_status(&self) -> Option<ClusterStatus> {
        self.status_of(None).await
    }

    /// See [`Cluster::status_of`](nsquorum_consensus::Cluster::status_of).
    pub async fn status_of(&self, only: Option<TopicName>) -> Option<ClusterStatus> {
        Some(self.get()?.status_of(only).await)
    }

    /// How a node is; `None` while this node recovers.
    pub fn verdict(&self, node: NodeId) -> Option<Verdict> {
        Some(self.get()?.verdict(node))
    }

    /// Whether lookups should send the topic's consumers to this node.
    pub fn is_listed_for(&self, topic: &TopicName) -> bool {
        let Some(cluster) = self.get() else {
            return false;
        };
        let record = cluster.metadata().borrow().topic(topic);
        record.is_some_and(|record| is_listed(&**cluster, cluster.identity().node, &record))
    }

    /// Whether this node carries its share of the replicas, so that the next node may be stopped.
    pub async fn readiness(&self) -> Health {
        match self.get() {
            Some(cluster) => cluster.readiness().await.map_or_else(Health::NotOk, |()| Health::Ok),
            None => Health::NotOk("recovering".into()),
        }
    }

    /// Asks once for a node's turn to stop. Without `may_claim` the node only waits.
    pub async fn ask_to_stop(&self, node: NodeId, may_claim: bool) -> Result<StopTurn, Error> {
        Ok(self.started()?.ask_to_stop(node, may_claim).await)
    }
}
