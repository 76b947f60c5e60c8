//! Order per key.

use nsquorum_api::Id;
use nsquorum_topic::{INDEX_POINT_BYTES, Seq};

use super::rig::{NOTHING, ORDER, REQ, Rig};
use crate::consuming::leases::LeaseOutcome;
use crate::limits::shared_budget::SharedBudget;
use crate::topic_shared::topic_context::LeaderLimits;

const REDRIVE: &str = "/channel/redrive?channel=billing";

fn finish_path(seq: u64) -> String {
    format!("/channel/finish?channel=billing&id={}", Id(seq))
}

/// Everything is read from the log.
fn ordered(more_settings: &str) -> Rig {
    Rig::with(&format!("{ORDER}{more_settings}"), LeaderLimits::default(), 0)
}

#[test]
fn a_key_goes_on_when_its_fin_is_applied_and_that_is_proposed_at_once() {
    let mut rig = ordered("");
    let worker = rig.subscribe("billing", 10);
    rig.publish("a/x b/x c/y");
    assert_eq!(rig.held(worker), [1, 3]);
    assert_eq!(rig.stats_of("billing").blocked_count, Some(1));
    rig.start_end(worker, 1, LeaseOutcome::Finished);
    rig.propose();
    assert_eq!((rig.group.unapplied(), rig.held(worker)), (1, vec![3]));
    rig.settle();
    assert_eq!(rig.held(worker), [3, 2]);
}

#[test]
fn a_message_keeps_its_place_when_it_is_deferred_or_comes_back() {
    let mut rig = ordered("");
    let worker = rig.subscribe("billing", 10);
    rig.try_publish("a/x", 1000).expect("stored");
    rig.publish("b/x");
    assert_eq!(rig.held(worker), NOTHING);
    rig.pass_ms(1000);
    for outcome in [REQ, LeaseOutcome::TimedOut, LeaseOutcome::Returned] {
        rig.end(worker, 1, outcome);
        assert_eq!(rig.held(worker), [1]);
    }
    rig.end(worker, 1, LeaseOutcome::Requeued { delay_ms: 1000 });
    rig.lead_again();
    assert_eq!(rig.held(worker), NOTHING);
    rig.pass_ms(1000);
    assert_eq!(rig.drain(worker), [1, 2]);
}

#[test]
fn a_claim_for_a_message_that_is_not_read_yet_blocks_its_key() {
    for outcome in [LeaseOutcome::Finished, REQ] {
        let mut rig = ordered("");
        let holder = rig.subscribe("billing", 1);
        rig.publish("a/x b/x c/y");
        rig.ready(holder, 0);
        rig.lead_again();
        let other = rig.subscribe("billing", 10);
        assert_eq!(rig.drain(other), [3]);
        rig.end(holder, 1, outcome);
        assert_eq!(rig.drain(other), if outcome == REQ { vec![1, 2] } else { vec![2] });
    }
}

#[test]
fn a_claimed_message_that_ends_before_it_is_read_keeps_the_order() {
    for outcome in [LeaseOutcome::Finished, REQ, LeaseOutcome::Returned] {
        let mut rig = ordered("");
        let worker = rig.subscribe("billing", 1);
        rig.publish("a/x b/x");
        rig.ready(worker, 0);
        rig.lead_again();
        rig.end(worker, 1, outcome);
        rig.ready(worker, 10);
        rig.settle();
        let is_finished = outcome == LeaseOutcome::Finished;
        assert_eq!(rig.drain(worker), if is_finished { vec![2] } else { vec![1, 2] });
    }
}

#[test]
fn a_dead_first_message_blocks_its_key_until_it_is_redriven_or_finished() {
    for changes_leader in [false, true] {
        let mut rig = ordered("&max_attempts=1");
        let worker = rig.subscribe("billing", 10);
        rig.publish("a/x b/y c/x d/y e/z");
        rig.end(worker, 1, REQ);
        rig.end(worker, 2, REQ);
        if changes_leader {
            rig.lead_again();
        }
        assert_eq!(rig.drain(worker), [5]);
        assert_eq!(rig.count(&format!("{REDRIVE}&count=1")), 1);
        assert_eq!(rig.drain(worker), [1, 3]);
        let view = rig.subscribe("billing.dead", 1);
        rig.finish(view, 2);
        assert_eq!(rig.drain(worker), [4]);
    }
}

