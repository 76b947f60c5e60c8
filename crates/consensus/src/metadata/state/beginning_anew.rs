//! What the metadata becomes when one node goes on alone with what is left of a cluster.

use std::collections::{BTreeMap, BTreeSet};

use nsquorum_ids::{ClusterId, GroupId};
use nsquorum_protocol::TopicName;
use nsquorum_topic::Seq;

use super::MetadataState;
use crate::metadata::command::Remains;
use crate::metadata::levels::LEVEL_16;

impl MetadataState {
    /// The highest id that is known to be used. `next_seqs` has the next message's number of each topic's group.
    pub fn highest_id(&self, next_seqs: &BTreeMap<GroupId, Seq>) -> u64 {
        let topics = self.topics.iter().filter_map(|(name, topic)| {
            let next = next_seqs.get(&GroupId::new(topic.group))?;
            Some(self.ids.ids_of(name).of(*next))
        });
        topics.chain(self.ids.retired()).fold(self.ids.floor(), u64::max)
    }

    /// The first id of the cluster that has the id `present` now. A drill is a lineage of its own.
    pub fn lineage(&self, present: ClusterId) -> ClusterId {
        if present.is_drill() {
            return present;
        }
        self.lineage.unwrap_or(present)
    }

    /// The epoch of the topic, or the one that it would be created with.
    pub fn epoch_of(&self, name: &TopicName) -> u64 {
        match self.topics.get(name.as_str()) {
            Some(topic) => self.ids.message_ids(name).epoch(Seq::new(topic.seq_base)),
            None => self.ids.next_seq_base(name.as_str()).saturating_add(1),
        }
    }

    /// Whether the cluster was restored or recovered from one with several nodes, which may still run.
    pub const fn had_peers(&self) -> bool {
        self.had_peers
    }

    /// Whether the topic has got a message since the cluster began anew. `message_count` counts all it ever had.
    pub fn has_new_messages(&self, name: &TopicName, message_count: u64) -> bool {
        let Some(topic) = self.topics.get(name.as_str()) else {
            return false;
        };
        let last_id = self
            .ids
            .ids_of(name.as_str())
            .of(Seq::new(topic.seq_base.saturating_add(message_count)));
        message_count > 0 && (last_id > self.ids.floor() || last_id >= self.epoch_of(name))
    }

    /// The topics of which a restore or recovery had nothing, until an operator dismisses that.
    pub const fn lost_topics(&self) -> &BTreeSet<String> {
        &self.lost_topics
    }

    fn note_lost_topics(&mut self, remains: &Remains) {
        for (name, topic) in &self.topics {
            let is_ephemeral = TopicName::try_from(name.as_str()).is_ok_and(|name| name.is_ephemeral());
            if !is_ephemeral && !remains.next_seqs.contains_key(&topic.group) {
                self.lost_topics.insert(name.clone());
            }
        }
    }

    pub(super) fn take_over(&mut self, remains: &Remains) {
        if self.feature_level() >= LEVEL_16 {
            self.note_lost_topics(remains);
        }
        if let Some(cluster) = remains.cluster {
            self.lineage.get_or_insert(cluster);
            self.had_peers |= self.nodes.storage_nodes().len() > 1;
        }
        if let Some(terms) = &remains.resend_after_terms {
            self.ids.add_cluster_gaps(remains, terms, &self.topics);
        }
        self.topics.retain(|_, topic| !remains.left_out.contains(&topic.group));
        self.groups.skip_through(remains.groups_used);
        self.begin_anew(remains.node, remains.ids_used, &remains.next_seqs);
    }

