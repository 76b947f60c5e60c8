//! A node whose directory has gone back in time, or has lost its database, neither votes nor serves. It says so, and so
//! do the others.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use nsquorum_cluster_tests::{Fleet, Replica};
use nsquorum_node_tests::{Disk, ExitReason, get, nsquorum_program, post, until};
use serde_json::Value;

/// For hanging, not for slowness.
const DEADLINE: Duration = Duration::from_secs(60);
/// The exit code for a directory that lacks what its node had promised to keep.
const DATA_LOST: ExitReason = ExitReason::Code(75);

async fn publish(node: &Replica, body: &str) {
    let answer = post(&node.place().http(), "/pub?topic=t", body.as_bytes())
        .await
        .unwrap();
    assert_eq!((answer.status, answer.text.as_str()), (200, "OK"));
}

/// Starts it while no other node runs, and kills it when it has looked for them.
async fn start_alone(node: &mut Replica) {
    let copy = aside(node, "copy-of-log");
    let looked = |node: &Replica| {
        node.keep_log(&copy).unwrap();
        std::fs::read_to_string(&copy).unwrap().matches("no link").count()
    };
    let before = looked(node);
    node.start().unwrap();
    let found_nobody = until("the node looks for the others", DEADLINE, async || {
        Ok(looked(node) > before)
    });
    found_nobody.await.unwrap();
    node.kill().unwrap();
}

/// Starts it, and waits until it ends for want of its data.
async fn is_refused(node: &mut Replica) {
    node.start().unwrap();
    let mut exit = None;
    let ended = until("the node ends", DEADLINE, async || {
        exit = node.ended()?;
        Ok(exit.is_some())
    });
    ended.await.unwrap();
    assert_eq!(exit, Some(DATA_LOST), "{}", node.log());
    node.kill().unwrap();
}

/// The incarnation of each node, as far as this one knows.
async fn known_starts(asked: &Replica) -> anyhow::Result<Vec<Value>> {
    let status = asked.status().await?;
    let nodes = status["nodes"].as_array().unwrap();
    Ok(nodes.iter().map(|node| node["incarnation"].clone()).collect())
}

/// Waits until the others' status says this of a node.
async fn until_named(asked: &Replica, what: &str) {
    let mut last = Value::Null;
    let named = until("the status names the node", DEADLINE, async || {
        last = serde_json::from_str(&get(&asked.place().http(), "/cluster/status").await?.text)?;
        Ok(last["problems"].to_string().contains(what))
    });
    if let Err(error) = named.await {
        panic!("{error}: wanted {what:?} in {last}");
    }
}

fn copy(from: &Path, to: &Path) {
    let copied = Command::new("cp").arg("-a").arg(from).arg(to).status().unwrap();
    assert!(copied.success());
}

