//! Many messages that are deferred to the same minute outlive a restart, and none comes early.
//!
//! `NSQUORUM_DEFERRED` sets how many.
#![allow(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a test fails by panicking and says what it did"
)]

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use nsquorum_client::{Connection, Event, IdentifyOptions};
use nsquorum_cluster_tests::Fleet;
use nsquorum_node_tests::{Disk, count, resident};
use nsquorum_protocol::{ChannelName, TopicName};

/// So much of `--memory-budget` allows one deferred message. The default allows 2^20.
const BUDGET_BYTES_PER_MESSAGE: u64 = 256;
/// Publishes that wait for their answers.
const IN_FLIGHT: usize = 5000;
/// In a second so many are published at least, also on a busy machine.
const PUBLISHED_PER_S: u64 = 15_000;
/// A million a minute.
const DUE_PER_S: f64 = 1_000_000.0 / 60.0;
/// For restarts, before the first message is due.
const SPARE: Duration = Duration::from_secs(15);
const READY: u32 = 2500;
/// For hanging, not for slowness.
const SILENT_MAX: Duration = Duration::from_secs(300);

/// The most memory that each node has taken since its start, in MB.
fn memory_of_all(fleet: &Fleet) -> Vec<u64> {
    let processes = fleet.nodes.iter().map(|node| node.process().unwrap());
    processes
        .map(|process| resident(process).unwrap().1 / 1_000_000)
        .collect()
}

/// Publishes so many messages that are due from `from` on. Each says when, in ms since `epoch`.
async fn defer(address: &str, topic: &TopicName, number: u64, (epoch, from): (Instant, Duration)) {
    let producer = Connection::connect(address, IdentifyOptions::default()).await.unwrap();
    let producer = producer.into_producer();
    let mut waiting = VecDeque::new();
    for message in 0..number {
        let due = from + Duration::from_secs_f64(message as f64 / DUE_PER_S);
        let delay = due.saturating_sub(epoch.elapsed());
        let body = format!("{message} {}", due.as_millis());
        // Rounded up.
        let delay_ms = delay.as_millis() as u64 + 1;
        waiting.push_back(producer.dpub_async(topic, delay_ms, body.as_bytes()).await.unwrap());
        if waiting.len() == IN_FLIGHT {
            waiting.pop_front().unwrap().await.unwrap();
        }
    }
    for answer in waiting {
        answer.await.unwrap();
    }
}

/// Consumes and finishes until all have come. Returns the greatest delay of a message after it was due.
async fn consume(address: &str, topic: &TopicName, number: u64, epoch: Instant) -> Duration {
    let channel: ChannelName = "c".parse().unwrap();
    let connection = Connection::connect(address, IdentifyOptions::default()).await.unwrap();
    let mut consumer = connection.subscribe(topic, &channel, READY).await.unwrap();
    let mut seen = vec![false; usize::try_from(number).unwrap()];
    let (mut left, mut delay_max, mut events) = (number, Duration::ZERO, Vec::new());
    while left > 0 {
        let more = tokio::time::timeout(SILENT_MAX, consumer.next_many(&mut events)).await;
        assert!(more.unwrap_or_else(|_| panic!("{left} messages did not come")).unwrap());
        let now = epoch.elapsed();
        for event in events.drain(..) {
            let Event::Message(message) = event else { continue };
            let body = std::str::from_utf8(&message.body).unwrap();
            let (place, due) = body.split_once(' ').unwrap();
            let due = Duration::from_millis(due.parse().unwrap());
            assert!(now >= due, "a message came {:?} early", due - now);
            delay_max = delay_max.max(now - due);
            left -= u64::from(!std::mem::replace(&mut seen[place.parse::<usize>().unwrap()], true));
            consumer.fin(message.id).unwrap();
        }
    }
    delay_max
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_messages_of_the_same_minute_outlive_a_restart_and_none_comes_early() {
    let number = count("NSQUORUM_DEFERRED", 20_000);
    let topic: TopicName = "later".parse().unwrap();
    let budget = format!("--memory-budget={}", number.max(1 << 20) * BUDGET_BYTES_PER_MESSAGE);
    let mut fleet = Fleet::found(Fleet::local_places(3).unwrap(), Disk::plain, &[&budget])
        .await
        .unwrap();
    fleet.create(topic.as_str(), &["c"]).await.unwrap();
    let (epoch, from) = (Instant::now(), SPARE + Duration::from_secs(number / PUBLISHED_PER_S));
    defer(&fleet.nodes[0].place().tcp(), &topic, number, (epoch, from)).await;
    let published = epoch.elapsed();
    let before = memory_of_all(&fleet);
    fleet.kill_all().unwrap();
    fleet.start_all().unwrap();
    fleet.until_serving().await.unwrap();
    let restarted = epoch.elapsed() - published;
    assert!(
        epoch.elapsed() < from,
        "publishing took {published:?}, the restart {restarted:?}: nothing is shown"
    );
    let delay_max = consume(&fleet.nodes[1].place().tcp(), &topic, number, epoch).await;
    let after = memory_of_all(&fleet);
    println!(
        "figure: {number} messages deferred to one minute: published in {published:?}, all nodes restarted in \
         {restarted:?}, the greatest delay {delay_max:?}; nodes took {before:?} MB, after the restart {after:?} MB"
    );
}
