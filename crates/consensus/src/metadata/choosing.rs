//! Topics that should have their replicas on other nodes than now.

use std::collections::{BTreeMap, BTreeSet};

use nsquorum_ids::{GroupId, NodeId};
use nsquorum_protocol::TopicName;

use super::balance::is_worth_moving;
use super::command::MetadataCommand;
use super::state::MetadataState;
use super::topic_record::TopicRecord;

/// A topic whose replicas should be on these nodes.
pub(crate) type BetterPlace = (TopicName, GroupId, BTreeSet<u64>);

impl MetadataState {
    /// The command that puts a topic in the better place that this state has found.
    pub(crate) fn command_for(&self, (name, group, nodes): BetterPlace) -> MetadataCommand {
        tracing::info!(topic = %name, group = group.get(), ?nodes, "the topic is to be on these nodes");
        let present = self.wanted_nodes_of(name.as_str(), group.get());
        MetadataCommand::MoveReplicas {
            name: name.as_str().to_owned(),
            group: group.get(),
            from: &present - &nodes,
            to: &nodes - &present,
            is_by_hand: false,
        }
    }

    /// Topics whose replicas should be on other nodes than now, with these nodes. At most `count` of them begin
    /// to move; moves that are under way may always get another end. `usable` nodes can take new replicas.
    pub(crate) fn misplaced_topics(&self, usable: &BTreeSet<NodeId>, count: usize) -> Vec<BetterPlace> {
        if count == 0 && !self.members().any(|node| self.nodes.is_draining(node)) {
            return Vec::new();
        }
        let is_wanted = |node: &u64| !self.nodes.is_unwanted(*node);
        let possible = self.nodes.nodes_for_replicas();
        let usable: BTreeSet<u64> = usable.iter().map(|node| node.get()).filter(is_wanted).collect();
        let mut replicas = self.replicas_by_node();
        let (mut misplaced, mut begun) = (Vec::new(), 0);
        for (name, record) in self.topics() {
            let begins = self.replicas.moving(record.group).is_none();
            if begins && begun >= count {
                continue;
            }
            if let Some(nodes) = self.better_nodes(&record, (possible, &usable), &replicas) {
                begun += usize::from(begins);
                for node in &nodes {
                    *replicas.entry(*node).or_insert(0) += 1;
                }
                misplaced.push((name, record.group, nodes));
            }
        }
        if misplaced.is_empty() && self.replicas.moving_groups().next().is_none() {
            let swaps = self.crowded_topics(&usable, count, replicas.clone());
            if !swaps.is_empty() {
                return swaps;
            }
            return self.unbalanced_topics((possible, &usable), count, replicas);
        }
        misplaced
    }

    /// Where the topic's replicas should be, if that is not where they are, or are to be already. `possible`: how many
    /// nodes there are for replicas, also those that cannot take any at the moment.
    fn better_nodes(
        &self,
        record: &TopicRecord,
        (possible, usable): (usize, &BTreeSet<u64>),
        replicas: &BTreeMap<u64, usize>,
    ) -> Option<BTreeSet<u64>> {
        let group = record.group.get();
        let first: Vec<u64> = record.replicas.iter().map(|node| node.get()).collect();
        let present = self.replicas.wanted_node_ids(group, &first);
        let placement = self.replicas.placement(group);
        let mut nodes = present.clone();
        nodes.retain(|node| !self.nodes.is_unwanted(*node));
        if placement.is_some_and(|placement| placement.is_moving) && nodes.len() == present.len() {
            return None;
        }
        let was_asked_for = self.replicas.factor(group).is_some();
        let wanted = self.replicas_wanted(group, possible);
        // More than enough are left alone, unless something has to change.
        if nodes.len() == present.len() && (nodes.len() == wanted || nodes.len() > wanted && !was_asked_for) {
            return None;
        }
        let damaged = self.replicas.nodes_with_damage(group);
        while nodes.len() > wanted {
            let load = |node: &u64| replicas.get(node).copied().unwrap_or(0);
            let in_zone = |node: &u64| self.nodes.count_in_zone_of(*node, &nodes);
            let rank = |node: &u64| {
                (
                    damaged.contains(node),
                    !usable.contains(node),
                    in_zone(node),
                    load(node),
                    *node,
                )
            };
            let worst = nodes.iter().copied().max_by_key(rank)?;
            nodes.remove(&worst);
        }
        // A node deletes what it had of the topic before it gets it back.
        let left = placement.iter().flat_map(|placement| &placement.left);
        let left: BTreeSet<u64> = left.map(|replica| self.replicas.node_number(group, *replica)).collect();
        // A damaged replica that is on its way out would come back with its damage.
        let free = &(usable - &left) - &damaged;
        let nodes = self.nodes.choose_nodes(&free, nodes, wanted, replicas);
        let is_safe = !self.gives_up_intact_replica(group, &present, &nodes);
        (nodes.len() == wanted && nodes != present && is_safe).then_some(nodes)
    }

