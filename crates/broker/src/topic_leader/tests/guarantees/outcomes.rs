//! What the leader says has become of a message.

use nsquorum_api::v1::{MessageHistory, MessageOutcome};
use nsquorum_api::{ChangeOptions, Error, ErrorCode, Id, TopicChange};
use nsquorum_topic::DropCause;

use super::given_up::{give_up, redrive};
use super::rig::{REQ, Rig};
use crate::administration::message_history::{TraceRequest, Traced};
use crate::administration::operation::{Answer, Operation};
use crate::consuming::leases::LeaseOutcome;
use crate::topic_leader::tests::channel;

fn trace(rig: &mut Rig, id: u64, after: Option<Vec<u8>>) -> Result<Traced, Error> {
    let request = TraceRequest {
        id: Id(id),
        channels: vec![channel("billing")],
        after,
    };
    let mut answer = rig.start_operation(Operation::Trace(request));
    rig.settle();
    match answer.try_recv().unwrap()? {
        Answer::Traced(traced) => Ok(traced),
        other => panic!("{other:?}"),
    }
}

fn history(rig: &mut Rig, id: u64) -> MessageHistory {
    trace(rig, id, None).unwrap().histories.remove("billing").unwrap()
}

fn words(rig: &mut Rig, id: u64) -> String {
    let history = history(rig, id);
    assert!(history.is_complete, "{history:?}");
    Vec::from_iter(history.steps.iter().map(|step| step.words())).join(", ")
}

#[test]
fn a_drop_is_no_fin_also_if_the_next_leader_writes_it() {
    let mut rig = Rig::new("keep=1h");
    rig.publish("a b c");
    let worker = rig.subscribe("billing", 2);
    rig.ready(worker, 0);
    rig.finish(worker, 1);
    rig.start_end(worker, 2, LeaseOutcome::Dropped(DropCause::SampledOut));
    rig.lead_again();
    rig.rest();
    let empty = TopicChange::DropWaiting(channel("billing"));
    let preview = rig.change(
        empty.clone(),
        ChangeOptions {
            dry_run: true,
            ..ChangeOptions::default()
        },
    );
    rig.change(
        empty,
        ChangeOptions {
            as_of: preview.unwrap().as_of,
            ..ChangeOptions::default()
        },
    )
    .unwrap();
    assert_eq!(
        [1, 2, 3].map(|id| words(&mut rig, id)),
        ["consumed", "sampled out", "emptied"]
    );
}

#[test]
fn a_lowered_limit_is_no_attempt_and_a_redriven_message_ends_again() {
    let mut rig = Rig::new("keep=1h");
    rig.publish("a");
    let worker = rig.subscribe("billing", 1);
    give_up(&mut rig, worker, 1);
    redrive(&mut rig, "billing", ChangeOptions::default()).unwrap();
    rig.ready(worker, 0);
    rig.end(worker, 1, REQ);
    rig.set("max_attempts=1");
    rig.ready(worker, 1);
    rig.rest();
    rig.count("/channel/discard?channel=billing&count=1");
    let words = words(&mut rig, 1);
    assert!(
        words.ends_with("probably given up, redriven, attempt 1 failed (requeue), dead, discarded"),
        "{words}"
    );
}

#[test]
fn reading_stops_when_all_is_explained_and_else_goes_on_from_its_cursor() {
    let mut rig = Rig::new("keep=1h");
    rig.publish("a b");
    let worker = rig.subscribe("billing", 2);
    rig.ready(worker, 0);
    rig.finish(worker, 1);
    for number in 0..24 {
        rig.publish(&format!("{number}//{}", ".".repeat(512 << 10)));
    }
    rig.finish(worker, 2);
    for id in [1, 3] {
        assert!(trace(&mut rig, id, None).unwrap().bytes < 2 << 20);
    }
    let first = trace(&mut rig, 2, None).unwrap();
    assert!(!first.histories["billing"].is_complete);
    assert_eq!(
        first.histories["billing"].outcome,
        Some(MessageOutcome::Consumed),
        "by the state"
    );
    assert_eq!(
        trace(&mut rig, 1, first.next.clone()).unwrap_err().code,
        ErrorCode::InvalidRequest
    );
    let second = trace(&mut rig, 2, first.next).unwrap();
    assert_eq!(second.histories["billing"].outcome, Some(MessageOutcome::Consumed));
    assert!(second.next.is_none() && second.histories["billing"].is_complete);
}

#[test]
fn a_release_says_that_it_discards_a_given_up_message() {
    let mut rig = Rig::new(super::rig::DEDUP);
    rig.publish("a");
    let worker = rig.subscribe("billing", 1);
    give_up(&mut rig, worker, 1);
    let release = TopicChange::ReleaseKey { id: Id(1), force: true };
    assert_eq!(rig.change(release, ChangeOptions::default()).unwrap().given_up, 1);
    assert!(words(&mut rig, 1).ends_with("probably given up, discarded"));
}

#[test]
fn a_fin_gives_up_only_a_delivery_that_showed_a_sixth_attempt() {
    let mut rig = Rig::new("keep=1h");
    rig.publish("a b");
    let worker = rig.subscribe("billing", 2);
    for _ in 0..5 {
        rig.end(worker, 1, REQ);
        rig.end(worker, 2, REQ);
    }
    rig.start_end(worker, 1, LeaseOutcome::HANDLED);
    rig.start_end(worker, 2, LeaseOutcome::Finished);
    rig.lead_again();
    rig.rest();
    assert_eq!(rig.peek_ids("channel=billing&state=given_up"), [2]);
    assert_eq!(history(&mut rig, 1).outcome, Some(MessageOutcome::Consumed));
}
