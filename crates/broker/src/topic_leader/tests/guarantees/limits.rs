//! `rate`, `max_in_flight`, `max_bytes` and `max_defer`.

use super::rig::{DEDUP, NOTHING, REQ, Rig, checked};
use crate::publishing::publish::PublishError;

fn large(key: &str, kib: usize) -> String {
    format!("{key}/x/{}", "p".repeat(kib << 10))
}

fn many(count: u32, kib: usize) -> String {
    Vec::from_iter((0..count).map(|number| large(&format!("m{number}"), kib))).join(" ")
}

#[test]
fn a_rate_saves_up_a_tenth_of_a_second_and_starts_empty() {
    let mut rig = Rig::new("rate=50/s");
    let worker = rig.subscribe("billing", 100);
    rig.publish(&many(40, 0));
    assert_eq!(rig.held(worker), NOTHING);
    for (ms, count) in [(19, 0), (1, 1), (40, 3), (60_000, 8)] {
        rig.pass_ms(ms);
        assert_eq!(rig.held(worker).len(), count);
    }
    assert_eq!(
        rig.roles
            .leader()
            .unwrap()
            .wake_at()
            .map(|at| at.since(rig.now).as_millis()),
        Some(20)
    );
    rig.lead_again();
    assert_eq!(rig.held(worker).len(), 8);
    assert!(rig.figures().channels[0].is_limited);
    rig.set("rate=off");
    assert_eq!(rig.held(worker).len(), 40);
}

#[test]
fn all_consumers_share_max_in_flight() {
    let mut rig = Rig::new("max_in_flight=3");
    let workers = [(); 2].map(|()| rig.subscribe("billing", 100));
    rig.publish("a b c d e f");
    rig.lead_again();
    let held = |rig: &Rig| workers.map(|worker| rig.held(worker)).concat();
    assert_eq!(held(&rig), [1, 3, 2]);
    rig.finish(workers[1], 2);
    assert_eq!(held(&rig), [1, 3, 4]);
    rig.set("max_in_flight=4");
    assert_eq!(held(&rig).len(), 4);
}

#[test]
fn a_full_topic_refuses_new_messages_under_any_leader_and_knows_duplicates() {
    let mut rig = Rig::new(&format!("{DEDUP}&max_bytes=2MiB"));
    let answers = ["a", "b", "c"].map(|key| rig.start_publish(&large(key, 1024), 0));
    rig.propose();
    rig.settle();
    assert_eq!(
        answers.map(|mut answer| answer.try_recv().unwrap()),
        [checked(1, 0), checked(2, 0), Err(PublishError::TopicFull)]
    );
    rig.restart();
    rig.lead_again();
    let worker = rig.subscribe("billing", 5);
    assert_eq!(rig.drain(worker), [1, 2]);
    assert_eq!(rig.try_publish("c", 0), Err(PublishError::TopicFull));
    assert_eq!(rig.try_publish(&large("a", 1024), 0), checked(1, 1));
    rig.set("max_bytes=3MiB");
    assert_eq!(rig.try_publish("c", 0), checked(3, 0));
}

#[test]
fn finished_messages_between_dead_letters_do_not_keep_a_topic_full() {
    let mut rig = Rig::new("max_attempts=1&max_bytes=1MiB");
    let worker = rig.subscribe("billing", 50);
    rig.publish(&many(20, 60));
    assert_eq!(rig.try_publish("more", 0), Err(PublishError::TopicFull));
    let dead = [1, 3, 5, 7, 9, 11, 13, 20];
    _ = dead.map(|seq| rig.end(worker, seq, REQ));
    rig.drain(worker);
    rig.pass_ms(2000);
    rig.publish("more");
    assert_eq!(rig.peek_ids("channel=billing.dead"), dead);
}

#[test]
fn the_leader_holds_max_defer() {
    let mut rig = Rig::new(&format!("{DEDUP}&dedup_window=1h&max_defer=1m"));
    assert_eq!(
        [60_001, 60_000].map(|ms| rig.try_publish("a", ms)),
        [Err(PublishError::DeferTooLong), checked(1, 0)]
    );
}

#[test]
fn small_traffic_does_not_rewrite_the_reminders_of_a_nearly_full_topic() {
    let mut rig = Rig::new("max_bytes=1MiB");
    let worker = rig.subscribe("billing", 5);
    rig.try_publish(&many(15, 60), 900_000).unwrap();
    let places = ["a", "b", "c"].map(|word| {
        rig.publish(word);
        rig.drain(worker);
        rig.pass_ms(2000);
        rig.group.state.purge_index()
    });
    assert_eq!(places[1], places[2]);
}

#[test]
fn the_first_alarm_of_a_rate_writes_no_stale_reading_of_the_clocks() {
    let mut rig = Rig::new("rate=1/s");
    rig.publish("a b");
    rig.pass_ms(60_000);
    let (last, worker) = (rig.last_applied(), rig.subscribe("billing", 5));
    assert_eq!((rig.held(worker), rig.last_applied()), (vec![1], last));
}
