//! Directories of a cluster that has lost its majority, and what becomes of them.

#![allow(clippy::unwrap_used)]

mod directory;
mod settings;

use std::path::Path;

use nsquorum_consensus::{Machine as _, OfflineMetadata};
use nsquorum_ids::{FeatureLevel, GroupId, NodeId, NodeIncarnation};
use nsquorum_protocol::TopicName;
use nsquorum_recovery::{Occasion, RecoveryError, Remains, Survey, begin_anew as start_anew};
use nsquorum_storage::{
    Entry, EntryKind, GroupLog as _, Identity, NodeStore as _, RocksStore, StorageError, begin_anew, mark_unfinished,
};
use nsquorum_topic::{BatchView, INDEX_POINT_BYTES, Seq};

use directory::{CLUSTER, INVOICES, NOW, Node, ORDERS, check, durably, entries, environment, options, recover, vote};

/// The bodies of all messages of a group, in the order of its log.
fn bodies(store: &RocksStore, group: GroupId) -> Vec<String> {
    let batches = entries(store, group)
        .into_iter()
        .filter(|entry| entry.header().kind == EntryKind::TopicBatch);
    let messages = |entry: Entry| {
        let batch = BatchView::parse(entry.payload()).unwrap();
        let bodies = batch
            .messages()
            .map(|message| String::from_utf8(message.body.to_vec()).unwrap());
        bodies.collect::<Vec<_>>()
    };
    batches.flat_map(messages).collect()
}

#[test]
fn a_node_that_is_left_goes_on_alone_with_all_that_it_had() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::new(dir.path(), 1);
    let id = node.id;
    let mut orders = node.topic(ORDERS);
    ["a", "b", "c"].into_iter().for_each(|body| orders.publish(body));
    let last_term = orders.term;
    drop(orders);
    node.stop();

    let survey = Survey::of(&[dir.path().to_owned()], &[], Default::default()).unwrap();
    let topics: Vec<_> = survey.topics().iter().map(|topic| topic.name.as_str()).collect();
    assert_eq!(topics, ["invoices", "orders", "unopened"]);
    assert!(
        matches!(&survey.topics()[1].remains, Remains::Log { message_count: 3, .. }),
        "{survey}"
    );
    assert_eq!(survey.topics()[2].remains, Remains::Nothing);
    assert!(survey.topics()[2].warnings()[0].contains("it will be empty"));
    assert_eq!(survey.missing_nodes(), ["queue5:4170", "queue6:4170"]);
    drop(survey);
    let new = recover(&[dir.path()], &[]).unwrap();

    let identity = Identity::read(dir.path()).unwrap();
    assert_eq!((identity.cluster, identity.node), (Some(new.cluster), id));
    assert_ne!(new.cluster, CLUSTER);
    let members: Vec<_> = identity.members.iter().map(|member| &*member.address).collect();
    assert_eq!(members, [format!("queue{id}:4170")], "itself, at its old address");
    check(dir.path());

    let store = RocksStore::open(options(dir.path(), 2)).unwrap();
    assert_eq!(bodies(&store, ORDERS), ["a", "b", "c"]);
    let log = store.open_group(ORDERS).unwrap();
    let vote = vote(&log);
    assert!(vote.term > last_term && vote.node == id && vote.committed, "{vote:?}");
    assert_eq!(log.committed(), log.state().last, "a node that is alone decides alone");
    let mut state = nsquorum_topic::TopicState::new(Seq::new(0));
    entries(&store, ORDERS)
        .iter()
        .for_each(|entry| state.apply(entry).unwrap());
    assert_eq!(state.sessions.open().count(), 0);
    assert_eq!((state.next_seq(), state.void_batches()), (Seq::new(4), 0));

    let mut metadata = OfflineMetadata::default();
    let all = entries(&store, GroupId::METADATA);
    all.iter().for_each(|entry| metadata.apply(entry).unwrap());
    let state = metadata.state();
    assert_eq!(state.members().collect::<Vec<_>>(), [id]);
    assert!(state.topics().all(|(_, topic)| topic.replicas == [id]));
    let ids = state.ids.message_ids(&TopicName::try_from("orders").unwrap());
    assert_eq!(ids.of(Seq::new(3)), 3, "what is left keeps its ids");
    assert_eq!(ids.of(Seq::new(4)), NOW.as_nanos() / 1000 + 1);
    store.close().unwrap();
}