    /// How many replicas the topic should have. `possible` counts nodes that are down as well, so that a topic does not
    /// lose replicas while they are.
    pub(super) fn replicas_wanted(&self, group: u64, possible: usize) -> usize {
        let asked = self.replicas.factor(group);
        self.nodes
            .replicas_possible(possible, asked.unwrap_or_else(|| self.nodes.replication_factor()))
    }

    /// How many replicas the topic should have with the nodes that there are.
    pub(super) fn replica_target(&self, group: u64) -> usize {
        self.replicas_wanted(group, self.nodes.nodes_for_replicas())
    }

    /// Topics of which one replica should be in another zone. `replicas`: how many each node has.
    fn crowded_topics(
        &self,
        usable: &BTreeSet<u64>,
        count: usize,
        mut replicas: BTreeMap<u64, usize>,
    ) -> Vec<BetterPlace> {
        let mut moves = Vec::new();
        if !self.nodes.may_swap_for_zones(|node| usable.contains(&node.get())) {
            return moves;
        }
        for (name, record) in self.topics() {
            if moves.len() >= count {
                break;
            }
            let group = record.group.get();
            let first: Vec<u64> = record.replicas.iter().map(|node| node.get()).collect();
            let present = self.replicas.wanted_node_ids(group, &first);
            let is_intact = present.is_subset(usable) && self.replicas.nodes_with_damage(group).is_empty();
            if !is_intact || self.replicas.was_moved_by_hand(group) {
                continue;
            }
            // A node deletes what it had of the topic before it gets it back.
            let free = usable - &self.replicas.holders(group, &first);
            if let Some(swap) = self
                .nodes
                .zone_swap(&present, &free, |node| replicas.get(&node).copied().unwrap_or(0))
            {
                *replicas.entry(swap.from).or_insert(1) -= 1;
                *replicas.entry(swap.to).or_insert(0) += 1;
                moves.push((name, record.group, swap.applied_to(&present)));
            }
        }
        moves
    }

    /// Topics of which one replica should be on a node with fewer: each moves from the node with the most to the one
    /// with the fewest. Used when nothing else is to be moved. `replicas`: how many each node has.
    fn unbalanced_topics(
        &self,
        (possible, usable): (usize, &BTreeSet<u64>),
        count: usize,
        mut replicas: BTreeMap<u64, usize>,
    ) -> Vec<BetterPlace> {
        let mut moves = Vec::new();
        for (name, record) in self.topics() {
            let load = |node: &u64| (replicas.get(node).copied().unwrap_or(0), *node);
            let emptiest = usable.iter().copied().min_by_key(load);
            let Some(to) = emptiest.filter(|_| moves.len() < count) else {
                break;
            };
            let group = record.group.get();
            let first: Vec<u64> = record.replicas.iter().map(|node| node.get()).collect();
            let present = self.replicas.wanted_node_ids(group, &first);
            // An only replica is not put at more risk by a move. It gets company when there are nodes for that.
            let lacks_some = present.len() < self.replicas_wanted(group, possible) || present.len() == 1;

            // A move would give up a living replica and keep one that may be dead.
            let has_unusable_node = !present.is_subset(usable);
            if lacks_some || self.replicas.was_moved_by_hand(group) || has_unusable_node {
                continue;
            }
            let Some(from) = present.iter().copied().max_by_key(load) else {
                continue;
            };
            let mut nodes = present.clone();
            nodes.remove(&from);
            // It deletes what it had of the topic first.
            let is_free =
                nodes.insert(to) && !present.contains(&to) && !self.replicas.holders(group, &first).contains(&to);
            let stays_spread = self.nodes.most_in_one_zone(&nodes) <= self.nodes.most_in_one_zone(&present);
            if is_free && is_worth_moving(load(&from).0, load(&to).0) && stays_spread {
                *replicas.entry(from).or_insert(1) -= 1;
                *replicas.entry(to).or_insert(0) += 1;
                moves.push((name, record.group, nodes));
            }
        }
        moves
    }

