//! Whether a node that has started carries its share again, so that the next one may be stopped.

use std::collections::BTreeSet;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use nsquorum_environment::Monotonic;
use nsquorum_ids::{GroupId, NodeId};

use super::{ClusterStatus, GroupStatus};
use crate::metadata::{MetadataState, TopicRecord};

/// How long a node waits for a topic that has no leader, or whose only replica is damaged. One such topic must not keep
/// all others out of service after a restart.
const BROKEN_TOPIC_WAIT_MAX: Duration = Duration::from_secs(60);

/// The readiness of this node since its start.
#[derive(Default)]
pub(crate) struct Readiness {
    /// The topics that the node had, or whose replicas it replaces, when it was first asked; and when that was.
    awaited: OnceLock<(BTreeSet<GroupId>, Monotonic)>,
    /// Stays set: later moves must not take a node out of service.
    is_reached: AtomicBool,
}

/// The other nodes at this node's address: those whose disk it replaces.
fn predecessors(metadata: &MetadataState, me: NodeId) -> Vec<NodeId> {
    let own_address = metadata.nodes.address_of(me).map(String::as_str);
    let at_address = metadata
        .nodes
        .addresses()
        .filter(|(node, address)| *node != me && Some(*address) == own_address);
    at_address.map(|(node, _)| node).collect()
}

/// Why the group does not count on this node yet. `must_vote`: whether it is to have a voter here.
fn obstacle(group: &GroupStatus, me: NodeId, predecessors: &[NodeId], must_vote: bool) -> Option<&'static str> {
    let own = group.replicas.iter().find(|replica| replica.node == me);
    if group.leader.is_none() {
        Some("has no leader")
    } else if group
        .replicas
        .iter()
        .any(|replica| predecessors.contains(&replica.node))
    {
        Some("still counts on the node that this one replaces")
    } else if own.is_none() && must_vote {
        Some("is still being copied to this node")
    } else if own.is_some_and(|own| own.progress.is_none_or(|progress| !progress.in_sync)) {
        Some("is not in sync on this node")
    } else {
        None
    }
}

/// Whether waiting will not help the topic. One that has lost a replica with this node's old disk is waited for in any
/// case: the next disk may hold its last copy.
fn is_broken(group: &GroupStatus, predecessors: &[NodeId]) -> bool {
    let mut replicas = group.replicas.iter();
    let is_only_one_damaged = matches!(group.replicas[..], [only] if only.fault.is_some());
    (group.leader.is_none() || is_only_one_damaged) && !replicas.any(|replica| predecessors.contains(&replica.node))
}

impl Readiness {
    pub(crate) fn is_reached(&self) -> bool {
        self.is_reached.load(Ordering::Relaxed)
    }

