//! `dedup_conflict=store` and `missing_key=store`.

use nsquorum_api::{ChangeOptions, Id, TopicChange};
use nsquorum_protocol::GivenKeys;
use nsquorum_topic::{Key, KeyError, KeyFault};

use super::rig::{Rig, body, checked};
use crate::publishing::publish::PublishError;

const STORE: &str = "dedup_key=json:/d&dedup_conflict=store&missing_key=store";

/// Newest first.
fn faults(rig: &Rig) -> Vec<(u64, KeyFault)> {
    let recent = rig.group.state.config.key_faults.recent();
    recent.map(|(seq, fault)| (seq.get(), fault)).collect()
}

#[test]
fn alternating_retries_of_two_bodies_store_each_once() {
    let mut rig = Rig::new(STORE);
    assert_eq!(rig.try_publish("a//1", 0), checked(1, 0));
    assert_eq!(rig.try_publish("a//2", 0), checked(2, 0));
    for _ in 0..2 {
        assert_eq!(rig.try_publish("a//1", 0), checked(1, 1));
        assert_eq!(rig.try_publish("a//2", 0), checked(2, 1));
        rig.lead_again();
    }
    assert_eq!(faults(&rig), [(2, KeyFault::Reused)]);
}

#[test]
fn alternating_bodies_within_one_publish_or_one_batch_are_stored_once() {
    let mut rig = Rig::new(STORE);
    assert_eq!(rig.try_publish("a//1 a//2 a//1 a//2 a//3", 0), checked(1, 2));
    let mut answers = ["b//1", "b//2", "b//1", "b//2"].map(|words| rig.start_publish(words, 0));
    rig.settle();
    assert_eq!(answers[3].try_recv(), Ok(checked(5, 1)));
    assert_eq!(rig.stored(), "a a a b b");
}

#[test]
fn a_second_body_stays_known_when_the_first_has_expired() {
    let mut rig = Rig::new(&format!("{STORE}&dedup_window=10s"));
    rig.publish("a//1");
    rig.pass_ms(6000);
    rig.publish("a//2");
    rig.empty("billing");
    rig.pass_ms(6000);
    assert_eq!(rig.try_publish("a//2", 0), checked(2, 1));
    assert_eq!(rig.try_publish("a//3", 0), checked(3, 0));
    assert_eq!(faults(&rig), [(2, KeyFault::Reused)]);
}

#[test]
fn a_second_body_stays_known_when_the_first_is_released() {
    let mut rig = Rig::new(STORE);
    rig.publish("a//1 a//2");
    let consumer = rig.subscribe("billing", 10);
    rig.drain(consumer);
    let release = TopicChange::ReleaseKey { id: Id(1), force: true };
    rig.change(release, ChangeOptions::default()).expect("released");
    assert_eq!(rig.try_publish("a//2", 0), checked(2, 1));
    assert_eq!(rig.try_publish("a//3", 0), checked(3, 0));
    assert_eq!(faults(&rig), [(2, KeyFault::Reused)]);
}

#[test]
fn the_retry_of_a_second_body_survives_the_switch_to_refuse() {
    let mut rig = Rig::new(STORE);
    rig.publish("a//1 a//2");
    rig.set("dedup_conflict=refuse");
    rig.lead_again();
    assert_eq!(rig.try_publish("a//2", 0), checked(2, 1));
    assert_eq!(rig.try_publish("a//3", 0), Err(PublishError::KeyReused(Id(1))));
}

#[test]
fn a_given_key_that_equals_a_second_key_drops_no_message() {
    let mut rig = Rig::new("dedup_key=given&dedup_conflict=store");
    let first = Key::copied(b"RE-17").expect("a key");
    let second = first.second(None, body("a//2").as_bytes());
    for (key, words) in [(&second, "other"), (&first, "a//1"), (&first, "a//2")] {
        rig.given = GivenKeys {
            dedup: Some(Box::from(&key.bytes()[..])),
            ..GivenKeys::default()
        };
        rig.publish(words);
    }
    assert_eq!(rig.stored(), "other a a");
}

#[test]
fn keys_that_accept_refuses_are_stored_and_counted() {
    let too_long = "k".repeat(300);
    let mut rig = Rig::new("dedup_key=json:/d&missing_key=accept");
    assert_eq!(rig.try_publish(&too_long, 0), Err(PublishError::Key(KeyError::TooLong)));
    rig.set("missing_key=store");
    rig.publish(&format!("good {too_long}"));
    rig.given.order = Some(Box::from(*b"unexpected"));
    rig.publish("given");
    assert_eq!(rig.try_publish("given", 0), checked(3, 1));
    let expected = [
        (3, KeyFault::NoKey(KeyError::NotExpected)),
        (2, KeyFault::NoKey(KeyError::TooLong)),
    ];
    assert_eq!(faults(&rig), expected);
    rig.lead_again();
    let shown = rig.figures().key_faults.expect("there are some");
    assert_eq!((shown.count, shown.recent), (2, vec![Id(3), Id(2)]));
}

#[test]
fn the_retry_of_a_second_body_survives_a_change_of_the_order_rule() {
    let mut rig = Rig::new(&format!("{STORE}&order_key=given"));
    rig.given.order = Some(Box::from(*b"acme"));
    rig.publish("a/x/1");
    rig.publish("a/x/2");
    rig.set("order_key=json:/o");
    assert_eq!(rig.try_publish("a/x/2", 0), checked(2, 1));
}
