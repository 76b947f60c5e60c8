//! Commands and what they make of the state.

use std::collections::{BTreeMap, BTreeSet};

use nsquorum_environment::WallTime;
use nsquorum_ids::{GroupId, NodeId};
use nsquorum_protocol::TopicName;
use nsquorum_topic::{Seq, SetUp};

use super::MetadataState;
use super::creating::FIRST_LEADS_AHEAD_MAX;
use crate::metadata::command::MetadataCommand;
use crate::metadata::first_set_up::FirstSetUp;
use crate::metadata::ids::RETIRED_MAX;
use crate::metadata::nodes::NodeDescription;
use crate::metadata::topic_record::TopicRecord;
use crate::replicas::replica_id::ReplicaId;

fn of_three() -> MetadataState {
    let mut state = MetadataState::default();
    state.set_members(BTreeSet::from([1, 2, 3]));
    state
}

fn create(state: &mut MetadataState, name: &str) -> TopicRecord {
    create_at(state, name, None)
}

fn create_at(state: &mut MetadataState, name: &str, at: Option<u64>) -> TopicRecord {
    let name_of = name.into();
    state
        .apply(&MetadataCommand::CreateTopic {
            name: name_of,
            at,
            avoid: BTreeSet::new(),
        })
        .expect("valid");
    state
        .topic(&TopicName::try_from(name).expect("valid"))
        .expect("created")
}

#[test]
fn deleted_names_are_bounded_when_all_nodes_know_that_and_their_ids_never_repeat() {
    for (level, kept) in [(4, RETIRED_MAX + 1), (5, 0)] {
        let mut state = of_three();
        for node in 1..=3 {
            state
                .apply(&MetadataCommand::AnnounceLevel { node, level })
                .expect("valid");
        }
        for name in 0..RETIRED_MAX {
            state.ids.retire_ids(&format!("old{name}"), 70);
        }
        let group = create(&mut state, "orders").group;
        state.delete_topic("orders", group.get(), 41);
        assert_eq!(state.ids.retired().len(), kept);
        assert_eq!(create(&mut state, "old7").seq_base, Seq::new(70));
    }
}

#[test]
fn creating_twice_is_creating_once() {
    let mut state = of_three();
    let first = create(&mut state, "orders");
    assert_eq!(create(&mut state, "orders"), first);
    assert_ne!(create(&mut state, "invoices").group, first.group);
}

#[test]
fn a_name_goes_on_counting_after_its_deletion_and_a_group_number_is_never_reused() {
    let mut state = of_three();
    let first = create(&mut state, "orders");
    let delete = MetadataCommand::DeleteTopic {
        name: "orders".into(),
        group: first.group.get(),
        last_seq: 41,
    };
    state.apply(&delete).expect("valid");
    let replicas = first.replicas.iter().copied().collect();
    assert_eq!(state.groups.tombstones().collect::<Vec<_>>(), [(first.group, replicas)]);
    let second = create(&mut state, "orders");
    assert_eq!(second.seq_base, Seq::new(41));
    assert_ne!(second.group, first.group);
    state.apply(&delete).expect("a late delete names the old group");
    assert_eq!(
        state.topic(&TopicName::try_from("orders").expect("valid")),
        Some(second)
    );
    for (node, left) in [(1, 1), (1, 1), (3, 1), (2, 0)] {
        let group = first.group.get();
        state
            .apply(&MetadataCommand::ForgetGroup { group, node })
            .expect("valid");
        assert_eq!(
            state.groups.tombstones().count(),
            left,
            "until every replica has reported"
        );
    }
}

#[test]
fn the_encoding_is_canonical_and_refuses_other_versions() {
    let mut state = of_three();
    create(&mut state, "b");
    create(&mut state, "a");
    let bytes = state.encode();
    assert_eq!(MetadataState::decode(&bytes).as_ref(), Ok(&state));
    let newer = String::from_utf8(bytes)
        .expect("json")
        .replace("\"version\":2", "\"version\":4");
    assert!(MetadataState::decode(newer.as_bytes()).is_err());
}

fn raise_level(state: &mut MetadataState, level: u16) {
    for node in 1..=3 {
        state.apply(&MetadataCommand::AnnounceLevel { node, level }).unwrap();
    }
}

fn first_id_of_new_topic(state: &mut MetadataState, name: &str) -> u64 {
    let first = create(state, name).seq_base.get() + 1;
    let decoded = MetadataState::decode(&state.encode()).unwrap();
    decoded.ids.message_ids(&name.parse().unwrap()).of(Seq::new(first))
}

