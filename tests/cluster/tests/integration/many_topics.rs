//! What many topics cost, created by their first use.
#![allow(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a test fails by panicking and says what it did"
)]

use std::time::{Duration, Instant};

use nsquorum_client::{Connection, IdentifyOptions, Producer};
use nsquorum_cluster_tests::{Fleet, Replica};
use nsquorum_node_tests::{Disk, count, get, resident, until};
use nsquorum_protocol::TopicName;

const DEADLINE: Duration = Duration::from_secs(120);
/// Connections that publish at the same time.
const CONNECTIONS_PER_NODE: usize = 3;
/// How long idle nodes are watched.
const WATCHED: Duration = Duration::from_secs(10);
/// Clock ticks per second of /proc: a constant of Linux's interface.
const TICKS_PER_SECOND: f64 = 100.0;

/// Resident memory in MiB.
fn resident_mib(node: &Replica) -> f64 {
    let (now, _) = resident(node.process().unwrap()).unwrap();
    now as f64 / f64::from(1 << 20)
}

/// Processor time so far, in seconds.
fn processor(node: &Replica) -> f64 {
    let process = node.process().unwrap();
    let stat = std::fs::read_to_string(format!("/proc/{process}/stat")).unwrap();
    let (_, after_name) = stat.rsplit_once(')').unwrap();
    let fields: Vec<&str> = after_name.split_whitespace().collect();
    let ticks: f64 = fields[11..13].iter().map(|field| field.parse::<f64>().unwrap()).sum();
    ticks / TICKS_PER_SECOND
}

async fn producer(node: &Replica) -> anyhow::Result<Producer> {
    let address = node.place().tcp();
    let connection = Connection::connect(&address, IdentifyOptions::default()).await?;
    Ok(connection.into_producer())
}

fn figures(what: &str, values: &[f64]) {
    let values: Vec<String> = values.iter().map(|value| format!("{value:.1}")).collect();
    println!("figure: {what}: {}", values.join(", "));
}

/// Publishes once to each topic, through these nodes, over some connections to each. Returns how long each publish
/// took, in milliseconds, ascending.
async fn publish_to_all(nodes: &[&Replica], names: &[TopicName], body: &'static [u8]) -> Vec<f64> {
    let share = names.len().div_ceil(nodes.len() * CONNECTIONS_PER_NODE);
    let mut publishing = tokio::task::JoinSet::new();
    for (number, names) in names.chunks(share).enumerate() {
        let (producer, names) = (producer(nodes[number % nodes.len()]).await.unwrap(), names.to_vec());
        publishing.spawn(async move {
            let mut waits = Vec::new();
            for name in names {
                let began = Instant::now();
                let published = tokio::time::timeout(DEADLINE, producer.publish(&name, body)).await;
                published.expect("an answer").expect("OK");
                waits.push(began.elapsed().as_secs_f64() * 1000.0);
            }
            waits
        });
    }
    let mut waits = publishing.join_all().await.concat();
    waits.sort_by(f64::total_cmp);
    waits
}

/// How many groups these nodes lead, as their metrics say.
async fn led(nodes: &[&Replica]) -> anyhow::Result<usize> {
    let mut led = 0;
    for node in nodes {
        let metrics = get(&node.place().http(), "/metrics").await?.text;
        let line = metrics
            .lines()
            .find_map(|line| line.strip_prefix("nsquorum_groups_led "));
        led += line.map_or(Ok(0), str::parse)?;
    }
    Ok(led)
}

/// Every node has every topic, and one of them its message.
async fn until_known(fleet: &Fleet, topics: usize) {
    let addresses: Vec<String> = fleet.nodes.iter().map(|node| node.place().http()).collect();
    until(
        "every node has every topic, and one of them its message",
        DEADLINE,
        async || {
            let mut messages = 0;
            for address in &addresses {
                let stats = get(address, "/stats?format=json&include_clients=false").await?;
                let stats: serde_json::Value = serde_json::from_str(&stats.text)?;
                let known = stats["topics"].as_array().cloned().unwrap_or_default();
                if known.len() != topics {
                    return Ok(false);
                }
                messages += known.iter().filter(|topic| topic["message_count"] == 1).count();
            }
            Ok(messages == topics)
        },
    )
    .await
    .unwrap();
}

