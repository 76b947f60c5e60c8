//! What the metadata know of restored topics: one that is added to the running cluster, or all of a new cluster.

use nsquorum_ids::GroupId;

use super::MetadataState;
use crate::metadata::command::UploadedTopic;
use crate::metadata::topic_record::StoredTopic;

impl MetadataState {
    /// Whether the group's topic was restored, and has not had all its replicas yet. It takes no publish until then.
    pub(crate) fn is_restoring(&self, group: GroupId) -> bool {
        self.restoring.contains_key(&group.get())
    }

    /// Whether the cluster was restored or recovered from several nodes, and too few have joined it for a second
    /// replica. That takes three nodes below level 17.
    pub(crate) fn has_yet_to_grow(&self) -> bool {
        self.had_peers && self.nodes.replicas_possible(self.nodes.nodes_peak(), usize::MAX) == 1
    }

    /// Whether the topic is configured for several replicas, and the cluster is meant to have several nodes: a
    /// second one has joined at some time, or this node's flags name others. So flags count only while it is alone.
    pub(crate) fn wants_copies(&self, group: GroupId, names_others: bool) -> bool {
        let has_had_others = self.nodes.nodes_peak() > 1;
        (names_others || has_had_others) && self.replicas_wanted(group.get(), usize::MAX) > 1
    }

    pub(super) fn add_uploaded_topic(&mut self, uploaded: &UploadedTopic) {
        let name = &uploaded.name;
        let lacks_new_ids = !uploaded.gets_new_ids && self.ids.has_forgotten_ids_above(uploaded.seq_base);
        let repeats_ids =
            !uploaded.is_same_topic && (lacks_new_ids || self.ids.has_used_ids_above(name, uploaded.seq_base));
        if repeats_ids || self.topics.contains_key(name) {
            return;
        }
        let Some(node) = self.groups.end_reservation(uploaded.group) else {
            return;
        };
        self.ids.add_uploaded(uploaded);
        let topic = StoredTopic {
            group: uploaded.group,
            seq_base: uploaded.seq_base,
            replicas: vec![node],
            first_leader: node,
            set_up: None,
            restored_in: Some(uploaded.first_term),
            created_whole: false,
        };
        self.topics.insert(name.clone(), topic);
        if let Some(replicas) = uploaded.replicas {
            self.set_replicas(name, uploaded.group, replicas.get());
        }
        self.restoring.insert(uploaded.group, name.clone());
    }

    /// A restore ends when its topic has its replicas for the first time, or is deleted.
    pub(super) fn end_restores(&mut self) {
        let mut restoring = std::mem::take(&mut self.restoring);
        restoring.retain(|group, name| self.lacks_replicas(name, *group));
        self.restoring = restoring;
    }