#[test]
fn each_topic_has_a_range_of_ids_and_the_first_beside_the_audit_topic_counts_from_1() {
    let mut state = of_three();
    raise_level(&mut state, 18);
    let mut set_up = FirstSetUp::new(&SetUp::default(), 7, NodeId::new(1));
    set_up.is_audit = true;
    let create_audit_topic = MetadataCommand::CreateWithSetUp {
        name: "audit".to_owned(),
        at: None,
        avoid: BTreeSet::new(),
        set_up,
    };
    state.apply(&create_audit_topic).unwrap();
    let first_ids = ["audit", "invoices", "refunds"].map(|name| first_id_of_new_topic(&mut state, name));
    assert_eq!(first_ids, [(1 << 40) + 1, 1, (3 << 40) + 1]);

    for name in ["invoices", "refunds"] {
        let delete = MetadataCommand::DeleteTopic {
            name: name.to_owned(),
            group: create(&mut state, name).group.get(),
            last_seq: 9,
        };
        state.apply(&delete).unwrap();
    }
    let first_ids = ["reminders", "invoices", "refunds"].map(|name| first_id_of_new_topic(&mut state, name));
    assert_eq!(first_ids, [(4 << 40) + 1, 10, (3 << 40) + 10]);
}

#[test]
fn topics_from_before_level_18_keep_their_ids_and_no_later_one_shares_them() {
    let mut state = of_three();
    raise_level(&mut state, 17);
    let first_ids = ["invoices", "refunds"].map(|name| first_id_of_new_topic(&mut state, name));
    assert_eq!(first_ids, [1, 1]);
    raise_level(&mut state, 18);
    let first_ids = ["refunds", "reminders"].map(|name| first_id_of_new_topic(&mut state, name));
    assert_eq!(first_ids, [1, (3 << 40) + 1]);
}

#[test]
fn the_feature_level_rises_when_all_members_know_it_and_never_falls() {
    let mut state = of_three();
    let announce = |state: &mut MetadataState, node, level| {
        let command = MetadataCommand::AnnounceLevel { node, level };
        state.apply(&command).expect("valid");
        state.feature_level().get()
    };
    assert_eq!(announce(&mut state, 1, 3), 1);
    assert_eq!(announce(&mut state, 2, 2), 1, "the third has not said anything");
    assert_eq!(announce(&mut state, 9, 1), 1);
    assert_eq!(announce(&mut state, 3, 2), 2, "9 is no member");
    assert_eq!(announce(&mut state, 3, 1), 2, "there are entries of this level");
    assert_eq!(announce(&mut state, 3, 3), 2);
    state.set_members(BTreeSet::from([1, 3]));
    assert_eq!(
        state.feature_level().get(),
        3,
        "the member that did not know it is gone"
    );
    assert_eq!(MetadataState::decode(&state.encode()).as_ref(), Ok(&state));
}

#[test]
fn a_node_that_joins_belongs_to_the_cluster_before_it_votes() {
    let mut state = of_three();
    let admit = |state: &mut MetadataState, node, level| {
        let address = format!("node{node}:4170");
        let command = MetadataCommand::admit(node, address, level);
        state.apply(&command).expect("valid");
    };
    let members = |state: &MetadataState| state.members().map(NodeId::get).collect::<Vec<_>>();
    admit(&mut state, 3, 4);
    assert_eq!(members(&state), [1, 2, 3], "it has said where it is");
    admit(&mut state, 4, 4);
    assert_eq!(members(&state), [1, 2, 3, 4]);
    assert_eq!(create(&mut state, "orders").replicas, [1, 2, 3].map(NodeId::new));
    for node in 1..=3 {
        let command = MetadataCommand::AnnounceLevel { node, level: 5 };
        state.apply(&command).expect("valid");
    }
    assert_eq!(state.feature_level().get(), 4, "it applies the log as well");
    state.set_members(BTreeSet::from([2, 3, 4]));
    assert_eq!(
        members(&state),
        [1, 2, 3, 4],
        "it votes no more, and nobody has removed it"
    );
    assert_eq!(state.nodes.address_of(NodeId::new(1)), None);
    state.set_members(BTreeSet::from([1, 2, 3]));
    admit(&mut state, 4, 5);
    admit(&mut state, 5, 4);
    assert_eq!(members(&state), [1, 2, 3, 4], "it could not read the log");
    assert_eq!(MetadataState::decode(&state.encode()).as_ref(), Ok(&state));
    let mut alone = MetadataState::default();
    alone.set_members(BTreeSet::from([1]));
    let first = NodeId::new(1);
    admit(&mut alone, 1, 4);
    assert!(alone.nodes.is_alone(first) && !alone.nodes.is_alone(NodeId::new(2)));
    admit(&mut alone, 2, 4);
    assert!(!alone.nodes.is_alone(first));
}

