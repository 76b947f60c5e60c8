//! Messages beyond RDY, for a fast consumer whose leader is on another node.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use nsquorum_broker::{Delivery, LeaseOutcome, SubscriptionEvent};
use nsquorum_environment::{Random as _, SeededRandom};
use nsquorum_protocol::Frame;

use super::{Script, delivery};
use crate::connection::consumer::ConsumerUpdate;
use crate::connection::prefetch::{FINS_GATHER, MESSAGES, WAIT_MAX};

impl Script {
    fn arrive(&mut self, seq: u64, allows_prefetch: bool) {
        let event = SubscriptionEvent::Deliver(Delivery {
            allows_prefetch,
            ..delivery(seq, 1, b"x")
        });
        self.machine.subscription_event(event, self.now).unwrap();
    }

    fn read_numbers(&mut self) -> Vec<u64> {
        self.machine.take_deliveries().unwrap();
        let number = |frame| match frame {
            Frame::Message { id, .. } => id.to_number(),
            _ => None,
        };
        self.take_frames().into_iter().filter_map(number).collect()
    }

    fn finish(&mut self, seq: u64) {
        self.send(format!("FIN {seq:016x}\n").as_bytes());
    }
}

/// A consumer with RDY 1 that has finished 16 messages, and the RDY that its leader has heard since.
fn worked(allows_prefetch: bool, millis_each: u64) -> (Script, Option<u32>) {
    let mut script = Script::subscribed(1);
    for seq in 1..=MESSAGES.into() {
        script.arrive(seq, allows_prefetch);
        assert_eq!(script.read_numbers(), [seq]);
        script.advance(Duration::from_millis(millis_each));
        script.finish(seq);
    }
    let ready = script.machine.take_to_leader().ready;
    (script, ready)
}

fn prefetching() -> Script {
    let (mut script, _) = worked(true, 1);
    (17..=33).for_each(|seq| script.arrive(seq, true));
    assert_eq!(script.read_numbers(), [17], "the client's RDY holds");
    script
}

#[test]
fn only_a_fast_consumer_of_a_leader_elsewhere_prefetches() {
    assert_eq!(
        [worked(true, 1).1, worked(true, 6).1, worked(false, 1).1],
        [Some(17), None, None]
    );
}

#[test]
fn the_next_message_follows_a_fin_before_the_leader_hears_of_it() {
    let mut script = prefetching();
    script.finish(17);
    assert_eq!(script.read_numbers(), [18]);
    assert_eq!(script.machine.take_to_leader(), ConsumerUpdate::default());
    assert_eq!(script.machine.next_deadline(), Some(script.now + FINS_GATHER));
    script.advance(FINS_GATHER);
    assert_eq!(script.machine.take_to_leader().events.len(), 1);
    assert_eq!(
        script.machine.next_deadline(),
        Some(script.now + (WAIT_MAX - FINS_GATHER))
    );
}

#[test]
fn what_the_client_never_saw_costs_no_attempt() {
    let (mut slow, mut gone) = (prefetching(), prefetching());
    slow.advance(WAIT_MAX);
    assert!(slow.machine.take_to_leader().recalls);
    slow.machine.recalled();
    for events in [
        slow.machine.take_to_leader().events,
        gone.machine.end_consumer().unwrap().0,
    ] {
        assert_eq!(
            events.iter().map(|event| event.outcome).collect::<Vec<_>>(),
            [LeaseOutcome::Returned; 16]
        );
    }
}

#[test]
fn what_a_stalled_link_has_held_is_not_handed_out() {
    let (mut script, _) = worked(true, 1);
    script.advance(WAIT_MAX);
    assert!(script.machine.take_to_leader().recalls);
    (17..=33).for_each(|seq| script.arrive(seq, true));
    script.machine.recalled();
    assert!(script.read_numbers().is_empty());
    assert_eq!(script.machine.take_to_leader().events.len(), 17);
}

/// Delivers the lowest number whenever the consumer has room.
#[derive(Default)]
struct Leader {
    waiting: BTreeSet<u64>,
    ready: u32,
    in_flight: u32,
    /// `None` ends a round trip.
    sent: VecDeque<Option<u64>>,
}

impl Leader {
    fn hear(&mut self, update: ConsumerUpdate) {
        self.ready = update.ready.unwrap_or(self.ready);
        self.dispatch();
        for event in update.events {
            self.in_flight -= 1;
            self.waiting
                .extend((event.outcome == LeaseOutcome::Returned).then(|| event.token.seq.get()));
        }
        self.dispatch();
        self.sent.extend(update.recalls.then_some(None));
    }

    fn dispatch(&mut self) {
        while self.in_flight < self.ready
            && let Some(seq) = self.waiting.pop_first()
        {
            self.in_flight += 1;
            self.sent.push_back(Some(seq));
        }
    }
}

#[test]
fn a_lone_consumer_gets_everything_in_order_however_it_and_the_link_stall() {
    const COUNT: u64 = 300;
    let mut recalls = 0;
    for seed in 0..200 {
        let (random, ready) = (SeededRandom::new(seed), 1 + seed as u32 % 4);
        let mut script = Script::subscribed(ready);
        let mut leader = Leader {
            waiting: (1..=COUNT).collect(),
            ready,
            ..Leader::default()
        };
        leader.dispatch();
        let (mut updates, mut seen, mut finished) = (VecDeque::new(), Vec::new(), 0);
        for _ in 0..30 * COUNT {
            match random.below(200) {
                0 => script.advance(WAIT_MAX),
                1..10 => script.advance(Duration::from_millis(1)),
                10..60 if finished < seen.len() => {
                    script.finish(seen[finished]);
                    finished += 1;
                }
                60..130 => updates.pop_front().into_iter().for_each(|update| leader.hear(update)),
                _ => match leader.sent.pop_front() {
                    Some(Some(seq)) => script.arrive(seq, true),
                    Some(None) => {
                        script.machine.recalled();
                        recalls += 1;
                    }
                    None => {}
                },
            }
            seen.extend(script.read_numbers());
            assert!(seen.len() - finished <= ready as usize, "seed {seed}");
            updates.extend(Some(script.machine.take_to_leader()).filter(|update| *update != ConsumerUpdate::default()));
        }
        assert_eq!(seen, Vec::from_iter(1..=COUNT), "seed {seed}");
    }
    assert!(recalls > 200, "{recalls}");
}

#[test]
fn a_limit_on_the_channel_ends_prefetching_although_messages_keep_coming() {
    let (mut script, _) = worked(true, 1);
    for seq in 17..=18 {
        script.arrive(seq, false);
        assert_eq!(script.read_numbers(), [seq]);
        script.finish(seq);
        script.advance(WAIT_MAX / 2);
    }
    assert!(script.machine.take_to_leader().recalls);
}
