//! A message that nobody finishes keeps its own bytes, and not the log that came after it.

use std::time::Duration;

use nsquorum_storage::SpaceState;
use nsquorum_topic::Seq;

use super::channel;
use super::group::ME;
use super::history::History;
use crate::consuming::leases::LeaseEvent;
use crate::consuming::subscription::SubscriptionId;
use crate::topic_leader::ReaderJob;
use crate::topic_shared::topic_context::LeaderLimits;
use crate::topic_shared::topic_input::ClientRequest;

const HOUR_MS: u32 = 3_600_000;

/// Nothing is in memory, and a log is long from 400 kB on.
fn leading() -> History {
    let limits = LeaderLimits {
        retain_bytes_min: 400_000,
        ..LeaderLimits::default()
    };
    let mut history = History::quiet(limits, 0);
    history.settle();
    history
}

fn subscribe(history: &mut History, name: &str) -> SubscriptionId {
    history.subscribe_to(channel(name));
    history.settle();
    let id = SubscriptionId(history.subscriptions);
    history.ready(id, 1_000);
    history.settle();
    id
}

/// Messages of 10 kB.
fn publish(history: &mut History, count: u64, delay_ms: u32) {
    publish_of(history, count, 10_000, delay_ms);
}

fn publish_of(history: &mut History, count: u64, bytes: usize, delay_ms: u32) {
    let publish = history.publishers.publish_of(count, bytes, delay_ms);
    history.input(ClientRequest::Publish(publish));
    history.settle();
}

fn take(history: &mut History, id: SubscriptionId) -> Vec<u64> {
    let consumer = history.consumers.get_mut(&id).expect("a consumer of the test");
    assert!(consumer.take_all().is_empty());
    consumer.write(usize::MAX, history.now);
    consumer.held.keys().map(|seq| seq.get()).collect()
}

/// The consumer finishes what it has, but for one message.
fn finish_all_but(history: &mut History, id: SubscriptionId, kept: u64) {
    let held = take(history, id);
    let consumer = history.consumers.get_mut(&id).expect("a consumer of the test");
    let finished = held.into_iter().filter(|seq| *seq != kept);
    let events: Vec<LeaseEvent> = finished.map(|seq| consumer.finish(Seq::new(seq))).collect();
    history.lease_events(events);
    history.settle();
}

/// Long enough for FINs to go without company, and for a look at the log and all that follows from it.
fn rest(history: &mut History) {
    for _ in 0..4 {
        history.now = history.now + Duration::from_millis(1_100);
        history.settle();
    }
}

/// Another term begins, and the consumers are gone.
fn elect_again(history: &mut History) {
    history.elect(ME);
    history.settle();
    history.consumers.clear();
}

/// Where the log could begin, and how long it is.
fn purged(history: &mut History) -> (u64, u64) {
    history.group.purge();
    let state = &history.group.state;
    (
        state.purge_index().get(),
        state.applied().map_or(0, |(index, _)| index.get()),
    )
}

#[test]
fn a_deferred_message_does_not_keep_what_comes_after_it() {
    let mut history = leading();
    let id = subscribe(&mut history, "ledger");
    publish(&mut history, 1, HOUR_MS);
    for round in 0..10 {
        for _ in 0..20 {
            publish(&mut history, 5, 0);
        }
        finish_all_but(&mut history, id, 0);
        rest(&mut history);
        let (begin, end) = purged(&mut history);
        assert!(end - begin < 30, "round {round}: the log has entries {begin} to {end}");
    }
    assert!(history.group.retained < 60, "{} times", history.group.retained);
    history.now = history.now + Duration::from_secs(3_600);
    history.settle();
    assert_eq!(take(&mut history, id), [1]);
}

#[test]
fn a_log_that_grows_fast_is_freed_at_once_and_its_backlog_stays_where_it_is() {
    let mut history = leading();
    let id = subscribe(&mut history, "ledger");
    publish(&mut history, 1, HOUR_MS);
    for _ in 0..20 {
        publish(&mut history, 5, 0);
    }
    finish_all_but(&mut history, id, 0);
    // No time passes.
    for _ in 0..20 {
        publish(&mut history, 5, 0);
    }
    assert_eq!(history.group.retained, 1);
    assert!(purged(&mut history).0 > 1);
}

/// A replica may have taken its next checkpoint behind the run, and keeps everything before that until it is passed.
#[test]
fn some_time_after_a_run_everything_unfinished_is_written_once_more() {
    let mut history = leading();
    let id = subscribe(&mut history, "ledger");
    publish(&mut history, 1, HOUR_MS);
    for _ in 0..40 {
        publish(&mut history, 5, 0);
    }
    finish_all_but(&mut history, id, 0);
    rest(&mut history);
    assert_eq!(history.group.retained, 1);
    let (_, end) = purged(&mut history);
    for _ in 0..20 {
        rest(&mut history);
    }
    assert_eq!(history.group.retained, 2);
    assert!(purged(&mut history).0 > end);
}

#[test]
fn large_messages_are_not_written_again_whenever_small_ones_beside_them_are_finished() {
    let mut history = leading();
    let id = subscribe(&mut history, "ledger");
    for _ in 0..5 {
        publish_of(&mut history, 1, 100_000, HOUR_MS);
        publish_of(&mut history, 10, 10, 10_000);
    }
    for _ in 0..50 {
        publish(&mut history, 5, 0);
    }
    finish_all_but(&mut history, id, 0);
    rest(&mut history);
    let first = history.group.retained;
    assert_eq!(first, 55);
    for _ in 0..40 {
        publish_of(&mut history, 1, 10, 0);
        finish_all_but(&mut history, id, 0);
        rest(&mut history);
    }
    let later = history.group.retained - first;
    assert_eq!(later, 5, "the closing run");
}