/// What idling costs.
async fn watch_idle_nodes(fleet: &Fleet) {
    figures(
        "MiB resident per node with all topics",
        &fleet.nodes.iter().map(resident_mib).collect::<Vec<_>>(),
    );
    // Elections, claims and barriers are over when the figures do not change any more.
    tokio::time::sleep(WATCHED / 2).await;
    let before: Vec<f64> = fleet.nodes.iter().map(processor).collect();
    tokio::time::sleep(WATCHED).await;
    let after = fleet.nodes.iter().map(processor);
    let percent = |(before, after): (f64, f64)| (after - before) / WATCHED.as_secs_f64() * 100.0;
    let idle: Vec<f64> = before.into_iter().zip(after).map(percent).collect();
    figures("percent of a core per idle node with all topics", &idle);
}

async fn restart_all(fleet: &mut Fleet, names: &[TopicName]) {
    fleet.kill_all().unwrap();
    let began = Instant::now();
    fleet.start_all().unwrap();
    let (node, some_topic) = (&fleet.nodes[0], &names[names.len() / 2]);
    until("some topic takes a publish", DEADLINE, async || {
        Ok(match producer(node).await {
            Ok(producer) => producer.publish(some_topic, b"second").await.is_ok(),
            Err(_) => false,
        })
    })
    .await
    .unwrap();
    println!(
        "figure: all nodes killed, the first publish to some topic: {:.2} s",
        began.elapsed().as_secs_f64()
    );
    fleet.until_serving().await.unwrap();
    let nodes: Vec<&Replica> = fleet.nodes.iter().collect();
    publish_to_all(&nodes, names, b"third").await;
    println!(
        "figure: and every topic has taken a publish: {:.2} s",
        began.elapsed().as_secs_f64()
    );
    until("every topic has a leader", DEADLINE, async || {
        Ok(led(&nodes).await? == names.len() + 1)
    })
    .await
    .unwrap();
}

async fn replace_one(fleet: &mut Fleet, names: &[TopicName]) {
    let lost = led(&[&fleet.nodes[0]]).await.unwrap();
    fleet.nodes[0].kill().unwrap();
    let began = Instant::now();
    let left: Vec<&Replica> = fleet.nodes[1..].iter().collect();
    until("the other nodes lead every topic", DEADLINE, async || {
        Ok(led(&left).await? == names.len() + 1)
    })
    .await
    .unwrap();
    println!(
        "figure: a node killed, and replaced in the {lost} groups that it led: {:.2} s",
        began.elapsed().as_secs_f64()
    );
    let waits = publish_to_all(&left, names, b"fourth").await;
    println!(
        "figure: and every topic has taken a publish: {:.2} s; the slowest took {:.1} ms",
        began.elapsed().as_secs_f64(),
        waits[waits.len() - 1]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn topics_that_are_made_by_use_are_there_and_their_cost_is_stated() {
    let topics = usize::try_from(count("NSQUORUM_TOPICS", 60)).unwrap();
    let places = Fleet::local_places(3).unwrap();
    let mut fleet = Fleet::found(places, Disk::plain, &[]).await.unwrap();
    let before: Vec<f64> = fleet.nodes.iter().map(resident_mib).collect();
    figures("MiB resident per node without topics", &before);
    let names: Vec<TopicName> = (0..topics)
        .map(|number| format!("topic-{number}").parse().unwrap())
        .collect();

    let began = Instant::now();
    let waits = publish_to_all(&fleet.nodes.iter().collect::<Vec<_>>(), &names, b"first").await;
    println!(
        "figure: {topics} topics by first use: {:.2} s; a first publish took {:.1} ms in the middle, {:.1} ms at most",
        began.elapsed().as_secs_f64(),
        waits[topics / 2],
        waits[topics - 1]
    );
    until_known(&fleet, topics).await;
    watch_idle_nodes(&fleet).await;
    restart_all(&mut fleet, &names).await;
    figures(
        "MiB resident per node after that",
        &fleet.nodes.iter().map(resident_mib).collect::<Vec<_>>(),
    );
    replace_one(&mut fleet, &names).await;
    fleet.nodes[0].start().unwrap();
    fleet.until_serving().await.unwrap();
    fleet.stop_all().await.unwrap();
    fleet.verify().unwrap();
}
