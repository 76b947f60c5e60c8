//! On which nodes each topic should have its replicas, and which replicas are on their way there.
//!
//! A topic begins with one replica on each of its first nodes. Nothing is written here as long as that is right. When
//! other nodes are wanted, each of them gets a replica with a number of its own. The group's leader changes the
//! membership, says so when that is done, and only then the replicas that have left delete their data.

use std::collections::{BTreeMap, BTreeSet};

use nsquorum_ids::{FeatureLevel, GroupId, NodeId};

use super::command::MetadataCommand;
use super::placements::Placement;
use super::state::{MetadataState, TopicRecord};
use crate::replica_id::ReplicaId;

/// New replicas have numbers from here on: above those of all nodes, and exact in any JSON reader.
const FIRST_REPLICA: u64 = 1 << 40;

/// A group that does not have its wanted replicas yet, or has not said so.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Moving {
    pub(crate) group: GroupId,
    /// Rises whenever something else is wanted.
    pub(crate) version: u64,
    /// The wanted replicas.
    pub(crate) replicas: BTreeSet<ReplicaId>,
}

impl MetadataState {
    pub(super) fn node_number(&self, group: u64, replica: u64) -> u64 {
        self.node_of(GroupId::new(group), ReplicaId::new(replica)).get()
    }

    /// Where the topic is before it is placed on these nodes; `None` if that is refused.
    pub(super) fn placement_before(&self, name: &str, group: u64, nodes: &BTreeSet<u64>) -> Option<Placement> {
        let first = self.first_replicas(name, group)?;
        let before = self.placements.groups.get(&group).cloned();
        let before = before.unwrap_or_else(|| Placement {
            topic: name.to_owned(),
            wanted: first,
            ..Placement::default()
        });
        let is_busy = |replica: &u64| nodes.contains(&self.node_number(group, *replica));
        let are_known = nodes.is_subset(&self.storage_nodes());
        if nodes.is_empty() || !are_known || before.left.iter().any(is_busy) {
            return None;
        }
        if self.feature_level() >= FeatureLevel::DAMAGE_NOTES
            && self.gives_up_intact_replica(group, &self.nodes_of(group, &before.wanted), nodes)
        {
            return None;
        }
        Some(before)
    }

    /// Where the topic is to be after a move; `None` if another change has come first that the move does not fit.
    pub(super) fn nodes_after_move(
        &self,
        name: &str,
        group: u64,
        from: &BTreeSet<u64>,
        to: &BTreeSet<u64>,
    ) -> Option<BTreeSet<u64>> {
        let present = self.wanted_nodes_of(name, group);
        let may_take = |node: &u64| !present.contains(node) && !self.is_unwanted(*node);
        if !from.is_subset(&present) || !to.iter().all(may_take) {
            return None;
        }
        let nodes = &(&present - from) | to;
        if nodes.len() < present.len().min(self.replica_target(group)) {
            return None;
        }
        self.placement_before(name, group, &nodes).map(|_| nodes)
    }

    /// The nodes on which a topic should have replicas; none if it is no longer this group.
    pub(super) fn wanted_nodes_of(&self, name: &str, group: u64) -> BTreeSet<u64> {
        let first: Vec<u64> = self.first_replicas(name, group).into_iter().flatten().collect();
        self.wanted_node_ids(group, &first)
    }

    /// The command that moves a topic's replicas. Earlier releases only know one that names all its nodes.
    pub(crate) fn move_command(
        &self,
        name: &str,
        group: u64,
        from: BTreeSet<u64>,
        to: BTreeSet<u64>,
        is_by_hand: bool,
    ) -> MetadataCommand {
        if self.feature_level() < FeatureLevel::MOVING_IN {
            return MetadataCommand::PlaceTopic {
                name: name.to_owned(),
                group,
                nodes: &(&self.wanted_nodes_of(name, group) - &from) | &to,
                is_by_hand,
            };
        }
        MetadataCommand::MoveReplicas {
            name: name.to_owned(),
            group,
            from,
            to,
            is_by_hand,
        }
    }

    /// Replicas of the topic should be on these nodes and no others. Nothing happens if the topic is another one by
    /// now, if one of the nodes is unknown, if one has not yet deleted the data of a replica that it had before, or if
    /// an intact replica would go while a damaged one stays.
    pub(super) fn place(&mut self, name: &str, group: u64, nodes: &BTreeSet<u64>, is_by_hand: bool) {
        let Some(before) = self.placement_before(name, group, nodes) else {
            return;
        };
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
            self.placements.forget_damage(group, replica);
            self.placements.changed(group);
        }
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

