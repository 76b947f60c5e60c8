//! Two of three disks are lost. `nsquorum recover` makes a new cluster of what the third one has, and the old nodes
//! have no place in it.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use nsquorum_client::{Connection, Consumer, Event, IdentifyOptions};
use nsquorum_cluster_tests::{CHANNELS, Fleet, Replica, TOPIC, TOPIC_GROUP};
use nsquorum_node_tests::{Disk, get, nsquorum_program, post, until};
use tokio::task::JoinSet;

/// For hanging, not for slowness.
const DEADLINE: Duration = Duration::from_secs(60);
/// Publishes that are answered before the disks are lost.
const PUBLISHES: u64 = 300;
/// Ids of new messages begin above it: lost ones count from 1.
const LOST_IDS_MAX: u64 = 1 << 40;

/// Publishes at every node until all connections fail. Returns the bodies that were answered OK, as they come.
fn publish_everywhere(fleet: &Fleet, load: &mut JoinSet<()>) -> (Arc<Mutex<BTreeSet<String>>>, Arc<AtomicU64>) {
    let (stored, count) = (Arc::new(Mutex::new(BTreeSet::new())), Arc::new(AtomicU64::new(0)));
    for (place, node) in fleet.nodes.iter().enumerate() {
        let address = node.place().http();
        let (stored, count) = (Arc::clone(&stored), Arc::clone(&count));
        load.spawn(async move {
            for number in 0_u64.. {
                let body = format!("{place}-{number}");
                match post(&address, &format!("/pub?topic={TOPIC}"), body.as_bytes()).await {
                    Ok(answer) if answer.status == 200 => {
                        stored.lock().unwrap().insert(body);
                        count.fetch_add(1, Ordering::Relaxed);
                    }
                    _ => return,
                }
            }
        });
    }
    (stored, count)
}

fn recover(directory: &Path, flags: &[&str]) -> Output {
    let mut command = Command::new(nsquorum_program().unwrap());
    command.arg("recover").arg("--data-path").arg(directory).args(flags);
    command.stdin(std::process::Stdio::null()).output().unwrap()
}

async fn consume(node: &Replica, channel: &str) -> Consumer {
    let (address, topic, channel) = (node.place().tcp(), TOPIC.parse().unwrap(), channel.parse().unwrap());
    let connection = Connection::connect(&address, IdentifyOptions::default()).await.unwrap();
    connection.subscribe(&topic, &channel, 100).await.unwrap()
}

/// The id and the body of the next message, which is finished.
async fn take(consumer: &mut Consumer) -> (u64, String) {
    loop {
        let event = tokio::time::timeout(DEADLINE, consumer.next()).await;
        if let Some(Event::Message(message)) = event.expect("a message comes").unwrap() {
            consumer.fin(message.id).unwrap();
            let body = String::from_utf8(message.body.to_vec()).unwrap();
            return (message.id.to_number().unwrap(), body);
        }
    }
}

fn lose(node: &Replica) -> PathBuf {
    let aside = node.disk().beside().join("found-again");
    std::fs::rename(node.disk().data(), &aside).unwrap();
    aside
}