/// Whichever of the two serves: the other one has lost its disk, or was started there by mistake.
#[test]
fn a_silent_node_at_the_address_of_one_that_serves_was_displaced() {
    let mut state = of_three();
    for (node, address) in [(4, "a:4170"), (5, "a:4170"), (6, "b:4170")] {
        let command = MetadataCommand::admit(node, address, 4);
        state.apply(&command).expect("valid");
    }
    let displaced = |state: &MetadataState, serving: u64| {
        let answers = |node: NodeId| node.get() == serving;
        state.nodes.displaced_nodes(answers, |node| !answers(node))
    };
    assert!(displaced(&state, 5).is_empty(), "it does not serve yet");
    for node in [4, 5] {
        let description = NodeDescription::default();
        let command = MetadataCommand::AnnounceNode { node, description };
        state.apply(&command).expect("valid");
    }
    assert_eq!(displaced(&state, 5), [NodeId::new(4)]);
    assert_eq!(displaced(&state, 4), [NodeId::new(5)]);
    assert!(displaced(&state, 6).is_empty());
    let has_silent_predecessor =
        |state: &MetadataState, node, answer| state.nodes.has_silent_predecessor(NodeId::new(node), |_| answer);
    assert!(has_silent_predecessor(&state, 5, false));
    assert!(!has_silent_predecessor(&state, 5, true) && !has_silent_predecessor(&state, 6, false));
    state.apply(&MetadataCommand::RemoveNode { node: 4 }).expect("valid");
    assert!(displaced(&state, 5).is_empty() && !has_silent_predecessor(&state, 5, false));
}

#[test]
fn the_lowest_number_of_topics_that_a_member_was_started_with_counts() {
    let mut state = of_three();
    assert_eq!(
        (state.nodes.topics_max(), state.has_room_for_topics(1_000_000)),
        (None, true)
    );
    for (node, topics) in [(1, 10), (2, 3), (9, 1)] {
        let command = MetadataCommand::AnnounceTopicLimit { node, topics };
        state.apply(&command).expect("valid");
    }
    assert_eq!(state.nodes.topics_max(), Some(3), "9 is no member");
    create(&mut state, "a");
    assert!(state.has_room_for_topics(1) && !state.has_room_for_topics(2));
    assert_eq!(MetadataState::decode(&state.encode()).as_ref(), Ok(&state));
}

#[test]
fn a_topic_begins_where_it_is_used_until_that_node_leads_far_more_than_another() {
    let mut state = of_three();
    let mut leaders = BTreeMap::new();
    for number in 0..300 {
        let record = create_at(&mut state, &format!("at-2-{number}"), Some(2));
        if number < FIRST_LEADS_AHEAD_MAX {
            assert_eq!(record.first_leader, NodeId::new(2), "topic {number}");
        }
        *leaders.entry(record.first_leader.get()).or_insert(0) += 1;
    }
    let (most, fewest) = (leaders[&2], leaders[&1].min(leaders[&3]));
    assert!(most <= fewest + FIRST_LEADS_AHEAD_MAX, "{leaders:?}");
    assert_eq!(create_at(&mut state, "at-3", Some(3)).first_leader, NodeId::new(3));
}

#[test]
fn a_topic_that_no_member_asks_for_begins_where_the_fewest_do() {
    let mut state = of_three();
    for (number, at) in [None, Some(9), None, None, Some(9), None].into_iter().enumerate() {
        create_at(&mut state, &format!("topic-{number}"), at);
    }
    for node in 1..=3 {
        let led = state.topics().filter(|(_, topic)| topic.first_leader.get() == node);
        assert_eq!(led.count(), 2, "node {node}");
    }
}

#[test]
fn a_tombstone_is_of_one_replica_and_ends_with_its_time_or_its_topic() {
    let mut state = of_three();
    let group = create(&mut state, "orders").group.get();
    create(&mut state, "bills");
    let topic = TopicName::try_from("orders").expect("valid");
    let at = WallTime::from_nanos;
    let hidden = |state: &MetadataState, now| state.hidden_replicas(&topic, at(now)).collect::<Vec<_>>();
    let tombstone = |state: &mut MetadataState, topic: &str, node, since_ns, until_ns| {
        let topic = topic.to_owned();
        let command = MetadataCommand::TombstoneReplica {
            topic,
            node,
            since_ns,
            until_ns,
        };
        state.apply(&command).expect("valid");
    };
    for (topic, node) in [("orders", 2), ("orders", 7), ("unknown", 1)] {
        tombstone(&mut state, topic, node, 10, 20);
    }
    assert_eq!(hidden(&state, 19), [(NodeId::new(2), at(10))]);
    assert_eq!(hidden(&state, 20), []);
    assert_eq!(state.hidden_on(NodeId::new(2)), [GroupId::new(group)]);
    assert_eq!(state.hidden_on(NodeId::new(1)), []);
    assert_eq!(MetadataState::decode(&state.encode()).as_ref(), Ok(&state));
    tombstone(&mut state, "bills", 1, 20, 30);
    assert_eq!(state.hidden.len(), 1, "what is over is forgotten");
    tombstone(&mut state, "orders", 3, 25, 99);
    let (name, last_seq) = ("orders".to_owned(), 0);
    state
        .apply(&MetadataCommand::DeleteTopic { name, group, last_seq })
        .expect("valid");
    create(&mut state, "orders");
    assert_eq!(hidden(&state, 26), [], "the next topic of the name has none");
}

