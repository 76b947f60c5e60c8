//! What a client finishes at the sixth delivery can be brought back, within bounds.

use nsquorum_api::{ChangeOptions, Effect, Error, ErrorCode, Selection, TopicChange};
use nsquorum_storage::SpaceState;

use super::rig::{NOTHING, ORDER, REQ, Rig};
use crate::consuming::leases::{DeliveryToken, LeaseOutcome};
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

fn with_small_bounds() -> Rig {
    let limits = LeaderLimits {
        retain_bytes_min: 512 << 10,
        given_up_bytes_max: 2 << 20,
        ..LeaderLimits::default()
    };
    Rig::with("", limits, 4 << 20)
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
fn a_redrive_keeps_to_its_preview_and_a_view_has_no_part_in_it() {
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
    let refusal = redrive(&mut rig, "billing.dead", ChangeOptions::default()).unwrap_err();
    assert_eq!(refusal.code, ErrorCode::DeadLetterChannel);
    assert_eq!(rig.peek_ids("channel=billing.dead&state=given_up"), NOTHING);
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
fn they_are_forgotten_after_a_week_under_a_leader() {
    let mut rig = Rig::new("");
    rig.publish("a");
    let worker = rig.subscribe("billing", 1);
    give_up(&mut rig, worker, 1);
    rig.pass_ms(6 * DAY_MS);
    rig.restart();
    rig.pass_ms(30 * DAY_MS);
    rig.lead_again();
    assert_eq!(listed(&mut rig), [1]);
    rig.pass_ms(DAY_MS);
    assert_eq!(listed(&mut rig), NOTHING);
}

#[test]
fn a_small_one_outlasts_any_traffic_and_large_ones_keep_to_their_bytes() {
    let mut rig = with_small_bounds();
    rig.publish("a");
    let worker = rig.subscribe("billing", 1);
    give_up(&mut rig, worker, 1);
    pass_traffic(&mut rig, worker, 100);
    assert_eq!(listed(&mut rig), [1]);
    for _ in 0..64 {
        let seq = publish_large(&mut rig);
        give_up(&mut rig, worker, seq);
        rig.pass_ms(1100);
    }
    let listed = listed(&mut rig);
    assert!((24..=33).contains(&listed.len()), "{listed:?}");
    assert_eq!(listed.last(), Some(&165));
}

#[test]
fn they_take_no_room_below_max_bytes_also_behind_an_old_retry() {
    let mut rig = Rig::new("max_bytes=1MiB");
    rig.publish("old");
    let worker = rig.subscribe("billing", 1);
    rig.end(worker, 1, LeaseOutcome::Requeued { delay_ms: 3_600_000 });
    for _ in 0..40 {
        let seq = publish_large(&mut rig);
        give_up(&mut rig, worker, seq);
        rig.pass_ms(1100);
    }
    pass_traffic(&mut rig, worker, 40);
    assert_eq!(listed(&mut rig).len(), 40);
}

#[test]
fn a_full_disk_takes_their_room() {
    let mut rig = Rig::new("");
    let worker = rig.subscribe("billing", 1);
    for _ in 0..128 {
        let seq = publish_large(&mut rig);
        give_up(&mut rig, worker, seq);
    }
    assert_eq!(rig.group.state.given_up().count(), 128);
    rig.roles.set_space(SpaceState::RefusePublishes);
    rig.pass_ms(1100);
    assert!(rig.group.state.given_up().count() <= 64);
}

#[test]
fn a_full_disk_does_not_cost_one_that_a_rewrite_can_save() {
    let mut rig = Rig::new("");
    let worker = rig.subscribe("billing", 1);
    let seq = publish_large(&mut rig);
    give_up(&mut rig, worker, seq);
    pass_traffic(&mut rig, worker, 128);
    rig.roles.set_space(SpaceState::RefusePublishes);
    for _ in 0..5 {
        rig.pass_ms(1100);
    }
    assert_eq!(listed(&mut rig), [seq]);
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
