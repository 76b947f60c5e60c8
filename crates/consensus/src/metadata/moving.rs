//! On which nodes each topic should have its replicas, and which replicas are on their way there.
//!
//! A topic begins with one replica on each of its first nodes. Nothing is written here as long as that is right. When
//! other nodes are wanted, each of them gets a replica with a number of its own. The group's leader changes the
//! membership, says so when that is done, and only then the replicas that have left delete their data.

use std::collections::BTreeSet;

use nsquorum_ids::NodeId;

use super::replicas::Placement;
use super::state::MetadataState;
use super::topic_record::TopicRecord;
use crate::metadata::levels::LEVEL_6;

impl MetadataState {
    /// Where the topic is before it is placed on these nodes; `None` if that is refused.
    pub(super) fn placement_before(&self, name: &str, group: u64, nodes: &BTreeSet<u64>) -> Option<Placement> {
        let first = self.first_replicas(name, group)?;
        let before = self.replicas.placement(group).cloned();
        let before = before.unwrap_or_else(|| Placement {
            topic: name.to_owned(),
            wanted: first,
            ..Placement::default()
        });
        let is_busy = |replica: &u64| nodes.contains(&self.replicas.node_number(group, *replica));
        let are_known = nodes.is_subset(&self.nodes.storage_nodes());
        if nodes.is_empty() || !are_known || before.left.iter().any(is_busy) {
            return None;
        }
        if self.feature_level() >= LEVEL_6
            && self.gives_up_intact_replica(group, &self.replicas.nodes_of(group, &before.wanted), nodes)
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
        let may_take = |node: &u64| !present.contains(node) && !self.nodes.is_unwanted(*node);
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
        self.replicas.wanted_node_ids(group, &first)
    }

    /// Replicas of the topic should be on these nodes and no others. Nothing happens if the topic is another one by
    /// now, if one of the nodes is unknown, if one has not yet deleted the data of a replica that it had before, or if
    /// an intact replica would go while a damaged one stays.
    pub(super) fn place(&mut self, name: &str, group: u64, nodes: &BTreeSet<u64>, is_by_hand: bool) {
        if let Some(before) = self.placement_before(name, group, nodes) {
            self.replicas.place(before, group, nodes, is_by_hand);
        }
    }

    /// The topics whose placement has changed since the count of changes was `since`.
    pub(crate) fn topics_placed_since(&self, since: u64) -> impl Iterator<Item = TopicRecord> + '_ {
        let placements = self.replicas.placements().map(|(_, placement)| placement);
        let changed = placements.filter(move |placement| placement.changed > since);
        changed.filter_map(|placement| self.record_of(&placement.topic))
    }

    /// Whether all topics have their wanted replicas, and no node is to leave.
    pub fn is_settled(&self) -> bool {
        self.replicas.moving_groups().next().is_none() && !self.members().any(|node| self.nodes.is_leaving(node))
    }

    /// The topic should have so many replicas.
    pub(super) fn set_replicas(&mut self, name: &str, group: u64, replicas: u8) {
        if self.first_replicas(name, group).is_some() {
            self.replicas.set_factor(group, replicas);
        }
    }

    /// How many topics have a replica on the node, or are to have one, or still move it away.
    pub fn topic_count_on(&self, node: NodeId) -> usize {
        let topics = self.topics();
        let here = topics.filter(|(_, record)| self.replicas.replica_to_run(record, node).is_some());
        here.count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::MetadataCommand;
    use crate::metadata::replicas::{FIRST_REPLICA, Moving};
    use crate::replicas::replica_id::ReplicaId;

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
        let moving: Vec<_> = state.replicas.moving_groups().collect();
        for Moving { group, version, .. } in moving {
            let group = group.get();
            let command = MetadataCommand::SettleTopic { group, version };
            state.apply(&command).expect("valid");
        }
    }

    fn running(state: &MetadataState, record: &TopicRecord) -> Vec<u64> {
        let runs = |node: &u64| state.replicas.replica_to_run(record, NodeId::new(*node)).is_some();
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
        state
            .replicas
            .wanted_nodes(record)
            .iter()
            .map(|node| node.get())
            .collect()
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
            (running(&state, &record), state.replicas.moving_groups().count()),
            (vec![1, 2, 3], 0)
        );
        place(&mut state, &record, &[2, 3, 4]);
        assert_eq!(running(&state, &record), [1, 2, 3, 4]);
        assert_eq!(state.replicas.wanted_nodes(&record), [2, 3, 4].map(NodeId::new));
        let new = state
            .replicas
            .replica_to_run(&record, NodeId::new(4))
            .expect("it should run");
        assert_eq!(
            (new.get(), state.replicas.node_of(record.group, new)),
            (FIRST_REPLICA, NodeId::new(4))
        );
        assert!(state.replicas.departed_replicas_on(NodeId::new(1)).is_empty());
        settle(&mut state);
        assert_eq!(running(&state, &record), [2, 3, 4]);
        assert_eq!(
            state.replicas.departed_replicas_on(NodeId::new(1)),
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
        assert_eq!(state.replicas.moving_groups().count(), 0, "its data are still there");
        let forget = MetadataCommand::ForgetReplica {
            group: record.group.get(),
            replica: 1,
        };
        state.apply(&forget).expect("valid");
        place(&mut state, &record, &[1, 2, 3]);
        let again = state
            .replicas
            .replica_to_run(&record, NodeId::new(1))
            .expect("it should run");
        assert_eq!(again.get(), FIRST_REPLICA + 1);
    }

    #[test]
    fn a_change_of_mind_keeps_the_replicas_that_have_not_left() {
        let (mut state, record) = of_five();
        place(&mut state, &record, &[3, 4, 5]);
        place(&mut state, &record, &[1, 2, 3]);
        let moving = state.replicas.moving(record.group).expect("nobody has settled it");
        assert_eq!(moving.replicas, [1, 2, 3].map(ReplicaId::new).into());
        settle(&mut state);
        assert_eq!(running(&state, &record), [1, 2, 3]);
        assert_eq!(
            state.replicas.departed_replicas_on(NodeId::new(4)).len(),
            1,
            "it may have begun to copy"
        );
    }

    #[test]
    fn nobody_settles_what_is_not_wanted_any_more_and_unknown_nodes_get_nothing() {
        let (mut state, record) = of_five();
        place(&mut state, &record, &[1, 2, 9]);
        place(&mut state, &record, &[]);
        assert_eq!(state.replicas.moving_groups().count(), 0);
        place(&mut state, &record, &[2, 3, 4]);
        let before = state.replicas.moving(record.group).expect("it moves");
        place(&mut state, &record, &[1, 2, 3]);
        place(&mut state, &record, &[2, 3, 4]);
        state.replicas.settle(record.group.get(), before.version);
        let moving = state
            .replicas
            .moving(record.group)
            .expect("that was said of an earlier wish");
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
        assert!(!state.nodes.is_removed(NodeId::new(3)));
        state.set_members(BTreeSet::from([1, 2, 4]));
        assert_eq!(state.removable_nodes(), [NodeId::new(3)]);
        state.apply(&MetadataCommand::ForgetNode { node: 3 }).expect("valid");
        assert!(
            state.replicas.departed_replicas_on(NodeId::new(3)).is_empty(),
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
        assert_eq!(state.groups.tombstones().collect::<Vec<_>>(), [(record.group, all)]);
        assert!(state.replicas.departed_replicas_on(NodeId::new(1)).is_empty());
    }
}