/// The new cluster has what the directory had, in its order and under its ids, and takes new messages.
async fn has_everything(node: &Replica, next_seq: u64, stored: &BTreeSet<String>) {
    let mut consumer = consume(node, CHANNELS[0]).await;
    let mut delivered = BTreeSet::new();
    for expected in 1..next_seq {
        let (id, body) = take(&mut consumer).await;
        assert_eq!(id, expected);
        assert!(delivered.insert(body), "id {id} came twice");
    }
    let missing: Vec<_> = stored.difference(&delivered).collect();
    assert!(missing.is_empty(), "{missing:?}");
    let answer = post(&node.place().http(), &format!("/pub?topic={TOPIC}"), b"new")
        .await
        .unwrap();
    assert_eq!(answer.status, 200);
    let (id, body) = take(&mut consumer).await;
    assert!(id > LOST_IDS_MAX && body == "new", "{id}: {body}");
    // A FIN names the message by its id.
    until("everything is finished", DEADLINE, async || {
        let stats = get(
            &node.place().http(),
            &format!("/stats?format=json&channel={}", CHANNELS[0]),
        )
        .await?;
        let stats: serde_json::Value = serde_json::from_str(&stats.text)?;
        let channel = &stats["topics"][0]["channels"][0];
        Ok((&channel["depth"], &channel["in_flight_count"]) == (&0.into(), &0.into()))
    })
    .await
    .unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_the_last_disk_had_is_delivered_and_the_old_nodes_are_refused() {
    let places = Fleet::local_places(3).unwrap();
    let mut fleet = Fleet::found(places, Disk::plain, &[]).await.unwrap();
    fleet.create(TOPIC, &CHANNELS).await.unwrap();
    let mut load = JoinSet::new();
    let (stored, count) = publish_everywhere(&fleet, &mut load);
    let enough = until("messages are stored", DEADLINE, async || {
        Ok(count.load(Ordering::Relaxed) >= PUBLISHES)
    });
    enough.await.unwrap();
    // A replica that has a later message has all of these.
    let stored = stored.lock().unwrap().clone();
    let more = count.load(Ordering::Relaxed) + 50;
    let later = until("later ones are stored", DEADLINE, async || {
        Ok(count.load(Ordering::Relaxed) >= more)
    });
    later.await.unwrap();
    let leader = fleet.leader(TOPIC_GROUP);
    fleet.kill_all().unwrap();
    load.join_all().await;
    fleet.nodes.rotate_left(leader + 1);
    let (left, gone) = fleet.nodes.split_first_mut().unwrap();
    let found_again: Vec<_> = gone.iter().map(lose).collect();

    let data = left.disk().data();
    let next_seq = left.verify().unwrap().topic(TOPIC).unwrap().unwrap().next_seq;
    let unasked = recover(&data, &[]);
    assert_eq!(unasked.status.code(), Some(1), "nobody said yes: {unasked:?}");
    let recovered = recover(&data, &["--yes"]);
    let said = String::from_utf8(recovered.stdout).unwrap();
    assert_eq!(
        recovered.status.code(),
        Some(0),
        "{said}{}",
        String::from_utf8_lossy(&recovered.stderr)
    );
    assert!(
        said.contains(TOPIC) && said.contains("flags that it always had"),
        "{said}"
    );
    left.keep_one_replica();
    left.start().unwrap();
    left.until_serving().await.unwrap();
    has_everything(left, next_seq, &stored).await;

    // The command line is the old one, and so is the address at which this node looks for the others.
    let old = &mut gone[0];
    std::fs::rename(&found_again[0], old.disk().data()).unwrap();
    old.start().unwrap();
    let told = until("the old node says why it is alone", DEADLINE, async || {
        Ok(old.log().contains("the peer belongs to another cluster"))
    });
    told.await.unwrap_or_else(|error| panic!("{error}: {}", old.log()));
    assert_ne!(get(&old.place().http(), "/ping?wait=false").await.unwrap().status, 200);
    assert_eq!(get(&left.place().http(), "/ping").await.unwrap().status, 200);
    left.terminate().unwrap();
    left.until_stopped().await.unwrap();
    let report = left.verify().unwrap();
    assert!(report.is_clean(), "{:?}", report.findings);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_survivor_that_had_replaced_another_node_starts_with_its_old_flags() {
    let places = Fleet::local_places(3).unwrap();
    let mut fleet = Fleet::found(places, Disk::plain, &[]).await.unwrap();
    fleet.create(TOPIC, &CHANNELS).await.unwrap();
    let node = &mut fleet.nodes[0];
    node.kill().unwrap();
    node.replace_disk().unwrap();
    node.start().unwrap();
    let is_whole = until("it has everything again", DEADLINE, async || {
        let status = get(&node.place().http(), "/cluster/status").await;
        Ok(status.is_ok_and(|status| status.text.contains("\"state\":\"ok\"")))
    });
    is_whole.await.unwrap();
    fleet.kill_all().unwrap();

    let node = &mut fleet.nodes[0];
    let recovered = recover(&node.disk().data(), &["--yes"]);
    assert_eq!(recovered.status.code(), Some(0), "{recovered:?}");
    node.start().unwrap();
    let waits = until("it refuses what only its disk would have", DEADLINE, async || {
        let answer = post(&node.place().http(), &format!("/pub?topic={TOPIC}"), b"early").await;
        Ok(answer.is_ok_and(|answer| answer.text.contains("RESTORING")))
    });
    waits.await.unwrap();
    fleet.nodes[1].replace_disk().unwrap();
    fleet.nodes[1].start().unwrap();
    let node = &mut fleet.nodes[0];
    node.until_serving().await.unwrap();
    has_everything(node, 1, &BTreeSet::new()).await;
}