    /// The topics that are on their way off the node, with the nodes that they are on if that is called off.
    pub(crate) fn moves_away_from(&self, node: NodeId) -> Vec<BetterPlace> {
        let called_off = |(name, record): (TopicName, TopicRecord)| {
            let group = record.group.get();
            let placement = self.replicas.placement(group).filter(|placement| placement.is_moving)?;
            let leaves = self.replicas.nodes_of(group, &placement.leaving).contains(&node.get());
            if !leaves || self.replicas.is_damaged_on(record.group, node) {
                return None;
            }
            let mut replicas = placement.wanted.clone();
            if replicas.len() >= self.replica_target(group) {
                // The newest replica was to take the place of the node's.
                replicas.pop_last();
            }
            let mut nodes = self.replicas.nodes_of(group, &replicas);
            nodes.insert(node.get());
            Some((name, record.group, nodes))
        };
        self.topics().filter_map(called_off).collect()
    }

    /// Nodes that are being removed because another one took their address, and that have it back: they answer, and the
    /// node to which their topics are moving there is silent. It was a start without the volume.
    pub(crate) fn returned_nodes(&self, answers: impl Fn(NodeId) -> bool, displaced: &[NodeId]) -> Vec<NodeId> {
        let takes_over = |old: NodeId, new: NodeId| {
            let mut placements = self.replicas.placements();
            self.nodes.address_of(old) == self.nodes.address_of(new)
                && placements.any(|(group, placement)| {
                    self.replicas.nodes_of(*group, &placement.leaving).contains(&old.get())
                        && self.replicas.nodes_of(*group, &placement.wanted).contains(&new.get())
                })
        };
        let leaving = self
            .members()
            .filter(|node| self.nodes.is_leaving(*node) && answers(*node));
        leaving
            .filter(|old| displaced.iter().any(|new| takes_over(*old, *new)))
            .collect()
    }

    /// How many topics are not on as many nodes as they should be.
    pub(crate) fn incomplete_topics(&self) -> usize {
        let possible = self.nodes.nodes_for_replicas();
        let is_incomplete = |record: &TopicRecord| {
            let wanted = self.replicas_wanted(record.group.get(), possible);
            self.replicas.moving(record.group).is_some() || self.replicas.wanted_nodes(record).len() < wanted
        };
        self.topics().filter(|(_, record)| is_incomplete(record)).count()
    }
}

#[cfg(test)]
mod tests {
    use super::super::Moving;
    use super::*;

    fn admit(state: &mut MetadataState, node: u64) {
        let command = MetadataCommand::admit(node, format!("node{node}:4170"), 4);
        state.apply(&command).expect("valid");
    }

    /// Moves until nothing is to be moved. Returns how many moves that took.
    fn settle(state: &mut MetadataState, nodes: u64) -> usize {
        let usable = (1..=nodes).map(NodeId::new).collect();
        let mut moves = 0;
        loop {
            let places = state.misplaced_topics(&usable, 8);
            if places.is_empty() {
                return moves;
            }
            moves += places.len();
            assert!(moves < 1_000, "it never ends");
            for (name, group, nodes) in places {
                let (name, group) = (name.to_string(), group.get());
                state
                    .apply(&MetadataCommand::PlaceTopic {
                        name,
                        group,
                        nodes,
                        is_by_hand: false,
                    })
                    .expect("valid");
            }
            end_moves(state, nodes);
        }
    }

    /// All replicas get to where they are on their way.
    fn end_moves(state: &mut MetadataState, nodes: u64) {
        let moving: Vec<Moving> = state.replicas.moving_groups().collect();
        for Moving { group, version, .. } in moving {
            let group = group.get();
            state
                .apply(&MetadataCommand::SettleTopic { group, version })
                .expect("valid");
        }
        for node in 1..=nodes {
            for (group, replica) in state.replicas.departed_replicas_on(NodeId::new(node)) {
                let (group, replica) = (group.get(), replica.get());
                state
                    .apply(&MetadataCommand::ForgetReplica { group, replica })
                    .expect("valid");
            }
        }
    }

