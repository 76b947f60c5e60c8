//! Limits of attempts, the view, redrive and finish.

use nsquorum_api::{ErrorCode, Id};

use super::rig::{NOTHING, REQ, Rig};
use crate::consuming::leases::LeaseOutcome;
use crate::topic_shared::topic_context::LeaderLimits;

const REDRIVE: &str = "/channel/redrive?channel=billing";

fn finish_path(name: &str, seq: u64) -> String {
    format!("/channel/finish?channel={name}&id={}", Id(seq))
}

/// So many dead letters, and the consumer in whose hands they died.
fn with_dead(count: u64) -> (Rig, usize) {
    let mut rig = Rig::new("max_attempts=1");
    let worker = rig.subscribe("billing", 10);
    for seq in 1..=count {
        rig.publish(&format!("m{seq}"));
        rig.end(worker, seq, REQ);
    }
    assert_eq!(rig.unfinished("billing.dead").len() as u64, count);
    (rig, worker)
}

#[test]
fn a_message_gets_all_its_attempts_and_clients_see_two_at_most() {
    let mut rig = Rig::new("max_attempts=7");
    let (worker, view) = (rig.subscribe("billing", 1), rig.subscribe("billing.dead", 1));
    rig.publish("a");
    let mut shown = Vec::new();
    for outcome in [
        REQ,
        LeaseOutcome::Disconnected,
        REQ,
        REQ,
        REQ,
        REQ,
        LeaseOutcome::TimedOut,
    ] {
        shown.push(rig.consumers[worker].held[0].shown_attempts().get());
        rig.end(worker, 1, outcome);
    }
    assert_eq!(shown, [1, 2, 2, 2, 2, 2, 2]);
    assert_eq!(rig.held(worker), NOTHING);
    rig.end(view, 1, REQ);
    assert_eq!(rig.consumers[view].held[0].shown_attempts().get(), 1);
    let death = rig.peek("channel=billing.dead").remove(0).death.expect("remembered");
    assert_eq!(
        (death.cause.as_str(), death.consumer.as_deref()),
        ("timeout", Some("worker-0"))
    );
    rig.finish(view, 1);
    assert_eq!(rig.unfinished("billing"), NOTHING);
}

#[test]
fn a_message_beyond_a_lowered_limit_dies_without_another_delivery() {
    let mut rig = Rig::new("max_attempts=10");
    let worker = rig.subscribe("billing", 1);
    rig.publish("a");
    rig.end(worker, 1, REQ);
    rig.end(worker, 1, LeaseOutcome::Requeued { delay_ms: 1000 });
    rig.set("max_attempts=2");
    rig.pass_ms(1000);
    assert_eq!((rig.held(worker), rig.unfinished("billing.dead")), (vec![], vec![1]));
}

#[test]
fn the_last_attempt_is_written_even_if_the_state_has_no_room_for_requeues() {
    let limits = LeaderLimits {
        requeued_max: 0,
        ..LeaderLimits::default()
    };
    let mut rig = Rig::with("max_attempts=2", limits, 0);
    let worker = rig.subscribe("billing", 1);
    rig.publish("a");
    let last = rig.last_applied();
    rig.end(worker, 1, REQ);
    assert_eq!(rig.last_applied(), last, "the first is not");
    rig.end(worker, 1, REQ);
    rig.lead_again();
    assert_eq!((rig.held(worker), rig.unfinished("billing.dead")), (vec![], vec![1]));
}

#[test]
fn a_last_attempt_counts_once_whether_or_not_its_entry_outlives_the_leader() {
    for is_lost in [false, true] {
        let mut rig = Rig::new("max_attempts=1");
        let (worker, view) = (rig.subscribe("billing", 1), rig.subscribe("billing.dead", 5));
        rig.publish("a");
        rig.start_end(worker, 1, REQ);
        rig.propose();
        if is_lost {
            rig.group.lose_unapplied();
        }
        while rig.apply() {}
        rig.group.events.clear();
        rig.lead_again();
        assert_eq!((rig.held(worker), rig.held(view)), (vec![], vec![1]));
        assert_eq!(rig.stats_of("billing.dead").message_count, 1);
    }
}

#[test]
fn a_late_fin_of_the_last_attempt_finishes_the_dead_letter() {
    let mut rig = Rig::new("max_attempts=1");
    let worker = rig.subscribe("billing", 1);
    rig.publish("a");
    let late = rig.end(worker, 1, LeaseOutcome::TimedOut);
    assert_eq!(rig.unfinished("billing.dead"), [1]);
    rig.report(late, LeaseOutcome::Finished);
    rig.rest();
    let view = rig.subscribe("billing.dead", 1);
    assert_eq!((rig.held(view), rig.unfinished("billing")), (vec![], vec![]));
}

#[test]
fn a_late_fin_of_the_view_does_not_finish_a_redriven_message() {
    for is_redrive_applied in [true, false] {
        let (mut rig, worker) = with_dead(1);
        let view = rig.subscribe("billing.dead", 1);
        rig.ready(view, 0);
        let late = rig.end(view, 1, LeaseOutcome::TimedOut);
        let _redrive = rig.start(REDRIVE);
        rig.propose();
        if is_redrive_applied {
            rig.settle();
        }
        rig.report(late, LeaseOutcome::Finished);
        rig.rest();
        assert_eq!((rig.held(worker), rig.unfinished("billing")), (vec![1], vec![1]));
    }
}