    /// Every replica is the node's, and messages get ids above `ids_used` from now on.
    pub(super) fn begin_anew(&mut self, node: u64, ids_used: u64, next_seqs: &BTreeMap<u64, u64>) {
        self.version = Self::VERSION_WITH_ID_STEPS;
        self.nodes.begin_anew(node);
        self.raise_feature_level();
        self.hidden.clear();
        self.pins.begin_anew();
        self.replicas.begin_anew();
        self.groups.begin_anew(node);
        self.ids.begin_anew(ids_used, next_seqs, &mut self.topics);
        for topic in self.topics.values_mut() {
            topic.replicas = vec![node];
            topic.first_leader = node;
            // What is left of its log may end before that term, and no process that the log names runs any more.
            topic.restored_in = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use nsquorum_ids::{ClusterId, Mark, NodeId};

    use super::*;
    use crate::metadata::MetadataCommand;

    fn name(text: &str) -> TopicName {
        TopicName::try_from(text).expect("valid")
    }

    fn apply(state: &mut MetadataState, command: MetadataCommand) {
        state.apply(&command).expect("valid");
    }

    fn create(state: &mut MetadataState, topic: &str) -> u64 {
        let create = MetadataCommand::CreateTopic {
            name: topic.to_owned(),
            at: None,
            avoid: BTreeSet::new(),
        };
        apply(state, create);
        state.topic(&name(topic)).expect("created").group.get()
    }

    /// Three nodes; of "lost" no log is left.
    fn after_a_loss() -> (MetadataState, u64) {
        after_a_loss_at(1)
    }

    fn after_a_loss_at(level: u16) -> (MetadataState, u64) {
        let mut state = MetadataState::default();
        state.set_members(BTreeSet::from([1, 2, 3]));
        for node in 1..=3 {
            apply(&mut state, MetadataCommand::AnnounceLevel { node, level });
        }
        let (group, deleted) = (create(&mut state, "orders"), create(&mut state, "deleted"));
        create(&mut state, "lost");
        let given_up = create(&mut state, "given-up");
        let last_seq = 9;
        let delete = MetadataCommand::DeleteTopic {
            name: "deleted".into(),
            group: deleted,
            last_seq,
        };
        apply(&mut state, delete);
        let begin = MetadataCommand::BeginAnew(Remains {
            node: 2,
            ids_used: 1_000,
            next_seqs: BTreeMap::from([(group, 42)]),
            left_out: BTreeSet::from([given_up]),
            groups_used: 70,
            cluster: Some(ClusterId::new([1; 16])),
            resend_after_terms: Some(BTreeMap::from([(group, 3)])),
        });
        apply(&mut state, begin.clone());
        let once = state.clone();
        apply(&mut state, begin);
        assert_eq!(state, once, "twice is once");
        (state, group)
    }

    #[test]
    fn lost_topics_are_remembered_until_they_are_dismissed() {
        let (mut state, _) = after_a_loss_at(16);
        assert_eq!(Vec::from_iter(state.lost_topics()), ["given-up", "lost"]);
        assert_eq!(MetadataState::decode(&state.encode()).as_ref(), Ok(&state));
        apply(&mut state, MetadataCommand::DismissLoss { name: "lost".into() });
        assert_eq!(Vec::from_iter(state.lost_topics()), ["given-up"]);
        let (held, _) = after_a_loss_at(15);
        assert!(held.lost_topics().is_empty(), "the release before stores the same");
    }

    #[test]
    fn a_node_that_is_left_of_several_misses_copies_until_enough_have_joined() {
        let (mut state, group) = after_a_loss_at(16);
        let orders = |state: &MetadataState, names_others| {
            let mut few = state.few_copies(names_others).into_iter();
            few.find(|few| few.topic == name("orders"))
                .map(|few| (few.copies, few.configured, few.awaits_nodes))
        };
        assert_eq!(orders(&state, true), Some((1, 3, true)));
        assert_eq!(orders(&state, false), Some((1, 3, false)));
        for node in [2, 4] {
            apply(&mut state, MetadataCommand::admit(node, format!("node{node}:4170"), 16));
        }
        assert_eq!(orders(&state, false), Some((1, 3, true)), "two nodes keep one replica");
        assert!(state.wants_copies(GroupId::new(group), false));
        apply(&mut state, MetadataCommand::admit(5, "node5:4170".to_owned(), 16));
        assert_eq!(orders(&state, true), None);
        apply(&mut state, MetadataCommand::DrainNode { node: 4, drains: true });
        assert!(state.wants_copies(GroupId::new(group), false), "two nodes are left");
    }

    #[test]
    fn topics_want_copies_until_somebody_chooses_one_replica() {
        let (mut state, group) = after_a_loss_at(17);
        let orders = GroupId::new(group);
        apply(&mut state, MetadataCommand::admit(2, "node2:4170".to_owned(), 17));
        assert!(state.wants_copies(orders, true));
        assert!(!state.wants_copies(orders, false));

        let mut single = state.clone();
        single.set_replicas("orders", group, 1);
        assert!(!single.wants_copies(orders, true));

        apply(&mut state, MetadataCommand::admit(4, "node4:4170".to_owned(), 17));
        assert!(state.wants_copies(orders, false));
        apply(&mut state, MetadataCommand::DrainNode { node: 4, drains: true });
        assert!(state.wants_copies(orders, false), "it may never have got a replica");
        state.set_replicas("orders", group, 1);
        assert!(!state.wants_copies(orders, true));
    }

    #[test]
    fn everything_belongs_to_the_node_that_is_left() {
        let (mut state, _) = after_a_loss();
        let alone = [NodeId::new(2)];
        assert_eq!(state.members().collect::<Vec<_>>(), alone);
        for (name, topic) in state.topics() {
            assert_eq!(
                (&topic.replicas[..], topic.first_leader),
                (&alone[..], alone[0]),
                "{name}"
            );
        }
        let waits_for: Vec<_> = state.groups.tombstones().flat_map(|(_, nodes)| nodes).collect();
        assert_eq!(waits_for, alone, "nobody waits for nodes that are gone");
        assert_eq!(MetadataState::decode(&state.encode()).as_ref(), Ok(&state));
        assert_eq!(create(&mut state, "new"), 71, "no group gets the data of another");
    }

    #[test]
    fn no_message_gets_an_id_that_a_lost_one_may_have_had() {
        let (mut state, group) = after_a_loss();
        let ids = state.ids.message_ids(&name("orders"));
        assert_eq!((ids.of(Seq::new(41)), ids.of(Seq::new(42))), (41, 1_001));
        assert_eq!(state.topic(&name("given-up")), None);
        for topic in ["lost", "deleted", "given-up", "never-seen"] {
            create(&mut state, topic);
            let record = state.topic(&name(topic)).expect("created");
            assert_eq!(record.seq_base, Seq::new(1_000), "{topic}");
            assert_eq!(
                state.ids.message_ids(&name(topic)).of(Seq::new(1_001)),
                1_001,
                "{topic}"
            );
        }
        assert_eq!(
            state.highest_id(&BTreeMap::from([(GroupId::new(group), Seq::new(50))])),
            1_009
        );
        let delete = MetadataCommand::DeleteTopic {
            name: "orders".into(),
            group,
            last_seq: 43,
        };
        apply(&mut state, delete);
        create(&mut state, "orders");
        let again = state.topic(&name("orders")).expect("created");
        assert_eq!(
            again.seq_base,
            Seq::new(1_002),
            "behind the last id, not the last number"
        );
        assert_eq!(state.ids.message_ids(&name("orders")).of(Seq::new(1_003)), 1_003);
    }

    fn is_lost(state: &MetadataState, topic: &str, next_id: u64) -> bool {
        let mark = Mark {
            epoch: 1,
            term: 3,
            next_id,
        };
        state.ids.gaps_of(&name(topic)).iter().any(|gap| gap.contains(mark))
    }

    #[test]
    fn the_gap_of_each_name_begins_where_the_name_would_have_gone_on() {
        let (state, _) = after_a_loss();
        for (topic, next_id) in [
            ("orders", 42),
            ("deleted", 10),
            ("lost", 1),
            ("given-up", 1),
            ("never-seen", 1),
        ] {
            let lost = [next_id, next_id + 1, 1_000, 1_001].map(|next_id| is_lost(&state, topic, next_id));
            assert_eq!(lost, [false, true, true, false], "{topic}");
        }
    }

    #[test]
    fn a_deletion_closes_gaps_and_a_second_restore_keeps_the_others_and_the_lineage() {
        let (mut state, group) = after_a_loss();
        let delete = MetadataCommand::DeleteTopic {
            name: "orders".into(),
            group,
            last_seq: 41,
        };
        apply(&mut state, delete);
        let again = Remains {
            node: 2,
            ids_used: 2_000,
            cluster: Some(ClusterId::new([2; 16])),
            resend_after_terms: Some(BTreeMap::new()),
            ..Remains::default()
        };
        apply(&mut state, MetadataCommand::BeginAnew(again));
        assert!(!is_lost(&state, "orders", 50) && is_lost(&state, "orders", 1_002));
        assert!(is_lost(&state, "lost", 50) && is_lost(&state, "never-seen", 50));
        assert_eq!(state.lineage(ClusterId::new([3; 16])), ClusterId::new([1; 16]));
    }

    #[test]
    fn what_was_deleted_stays_so_when_the_deleted_names_are_forgotten() {
        let (mut state, _) = after_a_loss();
        state
            .ids
            .forget_deleted_names(&state.topics, state.nodes.feature_level());
        assert!(!is_lost(&state, "deleted", 10) && is_lost(&state, "deleted", 11));
    }
}
