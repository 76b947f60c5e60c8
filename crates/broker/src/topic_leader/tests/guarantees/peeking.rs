//! Looking at messages without consuming them.

use nsquorum_api::{ErrorCode, Id, MessageState};

use super::rig::{DEDUP, NOTHING, REQ, Rig, body};
use crate::consuming::leases::LeaseOutcome;
use crate::topic_shared::topic_context::LeaderLimits;

#[test]
fn each_state_shows_its_messages_and_nothing_changes() {
    let mut rig = Rig::with("max_attempts=2&keep=1h", LeaderLimits::default(), 0);
    let worker = rig.subscribe("billing", 4);
    rig.publish("finished dead requeued held");
    rig.end(worker, 2, REQ);
    rig.ready(worker, 0);
    rig.finish(worker, 1);
    rig.end(worker, 2, REQ);
    rig.end(worker, 3, LeaseOutcome::Requeued { delay_ms: 60_000 });
    rig.try_publish("deferred", 60_000).expect("stored");
    rig.publish("waiting");
    let last = rig.last_applied();
    for (state, ids) in [
        ("finished", vec![1]),
        ("dead", vec![2]),
        ("deferred", vec![3, 5]),
        ("in_flight", vec![4]),
        ("waiting", vec![6]),
    ] {
        assert_eq!(rig.peek_ids(&format!("channel=billing&state={state}")), ids, "{state}");
    }
    let attempts: Vec<_> = rig
        .peek("channel=billing")
        .iter()
        .map(|line| (line.id.0, line.attempts))
        .collect();
    assert_eq!(
        attempts,
        [(2, Some(2)), (3, Some(1)), (4, Some(1)), (5, Some(0)), (6, Some(0))]
    );
    let finished = rig.peek(&format!("channel=billing&id={}", Id(1))).remove(0);
    assert_eq!(finished.state, Some(MessageState::Finished));
    assert_eq!(finished.body, body("finished").as_bytes());
    assert_eq!((rig.last_applied(), rig.held(worker)), (last, vec![4]));
}

#[test]
fn a_peek_begins_at_an_id_or_at_the_first_message_of_a_time() {
    let mut rig = Rig::new("keep=1h");
    // Timestamps come from the receiving nodes, and need not rise.
    for (place, timestamp) in [10, 30, 20, 40].into_iter().enumerate() {
        rig.timestamp = timestamp;
        rig.append_void();
        rig.publish(&format!("m{place}"));
    }
    assert_eq!(rig.peek_ids(&format!("from={}&count=2", Id(2))), [2, 3]);
    assert_eq!(rig.peek_ids("from=1970-01-01T00:00:20Z"), [2, 3, 4]);
    assert_eq!(rig.peek_ids("from=1970-01-01T00:00:31Z"), [4]);
    assert_eq!(rig.peek_ids("from=1970-01-01T00:00:41Z"), NOTHING);
    assert_eq!(rig.peek_ids("from=end"), NOTHING);
    assert_eq!(rig.peek("count=1")[0].body, body("m0").as_bytes());
}

#[test]
fn a_key_finds_its_message_until_that_is_released() {
    let mut rig = Rig::new(&format!("{DEDUP}&dedup_window=8s"));
    rig.publish("a b");
    rig.empty("billing");
    let found = rig.peek("dedup_key=b").remove(0);
    assert_eq!((found.id, found.dedup_key.as_deref()), (Id(2), Some("b")));
    assert_eq!(rig.refusal("/messages?dedup_key=c"), ErrorCode::MessageNotFound);
    rig.pass_ms(9000);
    assert_eq!(rig.refusal("/messages?dedup_key=b"), ErrorCode::MessageNotFound);
}

#[test]
fn without_a_kept_log_only_unfinished_messages_are_found() {
    let mut rig = Rig::new("");
    let worker = rig.subscribe("billing", 3);
    rig.publish("a b c");
    rig.finish(worker, 2);
    assert_eq!(rig.peek_ids("from=begin"), [1, 3]);
    assert_eq!(
        rig.refusal(&format!("/messages?id={}", Id(2))),
        ErrorCode::MessageNotFound
    );
}

#[test]
fn a_peek_at_a_damaged_entry_reports_the_replica_which_makes_way_if_there_is_another() {
    let mut rig = Rig::new("");
    rig.publish("a");
    rig.group.log.damaged_entry = Some(rig.last_applied());
    rig.roles.set_only_replica(true);
    assert_eq!(rig.refusal("/messages?from=begin"), ErrorCode::Unavailable);
    assert_eq!(rig.unreadable, 1);
    rig.roles.set_only_replica(false);
    let _answer = rig.start("/messages?from=begin");
    rig.settle();
    assert_eq!(rig.roles.leads(), None);
}

#[test]
fn a_view_shows_no_healthy_message() {
    let mut rig = Rig::new("max_attempts=1");
    rig.publish("a");
    assert_eq!(rig.peek_ids("channel=billing&state=waiting"), [1]);
    assert!(rig.peek_ids("channel=billing.dead&state=waiting").is_empty());
}
