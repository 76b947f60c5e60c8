//! Leases that outlast their leader.

use std::time::Duration;

use nsquorum_consensus::Hold;
use nsquorum_ids::GroupId;
use nsquorum_topic::{PollId, Seq};
use tokio::sync::oneshot;

use super::rig::{NOTHING, ORDER, REQ, Rig};
use super::settling::{LEASE, receiving};
use crate::administration::operation::{Answer, Consumption, Operation, OperationResult, Settling};
use crate::consuming::leases::LeaseOutcome::{Buried, Finished, Returned};
use crate::consuming::leases::LeaseStep::{self, Begin, End, Extend};
use crate::consuming::leases::{DeliveryToken, LeaseTable, Settled, Settlement};
use crate::consuming::subscription::SubscriptionId;
use crate::topic_shared::topic_context::LeaderLimits;
use crate::topic_shared::topic_input::ClientRequest;

const MARGIN_MS: u64 = 2000;
const LEASE_MS: u64 = LEASE.as_millis() as u64;
/// The longest that a message waits after its first expired lease.
const BACKOFF_MS: u64 = 1101;
const LEASE_MAX: Duration = Duration::from_secs(100);

fn begin(poll: u64) -> LeaseStep {
    Begin {
        lease: LEASE,
        lease_max: LEASE_MAX,
        poll: PollId::new(poll),
    }
}

fn is_done(answer: &mut oneshot::Receiver<OperationResult>) -> bool {
    match answer.try_recv().expect("answered") {
        Ok(Answer::Settled(items)) => items.iter().all(|item| item.is_done),
        other => panic!("{other:?}"),
    }
}

impl Rig {
    /// `poll` is 0 for a poll without an id.
    fn receive_as(&mut self, poll: u64) -> DeliveryToken {
        let token = self.deliver_to_poll();
        assert!(self.is_done(token, begin(poll)));
        token
    }

    pub(super) fn report_unanswered(&mut self, poll: u64) {
        let polls = Vec::from_iter(PollId::new(poll));
        let operation = Operation::Consume("billing".parse().unwrap(), Consumption::Unanswered(polls));
        let mut answer = self.start_operation(operation);
        self.settle();
        assert!(is_done(&mut answer));
    }

    pub(super) fn crash(&mut self) {
        self.restart();
        self.lead_again();
    }

    pub(super) fn leased(&self) -> Vec<u64> {
        let leases = self.channel("billing").leases();
        leases.map(|lease| lease.seq.get()).collect()
    }

    fn attempts_of_first(&self, consumer: usize) -> u16 {
        self.consumers[consumer].held[0].token.attempts.get()
    }
}

#[test]
fn a_renewed_lease_keeps_its_key_through_crashes_and_hand_overs() {
    let mut rig = receiving(ORDER);
    let token = rig.receive_as(0);
    for change_leader in [Rig::crash, Rig::lead_again, Rig::lead_again, Rig::crash] {
        change_leader(&mut rig);
        let other = rig.subscribe("billing", 5);
        rig.pass_ms(LEASE_MS + MARGIN_MS - 1);
        assert!(rig.is_done(token, Extend(LEASE)));
        rig.pass_ms(LEASE_MS - 1);
        assert_eq!(rig.held(other), NOTHING);
    }
    assert!(rig.is_done(token, End(Finished)));
    assert_eq!(rig.held(rig.consumers.len() - 1), [2]);
    assert_eq!(rig.leased(), NOTHING);
}

#[test]
fn without_order_only_a_named_poll_is_logged() {
    let mut rig = receiving("");
    rig.receive_as(0);
    rig.receive_as(7);
    rig.crash();
    let other = rig.subscribe("billing", 5);
    assert_eq!(rig.held(other), [1]);
}

#[test]
fn an_inherited_lease_costs_an_attempt_only_after_a_renewal() {
    for (is_renewed, attempts) in [(false, 1), (true, 2)] {
        let mut rig = receiving(ORDER);
        let token = rig.receive_as(0);
        rig.crash();
        let other = rig.subscribe("billing", 5);
        if is_renewed {
            assert!(rig.is_done(token, Extend(LEASE)));
        }
        rig.pass_ms(LEASE_MS + MARGIN_MS + BACKOFF_MS);
        assert_eq!(rig.attempts_of_first(other), attempts);
        assert_eq!(rig.leased(), NOTHING);
    }
}

