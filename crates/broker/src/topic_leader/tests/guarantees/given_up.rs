//! What a client finishes at the sixth delivery stays among the dead letters.

use nsquorum_api::{ChangeOptions, Effect, Error, ErrorCode, Selection, TopicChange};
use nsquorum_storage::SpaceState;

use super::rig::{NOTHING, ORDER, REQ, Rig};
use crate::consuming::leases::{DeliveryToken, LeaseOutcome};
use crate::publishing::publish::PublishError;
use crate::topic_leader::tests::channel;
use crate::topic_shared::topic_context::LeaderLimits;

const DAY_MS: u64 = 86_400_000;

pub(super) fn give_up(rig: &mut Rig, worker: usize, seq: u64) -> DeliveryToken {
    for _ in 0..5 {
        rig.end(worker, seq, REQ);
    }
    rig.end(worker, seq, LeaseOutcome::Finished)
}

pub(super) fn redrive(rig: &mut Rig, name: &str, options: ChangeOptions) -> Result<Effect, Error> {
    rig.change(TopicChange::RedriveGivenUp(channel(name), Selection::All), options)
}

fn listed(rig: &mut Rig) -> Vec<u64> {
    rig.peek_ids("channel=billing&state=given_up&count=1000")
}

/// Publishes 64 KiB, and returns the number.
fn publish_large(rig: &mut Rig) -> u64 {
    let seq = rig.group.state.next_seq().get();
    rig.publish(&format!("{seq}//{}", ".".repeat(64 << 10)));
    seq
}

fn pass_traffic(rig: &mut Rig, worker: usize, count: usize) {
    for _ in 0..count {
        let seq = publish_large(rig);
        rig.finish(worker, seq);
        rig.pass_ms(300);
    }
}

#[test]
fn only_a_redrive_of_given_up_messages_takes_them() {
    let mut rig = Rig::new("");
    rig.publish("a b");
    let worker = rig.subscribe("billing", 2);
    give_up(&mut rig, worker, 1);
    for _ in 0..4 {
        rig.end(worker, 2, REQ);
    }
    rig.end(worker, 2, LeaseOutcome::GIVEN_UP);
    let mut plain = |selection| {
        let change = TopicChange::Redrive(channel("billing"), selection);
        rig.change(change, ChangeOptions::default())
    };
    let effect = plain(Selection::All).unwrap();
    assert_eq!((effect.count, effect.given_up), (Some(0), 2));
    let refusal = plain(Selection::One(nsquorum_api::Id(1))).unwrap_err();
    assert_eq!(refusal.code, ErrorCode::MessageNotFound);
    assert!(refusal.detail.contains("--given-up"));
    assert_eq!(rig.held(worker), NOTHING);
    redrive(&mut rig, "billing", ChangeOptions::default()).unwrap();
    assert_eq!(rig.drain(worker), [1, 2]);
}

#[test]
fn a_fin_that_is_sent_again_does_not_finish_a_redriven_message() {
    for is_in_claim in [false, true] {
        let mut rig = Rig::new("");
        rig.publish("a");
        let worker = rig.subscribe("billing", 1);
        let last = give_up(&mut rig, worker, 1);
        assert_eq!(rig.peek_ids("count=1"), NOTHING);
        rig.ready(worker, 0);
        assert_eq!(
            redrive(&mut rig, "billing", ChangeOptions::default()).unwrap().count,
            Some(1)
        );
        if is_in_claim {
            rig.restart();
        }
        rig.report(last, LeaseOutcome::Finished);
        rig.lead_again();
        rig.rest();
        let worker = rig.subscribe("billing", 1);
        assert_eq!(rig.held(worker), [1]);
        assert_eq!(rig.consumers[worker].held[0].token.attempts.get(), 1);
    }
}

#[test]
fn a_redriven_message_waits_for_the_later_one_of_its_key_that_is_in_flight() {
    for (outcome, changes_leader) in [
        (LeaseOutcome::Finished, false),
        (REQ, false),
        (LeaseOutcome::Finished, true),
    ] {
        let mut rig = Rig::new(ORDER);
        rig.publish("a/x b/x c/x d/y");
        let worker = rig.subscribe("billing", 10);
        give_up(&mut rig, worker, 1);
        redrive(&mut rig, "billing", ChangeOptions::default()).unwrap();
        if changes_leader {
            rig.lead_again();
        }
        rig.publish("e/z");
        rig.rest();
        assert_eq!(rig.held(worker), [4, 2, 5]);
        rig.end(worker, 2, outcome);
        assert_eq!(rig.held(worker), [4, 5, 1]);
        rig.finish(worker, 1);
        assert_eq!(rig.held(worker), [4, 5, if outcome == REQ { 2 } else { 3 }]);
    }
}

#[test]
fn on_an_ordered_channel_a_late_fin_finishes_a_message_but_gives_none_up() {
    for (failures, unfinished) in [(0, vec![]), (5, vec![1])] {
        let mut rig = Rig::new(ORDER);
        rig.publish("a/x");
        let worker = rig.subscribe("billing", 1);
        for _ in 0..failures {
            rig.end(worker, 1, REQ);
        }
        rig.ready(worker, 0);
        let late = rig.end(worker, 1, LeaseOutcome::TimedOut);
        rig.report(late, LeaseOutcome::Finished);
        rig.rest();
        assert_eq!(rig.unfinished("billing"), unfinished, "after {failures} failures");
        assert!(listed(&mut rig).is_empty());
    }
}