#[test]
fn a_replica_has_the_number_of_its_node_until_it_is_built_anew() {
    let mut state = of_three();
    let group = create(&mut state, "orders").group;
    let (node, first, second) = (NodeId::new(2), ReplicaId::new(2), ReplicaId::new(17));
    assert_eq!(
        (
            state.replicas.node_of(group, first),
            state.replicas.replica_on(group, node)
        ),
        (node, first)
    );
    state.replicas.rebuilt.insert(group.get(), BTreeMap::from([(17, 2)]));
    let state = MetadataState::decode(&state.encode()).expect("own encoding");
    assert_eq!(
        (
            state.replicas.node_of(group, second),
            state.replicas.replica_on(group, node)
        ),
        (node, second)
    );
    assert_eq!(
        state.replicas.node_of(group, first),
        node,
        "the damaged one was there too"
    );
    let other = GroupId::new(group.get() + 1);
    assert_eq!(state.replicas.replica_on(other, node), first, "of another group");
}

/// Found by fuzzing: the next topic would have got the number of the metadata group.
#[test]
fn group_numbers_do_not_begin_again() {
    let mut state = of_three();
    state.groups.skip_through(u64::MAX);
    let create = MetadataCommand::CreateTopic {
        name: "orders".into(),
        at: None,
        avoid: BTreeSet::new(),
    };
    assert!(state.apply(&create).is_err());
    assert_eq!(state.topics().count(), 0);
}

#[test]
fn a_bad_name_is_impossible() {
    let mut state = MetadataState::default();
    assert!(
        state
            .apply(&MetadataCommand::CreateTopic {
                name: "no spaces".into(),
                at: None,
                avoid: BTreeSet::new(),
            })
            .is_err()
    );
}

#[test]
fn every_stored_field_keeps_its_name_place_and_value() {
    let full = r#"{"version":3,"members":[1],"addresses":{"1":"a:4170"},
        "nodes":{"1":{"hostname":"a","broadcast_address":"b","tcp_port":1,"http_port":2,"version":"1.3.0",
        "topology_zone":"z","topology_region":"r","release":"0.5.0"}},
        "levels":{"1":15},"topic_limits":{"1":100},"feature_level":14,"next_group":9,
        "topics":{"t":{"group":2,"seq_base":0,"replicas":[1],"first_leader":1}},"retired":{"old":7},
        "tombstones":{"3":[1]},"hidden":{"t":{"1":{"since_ns":1,"until_ns":2}}},"rebuilt":{"2":{"17":1}},
        "draining":[2],"leaving":[3],"removed":[4],"replication_factors":{"1":5},
        "placements":{"new_replicas":1,"changes":2,"groups":{}},"id_steps":{"t":[[5,50]]},"ids_used":60,
        "ids_forgotten":40,"requests":[11],"receipt_key":{"bytes":[0,1,2,3,4,5,6,7,8,9,0,1,2,3,4,5,6,7,8,9,
        0,1,2,3,4,5,6,7,8,9,0,1],"cluster":"c","used_from_ns":null},"reserved":{"8":{"node":1,"token":12}},
        "restoring":{"2":"t"},"nodes_peak":6,"lost_commits":{"1":[2]},"term_starts":[{"term":2,"index":3,"leader":4}],
        "lineage":"0123456789abcdef0123456789abcdef","had_peers":true,
        "gaps":{"by_name":{},"of_other_names":[],"topic_restores":1},
        "hosts":{"records":{},"adoptions":[],"followed":null,"processes":[13]}}"#;
    let empty = r#"{"version":2,"members":[],"nodes":{},"feature_level":1,"next_group":1,"topics":{},"retired":{},
        "tombstones":{}}"#;
    for json in [full, empty] {
        let stored: String = json.split_whitespace().collect();
        let state = MetadataState::decode(stored.as_bytes()).unwrap();
        assert_eq!(String::from_utf8(state.encode()).unwrap(), stored);
    }
}
