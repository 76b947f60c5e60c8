//! A large topic gets a new replica while it is published to, and the link breaks on the way.
//!
//! `NSQUORUM_TOPIC_MB` sets its size. It has one replica, which moves: the disk needs room for two.
#![allow(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a test fails by panicking and says what it did"
)]

use std::time::{Duration, Instant};

use nsquorum_client::{Connection, IdentifyOptions, Producer};
use nsquorum_cluster_tests::{Fleet, Replica, TOPIC, quantile};
use nsquorum_node_tests::{Disk, count, get, post, seed, until};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;

/// For hanging, not for slowness; each megabyte adds a tenth of a second.
const DEADLINE: Duration = Duration::from_secs(120);
const MB: u64 = 1_000_000;
const BACKLOG_BODY: [u8; 10_000] = [b'b'; 10_000];
const BODIES_PER_MB: usize = 100;
/// Each waits for the answer before it publishes again.
const PUBLISHERS: u32 = 32;
const BODY: [u8; 200] = [b'm'; 200];
const CUTS: u64 = 3;
/// Otherwise both nodes keep the topic from the start, and there is nothing to move.
const ONE_REPLICA: &str = "--replication-factor=1";
/// A link has so much of one group under way, which is sent again after a cut.
const UNDER_WAY_MAX: u64 = 17 << 20;
const SENT: &str = "nsquorum_link_sent_bytes_total";
const WRITTEN: &str = "nsquorum_storage_written_bytes_total";

async fn producer(node: &Replica) -> Producer {
    let connection = Connection::connect(&node.place().tcp(), IdentifyOptions::default()).await;
    connection.unwrap().into_producer()
}

async fn fill(node: &Replica, megabytes: u64) {
    let (filler, topic) = (producer(node).await, TOPIC.parse().unwrap());
    for _ in 0..megabytes {
        filler.mpub(&topic, &[&BACKLOG_BODY; BODIES_PER_MB]).await.unwrap();
    }
}

/// The sum of a metric over all its labels.
async fn total(node: &Replica, name: &str) -> u64 {
    let metrics = get(&node.place().http(), "/metrics").await.unwrap().text;
    let lines = metrics.lines().filter(|line| line.starts_with(name));
    lines
        .map(|line| line.rsplit_once(' ').unwrap().1.parse::<u64>().unwrap())
        .sum()
}

/// The latencies of all publishes until `work` is done. Each publisher sends once in a `period`, or as fast as it can.
async fn publish_during(node: &Replica, period: Option<Duration>, work: impl Future<Output = ()>) -> Vec<Duration> {
    let (done, mut publishers) = (watch::Sender::new(false), JoinSet::new());
    for _ in 0..PUBLISHERS {
        let (producer, done, topic) = (producer(node).await, done.subscribe(), TOPIC.parse().unwrap());
        publishers.spawn(async move {
            let (mut latencies, mut ticks) = (Vec::new(), period.map(tokio::time::interval));
            while !*done.borrow() {
                if let Some(ticks) = &mut ticks {
                    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
                    ticks.tick().await;
                }
                let began = Instant::now();
                producer.publish(&topic, &BODY).await.unwrap();
                latencies.push(began.elapsed());
            }
            latencies
        });
    }
    work.await;
    done.send_replace(true);
    publishers.join_all().await.concat()
}