/// Nothing is published, and each return is an entry of its own.
#[test]
fn a_message_that_always_comes_back_does_not_keep_how_often_it_did() {
    let limits = LeaderLimits {
        retain_bytes_min: 20_000,
        ..LeaderLimits::default()
    };
    let mut history = History::quiet(limits, 0);
    history.settle();
    let id = subscribe(&mut history, "ledger");
    let small = history.publishers.publish_of(1, 10, 0);
    history.input(ClientRequest::Publish(small));
    history.settle();
    for round in 0..4 {
        for _ in 0..300 {
            assert_eq!(take(&mut history, id), [1]);
            let consumer = history.consumers.get_mut(&id).expect("a consumer of the test");
            let event = consumer.requeue(Seq::new(1), 0);
            history.lease_events(vec![event]);
            history.settle();
        }
        rest(&mut history);
        let (begin, end) = purged(&mut history);
        assert!(end - begin < 200, "round {round}: the log has entries {begin} to {end}");
    }
}

#[test]
fn many_messages_are_written_again_a_few_at_a_time() {
    let mut history = leading();
    let id = subscribe(&mut history, "ledger");
    for _ in 0..120 {
        publish(&mut history, 5, 0);
    }
    let held = take(&mut history, id);
    let consumer = history.consumers.get_mut(&id).expect("a consumer of the test");
    let finished = held.iter().filter(|seq| *seq % 10 > 0);
    let events: Vec<LeaseEvent> = finished.map(|seq| consumer.finish(Seq::new(*seq))).collect();
    history.lease_events(events);
    history.settle();
    rest(&mut history);
    // The newest ones stay where they are.
    assert!(
        (50..=60).contains(&history.group.retained),
        "{}",
        history.group.retained
    );
    let (begin, end) = purged(&mut history);
    assert!(end - begin < 40, "the log has entries {begin} to {end}");
}

/// One consumer holds a message, and its channel's next leader begins there. In the other channel nobody has read it.
#[test]
fn the_next_leader_reads_on_from_what_was_written_again() {
    let mut history = leading();
    let archive = subscribe(&mut history, "archive");
    history.ready(archive, 0);
    let id = subscribe(&mut history, "ledger");
    for _ in 0..30 {
        publish(&mut history, 5, 0);
    }
    finish_all_but(&mut history, id, 7);
    rest(&mut history);
    assert_eq!(
        history.group.retained, 0,
        "nobody reads the archive: most is unfinished"
    );

    history.ready(archive, 1_000);
    history.settle();
    finish_all_but(&mut history, archive, 3);
    rest(&mut history);
    assert_eq!(history.group.retained, 2);
    let (begin, end) = purged(&mut history);
    assert!(end - begin < 30, "the log has entries {begin} to {end}");
    publish(&mut history, 1, 0);

    elect_again(&mut history);
    for (name, expected) in [("ledger", [7, 151]), ("archive", [3, 151])] {
        let id = subscribe(&mut history, name);
        assert_eq!(take(&mut history, id), expected, "{name}");
    }
}

/// The read was asked for before the message was written again, and begins when the log is gone there.
#[test]
fn what_is_written_again_while_a_read_is_under_way_is_read_there() {
    let mut history = leading();
    let archive = subscribe(&mut history, "archive");
    for _ in 0..40 {
        publish(&mut history, 5, 0);
    }
    let held = take(&mut history, archive);
    assert_eq!(held.len(), 200);
    let consumer = history.consumers.get_mut(&archive).expect("a consumer of the test");
    let finished = held.into_iter().filter(|seq| *seq != 3);
    let late: Vec<LeaseEvent> = finished.map(|seq| consumer.finish(Seq::new(seq))).collect();
    elect_again(&mut history);

    history.lease_events(late);
    // Long enough for FINs to go without company, and not for another look at the log.
    for _ in 0..2 {
        history.now = history.now + Duration::from_millis(6);
        history.settle();
    }
    history.subscribe_to(channel("archive"));
    history.settle();
    let archive = SubscriptionId(history.subscriptions);
    history.ready(archive, 1);
    history.step();
    assert!(matches!(history.jobs[..], [ReaderJob::Read(_)]));
    for _ in 0..20 {
        history.now = history.now + Duration::from_millis(100);
        history.step();
        while history.group.apply_one() {}
        while history.deliver_event() {}
        let is_fetch = |job: &mut ReaderJob| matches!(job, ReaderJob::Fetch(_));
        let fetches: Vec<ReaderJob> = history.jobs.extract_if(.., is_fetch).collect();
        for job in fetches {
            let done = job.run_from_disk(&history.group.log);
            history.tell(|leader, now| leader.reader_done(done, now));
        }
    }
    assert_eq!(history.group.retained, 1);
    history.group.purge();
    history.settle();
    assert_eq!(take(&mut history, archive), [3]);
}

#[test]
fn nothing_is_written_again_on_a_full_disk() {
    let mut history = leading();
    let id = subscribe(&mut history, "ledger");
    publish(&mut history, 1, HOUR_MS);
    for _ in 0..40 {
        publish(&mut history, 5, 0);
    }
    history.space = SpaceState::RefuseAll;
    finish_all_but(&mut history, id, 0);
    rest(&mut history);
    assert_eq!(history.group.retained, 0);
    history.space = SpaceState::Ok;
    rest(&mut history);
    assert_eq!(history.group.retained, 1);
}