#[test]
fn only_a_longer_extension_needs_an_entry_and_no_leader_restarts_the_maximum() {
    let mut rig = receiving(ORDER);
    let token = rig.receive_as(0);
    let last = rig.last_applied();
    assert!(rig.is_done(token, Extend(LEASE)));
    assert_eq!(rig.last_applied(), last);
    assert!(rig.is_done(token, Extend(6 * LEASE)));
    rig.crash();
    rig.pass_ms(6 * LEASE_MS);
    let rest = LEASE_MAX - 6 * LEASE;
    assert_eq!(rig.settled(token, Extend(6 * LEASE)), Settled::granting(rest));
}

#[test]
fn a_lease_from_before_the_order_is_logged_by_its_next_extension() {
    let mut rig = Rig::unled(LeaderLimits::default(), 4 << 20);
    rig.lead_again();
    rig.set(&format!("http_receive=on&{ORDER}"));
    rig.operate("/channel/configure?channel=billing&order=off").unwrap();
    rig.publish("a/x");
    let token = rig.receive_as(0);
    rig.operate("/channel/configure?channel=billing&order=on").unwrap();
    assert!(rig.leased().is_empty());
    assert!(rig.is_done(token, Extend(LEASE)));
    assert_eq!(rig.leased(), [1]);
}

#[test]
fn a_late_finish_waits_for_the_present_holder_however_that_one_ends() {
    for end in [Some(Finished), Some(REQ), Some(Buried), Some(Returned), None] {
        let mut rig = receiving(&format!("{ORDER}&max_attempts=5"));
        let late = rig.receive_as(0);
        rig.pass_ms(LEASE_MS + BACKOFF_MS);
        let present = rig.receive_as(0);
        assert!(rig.is_done(late, End(Finished)));
        rig.crash();
        let other = rig.subscribe("billing", 5);
        assert!(rig.is_done(present, Extend(LEASE)));
        assert_eq!(rig.held(other), NOTHING, "{end:?}");
        match end {
            Some(outcome) => assert!(rig.is_done(present, End(outcome))),
            None => rig.pass_ms(LEASE_MS + MARGIN_MS),
        }
        assert_eq!(rig.held(other), [2], "{end:?}");
        assert_eq!(rig.unfinished("billing.dead"), NOTHING);
    }
}

#[test]
fn a_message_is_not_delivered_while_its_late_finish_is_on_its_way_into_the_log() {
    for is_proposed in [false, true] {
        for end in [Returned, REQ] {
            let mut rig = receiving(ORDER);
            let late = rig.receive_as(0);
            rig.pass_ms(LEASE_MS + BACKOFF_MS);
            let present = rig.receive_as(0);
            let other = rig.subscribe("billing", 5);
            rig.start_settle(late, End(Finished));
            if is_proposed {
                rig.propose();
            }
            rig.start_settle(present, End(end));
            rig.rest();
            assert_eq!(rig.held(other), [2], "{end:?}");
        }
    }
}

#[test]
fn a_timeout_that_is_applied_before_the_late_finish_delivers_nothing() {
    let mut rig = receiving(ORDER);
    let late = rig.receive_as(0);
    let other = rig.subscribe("billing", 5);
    rig.pass_ms(LEASE_MS - 1);
    rig.now = rig.now + Duration::from_millis(1);
    rig.propose();
    let mut finished = rig.start_settle(late, End(Finished));
    rig.rest();
    assert!(is_done(&mut finished));
    assert_eq!(rig.held(other), [2]);
}