/// Moves the topic. Whenever the target has written one of `cuts` bytes, it is paused until the link has ended.
async fn move_topic(source: &Replica, target: &Replica, cuts: &[u64], deadline: Duration) {
    let (from, to) = (source.status().await.unwrap(), target.status().await.unwrap());
    let (from, to) = (&from["asked"]["node"], &to["asked"]["node"]);
    let path = format!("/cluster/topic/move?topic={TOPIC}&from={from}&to={to}");
    let asked = until("the move is accepted", DEADLINE, async || {
        Ok(post(&source.place().http(), &path, b"").await?.status == 200)
    });
    asked.await.unwrap();
    // Asking more often would slow the publishes down.
    let mut looks = tokio::time::interval(Duration::from_millis(100));
    for cut in cuts {
        let reached = until("the copy gets further", deadline, async || {
            looks.tick().await;
            Ok(total(source, "nsquorum_link_up").await == 1 && total(target, WRITTEN).await >= *cut)
        });
        reached.await.unwrap();
        target.pause().unwrap();
        let ended = until("the link ends", DEADLINE, async || {
            Ok(total(source, "nsquorum_link_up").await == 0)
        });
        ended.await.unwrap();
        let learner = &source.status().await.unwrap()["topics"][0]["learners"][0];
        assert_eq!(learner["node"], *to, "the status shows the copy");
        target.resume().unwrap();
    }
    let moved = until("the target leads", deadline, async || {
        looks.tick().await;
        Ok(source.status().await.unwrap()["topics"][0]["leader"] == *to)
    });
    moved.await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_copy_goes_on_where_it_was_cut_and_becomes_level_under_load() {
    let (seed, megabytes) = (seed(), count("NSQUORUM_TOPIC_MB", 500));
    println!("{megabytes} MB; NSQUORUM_SEED={seed}");
    let mut fleet = Fleet::begin_alone(Fleet::local_places(2).unwrap(), Disk::plain, &[ONE_REPLICA])
        .await
        .unwrap();
    fleet.create(TOPIC, &["c"]).await.unwrap();
    fleet.start_all().unwrap();
    fleet.until_serving().await.unwrap();
    let (source, target) = (&fleet.nodes[0], &fleet.nodes[1]);
    fill(source, megabytes).await;

    let sample = Duration::from_millis(megabytes.max(1000));
    let full = publish_during(source, None, tokio::time::sleep(sample)).await;
    let half_speed = Some(sample * 2 * PUBLISHERS / u32::try_from(full.len()).unwrap());
    let before = publish_during(source, half_speed, tokio::time::sleep(sample)).await;
    let mut random = StdRng::seed_from_u64(seed);
    let mut cuts: Vec<u64> = (0..CUTS)
        .map(|_| random.random_range(megabytes / 5..megabytes / 2) * MB)
        .collect();
    cuts.sort_unstable();
    let (began, deadline) = (Instant::now(), DEADLINE + Duration::from_millis(100 * megabytes));
    let during = publish_during(source, half_speed, move_topic(source, target, &cuts, deadline)).await;
    let took = began.elapsed();

    let (sent, written) = (total(source, SENT).await, total(source, WRITTEN).await);
    println!(
        "figure: {} MB were moved in {took:.1?} with {CUTS} cuts; {} MB were sent",
        written / MB,
        sent / MB
    );
    for (what, latencies, time) in [
        ("full speed", &full, sample),
        ("before", &before, sample),
        ("during", &during, took),
    ] {
        let [p50, p99] = [0.5, 0.99].map(|part| quantile(latencies, part));
        let rate = latencies.len() as f64 / time.as_secs_f64();
        println!("figure: publishes, {what}: {rate:.0} a second, p50 {p50:.2?}, p99 {p99:.2?}");
    }
    assert!(
        sent < written + written / 10 + CUTS * UNDER_WAY_MAX,
        "the copy began again"
    );
    fleet.kill_all().unwrap();
    let report = fleet.nodes[1].verify().unwrap();
    assert!(report.is_clean(), "{:?}", report.findings);
    let published = megabytes * BODIES_PER_MB as u64 + (full.len() + before.len() + during.len()) as u64;
    assert_eq!(report.topic(TOPIC).unwrap().unwrap().next_seq, published + 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_copy_that_waits_for_the_copy_rate_becomes_level_under_load() {
    let flags = ["--copy-rate", "1MiB", ONE_REPLICA];
    let mut fleet = Fleet::begin_alone(Fleet::local_places(2).unwrap(), Disk::plain, &flags)
        .await
        .unwrap();
    fleet.create(TOPIC, &["c"]).await.unwrap();
    fleet.start_all().unwrap();
    fleet.until_serving().await.unwrap();
    let (source, target) = (&fleet.nodes[0], &fleet.nodes[1]);
    fill(source, 6).await;
    publish_during(source, None, move_topic(source, target, &[], DEADLINE)).await;
    assert!(total(source, "nsquorum_copy_rate_exceeded_total").await > 0);
}
