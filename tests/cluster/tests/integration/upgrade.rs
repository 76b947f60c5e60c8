//! Nodes of two releases are one cluster while it is upgraded node by node, and while it is taken back.
//!
//! `NSQUORUM_OTHER_BINARY` is the path of the other release's `nsquorum`. Without it both releases are the present one,
//! which only shows that the test itself works.
#![allow(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a test fails by panicking and says what it did"
)]

use std::path::{Path, PathBuf};

use nsquorum_cluster_tests::{CHANNELS, Clients, Fleet, Plan, TOPIC};
use nsquorum_node_tests::{Disk, get, nsquorum_program, post, seed};

use crate::guarantees::{self, ask, must};

/// Publishes that must succeed after each restart, whoever answers them.
const OKS_BETWEEN_RESTARTS: u64 = 300;

/// The level at which leaders write.
async fn feature_level(fleet: &Fleet) -> u64 {
    let status = get(&fleet.nodes[0].place().http(), "/cluster/status").await.unwrap();
    let status: serde_json::Value = serde_json::from_str(&status.text).unwrap();
    status["feature_level"].as_u64().unwrap()
}

async fn restart_with(program: &Path, fleet: &mut Fleet, load: &Clients, nodes: &[usize]) {
    for node in nodes {
        let replica = &mut fleet.nodes[*node];
        replica.terminate().unwrap();
        replica.until_stopped().await.unwrap();
        replica.replace_program(program).unwrap();
        replica.start().unwrap();
        replica.until_serving().await.unwrap();
        load.until_oks(OKS_BETWEEN_RESTARTS).await.unwrap();
        println!("node {node} runs {}", program.display());
    }
}

/// Three new topics get different leaders, so each release asks each.
async fn administer_through_each_node(fleet: &Fleet) {
    for (number, node) in fleet.nodes.iter().enumerate() {
        for topic in ["first", "second", "third"] {
            let (http, both) = (node.place().http(), format!("{topic} c{number}"));
            must(&http, &format!("topic set {topic} keep=1h"));
            must(&http, &format!("channel set {both} max_attempts=3"));
            assert_eq!(
                post(&http, &format!("/mpub?topic={topic}"), b"a\nb")
                    .await
                    .unwrap()
                    .status,
                200
            );
            let empty = || {
                let outcome = must(&http, &format!("channel empty {both} --yes --json"));
                serde_json::from_str::<serde_json::Value>(&outcome).unwrap()["count"].clone()
            };
            must(&http, &format!("channel empty {both} --dry-run"));
            assert_eq!(empty(), 2);
            must(&http, &format!("channel seek {both} --to begin --yes"));
            assert_eq!(empty(), 2 * (number + 1));
            must(&http, &format!("dead discard {both} --all"));
            must(&http, &format!("channel delete {both} --yes"));
            assert!(
                ask(&http, &format!("channel pause {both}"))
                    .1
                    .contains("CHANNEL_NOT_FOUND")
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_lost_while_nodes_change_their_release_one_by_one() {
    let new = nsquorum_program().unwrap();
    let old = std::env::var_os("NSQUORUM_OTHER_BINARY").map_or_else(
        || {
            println!("NSQUORUM_OTHER_BINARY is not set: the present release stands for both");
            new.clone()
        },
        PathBuf::from,
    );
    let seed = seed();
    println!("NSQUORUM_SEED={seed}");
    let places = Fleet::local_places(3).unwrap();
    let mut fleet = Fleet::found_with(&old, places, Disk::plain, &[]).await.unwrap();
    fleet.create(TOPIC, &CHANNELS).await.unwrap();
    let mut load = Clients::new(seed);
    load.start(&fleet, &Plan::steady());
    load.until_oks(OKS_BETWEEN_RESTARTS).await.unwrap();

    // As long as one node is old the way back is open, even if the new release writes what the old one cannot read.
    let level = feature_level(&fleet).await;
    restart_with(&new, &mut fleet, &load, &[0, 1]).await;
    assert_eq!(feature_level(&fleet).await, level, "an old node is left");
    let http = fleet.nodes[0].place().http();
    administer_through_each_node(&fleet).await;
    restart_with(&old, &mut fleet, &load, &[1, 0]).await;

    restart_with(&new, &mut fleet, &load, &[0, 1, 2]).await;
    let raised = feature_level(&fleet).await;
    if raised == level {
        restart_with(&old, &mut fleet, &load, &[2, 1, 0]).await;
        restart_with(&new, &mut fleet, &load, &[1, 2, 0]).await;
    } else {
        println!("the feature level has risen from {level} to {raised}: the old release cannot come back");
    }
    guarantees::set_up(&fleet.nodes[0].place().tcp(), &http).await;
    let configured = post(&http, &format!("/topic/configure?topic={TOPIC}&keep=1h"), b"")
        .await
        .unwrap();
    assert_eq!(
        configured.status, 200,
        "the topic under load takes settings: {configured:?}"
    );
    restart_with(&new, &mut fleet, &load, &[0, 1, 2]).await;
    guarantees::has_everything(&http).await;

    let violations = load.verdict(&mut fleet).await.unwrap();
    assert!(violations.is_empty(), "NSQUORUM_SEED={seed} {violations:#?}");
    println!("figure: nodes of two releases under load in both directions, nothing lost");
}