#[test]
fn a_late_finish_is_lost_while_a_connection_holds_the_message_and_its_key() {
    let mut rig = receiving(ORDER);
    let late = rig.receive_as(0);
    let connection = rig.subscribe("billing", 5);
    rig.pass_ms(LEASE_MS + BACKOFF_MS);
    assert!(!rig.is_done(late, End(Finished)));
    rig.lead_again();
    assert!(!rig.is_done(late, End(Finished)));
    assert_eq!(rig.held(connection), [1]);
    rig.finish(connection, 1);
    assert_eq!(rig.held(connection), [2]);
    assert!(rig.is_done(late, End(Finished)));
}

#[test]
fn a_suspect_finish_counts_while_the_message_returns_from_a_poll_that_has_gone() {
    let mut rig = receiving(ORDER);
    let late = rig.receive_as(0);
    rig.pass_ms(LEASE_MS + BACKOFF_MS);
    let mut leases = LeaseTable::default();
    leases.begin(rig.deliver_to_poll(), rig.now, rig.now + LEASE, rig.now + LEASE);
    rig.request(ClientRequest::Disconnected {
        subscription: SubscriptionId(rig.consumers.len() as u64),
        leases: leases.disconnect(),
    });
    assert!(rig.is_done(late, End(Finished)));
    assert_eq!(rig.unfinished("billing"), [2]);
}

#[test]
fn a_late_fin_frees_no_key_under_another_connection() {
    for settings in [ORDER, &format!("http_receive=on&{ORDER}")] {
        let mut rig = Rig::new(settings);
        rig.publish("a/x b/x");
        let connection = rig.subscribe("billing", 5);
        let late = rig.end(connection, 1, crate::LeaseOutcome::TimedOut);
        rig.report(late, Finished);
        rig.rest();
        assert_eq!(rig.held(connection), [1], "{settings}");
    }
}

#[test]
fn a_late_fin_frees_no_key_under_a_connection_that_has_closed() {
    let mut rig = Rig::new(ORDER);
    rig.publish("a/x b/x");
    let closing = rig.subscribe("billing", 1);
    let late = rig.end(closing, 1, crate::LeaseOutcome::TimedOut);
    let mut leases = LeaseTable::default();
    let present = rig.consumers[closing].held.remove(0).token;
    leases.begin(present, rig.now, rig.now + LEASE, rig.now + LEASE);
    rig.request(ClientRequest::Disconnected {
        subscription: SubscriptionId(rig.consumers.len() as u64),
        leases: leases.disconnect(),
    });
    let other = rig.subscribe("billing", 5);
    rig.report(late, Finished);
    rig.rest();
    assert_eq!(rig.held(other), NOTHING);
    rig.pass_ms(LEASE_MS);
    assert_eq!(rig.held(other), [1]);
}

#[test]
fn a_message_is_not_delivered_while_its_late_fin_is_on_its_way_into_the_log() {
    let mut rig = Rig::new(ORDER);
    rig.publish("a/x b/x");
    let first = rig.subscribe("billing", 1);
    rig.ready(first, 0);
    let late = rig.end(first, 1, Returned);
    let second = rig.subscribe("billing", 0);
    rig.report(late, Finished);
    rig.ready(second, 5);
    rig.rest();
    assert_eq!(rig.held(second), [2]);
}

#[test]
fn a_new_leader_does_not_deliver_a_message_with_a_late_finish_when_it_reads_it() {
    let mut rig = receiving(ORDER);
    let late = rig.receive_as(0);
    rig.pass_ms(LEASE_MS + BACKOFF_MS);
    let present = rig.receive_as(0);
    rig.crash();
    let other = rig.subscribe("billing", 0);
    rig.start_settle(late, End(Finished));
    rig.step();
    rig.refusals = 1;
    rig.start_settle(present, End(Returned));
    rig.ready(other, 5);
    rig.rest();
    assert_eq!(rig.held(other), [2]);
}

#[test]
fn without_order_a_suspect_finish_counts_while_a_connection_holds_the_message() {
    let mut rig = receiving("");
    let late = rig.receive_as(7);
    rig.subscribe("billing", 5);
    rig.pass_ms(LEASE_MS);
    assert!(rig.is_done(late, End(Finished)));
    assert_eq!(rig.unfinished("billing"), [2]);
}

