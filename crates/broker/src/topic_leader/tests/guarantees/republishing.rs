//! A consumer's own republish is never answered `OK` and dropped.

use std::net::IpAddr;
use std::time::Duration;

use nsquorum_api::Id;

use super::keys::OTHER_SESSION;
use super::rig::{DEDUP, REQ, Rig, checked};
use crate::consuming::leases::{LeaseEvent, LeaseOutcome, LeaseStep, LeaseTable};
use crate::consuming::subscription::SubscriptionId;
use crate::publishing::publish::{PublishError, PublishResult};
use crate::topic_leader::tests::group::OTHER;
use crate::topic_shared::known_nodes::PeerLink;
use crate::topic_shared::topic_input::{BodyRoom, ClientRequest};
use crate::wire::{Claim, ToLeader};

const WORKERS: Option<IpAddr> = Some(IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 1)));
const OUTBOX: Option<IpAddr> = Some(IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 2)));
const HELD: PublishError = PublishError::DuplicateInFlight(Id(1));

/// A consumer on the producer's machine holds `a`.
fn holding(settings: &str) -> (Rig, usize) {
    let mut rig = Rig::new(&format!("{DEDUP}{settings}"));
    rig.given.machine = WORKERS;
    rig.publish("a");
    let worker = rig.subscribe("billing", 1);
    rig.connect();
    (rig, worker)
}

#[test]
fn the_answer_fails_before_the_publish_timeout_and_holds_up_no_other_publish() {
    let (mut rig, _) = holding("");
    let mut answer = rig.start_publish("a", 0);
    let _first_connection = rig.connect();
    assert_eq!(rig.try_publish("b", 0), checked(2, 0));
    rig.pass_ms(3900);
    assert!(answer.try_recv().is_err());
    rig.pass_ms(200);
    assert_eq!(answer.try_recv(), Ok(Err(HELD)));
}

#[test]
fn the_answer_is_ok_when_the_consumer_has_ended_the_delivery_but_not_after_a_timeout() {
    for (outcome, expected) in [
        (LeaseOutcome::Finished, checked(1, 1)),
        (REQ, checked(1, 1)),
        (LeaseOutcome::TimedOut, Err(HELD)),
    ] {
        let (mut rig, worker) = holding("");
        let mut answer = rig.start_publish("a", 0);
        rig.ready(worker, 0);
        rig.rest();
        assert!(answer.try_recv().is_err());
        rig.end(worker, 1, outcome);
        rig.pass_ms(4100);
        assert_eq!(answer.try_recv(), Ok(expected));
    }
}

fn answer_to_duplicate(rig: &mut Rig, machine: Option<IpAddr>) -> PublishResult {
    rig.given.machine = machine;
    let _connection = rig.connect();
    let mut answer = rig.start_publish("a", 0);
    rig.pass_ms(4100);
    answer.try_recv().unwrap()
}

#[test]
fn a_machine_whose_delivery_has_timed_out_gets_no_ok_for_a_quarter_of_an_hour() {
    let (mut rig, worker) = holding("");
    rig.end(worker, 1, LeaseOutcome::TimedOut);
    rig.ready(worker, 0);
    rig.end(worker, 1, REQ);
    assert_eq!(answer_to_duplicate(&mut rig, WORKERS), Err(HELD));
    assert_eq!(answer_to_duplicate(&mut rig, OUTBOX), checked(1, 1));
    rig.pass_ms(15 * 60 * 1000);
    assert_eq!(answer_to_duplicate(&mut rig, WORKERS), checked(1, 1));
}

#[test]
fn a_duplicate_cancels_one_fin_of_a_message_that_has_come_back_under_an_earlier_leader() {
    for (name, settings) in [("billing", ""), ("billing.dead", "&max_attempts=1")] {
        let (mut rig, worker) = holding(settings);
        rig.ready(worker, 0);
        rig.end(worker, 1, REQ);
        rig.restart();
        rig.lead_again();
        assert_eq!(answer_to_duplicate(&mut rig, WORKERS), checked(1, 1));
        let worker = rig.subscribe(name, 1);
        rig.finish(worker, 1);
        assert_eq!(answer_to_duplicate(&mut rig, WORKERS), Err(HELD));
        rig.finish(worker, 1);
        rig.rest();
        assert!(rig.unfinished(name).is_empty());
    }
}

#[test]
fn neither_a_claimed_delivery_nor_a_look_keeps_another_producer_out() {
    let (mut rig, worker) = holding("");
    rig.lead_again();
    assert_eq!(answer_to_duplicate(&mut rig, OUTBOX), checked(1, 1));
    assert_eq!(answer_to_duplicate(&mut rig, WORKERS), Err(HELD));
    rig.finish(worker, 1);

    let mut rig = Rig::new(DEDUP);
    rig.given.machine = WORKERS;
    rig.subscribe("look#ephemeral", 1);
    rig.publish("a");
    assert_eq!(answer_to_duplicate(&mut rig, WORKERS), checked(1, 1));
}

const FINISH: LeaseStep = LeaseStep::End(LeaseOutcome::Finished);

#[test]
fn a_resend_from_another_machine_leaves_a_late_finish_valid() {
    let mut rig = Rig::new(DEDUP);
    rig.given.machine = WORKERS;
    rig.publish("a");
    let token = rig.receive();
    rig.pass_ms(11_000);
    assert_eq!(rig.try_publish("a", 500), Err(HELD));
    assert_eq!(answer_to_duplicate(&mut rig, OUTBOX), checked(1, 1));
    assert!(rig.is_done(token, FINISH));
}