fn aside(node: &Replica, name: &str) -> PathBuf {
    node.disk().beside().join(name)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_on_an_older_copy_of_its_directory_is_refused_until_it_has_the_newest_again() {
    let mut fleet = Fleet::found(Fleet::local_places(3).unwrap(), Disk::plain, &[])
        .await
        .unwrap();
    fleet.create("t", &["c"]).await.unwrap();
    publish(&fleet.nodes[0], "before the copy").await;
    let (data, older, newest) = (
        fleet.nodes[1].disk().data(),
        aside(&fleet.nodes[1], "older"),
        aside(&fleet.nodes[1], "newest"),
    );
    fleet.nodes[1].terminate().unwrap();
    fleet.nodes[1].until_stopped().await.unwrap();
    copy(&data, &older);
    fleet.nodes[1].start().unwrap();
    fleet.nodes[1].until_serving().await.unwrap();
    // It serves as soon as one other node has seen its start.
    let is_seen = until("the third node has seen the start", DEADLINE, async || {
        Ok(known_starts(&fleet.nodes[2]).await? == known_starts(&fleet.nodes[1]).await?)
    });
    is_seen.await.unwrap();

    // Only this node and the first have the next message; only the third knows that this node was started since the
    // copy, when the first is dead.
    fleet.nodes[2].kill().unwrap();
    publish(&fleet.nodes[0], "after the copy").await;
    fleet.nodes[1].kill().unwrap();
    fleet.nodes[0].kill().unwrap();
    std::fs::rename(&data, &newest).unwrap();
    std::fs::rename(&older, &data).unwrap();
    // Starts that no other node sees must not make the copy look newer than what was seen.
    for _ in 0..3 {
        start_alone(&mut fleet.nodes[1]).await;
    }
    fleet.nodes[2].start().unwrap();
    for _ in 0..3 {
        is_refused(&mut fleet.nodes[1]).await;
    }

    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(&newest, &data).unwrap();
    fleet.start_all().unwrap();
    fleet.until_serving().await.unwrap();
    publish(&fleet.nodes[1], "with the newest directory").await;
    let reports = fleet.end_equal(&["t"]).await.unwrap();
    assert_eq!(
        reports[2].topic("t").unwrap().unwrap().next_seq,
        4,
        "three messages, none lost"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_is_started_alone_says_what_is_wrong() {
    let mut fleet = Fleet::found(Fleet::local_places(3).unwrap(), Disk::plain, &[])
        .await
        .unwrap();
    let node = &mut fleet.nodes[1];
    node.kill().unwrap();
    let data = node.disk().data();
    let alone = Command::new(nsquorum_program().unwrap())
        .args(["serve", "--tcp-address", "127.0.0.1:0", "--http-address", "127.0.0.1:0"])
        .args([
            "--lookup-tcp-address",
            "127.0.0.1:0",
            "--lookup-http-address",
            "127.0.0.1:0",
            "--data-path",
        ])
        .arg(&data)
        .output()
        .unwrap();
    let said = String::from_utf8(alone.stderr).unwrap();
    assert_eq!(alone.status.code(), Some(2), "{said}");
    assert!(said.contains("If the node has moved, start it with --join"), "{said}");

    fleet.start_all().unwrap();
    fleet.until_serving().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_comes_with_an_empty_directory_takes_its_own_place() {
    let mut fleet = Fleet::found(Fleet::local_places(3).unwrap(), Disk::plain, &[])
        .await
        .unwrap();
    fleet.create("t", &["c"]).await.unwrap();
    publish(&fleet.nodes[0], "before").await;
    fleet.nodes[1].kill().unwrap();
    std::fs::remove_dir_all(fleet.nodes[1].disk().data()).unwrap();
    fleet.nodes[1].start().unwrap();
    fleet.nodes[1].until_serving().await.unwrap();
    fleet.nodes[1].until_whole_on(3).await.unwrap();
    fleet.nodes[0].kill().unwrap();
    publish(&fleet.nodes[1], "after").await;
    fleet.start_all().unwrap();
    fleet.until_serving().await.unwrap();
    fleet.end_equal(&["t"]).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_its_database_does_not_begin_anew_under_its_old_name() {
    let mut fleet = Fleet::found(Fleet::local_places(3).unwrap(), Disk::plain, &[])
        .await
        .unwrap();
    fleet.create("t", &["c"]).await.unwrap();
    fleet.nodes[1].kill().unwrap();
    let database = fleet.nodes[1].disk().data().join("db");
    let newest = aside(&fleet.nodes[1], "db");
    std::fs::rename(&database, &newest).unwrap();
    is_refused(&mut fleet.nodes[1]).await;
    assert!(!database.exists());
    publish(&fleet.nodes[0], "without it").await;
    until_named(&fleet.nodes[0], "is down").await;

    std::fs::rename(&newest, &database).unwrap();
    fleet.start_all().unwrap();
    fleet.until_serving().await.unwrap();
    publish(&fleet.nodes[1], "with it").await;
    fleet.end_equal(&["t"]).await.unwrap();
}

/// A first node that two others have joined. `before_others` is done to it while it is stopped and the cluster has only
/// `early` nodes.
async fn grown(early: usize, before_others: impl FnOnce(&Replica)) -> Fleet {
    let mut fleet = Fleet::begin_alone(Fleet::local_places(3).unwrap(), Disk::plain, &[])
        .await
        .unwrap();
    fleet.create("t", &["c"]).await.unwrap();
    for at in 1..early {
        fleet.nodes[at].start().unwrap();
        fleet.nodes[at].until_serving().await.unwrap();
    }
    fleet.nodes[0].kill().unwrap();
    before_others(&fleet.nodes[0]);
    fleet.start_all().unwrap();
    fleet.until_serving().await.unwrap();
    fleet.nodes[0].until_whole_on(3).await.unwrap();
    fleet
}

/// Starts the first node several times while the others are down. It must end when they are back.
async fn ends_when_the_others_return(fleet: &mut Fleet, why: &str) {
    for _ in 0..4 {
        fleet.nodes[0].kill().unwrap();
        fleet.nodes[0].start().unwrap();
        fleet.nodes[0].until_serving().await.unwrap();
    }
    fleet.start_all().unwrap();
    let first = &mut fleet.nodes[0];
    until(
        "the node ends",
        DEADLINE,
        async || Ok(first.ended()? == Some(DATA_LOST)),
    )
    .await
    .unwrap();
    assert!(first.log().contains(why), "{}", first.log());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_first_node_is_told_to_add_join_and_ends_with_an_empty_disk_whenever_its_cluster_returns() {
    let mut fleet = grown(1, |_| {}).await;
    until_named(&fleet.nodes[0], "add --join").await;
    fleet.kill_all().unwrap();
    fleet.nodes[0].replace_disk().unwrap();
    ends_when_the_others_return(&mut fleet, "of another cluster expects a member here").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_first_node_with_an_empty_disk_joins_the_members_that_expect_it() {
    joins_with_an_empty_disk(|_| {}).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sole_seed_with_an_empty_disk_joins_the_members_that_expect_it() {
    joins_with_an_empty_disk(Replica::seed_alone).await;
}

async fn joins_with_an_empty_disk(change_flags: impl FnOnce(&mut Replica)) {
    let mut fleet = grown(1, |_| {}).await;
    let cluster = fleet.nodes[1].status().await.unwrap()["lineage"].clone();
    assert!(cluster.is_string());
    fleet.nodes[0].kill().unwrap();
    fleet.nodes[0].replace_disk().unwrap();
    change_flags(&mut fleet.nodes[0]);
    fleet.nodes[0].start().unwrap();
    fleet.nodes[0].until_serving().await.unwrap();
    assert_eq!(fleet.nodes[0].status().await.unwrap()["lineage"], cluster);
    publish(&fleet.nodes[0], "to the same cluster").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_from_the_time_when_the_first_node_decided_alone_ends_when_its_cluster_returns() {
    for early in [1, 2] {
        let mut fleet = grown(early, |first| first.back_up().unwrap()).await;
        fleet.kill_all().unwrap();
        fleet.nodes[0].roll_back().unwrap();
        ends_when_the_others_return(&mut fleet, "joined this cluster after this copy").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_first_node_is_no_member_of_a_cluster_until_it_has_a_peer() {
    let fleet = Fleet::begin_alone(Fleet::local_places(3).unwrap(), Disk::plain, &[])
        .await
        .unwrap();
    let identity = std::fs::read(fleet.nodes[0].disk().data().join("nsquorum.json")).unwrap();
    let identity: serde_json::Value = serde_json::from_slice(&identity).unwrap();
    assert!(identity["members"].as_array().is_none_or(Vec::is_empty), "{identity}");
}
