//! A disk damages what it has stored. The node finds that by itself, and gets an intact copy from the others.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::time::Duration;

use nsquorum_cluster_tests::{Fleet, Replica, TOPIC, TOPIC_GROUP, metric};
use nsquorum_faults::damage::{Damage, files_below};
use nsquorum_node_tests::{Disk, ExitReason, get, post, until};
use serde_json::Value;

/// For hanging, not for slowness.
const DEADLINE: Duration = Duration::from_secs(60);
/// Bodies of this length are in files of their own.
const BODY_BYTES: usize = 8000;

async fn count(node: &Replica, name: &str) -> u64 {
    let metrics = get(&node.place().http(), "/metrics").await.unwrap();
    metric(&metrics.text, name).unwrap_or(0)
}

/// Flips a bit in each file with this ending, at the offset that `at` gives for its length.
fn damage(node: &Replica, ending: &str, at: impl Fn(u64) -> u64) {
    let files = files_below(&node.disk().data()).unwrap().into_iter();
    let chosen = files.filter(|(path, _)| path.extension().is_some_and(|extension| extension == ending));
    let damages = chosen.map(|(path, length)| Damage::flip_bit(&path, at(length), 0).unwrap());
    assert!(!damages.collect::<Vec<_>>().is_empty());
}

async fn until_status(asked: &Replica, what: &str, holds: impl Fn(&Value) -> bool) {
    let mut last = Value::Null;
    let reached = until(what, DEADLINE, async || {
        last = serde_json::from_str(&get(&asked.place().http(), "/cluster/status").await?.text)?;
        Ok(holds(&last))
    });
    reached.await.unwrap_or_else(|error| panic!("{error}: {last}"));
}

/// Three nodes with 100 messages; the leader, and a follower that has the messages in tables and blob files.
async fn with_files() -> (Fleet, usize, usize) {
    let mut fleet = Fleet::found(
        Fleet::local_places(3).unwrap(),
        Disk::plain,
        &["--scrub-interval", "1s"],
    )
    .await
    .unwrap();
    fleet.create(TOPIC, &["c"]).await.unwrap();
    for number in 1..=100 {
        let body = format!("{number:.<BODY_BYTES$}");
        let answer = post(
            &fleet.nodes[0].place().http(),
            &format!("/pub?topic={TOPIC}"),
            body.as_bytes(),
        )
        .await;
        assert_eq!(answer.unwrap().status, 200);
    }
    // A start puts into tables what was only in the write-ahead log.
    let leader = fleet.leader(TOPIC_GROUP);
    let node = (leader + 1) % fleet.nodes.len();
    fleet.nodes[node].kill().unwrap();
    fleet.nodes[node].start().unwrap();
    fleet.nodes[node].until_serving().await.unwrap();
    (fleet, leader, node)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_a_damaged_table_is_replaced_as_soon_as_the_others_can_do_without_it() {
    let (mut fleet, leader, node) = with_files().await;
    let third = 3 - leader - node;
    fleet.nodes[third].kill().unwrap();
    // In the footer: the database has read that already, so no replica notices.
    damage(&fleet.nodes[node], "sst", |length| length - 1);
    let names_damage = |status: &Value| status["problems"].to_string().contains("the database of node");
    until_status(&fleet.nodes[leader], "the damage is shown", names_damage).await;
    let passes = count(&fleet.nodes[node], "nsquorum_scrubs_total").await;
    let stays = until("it goes on while it is needed", DEADLINE, async || {
        Ok(count(&fleet.nodes[node], "nsquorum_scrubs_total").await > passes + 2)
    });
    stays.await.unwrap();

    fleet.nodes[third].start().unwrap();
    let ends = until("it ends", DEADLINE, async || {
        Ok(fleet.nodes[node].ended()? == Some(ExitReason::Code(72)))
    });
    ends.await.unwrap();
    fleet.nodes[node].kill().unwrap();
    fleet.nodes[node].start().unwrap();
    fleet.nodes[node].until_serving().await.unwrap();
    fleet.nodes[leader].until_whole_on(3).await.unwrap();
    fleet.kill_all().unwrap();
    let report = fleet.nodes[node].verify().unwrap();
    assert!(report.is_clean(), "{:?}", report.findings);
    assert_eq!(report.topic(TOPIC).unwrap().unwrap().next_seq, 101);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_copy_is_replaced_by_itself() {
    let (mut fleet, leader, node) = with_files().await;
    damage(&fleet.nodes[node], "blob", |length| length / 2);

    let (mut damages, mut passes) = (0, 0);
    let repaired = until("it finds nothing any more", DEADLINE, async || {
        let found = count(&fleet.nodes[node], "nsquorum_scrub_damages_total").await;
        let read = count(&fleet.nodes[node], "nsquorum_scrubs_total").await;
        if found != damages {
            (damages, passes) = (found, read);
        }
        Ok(damages > 0 && read > passes + 1)
    });
    repaired.await.unwrap();
    fleet.nodes[leader].until_whole_on(3).await.unwrap();
    fleet.kill_all().unwrap();
    let reports: Vec<_> = fleet.nodes.iter().map(|node| node.verify().unwrap()).collect();
    for report in &reports {
        // The damaged file stays until the database rewrites it, and has nothing that counts.
        let of_logs = report.findings.iter().filter(|finding| finding.get("file").is_none());
        assert_eq!(of_logs.count(), 0, "{:?}", report.findings);
        assert_eq!(report.topic(TOPIC).unwrap().unwrap().next_seq, 101);
    }
}
