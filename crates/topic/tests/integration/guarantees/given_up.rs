//! The list of given-up messages.

use nsquorum_ids::FeatureLevel;
use nsquorum_topic::{DropCause, Event, GIVEN_UP_MAX, SeekTarget, Seq};

use super::topic::{Topic, batch, create, finish, range, requeue};

/// With so many messages for the channels `billing` and `archive`.
fn topic(settings: &str, count: usize) -> Topic {
    let mut topic = Topic::with(settings);
    topic.level = FeatureLevel::new(14);
    topic.apply(batch(&[create("archive")], count));
    topic
}

fn give_up(topic: &mut Topic, name: &str, first: u64, last: u64) {
    let id = topic.id(name);
    let mut events = Vec::from_iter((first..=last).map(|seq| requeue(id, seq, 5)));
    events.push(finish(id, first, last));
    topic.events(&events);
}

fn listed(topic: &Topic, name: &str) -> Vec<u64> {
    topic
        .state
        .given_up()
        .listed_from(topic.id(name), Seq::new(0))
        .map(Seq::get)
        .collect()
}

#[test]
fn only_a_consumers_sixth_fin_is_listed_and_a_rewrite_must_carry_it() {
    let mut topic = topic("", 4);
    let channel = topic.id("billing");
    topic.finish("archive", 1, 4);
    topic.events(&[
        requeue(channel, 1, 4),
        requeue(channel, 3, 5),
        requeue(channel, 4, 5),
        finish(channel, 1, 1),
    ]);
    give_up(&mut topic, "billing", 2, 2);
    topic.events(&[
        Event::Drop {
            channel,
            cause: DropCause::Emptied,
            ranges: vec![range(3, 3)],
        },
        Event::Withdraw {
            channel,
            ranges: vec![range(4, 4)],
        },
        Event::EmptyChannel { channel },
    ]);
    assert_eq!(listed(&topic, "billing"), [2]);
    assert!(!topic.retain(2, 4, &[]));
    assert!(topic.retain(2, 4, &[2]));
    assert!(topic.state.needed_bytes() > 0);
    topic.events(&[Event::DeleteChannel { channel }]);
    assert_eq!(topic.state.stored_floor(), Seq::new(5));
}

#[test]
fn below_level_17_the_longest_list_loses_its_oldest() {
    let last = GIVEN_UP_MAX as u64 + 5;
    let mut topic = topic("", last as usize);
    give_up(&mut topic, "archive", 1, 2);
    give_up(&mut topic, "billing", 1, last);
    assert_eq!(listed(&topic, "archive"), [1, 2]);
    assert_eq!(listed(&topic, "billing"), Vec::from_iter(8..=last));
}

#[test]
fn all_stay_and_only_the_newest_are_described() {
    let last = GIVEN_UP_MAX as u64 + 5;
    let mut topic = topic("", last as usize);
    give_up(&mut topic, "archive", 1, 2);
    topic.level = FeatureLevel::CURRENT;
    give_up(&mut topic, "billing", 1, last);
    assert_eq!(listed(&topic, "archive"), [1, 2]);
    assert_eq!(listed(&topic, "billing"), Vec::from_iter(1..=last));
    let (given_up, billing) = (topic.state.given_up(), topic.id("billing"));
    assert!(given_up.get(billing, Seq::new(7)).is_none() && given_up.get(billing, Seq::new(8)).is_some());
    let decoded = nsquorum_topic::TopicState::decode(&topic.state.encode()).unwrap();
    assert_eq!(decoded.given_up(), given_up);
    let ranges = vec![range(1, 9)];
    topic.events(&[Event::DiscardGivenUp {
        channel: billing,
        ranges,
    }]);
    assert_eq!(listed(&topic, "billing"), Vec::from_iter(10..=last));
    assert_eq!(topic.state.given_up().numbers().len(), last - 7);
}

#[test]
fn a_seek_keeps_those_before_its_target_and_a_released_key_ends_one() {
    let mut topic = topic("dedup_key=given", 4);
    topic.finish("archive", 1, 4);
    give_up(&mut topic, "billing", 1, 4);
    topic
        .decide(Event::ReleaseKey {
            seq: Seq::new(2),
            force: true,
        })
        .unwrap();
    topic.seek("billing", SeekTarget::At(Seq::new(4)), false).unwrap();
    assert_eq!(listed(&topic, "billing"), [1, 3]);
    topic.events(&[Event::Revive {
        channel: topic.id("billing"),
        ranges: vec![range(1, 2)],
    }]);
    assert_eq!(topic.unfinished("billing"), [1, 4]);
    assert_eq!(listed(&topic, "billing"), [3]);
}

#[test]
fn a_limit_that_comes_during_the_sixth_delivery_does_not_hide_its_fin() {
    let mut topic = topic("", 2);
    topic.fail("billing", 1, 5);
    topic.fail("billing", 2, 5);
    topic.configure(Some("billing"), "max_attempts=8").unwrap();
    topic.fail("billing", 2, 6);
    topic.finish("billing", 1, 2);
    assert_eq!(listed(&topic, "billing"), [1]);
}
