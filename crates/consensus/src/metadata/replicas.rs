//! Where the replicas of topics should be that were moved since they began, and which replicas are damaged.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU8;

use nsquorum_ids::{GroupId, NodeId};
use serde::{Deserialize, Serialize};

use super::topic_record::TopicRecord;
use crate::replicas::replica_id::ReplicaId;

/// New replicas have numbers from here on: above those of all nodes, and exact in any JSON reader.
pub(super) const FIRST_REPLICA: u64 = 1 << 40;

/// A group that does not have its wanted replicas yet, or has not said so.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Moving {
    pub(crate) group: GroupId,
    /// Rises whenever something else is wanted.
    pub(crate) version: u64,
    /// The wanted replicas.
    pub(crate) replicas: BTreeSet<ReplicaId>,
}

/// The replicas of a topic that was moved at least once.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Placement {
    pub(super) topic: String,
    /// What [`Placements::changes`] was after the last change of this: its version.
    pub(super) changed: u64,
    /// Those that the group should have.
    pub(super) wanted: BTreeSet<u64>,
    /// Those that are to leave it, and run until they have.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) leaving: BTreeSet<u64>,
    /// Those that have left it and may still have their data.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) left: BTreeSet<u64>,
    /// Whether the group's membership is not known to be the wanted one yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_moving: bool,
    /// Whether a person has chosen the nodes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_by_hand: bool,
}

impl Placement {
    /// Every replica that may have data.
    pub(super) fn all(&self) -> impl Iterator<Item = u64> + '_ {
        self.wanted.iter().chain(&self.leaving).chain(&self.left).copied()
    }
}

/// All placements.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Placements {
    /// How many replicas got a number of their own.
    new_replicas: u64,
    /// How often something has changed.
    changes: u64,
    /// How many replicas a topic should have, where somebody has said so.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    factors: BTreeMap<u64, u8>,
    groups: BTreeMap<u64, Placement>,
    /// Replicas whose data are damaged, by group.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    damaged: BTreeMap<u64, BTreeSet<u64>>,
}

impl Placements {
    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Notes that the group's placement has changed.
    fn changed(&mut self, group: u64) {
        self.changes += 1;
        if let Some(placement) = self.groups.get_mut(&group) {
            placement.changed = self.changes;
        }
    }
}

/// Where the replicas of moved topics should be, and which replicas are damaged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Replicas {
    /// Per group the nodes of the replicas that were built anew. All others have the numbers of their nodes.
    pub(super) rebuilt: BTreeMap<u64, BTreeMap<u64, u64>>,
    /// The replicas of topics that were moved at least once.
    pub(super) placements: Placements,
}

impl Replicas {
    /// The node that holds the replica.
    pub(crate) fn node_of(&self, group: GroupId, replica: ReplicaId) -> NodeId {
        let rebuilt = self
            .rebuilt
            .get(&group.get())
            .and_then(|rebuilt| rebuilt.get(&replica.get()));
        NodeId::new(rebuilt.copied().unwrap_or(replica.get()))
    }

    /// The newest replica of the group on the node, if it has one.
    pub(crate) fn replica_on(&self, group: GroupId, node: NodeId) -> ReplicaId {
        let rebuilt = self.rebuilt.get(&group.get()).into_iter().flatten();
        let newest = rebuilt
            .filter(|(_, on)| **on == node.get())
            .map(|(replica, _)| *replica)
            .max();
        ReplicaId::new(newest.unwrap_or(node.get()))
    }

    pub(super) fn node_number(&self, group: u64, replica: u64) -> u64 {
        self.node_of(GroupId::new(group), ReplicaId::new(replica)).get()
    }

    pub(super) fn nodes_of(&self, group: u64, replicas: &BTreeSet<u64>) -> BTreeSet<u64> {
        let nodes = replicas.iter().map(|replica| self.node_number(group, *replica));
        nodes.collect()
    }

    /// `None` if the group was never moved.
    pub(super) fn placement(&self, group: u64) -> Option<&Placement> {
        self.placements.groups.get(&group)
    }

    pub(super) fn placements(&self) -> impl Iterator<Item = (&u64, &Placement)> {
        self.placements.groups.iter()
    }

    /// All nodes that may have data of the topic.
    pub(super) fn holders(&self, group: u64, first: &[u64]) -> BTreeSet<u64> {
        let Some(placement) = self.placements.groups.get(&group) else {
            return first.iter().copied().collect();
        };
        placement
            .all()
            .map(|replica| self.node_number(group, replica))
            .collect()
    }