#[test]
fn an_extension_that_a_late_finish_makes_lost_keeps_no_place() {
    let mut rig = Rig::new("http_receive=on&max_in_flight=1");
    rig.publish("a");
    let late = rig.receive_as(7);
    rig.pass_ms(LEASE_MS + BACKOFF_MS);
    let present = rig.receive_as(8);
    rig.publish("b");
    let other = rig.subscribe("billing", 5);
    let mut extended = rig.start_settle(present, Extend(2 * LEASE));
    rig.start_settle(late, End(Finished));
    rig.rest();
    assert!(!is_done(&mut extended));
    assert_eq!(rig.held(other), [2]);
}

#[test]
fn the_late_fin_of_a_connection_waits_too() {
    let mut rig = receiving(ORDER);
    let connection = rig.subscribe("billing", 1);
    rig.ready(connection, 0);
    let late = rig.end(connection, 1, crate::LeaseOutcome::TimedOut);
    let present = rig.receive_as(0);
    rig.report(late, Finished);
    rig.rest();
    assert_eq!(rig.unfinished("billing"), [1, 2]);
    assert!(rig.is_done(present, End(Returned)));
    assert_eq!(rig.unfinished("billing"), [2]);
}

#[test]
fn a_message_that_is_finished_before_its_lease_is_applied_is_not_handed_over() {
    let mut rig = receiving(ORDER);
    let late = rig.receive_as(0);
    rig.pass_ms(LEASE_MS + BACKOFF_MS);
    let token = rig.deliver_to_poll();
    rig.start_settle(late, End(Finished));
    rig.propose();
    assert!(!rig.is_done(token, begin(0)));
    assert_eq!(rig.unfinished("billing"), [2]);
}

#[test]
fn the_messages_of_an_unanswered_poll_return_at_once_also_if_it_is_still_on_its_way() {
    let mut rig = receiving(ORDER);
    rig.receive_as(7);
    rig.crash();
    rig.report_unanswered(8);
    assert_eq!(rig.leased(), [1]);
    rig.report_unanswered(7);
    assert_eq!(rig.leased(), NOTHING);
    let token = rig.deliver_to_poll();
    assert_eq!(token.attempts.get(), 1);
    assert!(!rig.is_done(token, begin(8)));
}

#[test]
fn a_report_of_an_unanswered_poll_waits_for_no_disk() {
    let mut rig = receiving(ORDER);
    rig.receive_as(7);
    let report = Consumption::Unanswered(Vec::from_iter(PollId::new(7)));
    let mut answer = rig.start_operation(Operation::Consume("billing".parse().unwrap(), report));
    rig.propose();
    assert!(is_done(&mut answer));
    assert_eq!(rig.leased(), [1], "the end of its lease is not applied yet");
}

#[test]
fn a_lease_that_is_applied_after_its_end_is_ended_again() {
    let mut rig = receiving(ORDER);
    let token = rig.deliver_to_poll();
    rig.refusals = 1;
    let mut answer = rig.start_settle(token, begin(7));
    rig.step();
    rig.report(token.leased(), Returned);
    rig.start_settle(token, End(Returned));
    rig.step();
    rig.rest();
    assert!(!is_done(&mut answer));
    assert_eq!(rig.leased(), NOTHING);
}

#[test]
fn a_connection_keeps_a_returned_message_if_the_end_of_its_lease_was_never_stored() {
    let mut rig = receiving(ORDER);
    let returned = rig.receive_as(0);
    let connection = rig.subscribe("billing", 5);
    rig.refusals = 1;
    rig.start_settle(returned, End(Returned));
    rig.settle();
    assert_eq!(rig.leased(), [1]);
    rig.lead_again();
    assert!(!rig.is_done(returned, Extend(LEASE)));
    rig.pass_ms(LEASE_MS + MARGIN_MS);
    assert_eq!(rig.held(connection), [1]);
}

#[test]
fn a_timeout_that_the_state_has_no_room_for_ends_the_lease_in_the_log() {
    let limits = LeaderLimits {
        requeued_max: 0,
        ..LeaderLimits::default()
    };
    let mut rig = Rig::with(&format!("http_receive=on&{ORDER}"), limits, 4 << 20);
    rig.publish("a/x");
    rig.receive_as(0);
    rig.pass_ms(LEASE_MS);
    assert_eq!(rig.channel("billing").exception(Seq::new(1)), None);
    assert_eq!(rig.leased(), NOTHING);
}

