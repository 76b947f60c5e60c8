//! Commands and the API say when the metrics that they show are old.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::path::Path;
use std::time::Duration;

use nsquorum_cluster_tests::{Fleet, TOPIC};
use nsquorum_node_tests::{Disk, Named, get, until};
use serde_json::Value;

use crate::incomplete_backup::keep_one_replica;

/// For hanging, not for slowness.
const DEADLINE: Duration = Duration::from_secs(60);
const DATED: &str = " (metrics from 20";

/// A cluster whose topic has one replica, and the place of the node that has it.
async fn fleet_with_one_replica() -> (Fleet, usize) {
    let fleet = Fleet::found(Fleet::local_places(3).unwrap(), Disk::plain, &[])
        .await
        .unwrap();
    fleet.create(TOPIC, &["c"]).await.unwrap();
    let holder = keep_one_replica(&fleet).await;
    (fleet, holder)
}

async fn until_printed(address: &str, command: &[&str], holds: impl Fn(&str) -> bool) {
    let arguments = [command, &["--server", address]].concat();
    let mut page = String::new();
    let printed = until("the page is as expected", DEADLINE, async || {
        page = Named::run("nsquorum", Path::new("/"), &arguments).await?.out;
        Ok(holds(&page))
    });
    if let Err(error) = printed.await {
        panic!("{error}: {command:?} printed\n{page}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_date_the_last_metrics_of_a_node_that_is_gone() {
    let (mut fleet, holder) = fleet_with_one_replica().await;
    let asked = fleet.nodes[(holder + 1) % 3].place().http();
    let node = fleet.nodes[holder].status().await.unwrap()["asked"]["node"].to_string();
    until_printed(&asked, &["top"], |page| {
        page.contains("keeps_up") && !page.contains(DATED) && !page.contains("The sums lack")
    })
    .await;

    fleet.nodes[holder].kill().unwrap();
    let leaderless = format!("no_leader{DATED}");
    for command in [
        &["topic", "list"][..],
        &["channel", "list"],
        &["channel", "show", TOPIC, "c"],
    ] {
        until_printed(&asked, command, |page| page.contains(&leaderless)).await;
    }
    until_printed(&asked, &["node", "show", &node], |page| page.contains(DATED)).await;
    until_printed(&asked, &["topic", "list", "--sort", "bytes"], |page| {
        let disks = page.split_once("DISK FREE");
        disks.is_some_and(|(_, disks)| disks.matches(DATED).count() == 1)
    })
    .await;
    until_printed(&asked, &["top"], |page| {
        page.matches(DATED).count() == 2 && page.contains("The sums lack 1 topic without current metrics.")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_is_not_current_in_an_answer_that_lacks_its_leader() {
    let (fleet, holder) = fleet_with_one_replica().await;
    let asked = fleet.nodes[(holder + 1) % 3].place().http();
    let path = format!("/api/v1/topic?topic={TOPIC}");
    let detail = async || serde_json::from_str::<Value>(&get(&asked, &path).await.unwrap().text).unwrap();
    let is_current = async || Ok(detail().await["topic"]["current"] == true);
    until("the leader replies", DEADLINE, is_current).await.unwrap();

    // The leader misses the question, and is back in time for the asked node's survey of the cluster.
    let leader = &fleet.nodes[holder];
    let missed = until("the leader's reply is late", DEADLINE, async || {
        leader.pause()?;
        let resume = async {
            tokio::time::sleep(Duration::from_millis(700)).await;
            leader.resume()
        };
        let (answer, resumed) = tokio::join!(detail(), resume);
        resumed?;
        let topic = &answer["topic"];
        let lacks_leader = answer["missing_nodes"].as_array().unwrap().contains(&topic["leader"]);
        assert!(!lacks_leader || topic["current"] == false, "{answer}");
        Ok(lacks_leader)
    });
    missed.await.unwrap();
    until("the leader replies again", DEADLINE, is_current).await.unwrap();
}