    /// Rises when the replicas of a topic change.
    pub(crate) const fn placement_changes(&self) -> u64 {
        self.placements.changes
    }

    /// Whether a change since [`placement_changes`](Self::placement_changes) was `since` concerns the node.
    pub(crate) fn has_moved_on(&self, node: NodeId, since: u64) -> bool {
        let mut changed = self.placements.groups.iter().filter(|(_, it)| it.changed > since);
        changed.any(|(group, placement)| {
            placement
                .all()
                .any(|replica| self.node_number(*group, replica) == node.get())
        })
    }

    /// The groups that do not have their wanted replicas yet.
    pub(crate) fn moving_groups(&self) -> impl Iterator<Item = Moving> + '_ {
        self.placements
            .groups
            .keys()
            .filter_map(|group| self.moving(GroupId::new(*group)))
    }

    /// What is wanted of the group, if it does not have that yet.
    pub(crate) fn moving(&self, group: GroupId) -> Option<Moving> {
        let placement = self.placement(group.get()).filter(|placement| placement.is_moving)?;
        Some(Moving {
            group,
            version: placement.changed,
            replicas: placement.wanted.iter().copied().map(ReplicaId::new).collect(),
        })
    }

    /// The nodes on which a group that began on `first` should have replicas.
    pub(super) fn wanted_node_ids(&self, group: u64, first: &[u64]) -> BTreeSet<u64> {
        let mut nodes = BTreeSet::new();
        self.each_wanted(group, first, |node| _ = nodes.insert(node));
        nodes
    }

    /// Calls for each of these nodes. There may be thousands of topics.
    pub(super) fn each_wanted(&self, group: u64, first: &[u64], mut call: impl FnMut(u64)) {
        match self.placements.groups.get(&group) {
            None => first.iter().copied().for_each(call),
            Some(placement) => {
                let wanted = placement.wanted.iter();
                wanted.for_each(|replica| call(self.node_number(group, *replica)));
            }
        }
    }

    /// The nodes on which the topic should have replicas, ascending.
    pub fn wanted_nodes(&self, record: &TopicRecord) -> Vec<NodeId> {
        let first: Vec<u64> = record.replicas.iter().map(|node| node.get()).collect();
        let nodes = self.wanted_node_ids(record.group.get(), &first).into_iter();
        nodes.map(NodeId::new).collect()
    }

    /// The replica of the topic that the node should run; `None`: none, or it has left the group.
    pub(crate) fn replica_to_run(&self, record: &TopicRecord, node: NodeId) -> Option<ReplicaId> {
        let Some(placement) = self.placements.groups.get(&record.group.get()) else {
            return record.replicas.contains(&node).then(|| ReplicaId::new(node.get()));
        };
        let running = placement.wanted.iter().chain(&placement.leaving);
        let mut running = running.copied().map(ReplicaId::new);
        running.find(|replica| self.node_of(record.group, *replica) == node)
    }

    /// Whether the node still has to delete a replica of the topic that has left the group.
    pub fn has_old_replica(&self, record: &TopicRecord, node: NodeId) -> bool {
        let departed = self.placements.groups.get(&record.group.get());
        let mut departed = departed.into_iter().flat_map(|placement| &placement.left);
        departed.any(|replica| self.node_number(record.group.get(), *replica) == node.get())
    }

    /// The replicas on the node that have left their groups: their data can go.
    pub(crate) fn departed_replicas_on(&self, node: NodeId) -> Vec<(GroupId, ReplicaId)> {
        let groups = self.placements.groups.iter();
        let left = groups.flat_map(|(group, placement)| placement.left.iter().map(|replica| (*group, *replica)));
        let here = left.filter(|(group, replica)| self.node_number(*group, *replica) == node.get());
        here.map(|(group, replica)| (GroupId::new(group), ReplicaId::new(replica)))
            .collect()
    }

    /// The number of replicas that an operator has set for the group's topic.
    pub fn replicas_set_for(&self, group: GroupId) -> Option<NonZeroU8> {
        NonZeroU8::new(*self.placements.factors.get(&group.get())?)
    }

    pub(super) fn factor(&self, group: u64) -> Option<usize> {
        self.placements.factors.get(&group).copied().map(usize::from)
    }

    pub(super) fn set_factor(&mut self, group: u64, replicas: u8) {
        self.placements.factors.insert(group, replicas);
    }

    pub(super) fn was_moved_by_hand(&self, group: u64) -> bool {
        self.placement(group).is_some_and(|placement| placement.is_by_hand)
    }

    /// Replicas of the group should be on these nodes and no others.
    pub(super) fn place(&mut self, before: Placement, group: u64, nodes: &BTreeSet<u64>, is_by_hand: bool) {
        let present: BTreeMap<u64, u64> = before
            .wanted
            .iter()
            .chain(&before.leaving)
            .map(|replica| (self.node_number(group, *replica), *replica))
            .collect();
        let mut wanted = BTreeSet::new();
        for node in nodes {
            let replica = present.get(node).copied().unwrap_or_else(|| {
                let replica = FIRST_REPLICA + self.placements.new_replicas;
                self.placements.new_replicas += 1;
                self.rebuilt.entry(group).or_default().insert(replica, *node);
                replica
            });
            wanted.insert(replica);
        }
        if wanted == before.wanted {
            return;
        }
        let leaving = present
            .into_values()
            .filter(|replica| !wanted.contains(replica))
            .collect();
        let placement = Placement {
            wanted,
            leaving,
            is_moving: true,
            is_by_hand: is_by_hand || before.is_by_hand,
            ..before
        };
        self.placements.groups.insert(group, placement);
        self.placements.changed(group);
    }

    /// The group has the replicas that were wanted in this version, and no others, for good.
    pub(super) fn settle(&mut self, group: u64, version: u64) {
        if let Some(placement) = self.placements.groups.get_mut(&group)
            && placement.is_moving
            && placement.changed == version
        {
            placement.is_moving = false;
            placement.left.append(&mut placement.leaving);
            self.placements.changed(group);
        }
    }

    /// A replica that has left has deleted its data.
    pub(super) fn forget_replica(&mut self, group: u64, replica: u64) {
        if let Some(placement) = self.placements.groups.get_mut(&group)
            && placement.left.remove(&replica)
        {
            if let Some(rebuilt) = self.rebuilt.get_mut(&group) {
                rebuilt.remove(&replica);
            }
            self.forget_damage(group, replica);
            self.placements.changed(group);
        }
    }

    /// The node has left the cluster: nobody waits for it to delete anything.
    pub(super) fn forget_replicas_on(&mut self, node: u64) {
        let left = self.departed_replicas_on(NodeId::new(node));
        for (group, replica) in left {
            self.forget_replica(group.get(), replica.get());
        }
    }

    /// The nodes whose replicas of the group are noted as damaged.
    pub(super) fn nodes_with_damage(&self, group: u64) -> BTreeSet<u64> {
        let damaged = self.placements.damaged.get(&group);
        damaged.map_or_else(BTreeSet::new, |damaged| self.nodes_of(group, damaged))
    }

    /// Whether the node's replica of the group is noted as damaged.
    pub(crate) fn is_damaged_on(&self, group: GroupId, node: NodeId) -> bool {
        self.nodes_with_damage(group.get()).contains(&node.get())
    }

    /// Whether any replica is noted as damaged.
    pub(crate) fn has_damage(&self) -> bool {
        !self.placements.damaged.is_empty()
    }

    pub(super) fn is_damaged(&self, group: u64, replica: u64) -> bool {
        let damaged = self.placements.damaged.get(&group);
        damaged.is_some_and(|damaged| damaged.contains(&replica))
    }

    pub(super) fn add_damage(&mut self, group: u64, replica: u64) {
        self.placements.damaged.entry(group).or_default().insert(replica);
    }

    /// The topic was deleted.
    pub(super) fn forget(&mut self, group: u64) {
        self.placements.groups.remove(&group);
        self.placements.factors.remove(&group);
        self.placements.damaged.remove(&group);
        self.rebuilt.remove(&group);
    }

    /// The replica has deleted its data, or they are intact again.
    pub(super) fn forget_damage(&mut self, group: u64, replica: u64) {
        if let Some(damaged) = self.placements.damaged.get_mut(&group) {
            damaged.remove(&replica);
            if damaged.is_empty() {
                self.placements.damaged.remove(&group);
            }
        }
    }

    /// One node goes on alone, and has all replicas.
    pub(super) fn begin_anew(&mut self) {
        self.rebuilt.clear();
        self.placements.groups.clear();
        self.placements.damaged.clear();
    }
}