    /// The topics whose placement has changed since [`placement_changes`](Self::placement_changes) was `since`.
    pub(crate) fn topics_placed_since(&self, since: u64) -> impl Iterator<Item = TopicRecord> + '_ {
        let placements = self.placements.groups.values();
        let changed = placements.filter(move |placement| placement.changed > since);
        changed.filter_map(|placement| self.record_of(&placement.topic))
    }

    /// Whether such a change is about a replica of this node.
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
        let placement = self
            .placements
            .groups
            .get(&group.get())
            .filter(|placement| placement.is_moving)?;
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

    /// Whether all topics have their wanted replicas, and no node is to leave.
    pub fn is_settled(&self) -> bool {
        self.moving_groups().next().is_none() && !self.members().any(|node| self.is_leaving(node))
    }

    /// The nodes on which the topic should have replicas, ascending.
    pub fn wanted_nodes(&self, record: &TopicRecord) -> Vec<NodeId> {
        let first: Vec<u64> = record.replicas.iter().map(|node| node.get()).collect();
        let nodes = self.wanted_node_ids(record.group.get(), &first).into_iter();
        nodes.map(NodeId::new).collect()
    }

    /// The topic should have so many replicas.
    pub(super) fn set_replicas(&mut self, name: &str, group: u64, replicas: u8) {
        if self.first_replicas(name, group).is_some() {
            self.placements.factors.insert(group, replicas);
        }
    }

    /// The node has left the cluster: nobody waits for it to delete anything.
    pub(super) fn forget_replicas_on(&mut self, node: u64) {
        let left = self.departed_replicas_on(NodeId::new(node));
        for (group, replica) in left {
            self.forget_replica(group.get(), replica.get());
        }
    }

    /// How many topics have a replica on the node, or are to have one, or still move it away.
    pub fn topic_count_on(&self, node: NodeId) -> usize {
        let topics = self.topics();
        let here = topics.filter(|(_, record)| self.replica_to_run(record, node).is_some());
        here.count()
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
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Three nodes that vote, two that have joined, and a topic on the first three.
    fn of_five() -> (MetadataState, TopicRecord) {
        let mut state = MetadataState::default();
        state.set_members(BTreeSet::from([1, 2, 3]));
        let create = MetadataCommand::CreateTopic {
            name: "orders".into(),
            at: None,
            avoid: BTreeSet::new(),
        };
        state.apply(&create).expect("valid");
        for node in 1..=5 {
            let admit = MetadataCommand::admit(node, format!("node{node}:4170"), 4);
            state.apply(&admit).expect("valid");
        }
        let (_, record) = state.topics().next().expect("created");
        (state, record)
    }

    fn place(state: &mut MetadataState, record: &TopicRecord, nodes: &[u64]) {
        let command = MetadataCommand::PlaceTopic {
            name: "orders".into(),
            group: record.group.get(),
            nodes: nodes.iter().copied().collect(),
            is_by_hand: false,
        };
        state.apply(&command).expect("valid");
    }

    fn settle(state: &mut MetadataState) {
        let moving: Vec<_> = state.moving_groups().collect();
        for Moving { group, version, .. } in moving {
            let group = group.get();
            let command = MetadataCommand::SettleTopic { group, version };
            state.apply(&command).expect("valid");
        }
    }

    fn running(state: &MetadataState, record: &TopicRecord) -> Vec<u64> {
        let runs = |node: &u64| state.replica_to_run(record, NodeId::new(*node)).is_some();
        (1..=5).filter(runs).collect()
    }

    fn move_replicas(state: &mut MetadataState, record: &TopicRecord, from: &[u64], to: &[u64]) -> Vec<u64> {
        let command = MetadataCommand::MoveReplicas {
            name: "orders".into(),
            group: record.group.get(),
            from: from.iter().copied().collect(),
            to: to.iter().copied().collect(),
            is_by_hand: false,
        };
        state.apply(&command).expect("valid");
        state.wanted_nodes(record).iter().map(|node| node.get()).collect()
    }

    #[test]
    fn a_move_undoes_no_other_move_that_came_first() {
        let (mut state, record) = of_five();
        assert_eq!(move_replicas(&mut state, &record, &[1], &[4]), [2, 3, 4]);
        assert_eq!(move_replicas(&mut state, &record, &[1], &[5]), [2, 3, 4]);
        assert_eq!(move_replicas(&mut state, &record, &[2], &[4]), [2, 3, 4]);
        assert_eq!(move_replicas(&mut state, &record, &[2], &[5]), [3, 4, 5]);
    }

    #[test]
    fn a_move_goes_to_no_drained_node_and_gives_up_no_replica_that_is_wanted_again() {
        let (mut state, record) = of_five();
        let drain = MetadataCommand::DrainNode { node: 4, drains: true };
        state.apply(&drain).expect("valid");
        assert_eq!(move_replicas(&mut state, &record, &[1], &[4]), [1, 2, 3]);
        assert_eq!(move_replicas(&mut state, &record, &[1, 2], &[]), [1, 2, 3]);
        state.set_replicas("orders", record.group.get(), 1);
        assert_eq!(move_replicas(&mut state, &record, &[1, 2], &[]), [3]);
    }

    #[test]
    fn a_replica_runs_until_its_group_has_settled_without_it() {
        let (mut state, record) = of_five();
        assert_eq!(
            (running(&state, &record), state.moving_groups().count()),
            (vec![1, 2, 3], 0)
        );
        place(&mut state, &record, &[2, 3, 4]);
        assert_eq!(running(&state, &record), [1, 2, 3, 4]);
        assert_eq!(state.wanted_nodes(&record), [2, 3, 4].map(NodeId::new));
        let new = state.replica_to_run(&record, NodeId::new(4)).expect("it should run");
        assert_eq!(
            (new.get(), state.node_of(record.group, new)),
            (FIRST_REPLICA, NodeId::new(4))
        );
        assert!(state.departed_replicas_on(NodeId::new(1)).is_empty());
        settle(&mut state);
        assert_eq!(running(&state, &record), [2, 3, 4]);
        assert_eq!(
            state.departed_replicas_on(NodeId::new(1)),
            [(record.group, ReplicaId::new(1))]
        );
        assert_eq!(MetadataState::decode(&state.encode()).as_ref(), Ok(&state));
    }

    #[test]
    fn a_node_gets_a_topic_back_under_another_number_and_after_its_data_are_gone() {
        let (mut state, record) = of_five();
        place(&mut state, &record, &[2, 3, 4]);
        settle(&mut state);
        place(&mut state, &record, &[1, 2, 3]);
        assert_eq!(state.moving_groups().count(), 0, "its data are still there");
        let forget = MetadataCommand::ForgetReplica {
            group: record.group.get(),
            replica: 1,
        };
        state.apply(&forget).expect("valid");
        place(&mut state, &record, &[1, 2, 3]);
        let again = state.replica_to_run(&record, NodeId::new(1)).expect("it should run");
        assert_eq!(again.get(), FIRST_REPLICA + 1);
    }

    #[test]
    fn a_change_of_mind_keeps_the_replicas_that_have_not_left() {
        let (mut state, record) = of_five();
        place(&mut state, &record, &[3, 4, 5]);
        place(&mut state, &record, &[1, 2, 3]);
        let moving = state.moving(record.group).expect("nobody has settled it");
        assert_eq!(moving.replicas, [1, 2, 3].map(ReplicaId::new).into());
        settle(&mut state);
        assert_eq!(running(&state, &record), [1, 2, 3]);
        assert_eq!(
            state.departed_replicas_on(NodeId::new(4)).len(),
            1,
            "it may have begun to copy"
        );
    }

    #[test]
    fn nobody_settles_what_is_not_wanted_any_more_and_unknown_nodes_get_nothing() {
        let (mut state, record) = of_five();
        place(&mut state, &record, &[1, 2, 9]);
        place(&mut state, &record, &[]);
        assert_eq!(state.moving_groups().count(), 0);
        place(&mut state, &record, &[2, 3, 4]);
        let before = state.moving(record.group).expect("it moves");
        place(&mut state, &record, &[1, 2, 3]);
        place(&mut state, &record, &[2, 3, 4]);
        state.settle(record.group.get(), before.version);
        let moving = state.moving(record.group).expect("that was said of an earlier wish");
        assert_eq!(moving.replicas, before.replicas);
    }

    #[test]
    fn a_topic_of_one_node_gets_two_more_replicas_at_once_and_never_one() {
        let mut state = MetadataState::default();
        state.set_members(BTreeSet::from([1]));
        for name in ["a", "b"] {
            let create = MetadataCommand::CreateTopic {
                name: name.into(),
                at: None,
                avoid: BTreeSet::new(),
            };
            state.apply(&create).expect("valid");
        }
        for node in 1..=4 {
            let admit = MetadataCommand::AdmitNode {
                node,
                address: String::new(),
                level: 4,
                replication_factor: Some(3),
                replaces: None,
            };
            state.apply(&admit).expect("valid");
        }
        let missing = |usable: &[u64], count| {
            let usable = usable.iter().copied().map(NodeId::new).collect();
            let missing = state.misplaced_topics(&usable, count).into_iter();
            missing.map(|(_, _, nodes)| nodes).collect::<Vec<_>>()
        };
        assert!(missing(&[1, 2], 9).is_empty());
        assert_eq!(missing(&[1, 2, 3], 9), vec![BTreeSet::from([1, 2, 3]); 2]);
        assert_eq!(missing(&[1, 2, 3, 4], 1), [BTreeSet::from([1, 2, 3])]);
        let spread = [BTreeSet::from([1, 2, 3]), BTreeSet::from([1, 2, 4])];
        assert_eq!(missing(&[1, 2, 3, 4], 9), spread, "where there are the fewest");
    }

    #[test]
    fn a_node_that_is_drained_or_removed_is_replaced_and_never_comes_back() {
        let (mut state, record) = of_five();
        let usable = |nodes: &[u64]| nodes.iter().copied().map(NodeId::new).collect::<BTreeSet<_>>();
        let all = usable(&[1, 2, 3, 4, 5]);
        let misplaced = |state: &MetadataState, usable: &BTreeSet<NodeId>| {
            let topics = state.misplaced_topics(usable, 9).into_iter();
            topics
                .map(|(_, _, nodes)| nodes.into_iter().collect::<Vec<u64>>())
                .collect::<Vec<_>>()
        };
        assert!(misplaced(&state, &all).is_empty());
        let drain = |node, drains| MetadataCommand::DrainNode { node, drains };
        state.apply(&drain(2, true)).expect("valid");
        assert_eq!(misplaced(&state, &all), [[1, 3, 4]]);
        let others_are_down = usable(&[1, 2, 3]);
        assert!(misplaced(&state, &others_are_down).is_empty(), "no copy is given up");
        state.apply(&drain(2, false)).expect("valid");
        assert!(misplaced(&state, &all).is_empty());
        state.apply(&MetadataCommand::RemoveNode { node: 3 }).expect("valid");
        assert_eq!(misplaced(&state, &all), [[1, 2, 4]]);
        place(&mut state, &record, &[1, 2, 4]);
        assert!(state.removable_nodes().is_empty(), "the topic may still need it");
        settle(&mut state);
        assert!(state.removable_nodes().is_empty(), "it votes about the metadata");
        state.apply(&MetadataCommand::ForgetNode { node: 3 }).expect("valid");
        assert!(!state.is_removed(NodeId::new(3)));
        state.set_members(BTreeSet::from([1, 2, 4]));
        assert_eq!(state.removable_nodes(), [NodeId::new(3)]);
        state.apply(&MetadataCommand::ForgetNode { node: 3 }).expect("valid");
        assert!(
            state.departed_replicas_on(NodeId::new(3)).is_empty(),
            "nobody waits for it"
        );
        let admit = MetadataCommand::admit(3, "node3:4170", 4);
        state.apply(&admit).expect("valid");
        assert_eq!(state.members().map(NodeId::get).collect::<Vec<_>>(), [1, 2, 4, 5]);
        let one = MetadataCommand::SetReplicas {
            name: "orders".into(),
            group: record.group.get(),
            replicas: 1,
        };
        state.apply(&one).expect("valid");
        assert_eq!(misplaced(&state, &all).concat().len(), 1);
        assert_eq!(MetadataState::decode(&state.encode()).as_ref(), Ok(&state));
    }

    #[test]
    fn all_nodes_that_may_have_data_delete_those_of_a_deleted_topic() {
        let (mut state, record) = of_five();
        place(&mut state, &record, &[3, 4, 5]);
        settle(&mut state);
        let delete = MetadataCommand::DeleteTopic {
            name: "orders".into(),
            group: record.group.get(),
            last_seq: 0,
        };
        state.apply(&delete).expect("valid");
        let all = (1..=5).map(NodeId::new).collect();
        assert_eq!(state.tombstones().collect::<Vec<_>>(), [(record.group, all)]);
        assert!(state.departed_replicas_on(NodeId::new(1)).is_empty());
    }
}
