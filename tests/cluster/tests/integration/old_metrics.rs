//! Commands, the console and the API never show old metrics as current.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::path::Path;
use std::time::Duration;

use nsquorum_cluster_tests::{Fleet, TOPIC};
use nsquorum_node_tests::{Disk, Named, get, until};
use serde_json::Value;

use crate::incomplete_backup::keep_one_replica;
use crate::probes::until_answers;

/// Only catches a hang.
const DEADLINE: Duration = Duration::from_secs(60);
const CAVEAT: &str = "The metrics of 1 topic are not current";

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

/// The last cells of the table's row that begins with `first`.
fn last_cells<'a>(page: &'a str, first: &str, count: usize) -> Vec<&'a str> {
    let row = page.lines().rfind(|line| line.starts_with(first)).unwrap_or_default();
    let cells: Vec<&str> = row.split_whitespace().collect();
    cells[cells.len().saturating_sub(count)..].to_vec()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tables_hide_and_pages_date_the_last_metrics_of_a_node_that_is_gone() {
    let (mut fleet, holder) = fleet_with_one_replica().await;
    let asked = fleet.nodes[(holder + 1) % 3].place().http();
    // Nodes that share a host name are named by their ids.
    let name: &str = &fleet.nodes[holder].status().await.unwrap()["asked"]["node"].to_string();
    until_printed(&asked, &["top"], |page| {
        let has_metrics = page.contains("keeps_up") && last_cells(page, name, 1) == ["MiB"];
        has_metrics && !page.contains(CAVEAT)
    })
    .await;

    fleet.nodes[holder].kill().unwrap();
    until_printed(&asked, &["top"], |page| {
        let hides_channel = last_cells(page, TOPIC, 9).join(" ") == "no_leader ? ? ? ? ? ? ? -";
        hides_channel && last_cells(page, name, 4) == ["?"; 4] && page.contains(CAVEAT)
    })
    .await;
    until_printed(&asked, &["topic", "list", "--sort", "bytes"], |page| {
        last_cells(page, TOPIC, 4) == ["?", "?", "?", name] && last_cells(page, name, 3) == ["?", "no", "forecast"]
    })
    .await;
    for command in [&["channel", "show", TOPIC, "c"][..], &["node", "show", name]] {
        until_printed(&asked, command, |page| page.contains(" (metrics from 20")).await;
    }
    for view in ["", "topics", "channels", "dead"] {
        let page = get(&asked, &format!("/console/{view}")).await.unwrap().text;
        assert!(page.contains(CAVEAT) && !page.contains("There are no dead"), "{page}");
    }

    // A restart makes the asked node forget the topic's channel.
    let restarted = &mut fleet.nodes[(holder + 1) % 3];
    restarted.kill().unwrap();
    restarted.start().unwrap();
    let path = format!("/console/topic?topic={TOPIC}");
    until_answers(restarted, &path, 200).await;
    let page = get(&asked, &path).await.unwrap().text;
    assert!(!page.contains("until it has a channel"), "{page}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_is_not_current_in_an_answer_that_lacks_its_leader() {
    let (fleet, holder) = fleet_with_one_replica().await;
    let asked = fleet.nodes[(holder + 1) % 3].place().http();
    let path = format!("/api/v1/topic?topic={TOPIC}");
    let detail = async || serde_json::from_str::<Value>(&get(&asked, &path).await.unwrap().text).unwrap();
    let is_current = async || Ok(detail().await["topic"]["current"] == true);
    until("the leader replies", DEADLINE, is_current).await.unwrap();

    // The leader misses the question, and wakes before the asked node sees it as down.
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