#[test]
fn a_first_message_that_was_written_again_still_has_its_key() {
    let limits = LeaderLimits {
        retain_bytes_min: 400_000,
        ..LeaderLimits::default()
    };
    let mut rig = Rig::with(&format!("{ORDER}&max_attempts=1"), limits, 0);
    let worker = rig.subscribe("billing", 10);
    rig.publish("a/x");
    rig.end(worker, 1, REQ);
    for number in 0..40 {
        rig.publish(&format!("m{number}/y/{}", "p".repeat(50_000)));
        rig.drain(worker);
    }
    (0..4).for_each(|_| rig.pass_ms(1100));
    assert!(rig.group.state.retained.at(Seq::new(1)).is_some());
    rig.group.purge();
    rig.lead_again();
    rig.publish("b/x c/y");
    assert_eq!(rig.drain(worker), [43]);
    assert_eq!(rig.count(REDRIVE), 1);
    assert_eq!(rig.drain(worker), [1, 42]);
}

#[test]
fn only_finishing_the_first_message_of_a_key_frees_it() {
    let mut rig = ordered("");
    let worker = rig.subscribe("billing", 10);
    rig.try_publish("a/x", 60_000).expect("stored");
    rig.publish("b/x c/x");
    rig.count(&finish_path(2));
    assert_eq!(rig.held(worker), NOTHING);
    rig.count(&finish_path(1));
    assert_eq!(rig.drain(worker), [3]);
}

/// The only replica cannot read message 2. Message 3 lies behind the next index point.
fn stopped_at_damage() -> (Rig, usize) {
    let mut rig = ordered("");
    rig.roles.set_only_replica(true);
    let padding = "p".repeat(INDEX_POINT_BYTES as usize);
    rig.publish("a/x");
    rig.publish(&format!("b/y/{padding}"));
    rig.group.log.damaged_entry = Some(rig.last_applied());
    rig.publish("c/y");
    let worker = rig.subscribe("billing", 10);
    (rig, worker)
}

#[test]
fn an_ordered_channel_stops_at_a_message_that_it_cannot_read() {
    let (mut rig, worker) = stopped_at_damage();
    assert_eq!((rig.drain(worker), rig.unreadable), (vec![1], 1));
    rig.group.log.damaged_entry = None;
    rig.lead_again();
    assert_eq!(rig.drain(worker), [2, 3]);
}

#[test]
fn an_ordered_channel_goes_on_when_the_unreadable_message_is_finished() {
    let (mut rig, worker) = stopped_at_damage();
    rig.count(&finish_path(2));
    assert_eq!(rig.drain(worker), [1, 3]);
}

#[test]
fn at_the_memory_bound_a_channel_reads_no_further_until_its_key_moves() {
    let mut rig = ordered("");
    rig.roles.set_blocked_budget(SharedBudget::new(400, 0));
    let worker = rig.subscribe("billing", 10);
    let words: Vec<String> = (0..60).map(|number| format!("m{number}/x")).collect();
    rig.publish(&words.join(" "));
    rig.publish("other/y");
    rig.pass_ms(1000);
    assert_eq!(rig.held(worker), [1]);
    assert!(rig.figures().channels[0].is_full);
    assert_eq!(rig.drain(worker).len(), 61);
    assert!(!rig.figures().channels[0].is_full);
}

#[test]
fn a_channel_goes_on_by_itself_when_others_give_memory_back() {
    let (mut rig, budget) = (ordered(""), SharedBudget::new(10_000, 1));
    let mut others = crate::limits::shared_budget::BudgetShare::default();
    budget.report(&mut others, 10_000);
    rig.roles.set_blocked_budget(budget);
    let worker = rig.subscribe("billing", 10);
    rig.publish("a/x b/y");
    assert_eq!(rig.held(worker), [1]);
    drop(others);
    rig.pass_ms(250);
    assert_eq!(rig.held(worker), [1, 2]);
}

