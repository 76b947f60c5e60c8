//! Leases that the leader holds for consumers over HTTP.

use std::time::Duration;

use nsquorum_ids::GroupId;
use nsquorum_topic::Seq;
use tokio::sync::oneshot;

use super::rig::{NOTHING, ORDER, REQ, Rig};
use crate::administration::operation::{Answer, Consumption, Operation, OperationResult, Settling};
use crate::consuming::leases::LeaseOutcome::{Buried, Delayed, Finished, Later, Returned};
use crate::consuming::leases::LeaseStep::{self, Begin, End, Extend, LongDelay};
use crate::consuming::leases::{DeliveryToken, Settled, Settlement};

pub(super) const LEASE: Duration = Duration::from_secs(10);

impl Rig {
    pub(super) fn start_settle(&mut self, token: DeliveryToken, step: LeaseStep) -> oneshot::Receiver<OperationResult> {
        let reason = (step == End(Buried)).then(|| "ü".repeat(200));
        let items = vec![Settlement {
            group: GroupId::METADATA,
            token,
            step,
            reason,
        }];
        self.start_operation(Operation::Consume(
            "billing".parse().unwrap(),
            Consumption::Settle(Settling {
                items,
                ..Settling::default()
            }),
        ))
    }

    /// As `/receive` sends it for a worker that has got no new message.
    fn start_lingering_finish(&mut self, token: DeliveryToken) -> oneshot::Receiver<OperationResult> {
        let items = vec![Settlement {
            group: GroupId::METADATA,
            token,
            step: End(Finished),
            reason: None,
        }];
        let said = Consumption::Settle(Settling {
            items,
            may_linger: true,
            ..Settling::default()
        });
        let answer = self.start_operation(Operation::Consume("billing".parse().unwrap(), said));
        self.settle();
        answer
    }

