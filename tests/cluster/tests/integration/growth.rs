//! A node that serves alone gets company, and its topics outlive it.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::process::Command;
use std::time::Duration;

use nsquorum_cluster_tests::{Fleet, Replica};
use nsquorum_node_tests::{Disk, ExitReason, post, until};

use crate::guarantees::ask;

/// For hanging, not for slowness.
const DEADLINE: Duration = Duration::from_secs(60);

async fn publish(node: &Replica, body: &str) {
    let published = until("a publish is taken", DEADLINE, async || {
        let answer = post(&node.place().http(), "/pub?topic=t", body.as_bytes()).await?;
        Ok(answer.status == 200)
    });
    published.await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lone_node_becomes_three_and_its_topic_outlives_it() {
    let places = Fleet::local_places(3).unwrap();
    let mut fleet = Fleet::begin_alone(places, Disk::plain, &[]).await.unwrap();
    fleet.create("t", &["c"]).await.unwrap();
    publish(&fleet.nodes[0], "alone").await;

    fleet.start_all().unwrap();
    fleet.until_serving().await.unwrap();
    fleet.nodes[2].until_whole_on(3).await.unwrap();
    publish(&fleet.nodes[1], "of three").await;
    fleet.nodes[0].kill().unwrap();
    publish(&fleet.nodes[2], "without the first").await;

    // All directories know their cluster now: the same command lines start it again.
    for node in &mut fleet.nodes[1..] {
        node.kill().unwrap();
    }
    fleet.start_all().unwrap();
    fleet.until_serving().await.unwrap();
    let reports = fleet.end_equal(&["t"]).await.unwrap();
    let next = reports[0].topic("t").unwrap().unwrap().next_seq;
    assert!(next >= 4, "three messages, none lost: {next}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_other_nodes_warn_of_a_sole_seed_without_another_exit_code() {
    let mut fleet = Fleet::begin_alone(Fleet::local_places(3).unwrap(), Disk::plain, &[])
        .await
        .unwrap();
    fleet.nodes[0].kill().unwrap();
    std::fs::remove_dir_all(fleet.nodes[0].disk().data()).unwrap();
    fleet.nodes[0].seed_alone();
    fleet.start_all().unwrap();
    fleet.until_serving().await.unwrap();
    let http = fleet.nodes[2].place().http();
    let warned = until("status warns and succeeds", DEADLINE, async || {
        let (code, text) = ask(&http, "status --strict");
        Ok(code == 0 && text.contains("is the only seed") && text.contains("--join"))
    });
    warned.await.unwrap();
    assert!(ask(&http, "doctor").1.contains("is the only seed"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_ends_if_its_original_answers_at_the_recorded_address() {
    let mut places = Fleet::local_places(4).unwrap();
    let mut copy = Fleet::begin_alone(places.split_off(2), Disk::plain, &[]).await.unwrap();
    let mut original = Fleet::found(places, Disk::plain, &[]).await.unwrap();
    original.stop_all().await.unwrap();
    copy.nodes[0].kill().unwrap();
    let [from, to] = [&original.nodes[0], &copy.nodes[1]].map(|node| node.disk().data());
    assert!(
        Command::new("cp")
            .arg("-aT")
            .args([from, to])
            .status()
            .unwrap()
            .success()
    );
    original.start_all().unwrap();
    original.until_serving().await.unwrap();
    // So that no other member can refuse the copy.
    original.nodes[1].kill().unwrap();
    copy.nodes[1].start().unwrap();
    let ended = until("the copy ends", DEADLINE, async || {
        Ok(copy.nodes[1].ended()? == Some(ExitReason::Code(75)))
    });
    ended.await.unwrap();
    original.start_all().unwrap();
    publish(&original.nodes[0], "still here").await;
}
