//! A deferred message does not stop later, finished messages from being deleted.
//!
//! `NSQUORUM_FINISHED_MB` sets how many megabytes are published and finished.
#![allow(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a test fails by panicking and says what it did"
)]

use std::collections::HashSet;
use std::process::Command;
use std::time::{Duration, Instant};

use nsquorum_client::{Connection, Event, IdentifyOptions};
use nsquorum_cluster_tests::{Fleet, Replica, TOPIC};
use nsquorum_node_tests::{Disk, count, until};

const BODY: [u8; 10_000] = [b'b'; 10_000];
const BODIES_PER_MB: usize = 100;
const HOUR_MS: u64 = 3_600_000;
const DISK_USAGE_MB_MAX: u64 = 1000;
/// For hanging, not for slowness.
const DEADLINE: Duration = Duration::from_secs(120);

/// What the node's directory takes. `du` counts a file with two names once, and skips those that vanish meanwhile.
fn disk_usage_mb(node: &Replica) -> u64 {
    let mut du = Command::new("du");
    let output = du.args(["-s", "--block-size=1000000"]).arg(node.disk().data()).output();
    let printed = String::from_utf8(output.unwrap().stdout).unwrap();
    printed.split_whitespace().next().unwrap().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn what_is_finished_behind_a_deferred_message_gives_its_space_back() {
    let megabytes = count("NSQUORUM_FINISHED_MB", 1200);
    let mut fleet = Fleet::found(Fleet::local_places(3).unwrap(), Disk::plain, &[])
        .await
        .unwrap();
    fleet.create(TOPIC, &["c"]).await.unwrap();
    let (topic, channel) = (TOPIC.parse().unwrap(), "c".parse().unwrap());
    let address = fleet.nodes[0].place().tcp();
    let connect = async || Connection::connect(&address, IdentifyOptions::default()).await.unwrap();
    let producer = connect().await.into_producer();
    let mut consumer = connect().await.subscribe(&topic, &channel, 2500).await.unwrap();
    producer.dpub(&topic, HOUR_MS, b"deferred").await.unwrap();

    let began = Instant::now();
    let publishing = async {
        for _ in 0..megabytes {
            producer.mpub(&topic, &[&BODY; BODIES_PER_MB]).await.unwrap();
        }
    };
    let consuming = async {
        let mut seen = HashSet::new();
        while seen.len() < usize::try_from(megabytes).unwrap() * BODIES_PER_MB {
            let event = tokio::time::timeout(DEADLINE, consumer.next()).await.unwrap();
            if let Event::Message(message) = event.unwrap().unwrap() {
                assert_eq!(message.body.len(), BODY.len(), "the deferred message came early");
                consumer.fin(message.id).unwrap();
                seen.insert(message.id);
            }
        }
    };
    tokio::join!(publishing, consuming);
    let took = began.elapsed();

    let usage = || fleet.nodes.iter().map(disk_usage_mb).max().unwrap();
    let at_once = usage();
    let is_back = until("the space is back", DEADLINE, async || Ok(usage() <= DISK_USAGE_MB_MAX));
    is_back.await.unwrap();
    println!(
        "figure: {megabytes} MB were published and finished behind a deferred message in {took:.1?}; the fullest disk \
         had {at_once} MB then"
    );
    fleet.kill_all().unwrap();
    for report in fleet.verify().unwrap() {
        assert!(report.is_clean(), "{:?}", report.findings);
        let state = report.topic(TOPIC).unwrap().unwrap();
        assert!(!state.channels[0].is_finished(1), "the deferred message is kept");
    }
}
