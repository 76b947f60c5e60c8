//! Changes of which nodes belong to the cluster, and of where topics are.

use std::collections::BTreeSet;

use nsquorum_consensus::{NodeChange, PlacementChange};
use nsquorum_ids::NodeId;
use nsquorum_protocol::TopicName;

use super::Broker;
use crate::administration::{PlacementError, TopicMove};

fn unavailable(error: &impl ToString) -> PlacementError {
    PlacementError::Unavailable(error.to_string())
}

fn starting() -> PlacementError {
    unavailable(&"the node is starting")
}

impl Broker {
    /// Notes what a node is to be from now on; topics are moved after that.
    pub async fn change_node(&self, change: NodeChange) -> Result<(), PlacementError> {
        let cluster = self.0.cluster.get().ok_or_else(starting)?;
        let (NodeChange::Drain(node) | NodeChange::Undrain(node) | NodeChange::Remove(node)) = change;
        {
            let metadata = cluster.metadata();
            let metadata = metadata.borrow();
            if !metadata.members().any(|member| member == node) {
                return Err(PlacementError::NodeNotFound);
            }
            let mut others = metadata.members().filter(|other| *other != node);
            let goes = !matches!(change, NodeChange::Undrain(_));
            if goes && others.all(|other| metadata.is_draining(other)) {
                return Err(PlacementError::LastNode);
            }
        }
        cluster.change_node(change).await.map_err(|error| unavailable(&error))
    }

    /// Notes where a topic's replicas should be; they are moved after that.
    pub async fn move_topic(&self, topic: &TopicName, change: TopicMove) -> Result<(), PlacementError> {
        let cluster = self.0.cluster.get().ok_or_else(starting)?;
        let (record, nodes, possible, deleting): (_, BTreeSet<NodeId>, BTreeSet<NodeId>, BTreeSet<NodeId>) = {
            let metadata = cluster.metadata();
            let metadata = metadata.borrow();
            let record = metadata.topic(topic).ok_or(PlacementError::TopicNotFound)?;
            let nodes = metadata.wanted_nodes(&record);
            let possible = metadata.members().filter(|node| !metadata.is_draining(*node));
            let deleting = metadata
                .members()
                .filter(|node| metadata.has_old_replica(&record, *node));
            let (possible, deleting) = (possible.collect(), deleting.collect());
            (record, nodes.into_iter().collect(), possible, deleting)
        };
        let placement = match change {
            TopicMove::Replicas(count) => PlacementChange::Count(count),
            TopicMove::Move { from, to } => {
                if !possible.contains(&to) {
                    return Err(PlacementError::NodeNotFound);
                }
                let mut nodes = nodes;
                if from == to || !nodes.remove(&from) || !nodes.insert(to) {
                    return Err(PlacementError::ReplicaNotThere);
                }
                if deleting.contains(&to) {
                    return Err(PlacementError::OldReplicaThere);
                }
                PlacementChange::Nodes(nodes)
            }
        };
        let placed = cluster.place_topic(topic.clone(), record.group, placement);
        placed.await.map_err(|error| unavailable(&error))
    }
}