#[test]
fn of_each_topic_the_log_counts_that_goes_furthest() {
    let (one, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    for (path, seed) in [(one.path(), 1), (other.path(), 2)] {
        let is_one = seed == 1;
        let node = Node::new(path, seed);
        let (mut orders, mut invoices) = (node.topic(ORDERS), node.topic(INVOICES));
        for topic in [&mut orders, &mut invoices] {
            topic.publish("both");
        }
        if is_one {
            // More entries, but of an older term: they never were at a majority.
            orders.publish("never answered");
            orders.publish("never answered either");
            invoices.publish("only here");
        } else {
            orders.term = nsquorum_ids::Term::new(2);
            orders.publish("of the next leader");
        }
        drop((orders, invoices));
        node.stop();
    }
    recover(&[one.path(), other.path()], &[]).unwrap();
    check(one.path());
    let store = RocksStore::open(options(one.path(), 3)).unwrap();
    assert_eq!(bodies(&store, ORDERS), ["both", "of the next leader"]);
    assert_eq!(bodies(&store, INVOICES), ["both", "only here"]);
    store.close().unwrap();
    let untouched = Identity::read(other.path()).unwrap();
    assert_eq!(untouched.cluster, Some(CLUSTER));
}

/// As after a node that was set back has helped to elect a leader that lacked them.
#[test]
fn a_later_log_that_lacks_committed_entries_of_another_is_not_chosen() {
    let (refusing, leader) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    for (path, term, body) in [(refusing.path(), 1, "acknowledged"), (leader.path(), 2, "instead")] {
        let node = Node::new(path, term);
        let mut orders = node.topic(ORDERS);
        orders.publish("both");
        orders.term = nsquorum_ids::Term::new(term);
        orders.publish(body);
        orders.log.save_committed(orders.log.state().last.unwrap());
        orders.put_checkpoint_in(&[nsquorum_storage::CheckpointSlot::Newest]);
        drop(orders);
        node.stop();
    }
    let refused = recover(&[leader.path(), refusing.path()], &[]).unwrap_err();
    let names_both = |earlier: &Path, later: &Path| earlier == refusing.path() && later == leader.path();
    assert!(
        matches!(&refused, RecoveryError::DifferentPasts { earlier, later, .. } if names_both(earlier, later)),
        "{refused}"
    );
    recover(&[refusing.path()], &[]).unwrap();
    let store = RocksStore::open(options(refusing.path(), 3)).unwrap();
    assert_eq!(bodies(&store, ORDERS), ["both", "acknowledged"]);
    store.close().unwrap();
}

#[test]
fn a_recovery_that_was_cut_off_does_not_make_a_stale_log_the_furthest() {
    let (stale, better) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    for (path, seed, messages) in [
        (stale.path(), 1, &["early"][..]),
        (better.path(), 2, &["early", "late"]),
    ] {
        let node = Node::new(path, seed);
        let mut orders = node.topic(ORDERS);
        messages.iter().for_each(|body| orders.publish(body));
        drop(orders);
        node.stop();
    }
    // Twice, each time cut off before its last step.
    let identity = Identity::read(stale.path()).unwrap();
    for _ in 0..2 {
        recover(&[stale.path()], &[]).unwrap();
        mark_unfinished(stale.path(), identity.clone(), "nsquorum recover").unwrap();
    }
    recover(&[stale.path(), better.path()], &[]).unwrap();
    check(stale.path());
    let store = RocksStore::open(options(stale.path(), 3)).unwrap();
    assert_eq!(bodies(&store, ORDERS), ["early", "late"]);
    store.close().unwrap();
}

#[test]
fn a_log_whose_beginning_is_gone_is_taken_over_with_its_checkpoints() {
    for is_second_time in [false, true] {
        take_over_a_purged_log(is_second_time);
    }
}

fn take_over_a_purged_log(is_second_time: bool) {
    let (one, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let behind = Node::new(one.path(), 1);
    let old = behind.topic(ORDERS);
    if is_second_time {
        // The first time was cut off when the checkpoint was there and nothing else.
        old.put_checkpoint();
        durably(|done| old.log.truncate_after(None, done));
    }
    drop(old);
    behind.stop();
    let ahead = Node::new(other.path(), 2);
    let mut orders = ahead.topic(ORDERS);
    orders.publish("finished long ago");
    orders.batch(|batch| {
        let ranges = vec![nsquorum_topic::SeqRange::single(Seq::new(1))];
        let channel = nsquorum_topic::ChannelIncarnation::new(1);
        batch.push_event(&nsquorum_topic::Event::Finish { channel, ranges });
    });
    orders.purge();
    orders.publish("new");
    let expected = orders.state.clone();
    drop(orders);
    ahead.stop();
    recover(&[one.path(), other.path()], &[]).unwrap();
    let report = check(one.path());
    let topic = report.groups.iter().find(|group| group.group == ORDERS).unwrap();
    assert_eq!(topic.topic.as_ref().unwrap().next_seq, expected.next_seq());
    let store = RocksStore::open(options(one.path(), 3)).unwrap();
    assert_eq!(bodies(&store, ORDERS), ["new"]);
    store.close().unwrap();
}

/// A replica after its snapshot: the first message is purged, and its FIN has not arrived.
fn copy_partly(path: &Path) {
    let node = Node::new(path, 1);
    let mut orders = node.topic(ORDERS);
    orders.publish(&"p".repeat(usize::try_from(INDEX_POINT_BYTES).unwrap()));
    orders.purge();
    orders.publish("there");
    drop(orders);
    node.stop();
}

fn first_unfinished(path: &Path) -> Seq {
    let report = check(path);
    let topic = report.groups.iter().find(|group| group.group == ORDERS).unwrap();
    topic.topic.as_ref().unwrap().channels[0].floor
}

#[test]
fn a_partly_copied_replica_is_recovered_without_its_missing_messages() {
    let dir = tempfile::tempdir().unwrap();
    copy_partly(dir.path());
    let survey = Survey::of(&[dir.path().to_owned()], &[], Default::default())
        .unwrap()
        .to_string();
    assert!(survey.contains("had finished them: 1"), "{survey}");
    recover(&[dir.path()], &[]).unwrap();
    assert_eq!(first_unfinished(dir.path()), Seq::new(2));
}

#[test]
fn a_shorter_intact_log_is_better_than_a_partly_copied_one() {
    let (partial, intact) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    copy_partly(partial.path());
    let node = Node::new(intact.path(), 2);
    node.topic(ORDERS).publish("old");
    node.stop();
    recover(&[partial.path(), intact.path()], &[]).unwrap();
    assert_eq!(first_unfinished(partial.path()), Seq::new(1));
}

#[test]
fn what_was_cut_off_cannot_be_started_and_is_finished_by_doing_it_again() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::new(dir.path(), 1);
    let mut orders = node.topic(ORDERS);
    orders.publish("a");
    drop(orders);
    node.stop();
    let members = Identity::read(dir.path()).unwrap().members;
    recover(&[dir.path()], &[]).unwrap();
    // Everything but the last step.
    begin_anew(dir.path(), CLUSTER, members, NodeIncarnation::default()).unwrap();
    mark_unfinished(dir.path(), Identity::read(dir.path()).unwrap(), "nsquorum recover").unwrap();
    let refused = RocksStore::open(options(dir.path(), 2)).unwrap_err();
    assert!(matches!(refused, StorageError::Unfinished { .. }), "{refused}");

    let new = recover(&[dir.path()], &[]).unwrap();
    assert_eq!(Identity::read(dir.path()).unwrap().cluster, Some(new.cluster));
    check(dir.path());
    let store = RocksStore::open(options(dir.path(), 3)).unwrap();
    assert_eq!(bodies(&store, ORDERS), ["a"]);
    store.close().unwrap();
}

#[test]
fn a_topic_of_which_only_damaged_data_are_left_is_given_up_only_if_somebody_says_so() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::new(dir.path(), 1);
    let mut orders = node.topic(ORDERS);
    orders.publish("a");
    orders.damage();
    drop(orders);
    node.stop();
    let before = Identity::read(dir.path()).unwrap();
    let refused = recover(&[dir.path()], &[]).unwrap_err();
    assert!(refused.to_string().ends_with("add --without orders"), "{refused}");
    assert!(matches!(
        recover(&[dir.path()], &["bills"]),
        Err(RecoveryError::UnknownTopic(_))
    ));
    assert_eq!(Identity::read(dir.path()).unwrap(), before, "nothing was changed");

    recover(&[dir.path()], &["orders"]).unwrap();
    let store = RocksStore::open(options(dir.path(), 2)).unwrap();
    let mut metadata = OfflineMetadata::default();
    let all = entries(&store, GroupId::METADATA);
    all.iter().for_each(|entry| metadata.apply(entry).unwrap());
    assert!(
        metadata
            .state()
            .topic(&TopicName::try_from("orders").unwrap())
            .is_none()
    );
    let kept = store.open_group(ORDERS).unwrap();
    assert!(kept.state().last.is_some(), "somebody may want to look at what is left");
    store.close().unwrap();
}

