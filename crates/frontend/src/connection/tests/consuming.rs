use nsquorum_broker::{LeaseEvent, LeaseOutcome, SubscriptionEvent};

use super::super::consumer::MANY_MESSAGES;
use super::super::machine::OUTPUT_BYTES_MAX;
use super::super::request::AwaitedResult;
use super::*;
use crate::config::Corruption;

fn outcomes(script: &mut Script) -> Vec<(u64, LeaseOutcome)> {
    let events = script.machine.take_to_leader().events;
    events
        .iter()
        .map(|event| (event.token.seq.get(), event.outcome))
        .collect()
}

fn seqs(frames: &[Frame]) -> Vec<u64> {
    let id = |frame: &Frame| match frame {
        Frame::Message { id, .. } => id.to_number().expect("an own id"),
        other => panic!("not a message: {other:?}"),
    };
    frames.iter().map(id).collect()
}

#[test]
fn a_delivery_becomes_a_message_frame() {
    let mut script = Script::subscribed(1);
    let event = SubscriptionEvent::Deliver(delivery(0x2a, 3, b"body"));
    script.machine.subscription_event(event, script.now).expect("intact");
    match &script.take_frames()[..] {
        [
            Frame::Message {
                timestamp_ns,
                attempts,
                id,
                body,
            },
        ] => {
            assert_eq!((*timestamp_ns, *attempts, &body[..]), (77, 3, &b"body"[..]));
            assert_eq!(id.to_string(), "000000000000002a");
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn only_the_connection_of_a_consumer_with_many_messages_rests() {
    let mut script = Script::subscribed(2500);
    for seq in 1..=MANY_MESSAGES as u64 {
        assert!(!script.machine.may_rest());
        script.deliver(seq, b"x");
        script.take_frames();
    }
    assert!(script.machine.may_rest());
}

#[test]
fn fin_req_and_touch_act_on_the_lease() {
    let mut script = Script::subscribed(3);
    for seq in [1, 2, 3] {
        script.deliver(seq, b"x");
    }
    assert_eq!(seqs(&script.take_frames()), [1, 2, 3]);
    script.send(b"FIN 0000000000000001\nREQ 0000000000000002 1500\nTOUCH 0000000000000003\n");
    assert_eq!(script.take_frames(), []);
    let expected = [
        (1, LeaseOutcome::Finished),
        (2, LeaseOutcome::Requeued { delay_ms: 1500 }),
    ];
    assert_eq!(outcomes(&mut script), expected);
}

#[test]
fn what_is_not_held_gets_one_of_two_texts_in_order() {
    let mut script = Script::subscribed(1);
    script.send(b"FIN 0000000000000001\nTOUCH 0000000000000002\nREQ zzzzzzzzzzzzzzzz 0\nNOP\n");
    assert_eq!(script.machine.awaited(), AwaitedResult::InFlight(Seq::new(1)));
    assert_eq!(script.take_frames(), []);
    script.machine.answered_in_flight(true, script.now);
    assert_eq!(
        script.take_frames(),
        [error(
            "E_FIN_FAILED FIN 0000000000000001 failed client does not own message"
        )]
    );
    assert_eq!(script.machine.awaited(), AwaitedResult::InFlight(Seq::new(2)));
    script.machine.answered_in_flight(false, script.now);
    let expected = [
        error("E_TOUCH_FAILED TOUCH 0000000000000002 failed ID not in flight"),
        error("E_REQ_FAILED REQ zzzzzzzzzzzzzzzz failed ID not in flight"),
    ];
    assert_eq!(script.take_frames(), expected);
    assert_eq!(script.machine.ended(), None, "these errors do not end the connection");
    assert!(script.machine.wants_input());
}

#[test]
fn a_lease_runs_out_at_its_time_counted_from_the_write() {
    let mut script = Script::subscribed(1);
    script.deliver(1, b"x");
    script.advance(Duration::from_secs(10));
    assert_eq!(outcomes(&mut script), []);
    script.take_frames();
    for _ in 0..5 {
        script.advance(Duration::from_millis(11_999));
        script.send(b"NOP\n");
    }
    assert_eq!(outcomes(&mut script), []);
    script.advance(Duration::from_millis(5));
    assert_eq!(outcomes(&mut script), [(1, LeaseOutcome::TimedOut)]);
}

#[test]
fn rdy_is_told_before_the_events_that_follow_it() {
    let mut script = Script::subscribed(1);
    script.deliver(1, b"x");
    script.take_frames();
    script.send(b"RDY 0\nFIN 0000000000000001\n");
    let to_leader = script.machine.take_to_leader();
    assert_eq!((to_leader.ready, to_leader.events.len()), (Some(0), 1));
}

#[test]
fn deliveries_beyond_a_lowered_rdy_go_back_after_a_moment() {
    let mut script = Script::subscribed(3);
    script.deliver(1, b"x");
    script.send(b"RDY 1\n");
    assert_eq!(seqs(&script.take_frames()), [1]);
    assert!(!script.machine.wants_deliveries());
    script.advance(Duration::from_millis(99));
    assert!(!script.machine.wants_deliveries(), "there may be room in a moment");
    let due = script.machine.next_deadline().expect("a moment ends");
    script.advance(due.since(script.now));
    assert!(script.machine.wants_deliveries());
    script.deliver(2, b"x");
    script.deliver(3, b"x");
    assert_eq!(script.take_frames(), []);
    let returned = LeaseOutcome::Returned;
    assert_eq!(outcomes(&mut script), [(2, returned), (3, returned)]);
    assert_eq!(script.record.view().state.number(), 3);
}

#[test]
fn what_rdy_was_lowered_for_on_its_way_is_not_overtaken() {
    let mut script = Script::subscribed(2);
    script.deliver(1, b"x");
    script.deliver(2, b"x");
    script.take_frames();
    // The leader hears of FIN 1 and FIN 2 before it hears of RDY, and sends 3 and 4.
    script.send(b"FIN 0000000000000001\nRDY 1\n");
    let on_their_way = [3, 4];
    let mut seen = Vec::new();
    for seq in on_their_way {
        while !script.machine.wants_deliveries() {
            let held: u64 = *seen.last().unwrap_or(&2);
            script.send(format!("FIN {held:016x}\n").as_bytes());
        }
        script.deliver(seq, b"x");
        seen.extend(seqs(&script.take_frames()));
    }
    assert_eq!(seen, on_their_way);
    assert!(
        outcomes(&mut script)
            .iter()
            .all(|(_, outcome)| *outcome == LeaseOutcome::Finished)
    );
}

#[test]
fn what_arrives_after_cls_goes_back_at_once() {
    let mut script = Script::subscribed(3);
    script.send(b"CLS\n");
    assert!(script.machine.wants_deliveries());
    script.deliver(3, b"x");
    assert_eq!(
        script.take_frames(),
        [Frame::Response(Bytes::from_static(frame::CLOSE_WAIT))]
    );
    assert_eq!(outcomes(&mut script), [(3, LeaseOutcome::Returned)]);
    assert_eq!(script.record.view().state.number(), 4);
}

#[test]
fn after_cls_messages_can_still_be_finished_and_rdy_is_ignored() {
    let mut script = Script::subscribed(1);
    script.deliver(1, b"x");
    script.take_frames();
    script.send(b"CLS\nRDY 5\nFIN 0000000000000001\n");
    let to_leader = script.machine.take_to_leader();
    assert_eq!((to_leader.ready, to_leader.events.len()), (Some(0), 1));
    assert_eq!(script.machine.ended(), None);
    script.take_frames();
    script.send(b"CLS\n");
    script.assert_ends_with_error("E_INVALID cannot CLS in current state");
}

#[test]
fn a_full_output_takes_no_deliveries_and_no_publishes_but_fins() {
    let big: &'static [u8] = Box::leak(vec![b'x'; 100 * 1024].into_boxed_slice());
    let mut script = Script::subscribed(10);
    let mut seq = 0;
    while script.machine.wants_deliveries() {
        seq += 1;
        script.deliver(seq, big);
    }
    assert_eq!(seq, 3);
    assert!(script.machine.output().waiting_bytes() > OUTPUT_BYTES_MAX);
    script.write(50 * 1024);
    script.deliver(4, big);
    let bytes = [b"FIN 0000000000000001\n", &publish(b"p")[..]].concat();
    assert_eq!(script.send(&bytes), None, "the publish is held");
    assert_eq!(outcomes(&mut script), [(1, LeaseOutcome::Finished)]);
    assert_eq!(seqs(&script.take_frames()), [1, 2, 3, 4]);
    assert!(script.next().is_some(), "and goes on when there is room");
}

#[test]
fn what_was_not_written_goes_back_without_an_attempt_and_the_rest_runs_out() {
    let mut script = Script::subscribed(3);
    for seq in [1, 2, 3] {
        script.deliver(seq, b"0123456789");
    }
    // The first message and one byte of the second.
    script.write(34 + 10 + 1);
    let (events, leases) = script.machine.end_consumer().expect("a consumer");
    let returned: Vec<_> = events
        .iter()
        .map(|event| (event.token.seq.get(), event.outcome))
        .collect();
    assert_eq!(returned, [(3, LeaseOutcome::Returned)]);
    let mut leases = leases;
    let lost = leases.expire(script.now + Duration::from_secs(60));
    assert_eq!(
        lost.iter().map(|event| event.token.seq.get()).collect::<Vec<_>>(),
        [1, 2]
    );
}

#[test]
fn an_emptied_channel_takes_written_and_unwritten() {
    let mut script = Script::subscribed(2);
    script.deliver(1, b"x");
    script.write(usize::MAX);
    script.deliver(2, b"x");
    script
        .machine
        .subscription_event(SubscriptionEvent::Emptied, script.now)
        .expect("nothing to check");
    assert_eq!(seqs(&script.take_frames()), [1, 2]);
    script.send(b"FIN 0000000000000001\nFIN 0000000000000002\n");
    assert_eq!(script.machine.awaited(), AwaitedResult::InFlight(Seq::new(1)));
    assert_eq!(outcomes(&mut script), []);
    script.deliver(3, b"x");
    script.deliver(4, b"x");
    assert_eq!(outcomes(&mut script), [], "both have room again");
}

#[test]
fn a_damaged_body_is_never_written() {
    let mut script = Script::subscribed(2);
    let mut damaged = delivery(9, 1, b"body");
    damaged.crc32c ^= 1;
    let damaged = SubscriptionEvent::Deliver(damaged);
    let result = script.machine.subscription_event(damaged, script.now);
    assert_eq!(
        result,
        Err(Corruption {
            topic: topic(),
            channel: channel(),
            seq: Seq::new(9)
        })
    );
    assert_eq!(script.take_frames(), []);
}

#[test]
fn a_sample_rate_drops_the_rest_for_good() {
    let mut script = Script::open();
    script.send(&identify("{\"sample_rate\":42}"));
    script.take_frames();
    script.subscribe();
    script.send(b"RDY 2500\n");
    script.machine.take_to_leader();
    let mut delivered = 0;
    for seq in 1..=2000 {
        script.deliver(seq, b"x");
        delivered += script.take_frames().len();
        if let [(of, outcome)] = outcomes(&mut script)[..] {
            assert_eq!(
                (of, outcome),
                (seq, LeaseOutcome::Dropped(nsquorum_topic::DropCause::SampledOut))
            );
        }
    }
    assert!((760..=960).contains(&delivered), "{delivered} of 2000 at 43 percent");
}

#[test]
fn a_connection_may_publish_and_consume() {
    let mut script = Script::subscribed(1);
    assert_eq!(script.send_publishes(&publish(b"p")), 1);
    script.deliver(1, b"x");
    assert_eq!(seqs(&script.take_frames()), [1], "deliveries do not wait for answers");
    script.machine.published(Ok(()), script.now);
    assert_eq!(script.take_frames(), [ok()]);
}

#[test]
fn a_second_identify_does_not_change_the_sample_rate() {
    let mut script = Script::open();
    script.send(&identify("{}"));
    script.send(&identify("{\"sample_rate\":1}"));
    script.take_frames();
    script.subscribe();
    script.send(b"RDY 2500\n");
    script.machine.take_to_leader();
    for seq in 1..=200 {
        script.deliver(seq, b"x");
        assert_eq!(seqs(&script.take_frames()), [seq]);
    }
}

/// nsq_to_file finishes what it has written only when it has synced, by default every 30 s.
#[test]
fn all_that_may_be_in_flight_may_be_so_for_half_a_minute() {
    let mut script = Script::subscribed(2500);
    for seq in 1..=2500 {
        script.deliver(seq, b"x");
    }
    assert_eq!(script.take_frames().len(), 2500);
    for _ in 0..3 {
        script.advance(Duration::from_secs(10));
        script.send(b"NOP\n");
    }
    assert_eq!(outcomes(&mut script), []);
    for seq in 1..=2500_u64 {
        script.send(format!("FIN {seq:016x}\n").as_bytes());
    }
    let finished = outcomes(&mut script);
    assert_eq!(finished.len(), 2500);
    assert!(finished.iter().all(|(_, outcome)| *outcome == LeaseOutcome::Finished));
}

#[test]
fn an_emptied_channel_takes_what_waits_for_room_too() {
    let mut script = Script::subscribed(2);
    script.deliver(1, b"x");
    assert_eq!(seqs(&script.take_frames()), [1]);
    script.send(b"RDY 1\n");
    script.deliver(2, b"x");
    script
        .machine
        .subscription_event(SubscriptionEvent::Emptied, script.now)
        .expect("nothing to check");
    script.send(b"FIN 0000000000000001\n");
    assert_eq!(script.machine.awaited(), AwaitedResult::InFlight(Seq::new(1)));
    script.machine.answered_in_flight(false, script.now);
    script.advance(Duration::from_secs(1));
    let refusal = "E_FIN_FAILED FIN 0000000000000001 failed ID not in flight";
    assert_eq!(script.take_frames(), [error(refusal)], "the second is not delivered");
    assert_eq!(outcomes(&mut script), [], "and does not go back");
}

#[test]
fn what_waits_for_room_goes_back_when_the_connection_ends() {
    let mut script = Script::subscribed(2);
    script.deliver(1, b"x");
    script.take_frames();
    script.send(b"RDY 1\n");
    script.deliver(2, b"x");
    let (events, _) = script.machine.end_consumer().expect("a consumer");
    let returned: Vec<_> = events.iter().map(|event| (event.token.seq, event.outcome)).collect();
    assert_eq!(returned, [(Seq::new(2), LeaseOutcome::Returned)]);
}

#[test]
fn what_came_too_late_for_the_leader_is_refused_in_its_place() {
    let mut script = Script::subscribed(2);
    assert_eq!(script.send_publishes(&publish(b"p")), 1);
    for (seq, outcome) in [(1, LeaseOutcome::Finished), (2, LeaseOutcome::Requeued { delay_ms: 5 })] {
        let token = delivery(seq, 1, b"").token;
        let event = SubscriptionEvent::TooLate(LeaseEvent { token, outcome });
        script
            .machine
            .subscription_event(event, script.now)
            .expect("nothing to check");
    }
    assert_eq!(script.take_frames(), []);
    script.machine.published(Ok(()), script.now);
    let expected = [
        ok(),
        error("E_FIN_FAILED FIN 0000000000000001 failed ID not in flight"),
        error("E_REQ_FAILED REQ 0000000000000002 failed ID not in flight"),
    ];
    assert_eq!(script.take_frames(), expected);
    assert_eq!(script.machine.ended(), None);
}

/// A message that is larger than what the output takes.
fn large() -> &'static [u8] {
    Box::leak(vec![b'x'; OUTPUT_BYTES_MAX + 1].into_boxed_slice())
}

/// A consumer with RDY 10 on a node that has this memory.
fn subscribed_with(memory: &ClientMemory) -> Script {
    let config = FrontendConfig {
        client_memory: memory.clone(),
        ..config()
    };
    let mut script = Script::with(config);
    script.send(MAGIC_V2);
    script.subscribe();
    script.send(b"RDY 10\n");
    script.machine.take_to_leader();
    script
}

#[test]
fn who_reads_nothing_gives_back_what_waits_and_gets_it_again_when_it_reads() {
    let (large, second) = (large(), Duration::from_secs(1));
    let mut script = subscribed_with(&ClientMemory::new(3 * OUTPUT_BYTES_MAX, 0));
    script.deliver(1, large);
    script.deliver(2, large);
    assert!(script.write(1000) > 0);
    script.machine.write_stalled(script.now);
    assert_eq!(script.machine.looks_at(script.now), Some(script.now + second));
    script.machine.limit_unread(script.now);
    assert_eq!(script.machine.take_to_leader().ready, None, "it has a second");
    script.advance(second);
    script.machine.limit_unread(script.now);
    assert_eq!(script.machine.take_to_leader().ready, Some(0));
    // What was on its way to it may still arrive.
    script.deliver(3, large);
    script.send(b"RDY 7\n");
    script.advance(Duration::from_millis(100));
    assert!(script.machine.take_deliveries().is_ok());
    let returned = LeaseOutcome::Returned;
    assert_eq!(outcomes(&mut script), [(2, returned), (3, returned)]);

    assert_eq!(seqs(&script.take_frames()), [1]);
    assert_eq!(script.machine.take_to_leader().ready, Some(7));
    script.deliver(2, large);
    assert_eq!(seqs(&script.take_frames()), [2]);
}

#[test]
fn the_leader_hears_in_large_steps_what_was_written() {
    let large = large();
    let weight = delivery(1, 1, large).weight_bytes();
    let mut script = Script::subscribed(10);
    for seq in 1..=4 {
        script.deliver(seq, large);
        assert_eq!(script.machine.take_to_leader().written_bytes, 0, "it waits");
        script.take_frames();
        assert_eq!(script.machine.take_to_leader().written_bytes, weight);
    }
    for seq in 5..=9 {
        script.deliver(seq, b"x");
        script.take_frames();
        assert_eq!(script.machine.take_to_leader().written_bytes, 0, "not worth a word");
    }
}

#[test]
fn refused_commands_do_not_fill_the_memory() {
    let mut script = Script::subscribed(1);
    let refused = b"FIN zzzzzzzzzzzzzzzz\n".repeat(1000);
    let mut rounds = 0;
    while script.machine.wants_input() {
        script.send(&refused);
        rounds += 1;
        assert!(rounds < 1000, "for ever");
    }
    assert!(script.machine.output().waiting_bytes() < 5 * OUTPUT_BYTES_MAX);
    script.take_frames();
    script.next();
    assert!(script.machine.wants_input(), "it goes on when the client has read");
}

#[test]
fn when_too_much_is_unread_those_who_read_nothing_end() {
    let (memory, second) = (ClientMemory::new(OUTPUT_BYTES_MAX, 0), Duration::from_secs(1));
    let [mut deaf, mut slow] = [subscribed_with(&memory), subscribed_with(&memory)];
    deaf.deliver(1, large());
    deaf.machine.write_stalled(deaf.now);
    for _ in 0..2 {
        for script in [&mut deaf, &mut slow] {
            script.machine.limit_unread(script.now);
            assert_eq!(script.machine.ended(), None);
            script.advance(second);
        }
    }
    deaf.machine.limit_unread(deaf.now);
    slow.machine.limit_unread(slow.now);
    assert_eq!((deaf.machine.ended(), slow.machine.ended()), (Some(End::Close), None));
    drop(deaf);
    slow.deliver(1, b"x");
    slow.machine.write_stalled(slow.now);
    for _ in 0..3 {
        slow.advance(second);
        slow.machine.limit_unread(slow.now);
    }
    assert_eq!(slow.machine.ended(), None, "there is room again");
}

#[test]
fn few_refused_commands_wait_for_the_leader() {
    let mut script = Script::subscribed(1);
    script.send(&b"FIN 0000000000000001\n".repeat(1000));
    assert!(!script.machine.wants_input());
    for _ in 0..1000 {
        assert_eq!(script.machine.awaited(), AwaitedResult::InFlight(Seq::new(1)));
        script.machine.answered_in_flight(false, script.now);
        script.next();
    }
    assert_eq!(script.take_frames().len(), 1000);
}

#[test]
fn bodies_that_wait_do_not_keep_their_entry_in_memory() {
    let mut script = Script::subscribed(10);
    let entry = Bytes::from(vec![b'x'; 2 * OUTPUT_BYTES_MAX]);
    for (seq, body) in [(1, large()), (2, b"x"), (3, b"xx")] {
        let sent = Delivery {
            body: entry.slice(..body.len()),
            ..delivery(seq, 1, body)
        };
        let event = SubscriptionEvent::Deliver(sent);
        script.machine.subscription_event(event, script.now).expect("intact");
        assert!(!entry.is_unique());
        script.machine.limit_unread(script.now);
        assert!(entry.is_unique());
    }
    let mut frames = script.take_frames();
    script.machine.take_deliveries().expect("intact");
    frames.extend(script.take_frames());
    assert_eq!(seqs(&frames), [1, 2, 3]);
}
