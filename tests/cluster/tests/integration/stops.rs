//! `node check --wait` lets nodes stop one after the other, and `--consumer-drain` lets their consumers finish.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::process::Output;
use std::time::Duration;

use nsquorum_cluster_tests::{Fleet, Replica};
use nsquorum_node_tests::{Disk, get, nsquorum_program, post, until};
use tokio::process::Command;

use crate::guarantees::{next, subscribe};
use crate::probes::until_answers;

/// Asks a node about itself, as a `preStop` hook does.
async fn check(http: String, wait: &str) -> Output {
    let status: serde_json::Value = serde_json::from_str(&get(&http, "/cluster/status").await.unwrap().text).unwrap();
    let id = status["asked"]["node"].to_string();
    let mut command = Command::new(nsquorum_program().unwrap());
    command.args(["node", "check", &id, "--wait", wait, "--server", &http]);
    command.kill_on_drop(true).output().await.unwrap()
}

fn http(node: &Replica) -> String {
    node.place().http()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_stop_waits_until_the_first_node_is_back() {
    let mut fleet = Fleet::found(Fleet::local_places(3).unwrap(), Disk::plain, &[])
        .await
        .unwrap();
    fleet.create("orders", &["billing"]).await.unwrap();
    until_answers(&fleet.nodes[0], "/ready", 200).await;
    let first = check(http(&fleet.nodes[0]), "2m").await;
    assert_eq!(first.status.code(), Some(0), "{first:?}");
    until_answers(&fleet.nodes[0], "/ready", 503).await;

    let hurried = check(http(&fleet.nodes[1]), "1s").await;
    assert_eq!(hurried.status.code(), Some(3), "{hurried:?}");
    assert!(
        String::from_utf8_lossy(&hurried.stdout).contains("is leaving"),
        "{hurried:?}"
    );

    fleet.nodes[0].kill().unwrap();
    let patient = tokio::spawn(check(http(&fleet.nodes[1]), "2m"));
    fleet.nodes[0].start().unwrap();
    let patient = patient.await.unwrap();
    assert_eq!(patient.status.code(), Some(0), "{patient:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_draining_node_is_leaving_and_stores_the_last_publish_and_finish_of_its_consumer() {
    let mut fleet = Fleet::found(Fleet::local_places(3).unwrap(), Disk::plain, &[])
        .await
        .unwrap();
    fleet.create("orders", &["billing"]).await.unwrap();
    let own = http(&fleet.nodes[0]);
    let other = http(&fleet.nodes[1]);
    let mut consumer = subscribe(&fleet.nodes[0].place().tcp(), "orders", "billing", 1).await;
    post(&other, "/pub?topic=orders", b"first").await.unwrap();
    let held = next(&mut consumer).await;

    fleet.nodes[0].terminate().unwrap();
    let is_leaving = async || {
        fleet.nodes[1]
            .status()
            .await
            .unwrap()
            .to_string()
            .contains(":\"leaving\"")
    };
    let leaving = async {
        while !is_leaving().await {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), leaving).await.unwrap();
    let refuses_consumers = until("the drain begins", Duration::from_secs(20), async || {
        let answer = post(&own, "/receive?topic=orders&channel=billing", b"").await?;
        Ok(answer.text.contains("this node is stopping"))
    });
    refuses_consumers.await.unwrap();
    assert_eq!(post(&own, "/pub?topic=invoices", b"result").await.unwrap().text, "OK");
    consumer.fin(held.id).unwrap();
    fleet.nodes[0].until_stopped().await.unwrap();

    post(&other, "/pub?topic=orders", b"second").await.unwrap();
    let mut successor = subscribe(&fleet.nodes[1].place().tcp(), "orders", "billing", 1).await;
    assert_eq!(next(&mut successor).await.body, "second");
}