#[test]
fn switching_order_on_leaves_messages_in_flight_and_orders_those_that_come_back() {
    let mut rig = Rig::new("order_key=json:/o");
    let worker = rig.subscribe("billing", 4);
    rig.publish("a/x b/x c/x d/x e/x");
    rig.ready(worker, 0);
    let _switch = rig.start("/topic/configure?order=on");
    rig.propose();
    // Their entries come behind the switch.
    rig.start_end(worker, 3, REQ);
    rig.start_end(worker, 4, LeaseOutcome::Finished);
    rig.rest();
    rig.ready(worker, 10);
    rig.end(worker, 2, REQ);
    assert_eq!(rig.held(worker), [1]);
    assert_eq!(rig.drain(worker), [1, 2, 3, 5]);
}

#[test]
fn switching_order_off_frees_what_waited_but_no_dead_or_held_message() {
    let mut rig = ordered("&max_attempts=1");
    let worker = rig.subscribe("billing", 10);
    rig.publish("a/x b/y c/x d/y");
    rig.end(worker, 1, REQ);
    rig.set("order=off");
    assert_eq!(rig.held(worker), [2, 3, 4]);
}

#[test]
fn a_read_from_before_a_switch_does_not_mislead_the_next_queue() {
    let mut rig = Rig::with("order_key=json:/o", LeaderLimits::default(), 0);
    rig.publish("a/x");
    rig.publish("b/x");
    let worker = rig.subscribe("billing", 1);
    rig.ready(worker, 2);
    rig.step();
    let stale = rig.jobs.pop_front().expect("a read").run_from_disk(&rig.group.log);
    rig.set("order=on");
    rig.tell(|roles, now| roles.reader_done(stale, now));
    assert_eq!(rig.held(worker), [1]);
    assert_eq!(rig.drain(worker), [1, 2]);
}

#[test]
fn emptying_frees_every_key_but_those_of_dead_letters() {
    let mut rig = ordered("&max_attempts=1");
    let worker = rig.subscribe("billing", 10);
    rig.publish("a/x b/y c/x d/y");
    rig.end(worker, 1, REQ);
    rig.empty("billing");
    rig.publish("e/x f/y");
    assert_eq!(rig.drain(worker), [6]);
    rig.empty("billing.dead");
    assert_eq!(rig.drain(worker), [5]);
}

#[test]
fn a_fin_lingers_until_a_message_is_behind_its_key_or_an_operator_asks() {
    let mut rig = ordered("");
    let worker = rig.subscribe("billing", 10);
    rig.publish("a/x");
    let _answer = rig.start_publish("b/x", 0);
    rig.propose();
    rig.start_end(worker, 1, LeaseOutcome::Finished);
    rig.settle();
    assert_eq!(rig.held(worker), [2]);
    rig.start_end(worker, 2, LeaseOutcome::Finished);
    rig.propose();
    assert_eq!(rig.group.unapplied(), 0);
    assert_eq!(rig.peek_ids("channel=billing"), [0; 0]);
    rig.publish("c/x");
    rig.start_end(worker, 3, LeaseOutcome::Finished);
    rig.set("order_key=body");
}

#[test]
fn a_waiting_message_keeps_its_key_if_the_new_rule_finds_none() {
    let mut rig = ordered("");
    rig.publish("a/x b/y");
    rig.set("order_key=json:/rest");
    rig.publish("c/other/x d/other/y");
    let worker = rig.subscribe("billing", 10);
    assert_eq!(rig.held(worker), [1, 2]);
    rig.finish(worker, 2);
    assert_eq!(rig.held(worker), [1, 4]);
}

#[test]
fn a_stopped_topic_takes_and_delivers_nothing_until_it_goes_on() {
    let mut rig = ordered("");
    rig.publish("a/x");
    rig.roles.set_stopped(true);
    let worker = rig.subscribe("billing", 10);
    assert_eq!(rig.try_publish("b/y", 0), Err(crate::PublishError::Stopped));
    assert_eq!(rig.held(worker), NOTHING);
    rig.roles.set_stopped(false);
    rig.settle();
    assert_eq!(rig.held(worker), [1]);
}
