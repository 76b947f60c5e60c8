//! Replicas whose data are damaged. Each leaves its group and deletes what it has, and then the topic gets another one.
//!
//! One at a time, and only as long as most of the replicas that the topic should have are left, intact. Otherwise the
//! damaged one may have something that no other has.

use std::collections::BTreeSet;

use nsquorum_ids::{GroupId, NodeId};

use super::command::MetadataCommand;
use super::state::MetadataState;
use crate::replicas::faults::Integrity;

/// Commands of one report. The rest follows with the next one.
const NEWS_MAX: usize = 64;

impl MetadataState {
    /// Removes the damaged replica if enough others are intact. If not, the node asks again later.
    pub(super) fn replace_damaged(&mut self, name: &str, group: u64, replica: u64) {
        if !self.wanted_replicas(name, group).contains(&replica) {
            return;
        }
        self.note_damage(name, group, replica);
        if let Some(nodes) = self.nodes_without(name, group, replica) {
            self.place(name, group, &nodes, false);
        }
    }

    /// Notes that the replica is damaged. If too few others are intact, those that are about to leave stay: they may
    /// have what the others lack.
    pub(super) fn note_damage(&mut self, name: &str, group: u64, replica: u64) {
        if !self.wanted_replicas(name, group).contains(&replica) {
            return;
        }
        self.replicas.add_damage(group, replica);
        if self.replicas.moving(GroupId::new(group)).is_some()
            && let Some(nodes) = self.nodes_before(name, group)
        {
            self.place(name, group, &nodes, false);
        }
    }

    /// Whether a group on the nodes `after` would keep a damaged replica, and have fewer intact ones than `before`.
    /// A node that is being removed may be dead, so its replica counts only if it is the last intact one.
    pub(super) fn gives_up_intact_replica(&self, group: u64, before: &BTreeSet<u64>, after: &BTreeSet<u64>) -> bool {
        let damaged = self.replicas.nodes_with_damage(group);
        let kept = after.difference(&damaged).count();
        let counts = |node: &&u64| kept == 0 || !self.nodes.is_leaving(NodeId::new(**node));
        !after.is_disjoint(&damaged) && kept < before.difference(&damaged).filter(counts).count()
    }

    /// The replicas that the topic should have, if it still is this group.
    fn wanted_replicas(&self, name: &str, group: u64) -> BTreeSet<u64> {
        let Some(first) = self.first_replicas(name, group) else {
            return BTreeSet::new();
        };
        let placement = self.replicas.placement(group);
        placement.map_or(first, |placement| placement.wanted.clone())
    }

    /// Where the topic was kept before a replica was to leave it, if too few of the others are intact.
    fn nodes_before(&self, name: &str, group: u64) -> Option<BTreeSet<u64>> {
        let mut replicas = self.wanted_replicas(name, group);
        if self.are_most_intact(group, &replicas) {
            return None;
        }
        let placement = self.replicas.placement(group)?;
        replicas.extend(&placement.leaving);
        Some(self.replicas.nodes_of(group, &replicas))
    }

    fn are_most_intact(&self, group: u64, replicas: &BTreeSet<u64>) -> bool {
        let is_intact = |replica: &&u64| !self.replicas.is_damaged(group, **replica);
        replicas.iter().filter(is_intact).count() * 2 > self.replica_target(group)
    }

    /// Where the topic is kept while the damaged replica is replaced; `None` if it has to stay for now.
    fn nodes_without(&self, name: &str, group: u64, replica: u64) -> Option<BTreeSet<u64>> {
        if self.replicas.moving(GroupId::new(group)).is_some() {
            return None;
        }
        let mut replicas = self.wanted_replicas(name, group);
        replicas.remove(&replica);
        self.are_most_intact(group, &replicas)
            .then(|| self.replicas.nodes_of(group, &replicas))
    }