#[test]
fn a_damaged_log_is_replaced_as_a_whole() {
    for has_later_ones in [true, false] {
        let (one, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (damaged, intact) = (Node::new(one.path(), 1), Node::new(other.path(), 2));
        let (mut here, mut there) = (damaged.topic(ORDERS), intact.topic(ORDERS));
        [&mut here, &mut there]
            .into_iter()
            .for_each(|topic| topic.publish("both"));
        here.damage();
        let mut expected = vec!["both"];
        if has_later_ones {
            // Term and index of the first are those of the damaged entry.
            ["b", "c"].into_iter().for_each(|body| there.publish(body));
            expected.extend(["b", "c"]);
        }
        drop((here, there));
        damaged.stop();
        intact.stop();
        let paths = [one.path().to_owned(), other.path().to_owned()];
        let survey = Survey::of(&paths, &[], Default::default()).unwrap().to_string();
        assert_eq!(survey.contains("has later messages"), !has_later_ones, "{survey}");
        recover(&[one.path(), other.path()], &[]).unwrap();
        check(one.path());
        let store = RocksStore::open(options(one.path(), 3)).unwrap();
        assert_eq!(bodies(&store, ORDERS), expected);
        store.close().unwrap();
    }
}

/// Otherwise the topic would take its publishes for those of a session that has ended.
#[test]
fn the_next_start_of_a_node_is_later_than_all_that_its_topics_know() {
    let (older_copy, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let node = Node::new(older_copy.path(), 1);
    let (id, start) = (node.id, NodeIncarnation::of_start(9, 1));
    node.stop();
    let node = Node::new(other.path(), 2);
    let mut orders = node.topic(ORDERS);
    orders.publish_through("a", id, start);
    drop(orders);
    node.stop();
    recover(&[older_copy.path(), other.path()], &[]).unwrap();
    let store = RocksStore::open(options(older_copy.path(), 3)).unwrap();
    assert!(store.identity().incarnation.start() > start.start());
    store.close().unwrap();
}

/// It may be on any machine: nobody knows an address for it.
#[test]
fn a_restored_node_is_alone() {
    let dir = tempfile::tempdir().unwrap();
    Node::new(dir.path(), 1).stop();
    let survey = Survey::of(&[dir.path().to_owned()], &[], Default::default()).unwrap();
    start_anew(
        survey,
        Occasion::Restore {
            address: None,
            resends: true,
            is_drill: false,
        },
        &environment(4),
    )
    .unwrap();
    assert!(Identity::read(dir.path()).unwrap().members.is_empty());
}

#[test]
fn a_directory_cannot_be_named_twice() {
    let dir = tempfile::tempdir().unwrap();
    Node::new(dir.path(), 1).stop();
    let refused = recover(&[dir.path(), &dir.path().join(".")], &[]).unwrap_err();
    assert!(matches!(refused, RecoveryError::NamedTwice(_)), "{refused}");
}

#[test]
fn directories_of_different_clusters_are_refused() {
    let (one, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    Node::new(one.path(), 1).stop();
    Node::new(other.path(), 2).stop();
    recover(&[other.path()], &[]).unwrap();
    let refused = recover(&[one.path(), other.path()], &[]).unwrap_err();
    assert!(matches!(refused, RecoveryError::DifferentClusters(..)), "{refused}");
    assert_ne!(Identity::read(one.path()).unwrap().node, NodeId::new(0));
}

#[test]
fn recovered_data_have_their_level_and_at_least_the_previous_one() {
    let old = FeatureLevel::new(FeatureLevel::PREVIOUS.get() - 1);
    for (before, after) in [
        (old, FeatureLevel::PREVIOUS),
        (FeatureLevel::PREVIOUS, FeatureLevel::PREVIOUS),
        (FeatureLevel::CURRENT, FeatureLevel::CURRENT),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let node = Node::new(dir.path(), 1);
        node.topic(ORDERS).publish("one");
        node.raise_level(before.get());
        node.stop();
        recover(&[dir.path()], &[]).unwrap();
        assert_eq!(check(dir.path()).metadata.unwrap().feature_level(), after);
    }
}

#[test]
fn data_of_a_later_release_are_refused_and_not_called_damaged() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::new(dir.path(), 1);
    node.topic(ORDERS).publish("one");
    node.raise_level(FeatureLevel::CURRENT.get() + 1);
    node.stop();
    let refused = recover(&[dir.path()], &[]);
    assert!(
        matches!(refused, Err(RecoveryError::Storage(StorageError::Unsupported { .. }))),
        "{refused:?}"
    );
}

#[test]
fn a_node_whose_metadata_end_before_its_join_is_refused() {
    let surveyed = |make: fn(&Path, u64) -> Node| {
        let dir = tempfile::tempdir().unwrap();
        make(dir.path(), 1).stop();
        let survey = Survey::of(&[dir.path().to_owned()], &[], Default::default()).unwrap();
        survey.refuse_unfinished_join().map(drop)
    };
    assert!(matches!(surveyed(Node::joining), Err(RecoveryError::StillJoining(_))));
    surveyed(Node::new).unwrap();
}