    fn create(state: &mut MetadataState, topics: u64) {
        for topic in 0..topics {
            let create = MetadataCommand::CreateTopic {
                name: format!("topic{topic}"),
                at: Some(2),
                avoid: BTreeSet::new(),
            };
            state.apply(&create).expect("valid");
        }
    }

    #[test]
    fn topics_stay_with_the_first_node_until_there_are_three() {
        let mut state = MetadataState::default();
        state.set_members(BTreeSet::from([1]));
        (1..=2).for_each(|node| admit(&mut state, node));
        create(&mut state, 9);
        assert_eq!((state.topic_count_on(NodeId::new(1)), settle(&mut state, 2)), (9, 0));
        assert_eq!((state.nodes.usual_replicas(), state.incomplete_topics()), (1, 0));
        admit(&mut state, 3);
        assert_eq!((state.nodes.usual_replicas(), state.incomplete_topics()), (3, 9));
        assert_eq!((settle(&mut state, 3), state.incomplete_topics()), (9, 0));
    }

    #[test]
    fn a_topic_that_was_moved_by_hand_stays_there() {
        let mut state = MetadataState::default();
        state.set_members(BTreeSet::from([1, 2, 3]));
        (1..=3).for_each(|node| admit(&mut state, node));
        create(&mut state, 1);
        (4..=6).for_each(|node| admit(&mut state, node));
        let (name, record) = state.topics().next().expect("created");
        let nodes = BTreeSet::from([4, 5, 6]);
        let by_hand = MetadataCommand::PlaceTopic {
            name: name.to_string(),
            group: record.group.get(),
            nodes: nodes.clone(),
            is_by_hand: true,
        };
        state.apply(&by_hand).expect("valid");
        end_moves(&mut state, 6);
        for topic in 0..6 {
            let create = MetadataCommand::CreateTopic {
                name: format!("other{topic}"),
                at: Some(4),
                avoid: BTreeSet::from([1, 2, 3]),
            };
            state.apply(&create).expect("valid");
        }
        assert!(settle(&mut state, 6) > 0, "the others spread");
        let there = state.replicas.wanted_nodes(&record).into_iter().map(NodeId::get);
        assert_eq!(there.collect::<BTreeSet<u64>>(), nodes);
    }

    #[test]
    fn five_hundred_topics_spread_over_new_nodes_and_stay_then() {
        let mut state = MetadataState::default();
        state.set_members(BTreeSet::from([1, 2, 3]));
        (1..=3).for_each(|node| admit(&mut state, node));
        create(&mut state, 500);
        assert_eq!(settle(&mut state, 3), 0);
        admit(&mut state, 4);
        admit(&mut state, 5);
        let moves = settle(&mut state, 5);
        assert!((500..=700).contains(&moves), "{moves} moves");
        let replicas = state.replicas_by_node();
        assert!(
            replicas.values().all(|count| (270..=335).contains(count)),
            "{replicas:?}"
        );
        assert_eq!(settle(&mut state, 5), 0, "nothing moves any more");
        let drain = MetadataCommand::DrainNode { node: 2, drains: true };
        state.apply(&drain).expect("valid");
        settle(&mut state, 5);
        assert_eq!(state.topic_count_on(NodeId::new(2)), 0);
        assert_eq!(settle(&mut state, 5), 0);
    }

    /// Three nodes that vote with so many topics, and further nodes without any.
    fn with_topics(topics: usize, nodes: u64) -> MetadataState {
        let mut state = MetadataState::default();
        state.set_members(BTreeSet::from([1, 2, 3]));
        for number in 0..topics {
            let (name, avoid) = (format!("t{number}"), BTreeSet::new());
            state
                .apply(&MetadataCommand::CreateTopic { name, at: None, avoid })
                .expect("valid");
        }
        (1..=nodes).for_each(|node| admit(&mut state, node));
        state
    }

    fn ids(nodes: &[u64]) -> BTreeSet<NodeId> {
        nodes.iter().copied().map(NodeId::new).collect()
    }