#[test]
fn the_finish_of_a_lease_that_a_new_leader_does_not_know_does_not_count_after_a_duplicate() {
    for (is_republished, later_leaders) in [(false, 1), (true, 0), (true, 1), (true, 2)] {
        let mut rig = Rig::new(DEDUP);
        rig.publish("a");
        let token = rig.receive();
        rig.restart();
        rig.lead_again();
        if is_republished {
            assert_eq!(rig.try_publish("a", 0), checked(1, 1));
        }
        for _ in 0..later_leaders {
            rig.restart();
            rig.lead_again();
        }
        assert_eq!(rig.is_done(token, FINISH), !is_republished);
        if is_republished {
            let next = rig.receive();
            rig.pass_ms(11_000);
            assert!(
                rig.is_done(next, FINISH),
                "the next delivery's finish counts, also late"
            );
        }
    }
}

#[test]
fn a_fin_counts_after_a_change_of_leader_unless_a_leader_in_between_has_dropped_a_duplicate() {
    for (duplicate_in_term, is_finished) in [(0, true), (1, false), (2, true)] {
        let (mut rig, worker) = holding("");
        rig.given.machine = None;
        rig.ready(worker, 0);
        for term in 0..3 {
            if term > 0 {
                rig.lead_again();
            }
            if term == duplicate_in_term {
                assert_eq!(rig.try_publish("a", 0), checked(1, 1));
            }
        }
        rig.finish(worker, 1);
        rig.pass_ms(1000);
        assert_eq!(rig.unfinished("billing").is_empty(), is_finished);
    }
}

#[test]
fn a_repeated_idempotency_key_waits_like_a_duplicate_also_without_a_dedup_key() {
    for (machine, expected) in [(WORKERS, Err(HELD)), (OUTBOX, checked(1, 1))] {
        let mut rig = Rig::new("");
        rig.given.machine = WORKERS;
        let no_keys = nsquorum_protocol::GivenKeys::default();
        rig.given.call = Some(nsquorum_protocol::Call::of_idempotency_key(b"K", "", 0, &no_keys, &[]));
        rig.publish("a");
        rig.subscribe("billing", 1);
        assert_eq!(answer_to_duplicate(&mut rig, machine), expected);
    }
}

#[test]
fn the_fin_from_a_node_that_claims_too_late_does_not_count_after_a_duplicate() {
    for is_republished in [false, true] {
        let (mut rig, worker) = holding("");
        let token = rig.consumers[worker].held[0].token;
        rig.restart();
        rig.lead_again();
        if is_republished {
            assert_eq!(rig.try_publish("a", 0), checked(1, 1));
        }
        rig.tell(|roles, now| roles.peer(OTHER, PeerLink::Up(OTHER_SESSION.incarnation), now));
        rig.promises.fin(&token);
        let outcome = LeaseOutcome::Finished;
        let claim = Claim {
            events: vec![LeaseEvent { token, outcome }],
            ..Claim::default()
        };
        let now = rig.now;
        let leader = rig.roles.leader().unwrap();
        leader.request_of(OTHER_SESSION, ToLeader::Claim(claim), BodyRoom::Nothing, now);
        rig.pass_ms(1000);
        assert_eq!(rig.unfinished("billing").len(), usize::from(is_republished));
    }
}

#[test]
fn a_producer_on_another_machine_and_a_retry_of_the_first_call_do_not_wait() {
    let (mut rig, _) = holding("");
    rig.given.machine = OUTBOX;
    assert_eq!(rig.try_publish("a", 0), checked(1, 1));

    let mut rig = Rig::new(DEDUP);
    rig.given.machine = WORKERS;
    rig.call(7, 0, "a").unwrap();
    rig.subscribe("billing", 1);
    assert_eq!(rig.call(7, 50, "a"), checked(1, 1));
}

#[test]
fn a_dead_letter_that_is_moved_back_to_its_topic_stays() {
    let (mut rig, worker) = holding("&max_attempts=1");
    rig.end(worker, 1, REQ);
    rig.subscribe("billing.dead", 1);
    let mut answer = rig.start_publish("a", 0);
    rig.pass_ms(4100);
    assert_eq!(answer.try_recv(), Ok(Err(HELD)));
}

#[test]
fn the_retry_of_a_failed_batch_waits_again_and_an_ending_leader_does_not_answer_ok() {
    let (mut rig, _) = holding("");
    rig.given.call = Some(nsquorum_protocol::Call::new(7, 0));
    let mut first = rig.start_publish("b a", 0);
    rig.pass_ms(4100);
    assert_eq!(first.try_recv(), Ok(Err(PublishError::TimedOut)));
    rig.connect();
    let mut retry = rig.start_publish("b a", 0);
    rig.rest();
    rig.lead_again();
    assert_eq!(retry.try_recv(), Ok(Err(HELD)));
    assert_eq!(rig.stored(), "a b");
}

#[test]
fn a_batch_with_a_message_without_a_key_fails_at_once_and_stores_nothing() {
    let mut rig = Rig::new("dedup_key=json:/o&missing_key=accept");
    rig.given.machine = WORKERS;
    rig.publish("a/x");
    rig.subscribe("billing", 1);
    assert_eq!(rig.try_publish("b a/x", 0), Err(HELD));
    assert_eq!(rig.stored(), "a");
}

#[test]
fn a_restarted_service_does_not_wait_for_what_its_closed_connection_held() {
    let (mut rig, worker) = holding("");
    let mut leases = LeaseTable::new(Duration::from_secs(60), Duration::from_secs(60));
    leases.delivered(&rig.consumers[worker].held[0], rig.now);
    rig.request(ClientRequest::Disconnected {
        subscription: SubscriptionId(worker as u64 + 1),
        leases: leases.disconnect(),
    });
    assert_eq!(rig.try_publish("a", 0), checked(1, 1));
}