#[test]
fn a_redrive_leaves_out_what_the_view_holds_or_has_just_finished() {
    let (mut rig, worker) = with_dead(4);
    let view = rig.subscribe("billing.dead", 2);
    rig.ready(view, 0);
    rig.start_end(view, 1, LeaseOutcome::Finished);
    assert_eq!(rig.refusal(&format!("{REDRIVE}&id={}", Id(2))), ErrorCode::InFlight);
    assert_eq!(rig.count(REDRIVE), 2);
    assert_eq!(rig.held(worker), [3, 4]);
    assert_eq!(rig.consumers[worker].held[0].token.attempts.get(), 1);
    rig.ready(view, 5);
    rig.rest();
    assert_eq!((rig.held(view), rig.unfinished("billing")), (vec![2], vec![2, 3, 4]));
}

#[test]
fn the_view_does_not_deliver_what_a_redrive_under_way_has_chosen() {
    let (mut rig, worker) = with_dead(1);
    let view = rig.subscribe("billing.dead", 0);
    let _redrive = rig.start(REDRIVE);
    rig.propose();
    rig.ready(view, 1);
    rig.propose();
    rig.settle();
    assert_eq!((rig.held(worker), rig.held(view)), (vec![1], vec![]));
}

#[test]
fn a_message_that_dies_again_is_in_the_view_once() {
    let (mut rig, worker) = with_dead(2);
    assert_eq!(rig.count(&format!("{REDRIVE}&count=1")), 1);
    rig.end(worker, 1, REQ);
    let view = rig.subscribe("billing.dead", 10);
    assert_eq!(rig.drain(view), [1, 2]);
}

#[test]
fn emptying_a_channel_keeps_its_dead_letters_and_emptying_the_view_finishes_them() {
    let (mut rig, worker) = with_dead(2);
    rig.publish("c");
    rig.empty("billing");
    assert_eq!(rig.unfinished("billing"), [1, 2]);
    assert_eq!(
        (rig.stats_of("billing").depth, rig.stats_of("billing.dead").depth),
        (0, 2)
    );
    assert_eq!(
        rig.refusal("/topic/configure?max_attempts=off"),
        ErrorCode::HasDeadLetters
    );
    assert_eq!(rig.count(&format!("{REDRIVE}&id={}", Id(2))), 1);
    rig.empty("billing.dead");
    assert_eq!((rig.held(worker), rig.unfinished("billing")), (vec![2], vec![2]));
}

#[test]
fn finish_cancels_deferred_waiting_and_dead_messages_and_refuses_held_ones() {
    let (mut rig, worker) = with_dead(1);
    rig.try_publish("deferred", 1000).expect("stored");
    rig.publish("requeued held");
    rig.ready(worker, 0);
    rig.end(worker, 3, LeaseOutcome::Returned);
    rig.publish("unread");
    for seq in [1, 2, 3, 5] {
        assert_eq!(rig.count(&finish_path("billing", seq)), 1);
    }
    assert_eq!(rig.refusal(&finish_path("billing", 4)), ErrorCode::InFlight);
    for unknown in [2, 6] {
        assert_eq!(
            rig.refusal(&finish_path("billing", unknown)),
            ErrorCode::MessageNotFound
        );
    }
    rig.ready(worker, 10);
    rig.pass_ms(1000);
    assert_eq!((rig.held(worker), rig.unfinished("billing")), (vec![4], vec![4]));
    assert_eq!(rig.stats_of("billing").deferred_count, 0);
}

#[test]
fn finish_refuses_a_dead_letter_that_the_view_holds() {
    let (mut rig, _) = with_dead(1);
    rig.subscribe("billing.dead", 1);
    for name in ["billing", "billing.dead"] {
        assert_eq!(rig.refusal(&finish_path(name, 1)), ErrorCode::InFlight);
    }
}

#[test]
fn a_message_that_falls_due_while_its_finish_is_under_way_is_not_delivered() {
    let mut rig = Rig::new("");
    let worker = rig.subscribe("billing", 1);
    rig.try_publish("a", 10).expect("stored");
    let _finish = rig.start(&finish_path("billing", 1));
    rig.propose();
    rig.now = rig.now + std::time::Duration::from_millis(10);
    rig.settle();
    assert_eq!((rig.held(worker), rig.unfinished("billing")), (vec![], vec![]));
}

#[test]
fn a_message_whose_requeue_is_under_way_is_not_both_finished_and_delivered() {
    let mut rig = Rig::new("");
    let worker = rig.subscribe("billing", 1);
    rig.publish("a");
    rig.start_end(worker, 1, REQ);
    rig.propose();
    let mut finish = rig.start(&finish_path("billing", 1));
    rig.propose();
    // Only the requeue: the leader has time to read the message again.
    assert!(rig.apply());
    while rig.hear() {}
    rig.propose();
    rig.settle();
    let is_finished = finish.try_recv().unwrap().is_ok();
    assert_eq!(rig.held(worker).is_empty(), is_finished);
}