    fn drain(state: &mut MetadataState, node: u64, drains: bool) {
        state
            .apply(&MetadataCommand::DrainNode { node, drains })
            .expect("valid");
    }

    fn begin_moves(state: &mut MetadataState, usable: &[u64]) {
        for (name, group, nodes) in state.misplaced_topics(&ids(usable), 8) {
            state.place(name.as_str(), group.get(), &nodes, false);
        }
    }

    #[test]
    fn a_spare_node_takes_no_living_replica_of_a_topic_that_has_a_dead_one() {
        let state = with_topics(12, 4);
        assert!(!state.misplaced_topics(&ids(&[1, 2, 3, 4]), 8).is_empty());
        assert_eq!(state.misplaced_topics(&ids(&[1, 2, 4]), 8), []);
    }

    #[test]
    fn moves_to_a_drained_node_are_called_off_without_room_for_further_moves() {
        let mut state = with_topics(12, 4);
        begin_moves(&mut state, &[1, 2, 3, 4]);
        let moving = state.replicas.moving_groups().count();
        drain(&mut state, 4, true);
        let places = state.misplaced_topics(&ids(&[1, 2, 3, 4]), 0).into_iter();
        assert_eq!(
            places.map(|(_, _, nodes)| nodes).collect::<Vec<_>>(),
            vec![BTreeSet::from([1, 2, 3]); moving]
        );
        assert_eq!(moving, 8);
    }

    #[test]
    fn a_drain_that_is_taken_back_leaves_topics_where_they_were() {
        for nodes in [3, 4] {
            let mut state = with_topics(1, nodes);
            // A topic that was once moved by hand keeps that mark.
            let (name, record) = state.topics().next().expect("created");
            state.place(name.as_str(), record.group.get(), &BTreeSet::from([1, 2]), true);
            state.place(name.as_str(), record.group.get(), &BTreeSet::from([1, 2, 3]), true);
            drain(&mut state, 1, true);
            begin_moves(&mut state, &[1, 2, 3, 4][..nodes as usize]);
            drain(&mut state, 1, false);
            let back = state.moves_away_from(NodeId::new(1)).into_iter();
            assert_eq!(
                back.map(|(_, _, nodes)| nodes).collect::<Vec<_>>(),
                [BTreeSet::from([1, 2, 3])]
            );
            assert_eq!(state.moves_away_from(NodeId::new(2)), []);
        }
    }

    #[test]
    fn a_node_that_returns_to_its_address_is_told_from_one_that_an_operator_removes() {
        let (old, new) = (NodeId::new(3), NodeId::new(4));
        let mut state = with_topics(1, 3);
        state
            .apply(&MetadataCommand::admit(4, "node3:4170".to_owned(), 4))
            .expect("valid");
        let mut removed_by_hand = state.clone();
        removed_by_hand
            .apply(&MetadataCommand::RemoveNode { node: 4 })
            .expect("valid");
        assert_eq!(removed_by_hand.returned_nodes(|node| node != old, &[old]), []);

        state.apply(&MetadataCommand::RemoveNode { node: 3 }).expect("valid");
        begin_moves(&mut state, &[1, 2, 4]);
        assert_eq!(state.returned_nodes(|node| node != new, &[new]), [old]);
    }

    #[test]
    fn a_damaged_replica_that_is_leaving_is_not_wanted_again() {
        let mut state = with_topics(1, 4);
        let (name, record) = state.topics().next().expect("created");
        state.replace_damaged(name.as_str(), record.group.get(), 2);
        state.apply(&MetadataCommand::RemoveNode { node: 1 }).expect("valid");
        assert_eq!(state.misplaced_topics(&ids(&[2, 3, 4]), 8), []);
    }

    /// Adds a node of the present release.
    fn admit_in_zone(state: &mut MetadataState, node: u64, zone: char) {
        let admit = MetadataCommand::admit(
            node,
            format!("node{node}:4170"),
            nsquorum_ids::FeatureLevel::CURRENT.get(),
        );
        state.apply(&admit).unwrap();
        let description = crate::NodeDescription {
            topology_zone: zone.to_string(),
            ..crate::NodeDescription::default()
        };
        state
            .apply(&MetadataCommand::AnnounceNode { node, description })
            .unwrap();
    }

