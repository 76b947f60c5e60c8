//! What a recovery keeps of a topic with settings.

use std::path::Path;

use nsquorum_consensus::Machine as _;
use nsquorum_ids::{FeatureLevel, Term};
use nsquorum_storage::{CheckpointSlot, GroupLog as _, NodeStore as _, RocksStore};
use nsquorum_topic::{
    Attempts, ChannelIncarnation, Event, INDEX_POINT_BYTES, Key, Keys, LogTime, NewMessage, RequeueCause, Seq,
    SeqRange, Setting, TopicState,
};
use nsquorum_verify::{KeyCheck, VerifyOptions, verify};

use crate::directory::{Node, ORDERS, Topic, check, durably, entries, options, recover};

const LEDGER: ChannelIncarnation = ChannelIncarnation::new(1);
const KEYS: [&str; 4] = ["first", "second", "replaced", "later"];

/// Leaves a stopped node whose topic has settings, and then what `fill` adds. Returns the topic's state.
fn stopped(path: &Path, seed: u64, fill: impl FnOnce(&mut Topic)) -> TopicState {
    let node = Node::new(path, seed);
    node.raise_level(8);
    let mut topic = node.topic(ORDERS);
    let settings = [("dedup_key", "given"), ("max_attempts", "2"), ("protect", "on")];
    let configure = Event::Configure {
        channel: None,
        changes: settings
            .map(|(name, value)| Setting::parse(name, value).unwrap())
            .into(),
        force: false,
    };
    topic.batch(|batch| batch.push_event(&configure));
    fill(&mut topic);
    durably(|done| topic.log.append(Vec::new(), done));
    let state = topic.state.clone();
    drop(topic);
    node.stop();
    state
}

/// Each message is an index point.
fn publish(topic: &mut Topic, key: &'static str) {
    let message = NewMessage::new(vec![7; INDEX_POINT_BYTES as usize].into(), LogTime::new(7));
    let dedup = Key::new(key.into()).ok();
    topic.batch(|batch| {
        batch.push_with_keys(
            &message,
            &Keys {
                dedup,
                order: None,
                headers: Default::default(),
            },
        )
    });
}

fn fail_last_attempt(topic: &mut Topic, seq: u64) {
    topic.batch(|batch| {
        batch.push_event(&Event::Requeue {
            channel: LEDGER,
            seq: Seq::new(seq),
            attempts: Attempts::new(2),
            not_before: None,
            cause: RequeueCause::Requeue,
            consumer: "worker".into(),
        });
    });
}

/// The topic's state after the recovery, and the numbers that the rows of [`KEYS`] name.
fn recovered(paths: &[&Path]) -> (TopicState, [Option<u64>; 4]) {
    recover(paths, &[]).unwrap();
    check(paths[0]);
    let store = RocksStore::open(options(paths[0], 3)).unwrap();
    let log = store.open_group(ORDERS).unwrap();
    let begin = log.checkpoint(CheckpointSlot::Purge).unwrap();
    let mut state = begin.map_or(TopicState::new(Seq::new(0)), |begin| {
        TopicState::decode(&begin.state).unwrap()
    });
    entries(&store, ORDERS)
        .iter()
        .for_each(|entry| state.apply(entry).unwrap());
    let rows = KEYS.map(|key| log.key(key.as_bytes()).unwrap().map(|row| row.seq));
    store.close().unwrap();
    (state, rows)
}

fn dead_letters(state: &TopicState) -> Vec<u64> {
    let dead = state.dead_letters(state.channel(LEDGER).unwrap()).unwrap();
    dead.numbers().iter().map(Seq::get).collect()
}

#[test]
fn settings_dead_letters_and_keys_are_those_of_the_log_that_counts() {
    for is_adopted in [false, true] {
        let (stale, better) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        stopped(stale.path(), 1, |topic| {
            ["first", "second", "replaced"]
                .into_iter()
                .for_each(|key| publish(topic, key));
            fail_last_attempt(topic, 1);
        });
        let expected = stopped(better.path(), 2, |topic| {
            ["first", "second"].into_iter().for_each(|key| publish(topic, key));
            topic.term = Term::new(2);
            publish(topic, "later");
            fail_last_attempt(topic, 2);
            // A start would write no row of the entries before it.
            topic.put_checkpoint_in(&[CheckpointSlot::Newest]);
        });
        let mut paths = [better.path(), stale.path()];
        paths.rotate_left(usize::from(is_adopted));
        let (state, rows) = recovered(&paths);
        assert_eq!(
            (state.settings(), state.queue.kept()),
            (expected.settings(), expected.queue.kept())
        );
        assert_eq!(dead_letters(&state), [2]);
        assert_eq!(rows, [Some(1), Some(2), None, Some(3)], "adopted: {is_adopted}");
    }
}

