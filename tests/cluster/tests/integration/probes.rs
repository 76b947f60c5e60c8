//! `/ready` and `/ping` say 200 only when that is true.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::time::Duration;

use nsquorum_cluster_tests::{Fleet, Replica, TOPIC};
use nsquorum_node_tests::{Disk, get, post, until};

use crate::incomplete_backup::keep_one_replica;

/// For hanging, not for slowness.
const DEADLINE: Duration = Duration::from_secs(120);

pub(crate) async fn until_answers(node: &Replica, path: &str, status: u16) {
    let answers = async || {
        Ok(get(&node.place().http(), path)
            .await
            .is_ok_and(|answer| answer.status == status))
    };
    until(path, DEADLINE, answers).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_disk_is_replaced_as_fast_as_readiness_allows_and_nothing_is_lost() {
    const MESSAGES: u64 = 30;
    let places = Fleet::local_places(3).unwrap();
    let mut fleet = Fleet::found(places, Disk::plain, &["--copy-rate", "1MiB"])
        .await
        .unwrap();
    fleet.create("t", &["c"]).await.unwrap();
    for _ in 0..MESSAGES {
        let answer = post(&fleet.nodes[0].place().http(), "/pub?topic=t", &[b'.'; 100_000]).await;
        assert_eq!(answer.unwrap().status, 200);
    }
    for node in &fleet.nodes {
        until_answers(node, "/ready", 200).await;
    }
    for node in &mut fleet.nodes {
        node.kill().unwrap();
        node.replace_disk().unwrap();
        node.start().unwrap();
        until_answers(node, "/ready", 200).await;
    }
    let reports = fleet.end_equal(&["t"]).await.unwrap();
    assert!(reports[0].topic("t").unwrap().unwrap().next_seq > MESSAGES);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ping_fails_while_the_only_topic_has_no_leader_and_force_deletes_that_topic() {
    let mut fleet = Fleet::found(Fleet::local_places(3).unwrap(), Disk::plain, &[])
        .await
        .unwrap();
    fleet.create(TOPIC, &["c"]).await.unwrap();
    let holder = keep_one_replica(&fleet).await;
    fleet.nodes[holder].kill().unwrap();
    let asked = &fleet.nodes[(holder + 1) % 3];
    let address = asked.place().http();
    let says_why = async || Ok(get(&address, "/ping").await?.text == "NOK - no topic has a leader");
    until("/ping fails", DEADLINE, says_why).await.unwrap();

    let delete = async |force| {
        let path = format!("/topic/delete?topic={TOPIC}&force={force}");
        post(&address, &path, b"").await.unwrap().status
    };
    assert_eq!([delete(false).await, delete(true).await], [503, 200]);
    until_answers(asked, "/ping", 200).await;
    let published = post(&address, &format!("/pub?topic={TOPIC}"), b"of the next topic").await;
    assert_eq!(published.unwrap().status, 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ping_fails_at_a_leader_that_has_lost_the_other_replica_of_the_only_topic() {
    let places = Fleet::local_places(2).unwrap();
    let mut fleet = Fleet::begin_alone(places, Disk::plain, &[]).await.unwrap();
    fleet.create(TOPIC, &["c"]).await.unwrap();
    fleet.start_all().unwrap();
    let is_copied = async || {
        let status = fleet.nodes[0].status().await?;
        let topic = &status["topics"][0];
        Ok(topic["in_sync"] == 2 && topic["leader"] == status["asked"]["node"])
    };
    until("the topic has two replicas", DEADLINE, is_copied).await.unwrap();

    // The first node is the metadata's only voter, so it keeps that majority.
    fleet.nodes[1].kill().unwrap();
    let address = fleet.nodes[0].place().http();
    let says_why = async || Ok(get(&address, "/ping").await?.text == "NOK - no topic has a leader");
    until("/ping fails", DEADLINE, says_why).await.unwrap();

    fleet.start_all().unwrap();
    until_answers(&fleet.nodes[0], "/ping", 200).await;
}