    /// What the node should report, given the `integrity` of its replicas. It asks for at most `repairs_max` new
    /// replicas: a disk may damage all topics at once, and each lacks a replica until it has a new one.
    pub(crate) fn news_of_damage(
        &self,
        node: NodeId,
        integrity: impl Fn(GroupId) -> Integrity,
        mut repairs_max: usize,
    ) -> Vec<MetadataCommand> {
        let news = self.topics().filter_map(|(name, record)| {
            let (name, group) = (name.as_str().to_owned(), record.group.get());
            let replica = self.replicas.replica_to_run(&record, node)?.get();
            let is_noted = self.replicas.is_damaged(group, replica);
            let found = integrity(record.group);
            let is_new =
                found == Integrity::Damaged && !is_noted && self.wanted_replicas(&name, group).contains(&replica);
            if is_noted && found == Integrity::Intact {
                Some(MetadataCommand::ForgetDamage { group, replica })
            } else if repairs_max > 0 && (is_new || is_noted && self.nodes_without(&name, group, replica).is_some()) {
                repairs_max -= 1;
                Some(MetadataCommand::ReplaceDamaged { name, group, replica })
            } else {
                is_new.then_some(MetadataCommand::NoteDamage { name, group, replica })
            }
        });
        news.take(NEWS_MAX).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::TopicRecord;
    use super::*;

    /// So many nodes, and a topic on the first three.
    fn cluster(nodes: u64) -> (MetadataState, TopicRecord) {
        let mut state = MetadataState::default();
        state.set_members((1..=nodes.min(3)).collect());
        let apply = |state: &mut MetadataState, command| state.apply(&command).expect("valid");
        let create = MetadataCommand::CreateTopic {
            name: "orders".into(),
            at: None,
            avoid: BTreeSet::new(),
        };
        apply(&mut state, create);
        for node in 1..=nodes {
            let admit = MetadataCommand::admit(node, format!("node{node}:4170"), 6);
            apply(&mut state, admit);
        }
        let (_, record) = state.topics().next().expect("created");
        (state, record)
    }

    /// The node reports what it knows of its replica of the topic. Returns how much it has to say.
    fn report(state: &mut MetadataState, node: u64, integrity: Integrity, repairs_max: usize) -> usize {
        let news = state.news_of_damage(NodeId::new(node), |_| integrity, repairs_max);
        news.iter().for_each(|command| state.apply(command).expect("valid"));
        news.len()
    }

    fn find_damage(state: &mut MetadataState, node: u64) -> usize {
        report(state, node, Integrity::Damaged, 1)
    }

    fn wanted(state: &MetadataState, record: &TopicRecord) -> Vec<u64> {
        state
            .replicas
            .wanted_nodes(record)
            .into_iter()
            .map(NodeId::get)
            .collect()
    }

    /// The group has the replicas that are wanted, and the node has deleted what it had.
    fn leave(state: &mut MetadataState, record: &TopicRecord, node: u64) {
        let (group, version) = (
            record.group.get(),
            state.replicas.moving(record.group).expect("it moves").version,
        );
        let settle = MetadataCommand::SettleTopic { group, version };
        state.apply(&settle).expect("valid");
        for (group, replica) in state.replicas.departed_replicas_on(NodeId::new(node)) {
            let (group, replica) = (group.get(), replica.get());
            let forget = MetadataCommand::ForgetReplica { group, replica };
            state.apply(&forget).expect("valid");
        }
    }

    fn place(state: &mut MetadataState, nodes: u64) {
        let usable = (1..=nodes).map(NodeId::new).collect();
        for (name, group, nodes) in state.misplaced_topics(&usable, 8) {
            let (name, group) = (name.to_string(), group.get());
            let place = MetadataCommand::PlaceTopic {
                name,
                group,
                nodes,
                is_by_hand: false,
            };
            state.apply(&place).expect("valid");
        }
    }

    #[test]
    fn a_damaged_replica_makes_room_for_a_new_one_on_the_same_node() {
        let (mut state, record) = cluster(3);
        let damaged = state.replicas.replica_on(record.group, NodeId::new(2));
        assert_eq!(find_damage(&mut state, 2), 1);
        assert_eq!(wanted(&state, &record), [1, 3]);
        assert_eq!(find_damage(&mut state, 2), 0, "it is on its way out");
        leave(&mut state, &record, 2);
        place(&mut state, 3);
        assert_eq!(wanted(&state, &record), [1, 2, 3]);
        assert_ne!(state.replicas.replica_on(record.group, NodeId::new(2)), damaged);
        assert!(!state.replicas.has_damage());
        assert_eq!(MetadataState::decode(&state.encode()).as_ref(), Ok(&state));
    }

    #[test]
    fn with_a_second_damaged_one_the_first_stays() {
        let (mut state, record) = cluster(3);
        assert_eq!(find_damage(&mut state, 2), 1);
        assert_eq!(wanted(&state, &record), [1, 3]);
        assert_eq!(find_damage(&mut state, 3), 1);
        assert_eq!(wanted(&state, &record), [1, 2, 3], "each may have what the other lacks");
        assert!(state.replicas.departed_replicas_on(NodeId::new(2)).is_empty());
        for node in [2, 3] {
            assert_eq!(find_damage(&mut state, node), 0);
        }
    }

    #[test]
    fn the_second_one_has_to_wait_for_the_first() {
        let (mut state, record) = cluster(3);
        assert_eq!(find_damage(&mut state, 2), 1);
        leave(&mut state, &record, 2);
        place(&mut state, 3);
        assert_eq!(find_damage(&mut state, 3), 1);
        assert_eq!(wanted(&state, &record), [1, 2, 3], "the new one is not complete yet");
        let group = record.group.get();
        let version = state.replicas.moving(record.group).expect("it moves").version;
        let settle = MetadataCommand::SettleTopic { group, version };
        state.apply(&settle).expect("valid");
        assert_eq!(find_damage(&mut state, 3), 1);
        assert_eq!(wanted(&state, &record), [1, 2]);
    }

    #[test]
    fn an_only_copy_stays_however_damaged_it_is() {
        for nodes in [1, 2] {
            let (mut state, record) = cluster(nodes);
            let before = wanted(&state, &record);
            assert_eq!(find_damage(&mut state, 1), 1, "it is noted");
            assert_eq!(wanted(&state, &record), before);
            assert_eq!(find_damage(&mut state, 1), 0, "and not said again");
        }
    }

    /// Three nodes, of which only the third has an intact replica.
    fn with_one_intact() -> (MetadataState, TopicRecord) {
        let (mut state, record) = cluster(3);
        for node in [1, 2] {
            assert_eq!(report(&mut state, node, Integrity::Damaged, 0), 1, "noted");
        }
        assert_eq!(wanted(&state, &record), [1, 2, 3]);
        (state, record)
    }

    #[test]
    fn a_drained_node_keeps_an_intact_replica_until_another_node_can_take_it() {
        let (mut state, record) = with_one_intact();
        let drain = MetadataCommand::DrainNode { node: 3, drains: true };
        state.apply(&drain).expect("valid");
        let usable = (1..=3).map(NodeId::new).collect();
        assert_eq!(state.misplaced_topics(&usable, 8), []);
        state.apply(&MetadataCommand::admit(4, "node4:4170", 6)).expect("valid");
        place(&mut state, 4);
        assert_eq!(wanted(&state, &record), [1, 2, 4]);
    }

    #[test]
    fn damaged_replicas_go_first_when_a_topic_is_to_have_fewer() {
        let (mut state, record) = with_one_intact();
        state.set_replicas("orders", record.group.get(), 1);
        place(&mut state, 3);
        assert_eq!(wanted(&state, &record), [3]);
    }

    #[test]
    fn a_placement_from_before_the_damage_was_known_has_no_effect() {
        let (mut state, record) = with_one_intact();
        state.place("orders", record.group.get(), &BTreeSet::from([1]), false);
        assert_eq!(wanted(&state, &record), [1, 2, 3]);
    }

    #[test]
    fn damage_that_has_gone_does_not_hold_up_a_repair() {
        let (mut state, record) = with_one_intact();
        for node in [1, 2] {
            assert_eq!(report(&mut state, node, Integrity::Intact, 1), 1);
        }
        find_damage(&mut state, 3);
        assert_eq!(wanted(&state, &record), [1, 2]);
    }

    #[test]
    fn a_repair_that_has_waited_goes_on_after_a_restart() {
        let (mut state, record) = with_one_intact();
        assert_eq!(report(&mut state, 2, Integrity::Unknown, 1), 0);
        report(&mut state, 1, Integrity::Intact, 1);
        report(&mut state, 2, Integrity::Unknown, 1);
        assert_eq!(wanted(&state, &record), [1, 3]);
    }

    #[test]
    fn a_node_can_be_removed_unless_it_has_the_last_intact_replica() {
        for (damaged, left) in [(&[1][..], &[1, 2][..]), (&[1, 2], &[1, 2, 3])] {
            let (mut state, record) = cluster(3);
            for node in damaged {
                report(&mut state, *node, Integrity::Damaged, 0);
            }
            state.apply(&MetadataCommand::RemoveNode { node: 3 }).expect("valid");
            place(&mut state, 2);
            assert_eq!(wanted(&state, &record), left);
        }
    }
}