fn has_exact_index(path: &Path) -> bool {
    let options = VerifyOptions {
        key_check: KeyCheck::Sum,
        ..VerifyOptions::default()
    };
    let report = verify(path, options).unwrap();
    let topic = report.groups.iter().find(|found| found.group == ORDERS).unwrap();
    topic.has_exact_key_index
}

#[test]
fn a_key_that_is_used_again_after_its_release_or_expiry_leaves_the_index_exact() {
    let first = Seq::new(1);
    let release = Event::ReleaseKey {
        seq: first,
        force: false,
    };
    let expiry = Event::Release { below: first.next() };
    for end in [release, expiry] {
        let folder = tempfile::tempdir().unwrap();
        stopped(folder.path(), 1, |topic| {
            topic.level = FeatureLevel::new(11);
            ["first", "second"].into_iter().for_each(|key| publish(topic, key));
            fail_last_attempt(topic, 1);
            topic.batch(|batch| batch.push_event(&end));
            publish(topic, "first");
            topic.put_checkpoint_in(&[CheckpointSlot::Newest]);
        });
        assert!(has_exact_index(folder.path()), "{end:?}");
        let (_, rows) = recovered(&[folder.path()]);
        assert_eq!(rows, [Some(3), Some(2), None, None], "{end:?}");
    }
}

#[test]
fn only_an_exact_index_is_kept() {
    let faults: [fn(&mut Topic); 3] = [
        |_| {},
        |topic| topic.log.clear_keys(Box::new(|_| {})),
        |topic| {
            let row = topic.log.key(b"second").unwrap().unwrap();
            topic.log.put_keys(vec![("replaced".into(), row)]);
        },
    ];
    for (number, fault) in faults.into_iter().enumerate() {
        let folder = tempfile::tempdir().unwrap();
        stopped(folder.path(), 1, |topic| {
            ["first", "second"].into_iter().for_each(|key| publish(topic, key));
            fault(topic);
            topic.put_checkpoint_in(&[CheckpointSlot::Newest]);
        });
        assert_eq!(has_exact_index(folder.path()), number == 0);
        let (_, rows) = recovered(&[folder.path()]);
        assert_eq!(rows, [Some(1), Some(2), None, None], "fault {number}");
    }
}

#[test]
fn a_topic_that_only_the_second_directory_has_gets_its_keys() {
    let (without, with) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    Node::new(without.path(), 1).stop();
    let expected = stopped(with.path(), 2, |topic| {
        topic.purge();
        ["first", "second"].into_iter().for_each(|key| publish(topic, key));
        fail_last_attempt(topic, 1);
        topic.put_checkpoint_in(&[CheckpointSlot::Newest, CheckpointSlot::Further(3)]);
    });
    let (state, rows) = recovered(&[without.path(), with.path()]);
    assert_eq!((state.settings(), dead_letters(&state)), (expected.settings(), vec![1]));
    assert_eq!(rows, [Some(1), Some(2), None, None]);
}

/// Otherwise a seek would find a gap, and a producer could not publish them again.
#[test]
fn kept_messages_that_a_partly_copied_replica_lacks_are_released() {
    for is_finished in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        stopped(dir.path(), 1, |topic| {
            publish(topic, "first");
            let ranges = vec![SeqRange::single(Seq::new(1))];
            match is_finished {
                true => topic.batch(|batch| {
                    batch.push_event(&Event::Finish {
                        channel: LEDGER,
                        ranges,
                    })
                }),
                false => fail_last_attempt(topic, 1),
            }
            topic.purge();
            publish(topic, "second");
        });
        let (state, rows) = recovered(&[dir.path()]);
        assert_eq!(
            (state.kept_from(), state.queue.purge_floor()),
            (Seq::new(2), Seq::new(2))
        );
        assert!(dead_letters(&state).is_empty());
        assert_eq!(rows, [None, Some(2), None, None]);
    }
}