    /// One node for each letter, in the zone of that name.
    fn in_zones(zones: &str) -> MetadataState {
        let mut state = MetadataState::default();
        state.set_members(BTreeSet::from([1]));
        for (node, zone) in (1..).zip(zones.chars()) {
            admit_in_zone(&mut state, node, zone);
        }
        state
    }

    fn crowded(state: &MetadataState) -> Vec<String> {
        let mut names = Vec::new();
        for (name, record) in state.topics() {
            if state
                .nodes
                .most_in_one_zone(&state.wanted_nodes_of(name.as_str(), record.group.get()))
                > 1
            {
                names.push(name.to_string());
            }
        }
        names
    }

    #[test]
    fn replicas_move_into_a_zone_that_returns_unless_placed_by_hand() {
        let mut state = in_zones("xyxy");
        create(&mut state, 10);
        let (name, record) = state.topics().next().unwrap();
        let by_hand = MetadataCommand::PlaceTopic {
            name: name.to_string(),
            group: record.group.get(),
            nodes: BTreeSet::from([1, 3, 4]),
            is_by_hand: true,
        };
        state.apply(&by_hand).unwrap();
        end_moves(&mut state, 4);
        admit_in_zone(&mut state, 5, 'z');
        assert!(
            !state.nodes.may_swap_for_zones(|node| node.get() != 4),
            "a node is away"
        );
        settle(&mut state, 5);
        assert_eq!(crowded(&state), [name.to_string()]);
    }

    #[test]
    fn a_topic_that_shrinks_keeps_its_zones_and_needs_no_further_move() {
        let mut state = in_zones("xyxyz");
        create(&mut state, 1);
        for replicas in [5, 3] {
            let set = MetadataCommand::SetReplicas {
                name: "topic0".to_owned(),
                group: 1,
                replicas,
            };
            state.apply(&set).unwrap();
            assert_eq!(settle(&mut state, 5), 1);
        }
        assert!(crowded(&state).is_empty());
    }

    #[test]
    fn topics_that_are_made_through_one_node_begin_where_they_can_stay() {
        for zones in ["xxxxx", "xxxxxxxxx", "xyzxyzxyz"] {
            for topics in [2, 7, 90] {
                let mut state = in_zones(zones);
                create(&mut state, topics);
                assert!(state.topics().next().unwrap().1.replicas.contains(&NodeId::new(2)));
                assert_eq!(settle(&mut state, zones.len() as u64), 0, "{topics} topics in {zones}");
            }
        }
    }

    #[test]
    fn swapping_and_balancing_end_in_any_zones() {
        for layout in 0..3_u32.pow(6) {
            let zone = |node: u32| ['x', 'y', 'z'][(layout / 3_u32.pow(node - 1) % 3) as usize];
            let mut state = in_zones(&(1..=3).map(zone).collect::<String>());
            create(&mut state, 7);
            for node in 4..=6 {
                admit_in_zone(&mut state, node.into(), zone(node));
            }
            settle(&mut state, 6);
            let zones: BTreeSet<char> = (1..=6).map(zone).collect();
            assert_eq!(crowded(&state).is_empty(), zones.len() == 3, "layout {layout}");
        }
    }

    #[test]
    fn copies_are_missed_only_in_a_cluster_that_had_the_nodes() {
        let mut state = in_zones("x");
        create(&mut state, 1);
        assert_eq!(state.few_copies(true), []);
        for node in [2, 3] {
            admit_in_zone(&mut state, node, 'x');
        }
        assert_eq!(state.few_copies(true), [], "the copies are on their way");
        settle(&mut state, 3);
        for node in [3, 2] {
            state.apply(&MetadataCommand::RemoveNode { node }).unwrap();
            settle(&mut state, 3);
            state.apply(&MetadataCommand::ForgetNode { node }).unwrap();
        }
        let restarted = MetadataState::decode(&state.encode()).unwrap();
        let missed = crate::FewCopies {
            topic: "topic0".parse().unwrap(),
            copies: 1,
            configured: 3,
            is_chosen: false,
            awaits_nodes: false,
        };
        assert_eq!(restarted.members().count(), 1);
        assert_eq!(restarted.few_copies(true), [missed]);
    }
}