#[test]
fn a_finish_and_the_next_lease_share_an_entry() {
    let mut rig = receiving("");
    let first = rig.receive_as(7);
    let second = rig.deliver_to_poll();
    let item = |token, step| Settlement {
        group: GroupId::METADATA,
        token,
        step,
        reason: None,
    };
    let items = vec![item(first, End(Finished)), item(second, begin(8))];
    let last = rig.last_applied();
    let mut answer = rig.start_operation(Operation::Consume(
        "billing".parse().unwrap(),
        Consumption::Settle(Settling {
            items,
            ..Settling::default()
        }),
    ));
    rig.rest();
    assert!(is_done(&mut answer));
    assert_eq!(rig.last_applied(), last.next());
    assert_eq!(rig.unfinished("billing"), [2]);
    assert_eq!(rig.leased(), [2]);
}

#[test]
fn a_backups_hold_delays_a_late_finish_and_no_lease() {
    let mut rig = receiving(ORDER);
    let hold = Hold::default();
    rig.roles.set_hold(hold.clone());
    rig.publish("c/y");
    let late = rig.receive_as(0);
    rig.pass_ms(LEASE_MS + BACKOFF_MS);
    rig.receive_as(0);
    rig.receive_as(0);
    rig.publish("d/z");
    hold.set(7, rig.now);
    let mut finished = rig.start_settle(late, End(Finished));
    rig.receive_as(0);
    assert!(finished.try_recv().is_err());
    assert!(!rig.channel("billing").has_late_finish(late.seq));
    hold.release(7, rig.now);
    rig.rest();
    assert!(is_done(&mut finished));
    assert!(rig.channel("billing").has_late_finish(late.seq));
}

#[test]
fn inherited_leases_count_towards_max_in_flight_and_end_with_an_emptied_channel() {
    let mut rig = receiving("max_in_flight=1");
    let token = rig.receive_as(7);
    rig.crash();
    let other = rig.subscribe("billing", 5);
    assert_eq!(rig.held(other), NOTHING);
    rig.empty("billing");
    assert_eq!(rig.leased(), NOTHING);
    assert!(!rig.is_done(token, Extend(LEASE)));
}

#[test]
fn a_worker_stays_alone_with_a_last_attempt_that_an_earlier_leader_has_leased() {
    let mut rig = Rig::new("http_receive=on&max_attempts=2");
    rig.program = Some("worker");
    rig.publish("a");
    rig.receive_as(7);
    rig.pass_ms(LEASE_MS + BACKOFF_MS);
    let last = rig.receive_as(8);
    rig.publish("b");
    rig.crash();
    let same = rig.subscribe("billing", 5);
    assert_eq!(rig.held(same), NOTHING);
    assert!(rig.is_done(last, End(Finished)));
    assert_eq!(rig.held(same), [2]);
}

#[test]
fn a_leader_that_has_stood_still_or_lost_its_majority_waits_for_renewals() {
    for has_majority in [true, false] {
        let mut rig = receiving(ORDER);
        let token = rig.receive_as(0);
        if has_majority {
            rig.now = rig.now + 2 * LEASE;
        } else {
            rig.roles.set_confirmed(false);
            rig.pass_ms(2 * LEASE_MS);
            rig.roles.set_confirmed(true);
        }
        rig.pass_ms(4000);
        assert!(rig.is_done(token, Extend(LEASE)));
        rig.pass_ms(LEASE_MS);
        assert_eq!(rig.leased(), NOTHING);
    }
}

#[test]
fn the_time_of_a_lease_runs_from_its_answer() {
    let mut rig = receiving(ORDER);
    let token = rig.deliver_to_poll();
    let mut answer = rig.start_settle(token, begin(0));
    for _ in 0..2 * LEASE_MS / 100 {
        rig.step();
        rig.now = rig.now + Duration::from_millis(100);
    }
    rig.pass_ms(LEASE_MS - 1);
    assert!(is_done(&mut answer));
    assert_eq!(rig.leased(), [1]);
    rig.pass_ms(1);
    assert_eq!(rig.leased(), NOTHING);
}