    fn lacks_replicas(&self, name: &str, group: u64) -> bool {
        if self.first_replicas(name, group).is_none() {
            return false;
        }
        let is_moving = self.replicas.moving(GroupId::new(group)).is_some();
        is_moving || self.wanted_nodes_of(name, group).len() < self.replica_target(group)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::num::NonZeroU8;

    use nsquorum_protocol::TopicName;
    use nsquorum_topic::Seq;

    use super::*;
    use crate::metadata::MetadataCommand;
    use crate::metadata::ids::RETIRED_MAX;

    const NAME: &str = "invoices";

    fn name() -> TopicName {
        NAME.parse().unwrap()
    }

    /// Applies the command twice, as after a lost answer.
    fn apply(state: &mut MetadataState, command: &MetadataCommand) {
        state.apply(command).unwrap();
        let once = state.clone();
        state.apply(command).unwrap();
        assert_eq!(*state, once, "{command:?}");
        assert_eq!(MetadataState::decode(&state.encode()).as_ref(), Ok(&once));
    }

    fn cluster(nodes: u64) -> MetadataState {
        let mut state = MetadataState::default();
        state.set_members((1..=nodes).collect());
        state
    }

    fn reserve(state: &mut MetadataState) -> GroupId {
        let group = state.groups.next_group();
        let token = group.get();
        apply(state, &MetadataCommand::ReserveGroup { node: 1, token });
        group
    }

    /// The messages 1 to 9 of a backup.
    fn uploaded(group: GroupId) -> UploadedTopic {
        UploadedTopic {
            resend_after_term: None,
            name: NAME.to_owned(),
            group: group.get(),
            seq_base: 0,
            next_seq: 10,
            id_steps: vec![(5, 100)],
            id_offset: 0,
            ids_used: 0,
            first_term: 7,
            is_same_topic: true,
            gets_new_ids: false,
            replicas: None,
        }
    }

    fn create(state: &mut MetadataState) -> u64 {
        let create = MetadataCommand::CreateTopic {
            name: NAME.to_owned(),
            at: None,
            avoid: BTreeSet::new(),
        };
        apply(state, &create);
        state.topic(&name()).unwrap().seq_base.get()
    }

    fn delete(state: &mut MetadataState, last_seq: u64) {
        let delete = MetadataCommand::DeleteTopic {
            name: NAME.to_owned(),
            group: state.topic(&name()).unwrap().group.get(),
            last_seq,
        };
        apply(state, &delete);
    }

    #[test]
    fn restored_messages_keep_their_ids_and_no_later_one_repeats_an_id_of_the_name() {
        let mut state = cluster(1);
        create(&mut state);
        delete(&mut state, 500);
        let group = reserve(&mut state);
        apply(&mut state, &MetadataCommand::AddUploadedTopic(uploaded(group)));
        let ids = state.ids.message_ids(&name());
        assert_eq!([4, 9, 10].map(|seq| ids.of(Seq::new(seq))), [4, 104, 501]);
        assert!(!state.is_restoring(group), "one node is all that it needs");
        delete(&mut state, 9);
        assert_eq!(create(&mut state), 500);
    }

    #[test]
    fn the_successor_of_a_restored_topic_without_new_messages_has_another_epoch() {
        let mut state = cluster(1);
        apply(&mut state, &MetadataCommand::AnnounceLevel { node: 1, level: 18 });
        let uploaded = uploaded(reserve(&mut state));
        apply(&mut state, &MetadataCommand::AddUploadedTopic(uploaded));
        let restored_epoch = state.epoch_of(&name());
        delete(&mut state, 9);
        create(&mut state);
        assert!(state.epoch_of(&name()) > restored_epoch);
    }

    #[test]
    fn a_restored_topic_keeps_its_range_of_ids_and_no_new_topic_gets_it() {
        let mut state = cluster(1);
        let id_offset = 3 << 40;
        let uploaded = UploadedTopic {
            id_offset,
            ..uploaded(reserve(&mut state))
        };
        apply(&mut state, &MetadataCommand::AddUploadedTopic(uploaded));
        let ids = state.ids.message_ids(&name());
        assert_eq!([4, 9, 10].map(|seq| ids.of(Seq::new(seq)) - id_offset), [4, 104, 106]);

        state.ids.give_range("refunds", 3);
        assert_eq!(state.ids.message_ids(&"refunds".parse().unwrap()).offset(), 4 << 40);
    }

    #[test]
    fn a_name_that_is_taken_or_has_used_the_ids_gets_no_upload() {
        let mut state = cluster(1);
        let group = reserve(&mut state);
        create(&mut state);
        apply(&mut state, &MetadataCommand::AddUploadedTopic(uploaded(group)));
        assert_ne!(state.topic(&name()).unwrap().group, group);
        assert_eq!(state.groups.lowest_future_group(), group);
        delete(&mut state, 1);
        let foreign = UploadedTopic {
            is_same_topic: false,
            ..uploaded(group)
        };
        apply(&mut state, &MetadataCommand::AddUploadedTopic(foreign));
        assert_eq!(state.topic(&name()), None);
    }

    fn announce(state: &mut MetadataState, level: u16) {
        apply(state, &MetadataCommand::AnnounceLevel { node: 1, level });
    }

    /// Deletes the topic as the 10,001st.
    fn delete_and_forget(state: &mut MetadataState, last_seq: u64) {
        for other in 0..RETIRED_MAX {
            state.ids.retire_ids(&format!("old{other}"), 1);
        }
        delete(state, last_seq);
        assert!(state.ids.retired().next().is_none());
    }

    /// The ids of the first and the last restored message, and of the next one; `None` if the upload is refused.
    fn ids_after_restore(mut state: MetadataState, is_same_topic: bool, gets_new_ids: bool) -> Option<[u64; 3]> {
        let group = reserve(&mut state);
        let topic = UploadedTopic {
            is_same_topic,
            gets_new_ids,
            ..uploaded(group)
        };
        apply(&mut state, &MetadataCommand::AddUploadedTopic(topic));
        state.topic(&name())?;
        let ids = state.ids.message_ids(&name());
        assert!(ids.is_consistent());
        Some([1, 9, 10].map(|seq| ids.of(Seq::new(seq))))
    }

    #[test]
    fn once_names_are_forgotten_the_log_of_another_topic_needs_new_ids() {
        for level in [12, 13] {
            let mut state = cluster(1);
            announce(&mut state, level);
            create(&mut state);
            delete_and_forget(&mut state, 500);
            assert_eq!(
                !state.ids.has_forgotten_ids_above(0),
                level == 12,
                "all releases of a level store the same"
            );
            announce(&mut state, 13);
            assert_eq!(ids_after_restore(state.clone(), false, false), None);
            assert_eq!(ids_after_restore(state.clone(), false, true), Some([501, 509, 511]));
            assert_eq!(ids_after_restore(state, true, false), Some([1, 104, 501]));
        }
    }

    #[test]
    fn a_forgotten_name_that_is_known_again_with_a_lower_id_still_needs_new_ids() {
        let mut state = cluster(1);
        announce(&mut state, 13);
        create(&mut state);
        delete_and_forget(&mut state, 500);
        // As after a restore of the topic from a time when it was empty, and another deletion.
        state.ids.retire_ids(NAME, 0);
        assert_eq!(ids_after_restore(state, false, false), None);
    }

    #[test]
    fn a_recovery_forgets_no_ids() {
        let mut state = cluster(1);
        announce(&mut state, 13);
        state.begin_anew(1, 1_000, &std::collections::BTreeMap::new());
        assert_eq!(ids_after_restore(state, false, false), Some([1, 104, 1_001]));
    }

    #[test]
    fn an_upload_is_either_added_or_discarded() {
        for is_added_first in [true, false] {
            let mut state = cluster(1);
            let group = reserve(&mut state);
            let mut commands = [
                MetadataCommand::DiscardUpload { group: group.get() },
                MetadataCommand::AddUploadedTopic(uploaded(group)),
            ];
            if is_added_first {
                commands.reverse();
            }
            commands.iter().for_each(|command| apply(&mut state, command));
            assert_eq!(state.topic(&name()).is_some(), is_added_first);
            assert_eq!(state.groups.tombstones().count(), usize::from(!is_added_first));
            assert!(!state.groups.is_reserved(group));
        }
    }

    #[test]
    fn a_restored_topic_keeps_its_own_number_of_replicas() {
        let mut state = cluster(5);
        let group = reserve(&mut state);
        let topic = UploadedTopic {
            replicas: NonZeroU8::new(5),
            ..uploaded(group)
        };
        apply(&mut state, &MetadataCommand::AddUploadedTopic(topic));
        assert_eq!(state.replica_target(group.get()), 5);
        assert_eq!(
            cluster(3)
                .nodes
                .replicas_to_restore(state.replicas.replicas_set_for(group)),
            3
        );
    }

    #[test]
    fn a_restore_ends_for_good_when_the_topic_has_its_replicas() {
        let mut state = cluster(4);
        let group = reserve(&mut state);
        apply(&mut state, &MetadataCommand::AddUploadedTopic(uploaded(group)));
        let place = |nodes: [u64; 3]| MetadataCommand::PlaceTopic {
            name: NAME.to_owned(),
            group: group.get(),
            nodes: nodes.into(),
            is_by_hand: false,
        };
        assert!(state.is_restoring(group));
        apply(&mut state, &place([1, 2, 3]));
        assert!(state.is_restoring(group));
        let settle = MetadataCommand::SettleTopic {
            group: group.get(),
            version: state.replicas.moving(group).unwrap().version,
        };
        apply(&mut state, &settle);
        assert!(!state.is_restoring(group));
        apply(&mut state, &place([1, 2, 4]));
        assert!(!state.is_restoring(group));
    }
}