    pub(super) fn settled(&mut self, token: DeliveryToken, step: LeaseStep) -> Settled {
        let mut answer = self.start_settle(token, step);
        self.settle();
        match answer.try_recv().unwrap().unwrap() {
            Answer::Settled(items) => items[0],
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn is_done(&mut self, token: DeliveryToken, step: LeaseStep) -> bool {
        self.settled(token, step).is_done
    }

    pub(super) fn deliver_to_poll(&mut self) -> DeliveryToken {
        self.is_poll = true;
        let poll = self.subscribe("billing", 1);
        self.is_poll = false;
        self.ready(poll, 0);
        self.consumers[poll].held.remove(0).token
    }

    pub(super) fn receive(&mut self) -> DeliveryToken {
        let token = self.deliver_to_poll();
        assert!(self.is_done(
            token,
            Begin {
                lease: LEASE,
                lease_max: 2 * LEASE,
                poll: None,
            }
        ));
        token
    }
}

pub(super) fn receiving(settings: &str) -> Rig {
    let mut rig = Rig::new(&format!("http_receive=on&{settings}"));
    rig.publish("a/x b/x");
    rig
}

#[test]
fn done_comes_after_apply_and_frees_the_key_for_a_connection() {
    let mut rig = receiving(ORDER);
    let (token, worker) = (rig.receive(), rig.subscribe("billing", 5));
    rig.refusals = 1;
    let mut answer = rig.start_settle(token, End(Finished));
    rig.settle();
    assert!(answer.try_recv().is_err() && rig.held(worker).is_empty());
    rig.rest();
    assert_eq!(
        (answer.try_recv().unwrap(), rig.held(worker)),
        (Ok(Answer::Settled(vec![Settled::DONE])), vec![2])
    );
    assert_eq!(
        [End(Finished), End(REQ), Extend(LEASE)].map(|step| rig.is_done(token, step)),
        [true, false, false]
    );
    let of_connection = rig.consumers[worker].held[0].token;
    assert!(!rig.is_done(of_connection, End(REQ)));
}

#[test]
fn the_finish_of_an_idle_worker_shares_the_next_entry_or_gets_its_own_after_a_while() {
    let mut rig = Rig::new("http_receive=on");
    for has_next_publish in [true, false] {
        if has_next_publish {
            rig.publish("a");
        }
        let token = rig.receive();
        let last = rig.last_applied();
        let mut answer = rig.start_lingering_finish(token);
        assert!(answer.try_recv().is_err());
        if has_next_publish {
            rig.publish("b");
        } else {
            rig.rest();
        }
        assert_eq!(answer.try_recv().unwrap(), Ok(Answer::Settled(vec![Settled::DONE])));
        assert_eq!(rig.last_applied(), last.next());
    }
    assert_eq!(rig.unfinished("billing"), NOTHING);
}

#[test]
fn a_finish_does_not_linger_while_a_message_waits_for_its_place_or_key() {
    for settings in ["max_in_flight=1", ORDER] {
        let mut rig = receiving(settings);
        let token = rig.receive();
        let mut answer = rig.start_lingering_finish(token);
        let done = Ok(Answer::Settled(vec![Settled::DONE]));
        assert_eq!(answer.try_recv(), Ok(done), "{settings}");
    }
}

/// A library sends one request with finishes at a time, so the leader would not see the other finish.
#[test]
fn a_finish_does_not_linger_while_another_message_is_held_or_waits_for_its_retry() {
    for waits_for_retry in [false, true] {
        let mut rig = Rig::new(&format!("http_receive=on&max_attempts=5&retry=1h&{ORDER}"));
        rig.publish("a/x b/y");
        let last_of_its_key = rig.receive();
        let other = rig.receive();
        if waits_for_retry {
            assert!(rig.is_done(other, End(REQ)));
        }
        let mut answer = rig.start_lingering_finish(last_of_its_key);
        assert!(answer.try_recv().is_ok(), "retry: {waits_for_retry}");
    }
}

#[test]
fn a_lease_is_extended_without_an_entry_up_to_its_cap_and_a_suspect_finish_counts() {
    let mut rig = receiving("max_attempts=1");
    let (token, last) = (rig.receive(), rig.last_applied());
    for _ in 0..2 {
        rig.pass_ms(9000);
        assert!(rig.is_done(token, Extend(LEASE)));
    }
    assert_eq!(rig.last_applied(), last);
    rig.pass_ms(2000);
    let death = rig.peek("channel=billing.dead").remove(0).death.unwrap();
    assert_eq!(
        (&*death.cause, death.consumer.as_deref()),
        ("timeout", Some("worker-0"))
    );
    assert!(rig.is_done(token, End(Finished)));
    assert_eq!(rig.unfinished("billing"), [2]);
}

#[test]
fn the_next_leader_settles_an_unlogged_lease_but_does_not_extend_it() {
    let mut rig = receiving("max_attempts=9");
    let (token, _) = (rig.receive(), rig.receive());
    rig.lead_again();
    let worker = rig.subscribe("billing", 5);
    assert_eq!(
        [Extend(LEASE), End(Buried)].map(|step| rig.is_done(token, step)),
        [false, true]
    );
    assert_eq!(rig.held(worker), NOTHING);
    assert_eq!(
        rig.peek("channel=billing.dead").remove(0).failure.unwrap().reason,
        "ü".repeat(127)
    );
    rig.pass_ms(10_000);
    assert_eq!(rig.held(worker), [2]);
}

#[test]
fn a_hand_over_keeps_a_pending_bury_and_an_explicit_delay() {
    let mut rig = receiving("max_attempts=9&retry=1s");
    let tokens = [rig.receive(), rig.receive()];
    rig.refusals = 1;
    rig.start_settle(tokens[0], End(Buried));
    rig.start_settle(tokens[1], End(Delayed { delay_ms: 30_000 }));
    rig.settle();
    assert_eq!(rig.unfinished("billing.dead"), NOTHING);
    rig.lead_again();
    let worker = rig.subscribe("billing", 5);
    rig.pass_ms(29_999);
    assert_eq!((rig.unfinished("billing.dead"), rig.held(worker)), (vec![1], vec![]));
    rig.pass_ms(1);
    assert_eq!(rig.held(worker), [2]);
}

#[test]
fn receipts_for_unread_numbers_or_from_before_a_seek_do_no_harm() {
    let mut rig = receiving("keep=1h");
    let token = rig.receive();
    assert_eq!(
        [0, 2, 3, u64::MAX].map(|seq| rig.is_done(
            DeliveryToken {
                seq: Seq::new(seq),
                ..token
            },
            End(Finished)
        )),
        [false, true, false, false]
    );
    rig.publish("c");
    assert_eq!(rig.receive().seq.get(), 3);
    let _seek = rig.start("/channel/seek?channel=billing&to=begin");
    assert!(!rig.is_done(token, End(Finished)));
    assert_eq!(rig.unfinished("billing"), [1, 2, 3]);
}

#[test]
fn a_lease_is_handed_over_once_and_a_late_reason_replaces_none() {
    let mut rig = receiving("max_attempts=9");
    let token = rig.receive();
    assert_eq!(rig.figures().channels[0].patience_seconds, 10);
    rig.lead_again();
    rig.lead_again();
    assert_eq!(rig.receive().seq, token.seq);
    let _noted = rig.start_operation(Operation::Consume(
        "billing".parse().unwrap(),
        Consumption::NoteFailure(nsquorum_api::Id(1), "later".into()),
    ));
    rig.settle();
    assert!(!rig.is_done(token, End(Buried)));
    assert_eq!(rig.peek("channel=billing").remove(0).failure.unwrap().reason, "later");
}

#[test]
fn an_extension_never_shortens_a_lease_and_says_how_long_it_lasts() {
    let mut rig = receiving("");
    let token = rig.receive();
    assert_eq!(rig.settled(token, Extend(LEASE / 10)), Settled::granting(LEASE));
    rig.pass_ms(9000);
    let rest = 2 * LEASE - Duration::from_secs(9);
    assert_eq!(rig.settled(token, Extend(5 * LEASE)), Settled::granting(rest));
}

#[test]
fn a_long_delay_is_honoured_up_to_the_longest_step_or_max_defer() {
    let hour = Duration::from_secs(3600);
    for (settings, hours) in [
        ("", 1),
        ("max_attempts=9&retry=3h,2h", 3),
        ("max_defer=4h", 4),
        ("max_defer=9h", 5),
    ] {
        let mut rig = receiving(settings);
        let token = rig.receive();
        let step = LongDelay {
            is_later: false,
            allowed_ms: 3_600_000,
            wanted_ms: 5 * 3_600_000,
        };
        assert_eq!(rig.settled(token, step), Settled::granting(hours * hour), "{settings}");
        let due = rig
            .channel("billing")
            .exception(Seq::new(1))
            .and_then(|waiting| waiting.not_before);
        assert_eq!(due, Some(rig.group.state.time().plus_ms(hours * 3_600_000)));
    }
}

#[test]
fn a_returned_message_keeps_its_place_and_its_attempts_and_is_lost_after_its_lease() {
    let mut rig = receiving("max_attempts=2");
    for _ in 0..3 {
        let token = rig.receive();
        assert_eq!((token.seq.get(), token.attempts.get()), (1, 1));
        assert!(rig.is_done(token, End(Returned)));
    }
    let token = rig.receive();
    rig.pass_ms(11_000);
    assert!(!rig.is_done(token, End(Returned)));
}

#[test]
fn a_finish_over_http_gives_nothing_up() {
    let mut rig = receiving(ORDER);
    for outcome in [REQ, REQ, REQ, REQ, REQ, Finished] {
        rig.count("/channel/retry?channel=billing");
        let token = rig.receive();
        assert!(rig.is_done(token, End(outcome)));
    }
    assert_eq!(rig.unfinished("billing"), [2]);
    assert_eq!(rig.peek_ids("channel=billing&state=given_up"), NOTHING);
}

impl Rig {
    /// Whether the first message waits for `ms`, and at most a tenth longer.
    fn waits_for_ms(&mut self, ms: u64) -> bool {
        self.pass_ms(ms - 1);
        let has_waited = self.peek_ids("channel=billing&state=deferred") == [1];
        self.pass_ms(ms / 10 + 2);
        has_waited && self.peek_ids("channel=billing&state=deferred").is_empty()
    }
}

#[test]
fn later_spends_no_attempt_and_waits_longer_each_time_also_at_the_next_leader() {
    let mut rig = receiving(&format!("max_attempts=1&{ORDER}"));
    for (delay_ms, waited_ms) in [(0, 1000), (0, 2000), (60_000, 60_000), (0, 4000)] {
        let token = rig.receive();
        assert_eq!((token.seq.get(), token.attempts.get()), (1, 1));
        assert!(rig.is_done(token, End(Later { delay_ms })));
        assert!(!rig.channel("billing").is_revived(token.seq));
        assert!(rig.waits_for_ms(waited_ms), "{waited_ms}");
        rig.lead_again();
    }
    assert_eq!(rig.unfinished("billing.dead"), NOTHING);
    assert!(!rig.figures().channels[0].has_schedule, "it has to count for `late`");
}

#[test]
fn without_retry_a_failure_over_http_backs_off_unless_its_delay_is_written() {
    let mut rig = receiving(&format!("max_attempts=30&{ORDER}"));
    for waited_ms in [1000, 2000, 4000] {
        let token = rig.receive();
        assert!(rig.is_done(token, End(REQ)));
        assert!(rig.waits_for_ms(waited_ms), "{waited_ms}");
    }
    let token = rig.receive();
    assert!(rig.is_done(token, End(Delayed { delay_ms: 0 })));
    assert_eq!(rig.receive().attempts.get(), 5);
    assert_eq!(rig.figures().channels[0].attempts_seconds, Some(1023 + 19 * 600));
}

#[test]
fn due_retries_and_unread_messages_of_an_ordered_channel_take_turns() {
    let mut rig = Rig::new(&format!("http_receive=on&{ORDER}"));
    rig.publish("a/1 b/2 c/3 d/4 e/5");
    for token in [(); 3].map(|()| rig.receive()) {
        assert!(rig.is_done(token, End(Delayed { delay_ms: 0 })));
    }
    assert_eq!([(); 5].map(|()| rig.receive().seq.get()), [1, 4, 2, 5, 3]);
}

#[test]
fn a_worker_is_listed_once_while_it_holds_a_lease_or_has_polled_lately() {
    let listed = |rig: &mut Rig| {
        let clients = rig.stats_of("billing").clients;
        Vec::from_iter(
            clients
                .iter()
                .map(|stats| (stats.client.client_id.clone(), stats.in_flight_count)),
        )
    };
    let mut rig = Rig::new("http_receive=on");
    rig.publish("a b");
    rig.program = Some("pod");
    let tokens = [(); 2].map(|()| rig.receive());
    assert_eq!(listed(&mut rig), [("pod".to_owned(), 2)]);
    assert_eq!(rig.peek("channel=billing")[0].holder.as_deref(), Some("pod"));
    assert_eq!(tokens.map(|token| rig.is_done(token, End(Finished))), [true; 2]);
    rig.pass_ms(29_000);
    assert_eq!(listed(&mut rig), [("pod".to_owned(), 0)]);
    rig.pass_ms(2000);
    assert_eq!(
        (listed(&mut rig), rig.stats_of("billing").consumer_count),
        (Vec::new(), 0)
    );
}

#[test]
fn a_waiting_message_names_what_it_waits_for() {
    use nsquorum_api::{Id, WaitCause};
    let waits = |rig: &mut Rig| {
        Vec::from_iter(
            rig.peek("channel=billing")
                .iter()
                .map(|found| (found.waits_for, found.behind)),
        )
    };
    let mut rig = receiving(&format!("max_in_flight=1&{ORDER}"));
    rig.publish("c/y");
    let token = rig.receive();
    let behind_first = (Some(WaitCause::Key), Some(Id(1)));
    assert_eq!(
        waits(&mut rig),
        [(None, None), behind_first, (Some(WaitCause::Limit), None)]
    );
    assert!(rig.is_done(token, End(REQ)));
    let [due, consumer] = [WaitCause::DueTime, WaitCause::Consumer].map(|cause| (Some(cause), None));
    assert_eq!(waits(&mut rig), [due, behind_first, consumer]);
}