#[test]
fn a_report_on_another_channel_takes_nothing_from_a_poll() {
    let mut rig = receiving(ORDER);
    rig.operate("/channel/configure?channel=other&order=off").unwrap();
    let polls = Vec::from_iter(PollId::new(7));
    rig.start_operation(Operation::Consume(
        "other".parse().unwrap(),
        Consumption::Unanswered(polls),
    ));
    rig.receive_as(7);
}

#[test]
fn an_extension_is_done_also_if_its_request_finishes_the_message() {
    let mut rig = receiving(ORDER);
    let token = rig.receive_as(0);
    let items = [Extend(LEASE), End(Finished)].map(|step| Settlement {
        group: GroupId::METADATA,
        token,
        step,
        reason: None,
    });
    let settle = Consumption::Settle(Settling {
        items: items.into(),
        ..Settling::default()
    });
    let mut answer = rig.start_operation(Operation::Consume("billing".parse().unwrap(), settle));
    rig.rest();
    assert!(is_done(&mut answer));
}

fn ask(rig: &mut Rig, token: Option<DeliveryToken>, step: LeaseStep, settling: Settling) -> OperationResult {
    let item = token.map(|token| Settlement {
        group: GroupId::METADATA,
        token,
        step,
        reason: None,
    });
    let items = Vec::from_iter(item);
    let said = Consumption::Settle(Settling { items, ..settling });
    let mut answer = rig.start_operation(Operation::Consume("billing".parse().unwrap(), said));
    rig.settle();
    answer.try_recv().expect("answered")
}

#[test]
fn a_repeated_poll_is_refused_while_its_id_holds_messages_also_by_the_next_leader() {
    let mut rig = receiving("");
    let of_poll = || Settling {
        poll: PollId::new(7),
        ..Settling::default()
    };
    let first = rig.receive_as(7);
    assert!(
        ask(&mut rig, Some(first), begin(7), of_poll()).is_ok(),
        "its own request"
    );
    let second = rig.deliver_to_poll();
    assert!(ask(&mut rig, Some(second), begin(7), of_poll()).is_err());
    rig.restart();
    rig.lead_again();
    rig.rest();
    assert!(ask(&mut rig, None, begin(7), of_poll()).is_err());
    rig.report_unanswered(7);
    assert!(ask(&mut rig, None, begin(7), of_poll()).is_ok());
    let again = rig.receive_as(8);
    assert_eq!((again.seq, again.attempts), (first.seq, first.attempts));
}

#[test]
fn an_itemized_request_does_what_it_can_and_a_later_without_room_spends_no_attempt() {
    let limits = LeaderLimits {
        requeued_max: 0,
        ..LeaderLimits::default()
    };
    let later = End(crate::LeaseOutcome::Later { delay_ms: 0 });
    let bury = End(crate::LeaseOutcome::Buried);
    for (settings, step, shortfall, attempts) in [
        ("max_attempts=1", later, crate::Shortfall::NotStored, 1),
        ("http_receive=on", bury, crate::Shortfall::NotBuried, 2),
    ] {
        let mut rig = Rig::with(settings, limits, 4 << 20);
        rig.publish("a");
        let token = rig.receive_as(7);
        assert!(ask(&mut rig, Some(token), step, Settling::default()).is_err());
        let itemized = Settling {
            is_itemized: true,
            ..Settling::default()
        };
        let settled = Settled {
            shortfall: Some(shortfall),
            ..Settled::DONE
        };
        assert_eq!(
            ask(&mut rig, Some(token), step, itemized),
            Ok(Answer::Settled(vec![settled]))
        );
        // What only the leader knows becomes due at a whole second.
        rig.pass_ms(BACKOFF_MS + 1000);
        rig.settle();
        assert_eq!(rig.receive_as(8).attempts.get(), attempts, "{settings}");
    }
}