#[test]
fn a_redriven_message_does_not_wait_for_other_keys() {
    let mut rig = Rig::new(ORDER);
    rig.publish("a/x b/y c/x");
    let worker = rig.subscribe("billing", 10);
    give_up(&mut rig, worker, 1);
    give_up(&mut rig, worker, 2);
    redrive(&mut rig, "billing", ChangeOptions::default()).unwrap();
    assert_eq!(rig.held(worker), [3, 2]);
}

#[test]
fn a_redrive_keeps_to_its_preview() {
    let mut rig = Rig::new("");
    rig.publish("a b");
    let worker = rig.subscribe("billing", 2);
    give_up(&mut rig, worker, 2);
    let preview = redrive(
        &mut rig,
        "billing",
        ChangeOptions {
            dry_run: true,
            ..ChangeOptions::default()
        },
    )
    .unwrap();
    give_up(&mut rig, worker, 1);
    rig.set("max_attempts=5");
    redrive(
        &mut rig,
        "billing",
        ChangeOptions {
            as_of: preview.as_of,
            ..ChangeOptions::default()
        },
    )
    .unwrap();
    assert_eq!(rig.held(worker), [2]);
    assert_eq!(listed(&mut rig), [1]);
}

#[test]
fn they_outlast_time_traffic_and_a_full_disk_and_keep_no_log_around_them() {
    let limits = LeaderLimits {
        retain_bytes_min: 512 << 10,
        ..LeaderLimits::default()
    };
    let mut rig = Rig::with("", limits, 4 << 20);
    rig.publish("a");
    let worker = rig.subscribe("billing", 1);
    give_up(&mut rig, worker, 1);
    pass_traffic(&mut rig, worker, 100);
    assert!(rig.group.state.needed_bytes() < 1 << 20);
    rig.roles.set_space(SpaceState::RefusePublishes);
    rig.pass_ms(30 * DAY_MS);
    assert_eq!(listed(&mut rig), [1]);
}

#[test]
fn they_are_listed_counted_redriven_and_discarded_with_the_other_dead_letters() {
    let mut rig = Rig::new("");
    rig.publish("a b c");
    let worker = rig.subscribe("billing", 3);
    give_up(&mut rig, worker, 1);
    give_up(&mut rig, worker, 2);
    rig.set("max_attempts=1");
    rig.end(worker, 3, REQ);
    assert_eq!(rig.peek_ids("channel=billing&state=dead&count=9"), [1, 2, 3]);
    assert_eq!(listed(&mut rig), [1, 2]);
    assert_eq!(rig.figures().channels[0].dead, 3);
    assert_eq!(rig.count("/channel/discard?channel=billing&count=1"), 1);
    assert_eq!(rig.count("/channel/redrive?channel=billing"), 1);
    assert_eq!(rig.count("/channel/redrive?channel=billing&given_up=true"), 1);
    assert_eq!(rig.held(worker).len(), 2);
    assert_eq!(rig.figures().channels[0].dead, 0);
}

#[test]
fn they_count_towards_max_bytes_until_they_are_discarded() {
    let mut rig = Rig::new("max_bytes=1MiB");
    let worker = rig.subscribe("billing", 1);
    for _ in 0..16 {
        let seq = publish_large(&mut rig);
        give_up(&mut rig, worker, seq);
    }
    assert_eq!(rig.try_publish("more", 0).err(), Some(PublishError::TopicFull));
    assert_eq!(rig.count("/channel/discard?channel=billing&all=true"), 16);
    rig.publish("more");
}

#[test]
fn at_the_end_of_their_budget_the_topic_refuses_publishes_and_delivers_on() {
    let limits = LeaderLimits {
        given_up_bytes_max: 0,
        ..LeaderLimits::default()
    };
    let mut rig = Rig::with("", limits, 4 << 20);
    rig.publish("a b");
    let worker = rig.subscribe("billing", 2);
    give_up(&mut rig, worker, 1);
    assert_eq!(rig.try_publish("c", 0).err(), Some(PublishError::TooManyGivenUp));
    rig.end(worker, 2, REQ);
    assert_eq!(rig.held(worker), [2]);
}

#[test]
fn a_channel_may_drop_them() {
    let mut rig = Rig::new("");
    let drop = TopicChange::Configure {
        channel: None,
        settings: vec![("given_up".to_owned(), "drop".to_owned())],
        force: false,
    };
    rig.change(drop, ChangeOptions::default()).unwrap();
    rig.publish("a");
    let worker = rig.subscribe("billing", 1);
    give_up(&mut rig, worker, 1);
    assert_eq!(listed(&mut rig), NOTHING);
}

#[test]
fn what_is_redriven_after_a_preview_is_not_dropped() {
    let seek = TopicChange::Seek {
        channel: channel("billing"),
        to: nsquorum_api::Position::End,
        may_drop: true,
        with_withdrawn: false,
    };
    for change in [TopicChange::DropWaiting(channel("billing")), seek] {
        let mut rig = Rig::new("keep=1h");
        rig.publish("a");
        let worker = rig.subscribe("billing", 1);
        give_up(&mut rig, worker, 1);
        rig.ready(worker, 0);
        rig.publish("b");
        let preview = rig.change(
            change.clone(),
            ChangeOptions {
                dry_run: true,
                ..ChangeOptions::default()
            },
        );
        redrive(&mut rig, "billing", ChangeOptions::default()).unwrap();
        let as_of = preview.unwrap().as_of;
        // The seek is refused.
        drop(rig.change(
            change,
            ChangeOptions {
                as_of,
                ..ChangeOptions::default()
            },
        ));
        assert!(rig.peek_ids("channel=billing&state=waiting").contains(&1));
    }
}