    /// Judges by a status that was gathered after the node had caught up with the metadata. The error says what the
    /// node waits for.
    pub(crate) fn judge(&self, status: &ClusterStatus, metadata: &MetadataState, now: Monotonic) -> Result<(), String> {
        let me = status.asked.node;
        let predecessors = predecessors(metadata, me);
        let (awaited, since) = self.awaited.get_or_init(|| {
            let has = |record: &TopicRecord, node: &NodeId| metadata.replicas.replica_to_run(record, *node).is_some();
            let records = metadata.topics().map(|(_, record)| record);
            let own = records.filter(|record| predecessors.iter().chain([&me]).any(|node| has(record, node)));
            (own.map(|record| record.group).collect(), now)
        });
        // An even number of voters lacks one, and every node may become that one.
        let lacks_voter = status.metadata.replicas.len().is_multiple_of(2) && !metadata.nodes.is_draining(me);
        if let Some(why) = obstacle(&status.metadata, me, &predecessors, lacks_voter) {
            return Err(format!("the metadata group {why}"));
        }
        if status.pending_voters.contains(&me) {
            return Err("the metadata group does not count this node's vote yet".to_owned());
        }
        for (name, group) in status.topics.iter().filter(|(_, group)| awaited.contains(&group.group)) {
            if now.since(*since) >= BROKEN_TOPIC_WAIT_MAX && is_broken(group, &predecessors) {
                continue;
            }
            let record = metadata.topic(name);
            let wanted = record
                .map(|record| metadata.replicas.wanted_nodes(&record))
                .unwrap_or_default();
            // That move would give up a copy on another node for one that is gone.
            if wanted.iter().any(|node| predecessors.contains(node)) {
                return Err(format!(
                    "the topic {name} is still to be on the node that this one replaces"
                ));
            }
            if let Some(why) = obstacle(group, me, &predecessors, wanted.contains(&me)) {
                return Err(format!("the topic {name} {why}"));
            }
        }
        self.is_reached.store(true, Ordering::Relaxed);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use nsquorum_ids::{FeatureLevel, NodeIncarnation, Term};

    use super::*;
    use crate::liveness::identity::NodeIdentity;
    use crate::metadata::MetadataCommand;
    use crate::replicas::locations::LeaderLocation;
    use crate::status::{ReplicaProgress, ReplicaStatus};

    /// A group whose voters are in sync, except that on node `behind`.
    fn group(group: GroupId, voters: &[u64], behind: u64) -> GroupStatus {
        let replica = |node: &u64| ReplicaStatus {
            node: NodeId::new(*node),
            progress: Some(ReplicaProgress {
                lag_entries: None,
                in_sync: *node != behind,
            }),
            fault: None,
        };
        GroupStatus {
            group,
            leader: Some(LeaderLocation {
                term: Term::new(1),
                node: NodeId::new(1),
            }),
            last: None,
            replicas: voters.iter().map(replica).collect(),
            learners: Vec::new(),
            changing_voters: None,
        }
    }

    #[test]
    fn a_node_with_a_new_disk_is_ready_when_it_votes_and_is_in_sync_wherever_the_old_one_was() {
        let mut metadata = MetadataState::default();
        metadata.set_members(BTreeSet::from([1, 2, 3]));
        let (name, avoid) = ("orders".to_owned(), BTreeSet::new());
        metadata
            .apply(&MetadataCommand::CreateTopic { name, at: None, avoid })
            .expect("valid");
        for (node, at) in [(1, 1), (2, 2), (3, 3), (4, 3)] {
            metadata
                .apply(&MetadataCommand::admit(node, format!("node{at}:4170"), 4))
                .expect("valid");
        }
        let (name, record) = metadata.topics().next().expect("created");
        let readiness = Readiness::default();
        let status = |of_metadata: &[u64], of_topic: &[u64], behind| ClusterStatus {
            asked: NodeIdentity {
                node: NodeId::new(4),
                incarnation: NodeIncarnation::default(),
            },
            feature_level: FeatureLevel::new(1),
            nodes: Vec::new(),
            metadata: group(GroupId::METADATA, of_metadata, 0),
            topics: vec![(name.clone(), group(record.group, of_topic, behind))],
            pending_voters: Vec::new(),
            incomplete: 0,
            restoring: Vec::new(),
            few_copies: Vec::new(),
            usual_replicas: 3,
            lost_commits: Default::default(),
            is_partial: false,
        };
        let judge = |of_metadata: &[u64], of_topic: &[u64], behind| {
            let status = status(of_metadata, of_topic, behind);
            readiness.judge(&status, &metadata, Monotonic::START).is_ok()
        };
        assert!(!judge(&[1, 2, 3], &[1, 2, 4], 0));
        assert!(!judge(&[1, 2], &[1, 2, 4], 0));
        assert!(!judge(&[1, 2, 4], &[1, 2, 3], 0));
        assert!(!judge(&[1, 2, 4], &[1, 2, 4], 4));
        let mut growing = status(&[1], &[1, 2, 4], 0);
        growing.pending_voters = vec![NodeId::new(2), NodeId::new(4)];
        assert!(readiness.judge(&growing, &metadata, Monotonic::START).is_err());
        assert!(!readiness.is_reached());
        let without_leader = |of_topic: &[u64], waited: Duration| {
            let mut status = status(&[1, 2, 4], of_topic, 0);
            status.topics[0].1.leader = None;
            let readiness = Readiness::default();
            assert!(readiness.judge(&status, &metadata, Monotonic::START).is_err());
            readiness.judge(&status, &metadata, Monotonic::START + waited).is_ok()
        };
        assert!(without_leader(&[1, 2, 4], BROKEN_TOPIC_WAIT_MAX));
        assert!(!without_leader(&[1, 2, 3], BROKEN_TOPIC_WAIT_MAX));
        let whole = status(&[1, 2, 4], &[1, 2, 4], 0);
        assert!(
            readiness.judge(&whole, &metadata, Monotonic::START).is_err(),
            "it is still to be on node 3"
        );
        let place = MetadataCommand::PlaceTopic {
            name: name.to_string(),
            group: record.group.get(),
            nodes: BTreeSet::from([1, 2, 4]),
            is_by_hand: false,
        };
        let mut placed = metadata.clone();
        placed.apply(&place).expect("valid");
        assert!(readiness.judge(&whole, &placed, Monotonic::START).is_ok() && readiness.is_reached());
    }
}
