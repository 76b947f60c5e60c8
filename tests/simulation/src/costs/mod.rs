//! Counts what topics, messages, the console and a change of leader cost. The same arguments give the same counts.
//!
//! Allocations include those of the simulated network, disks and clients, and none of sockets or RocksDB.

mod counts;
mod load;

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use clap::{Args, value_parser};
use nsquorum_consensus::BUSY_FROM_TOPICS;
use nsquorum_links::MeshOrder;

use self::counts::{Footprint, print_work};
use self::load::Load;
use crate::world::steady_cluster::{Node, SteadyCluster};
use crate::world::tuning::Tuning;

/// After this time groups rest, and the monitors have reported every change.
const SETTLING: Duration = Duration::from_secs(5);
const WARM_UP: Duration = Duration::from_secs(2);
/// A multiple of the intervals of heartbeats and of the monitors' reports.
const COUNTED: Duration = Duration::from_secs(6);
const BACKLOG: u32 = 10_000;
const BURSTS_WATCHED_MS: u32 = 1000;
const CONSOLE_POLL: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, Args)]
pub(crate) struct Arguments {
    /// How many nodes. Each topic has replicas on three of them.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u8).range(3..))]
    nodes: u8,
    /// How many topics share the messages.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u16).range(1..))]
    topics: u16,
    /// A node is busy while it proposes to so many topics. With more than --topics it never is.
    #[arg(long, value_name = "COUNT", default_value_t = BUSY_FROM_TOPICS)]
    busy_from_topics: usize,
    /// 400 messages of 1 KB a second, with both keys, order and a kept log.
    #[arg(long)]
    billing: bool,
    /// A round trip between nodes takes 10 ms.
    #[arg(long)]
    distant: bool,
    /// Each node syncs only every so many milliseconds, as a slow disk does.
    #[arg(long, value_name = "MS", default_value_t = 0)]
    sync_every: u64,
    /// The nodes' processors have no room.
    #[arg(long)]
    overworked: bool,
    /// Chooses the times and topics of the messages, and the nodes of the clients.
    #[arg(long, default_value_t = 1)]
    pub(crate) seed: u64,
}

pub(crate) fn count(arguments: &Arguments) -> Result<()> {
    let tuning = Tuning {
        is_overworked: arguments.overworked,
        ..Tuning::for_costs(arguments.busy_from_topics)
    };
    let order = if arguments.distant {
        MeshOrder::Steady(Duration::from_millis(5))
    } else {
        MeshOrder::InTurn
    };
    let cluster = &mut SteadyCluster::start(arguments.seed, arguments.nodes, tuning, order)?;
    cluster.pass(WARM_UP);
    let links: usize = cluster.nodes.iter().map(|node| node.running.link_count()).sum();
    println!("cluster: links: {links}");

    let empty = Footprint::of(cluster);
    let load = Load::create(cluster, arguments.seed, arguments.topics, arguments.billing)?;
    cluster.pass(SETTLING);
    Footprint::of(cluster).print_growth(&empty, "per topic", f64::from(arguments.topics));

    load.subscribe(cluster);
    cluster.sync_every = Duration::from_millis(arguments.sync_every);
    load.publish_for(cluster, WARM_UP);
    print_work(cluster, "per 1000 messages", |cluster| {
        Ok(f64::from(load.publish_for(cluster, COUNTED)) / 1000.0)
    })?;
    cluster.sync_every = Duration::ZERO;
    for (heading, pause) in [("after a quiet second", 1000), ("after a short pause", 100)] {
        cluster.pass(Duration::from_millis(pause));
        println!("{heading}: ms to a delivery: {}", load.time_one(cluster)?.as_millis());
    }
    print_work(cluster, "per 1000 drained messages", |cluster| {
        load.drain(cluster, BACKLOG)?;
        Ok(f64::from(BACKLOG) / 1000.0)
    })?;
    cluster.pass(SETTLING);
    ensure!(
        load.has_arrived(),
        "not every message was acknowledged and delivered once"
    );

    // Leases are kept for a minute.
    cluster.pass(Duration::from_secs(if arguments.distant { 60 } else { 0 }));
    // Entries in this phase come from nodes that even out their leaderships.
    print_work(cluster, "per idle second", |cluster| {
        cluster.pass(COUNTED);
        Ok(COUNTED.as_secs_f64())
    })?;
    print_work(cluster, "per second with a console", poll_console)?;
    let waking = cluster.nodes.iter().filter(|node| scrape_wakes_a_topic(node));
    println!("while idle: nodes whose scrape wakes a topic: {}", waking.count());
    print_work(cluster, "per topic after a scrape", scrape)?;
    print_bursts_after_new_links(cluster);
    print_work(cluster, "per change of leader", kill_leader)?;
    ensure!(
        load.has_arrived(),
        "finished messages came again after a change of leader"
    );
    Ok(())
}

/// Asks the first node for what a page of the console shows, and waits until the next poll. Returns the seconds.
fn poll_console(cluster: &mut SteadyCluster) -> Result<f64> {
    let node = &cluster.nodes[0].running;
    let monitor = node.monitor().context("the node has no monitor")?.clone();
    let (answer, answered) = std::sync::mpsc::channel();
    drop(node.spawn(async move { answer.send(monitor.snapshot().await.is_ok()) }));
    cluster.pass(CONSOLE_POLL);
    ensure!(answered.try_recv() == Ok(true), "the console got no snapshot");
    Ok(CONSOLE_POLL.as_secs_f64())
}

/// A scrape that has asked a topic has to wait for the answer.
fn scrape_wakes_a_topic(node: &Node) -> bool {
    let broker = node.broker();
    let scrape = std::pin::pin!(broker.led_stats());
    let mut context = std::task::Context::from_waker(std::task::Waker::noop());
    node.running.enter(|| scrape.poll(&mut context).is_pending())
}

/// Asks every node for what `/metrics` shows of its topics, and waits for the monitors' reports. Returns the topics.
fn scrape(cluster: &mut SteadyCluster) -> Result<f64> {
    let (answer, answered) = std::sync::mpsc::channel();
    for node in &cluster.nodes {
        let broker = node.broker();
        let answer = answer.clone();
        drop(
            node.running
                .spawn(async move { answer.send(broker.led_stats().await.len()) }),
        );
    }
    cluster.pass(SETTLING);
    let topics: usize = answered.try_iter().sum();
    ensure!(topics == cluster.leaders().len(), "the scrapes show {topics} topics");
    Ok(topics as f64)
}

/// Prints how many frames of each kind the new links of one node cause, in all and in their busiest millisecond.
fn print_bursts_after_new_links(cluster: &mut SteadyCluster) {
    let mut frames: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
    cluster.meter.take();
    cluster.break_links();
    for _ in 0..BURSTS_WATCHED_MS {
        let end = cluster.now() + Duration::from_millis(1);
        while cluster.now() < end {
            cluster.step();
        }
        for (kind, volume) in cluster.meter.take() {
            frames.entry(kind).or_default().push(volume.frames);
        }
    }
    for (kind, counts) in frames {
        let most = counts.iter().max().unwrap_or(&0);
        println!("after new links: {kind} frames: {}", counts.iter().sum::<u64>());
        println!("after new links: {kind} frames in one millisecond: {most}");
    }
}

/// Kills the leader of the first topic. Returns how many topics that node led.
fn kill_leader(cluster: &mut SteadyCluster) -> Result<f64> {
    let leaders = cluster.leaders();
    let killed = *leaders.first().context("no topic has a leader")?;
    cluster.kill(killed);
    cluster.until("all topics have living leaders", |cluster| {
        !cluster.leaders().contains(&killed)
    })?;
    cluster.pass(SETTLING);
    Ok(leaders.iter().filter(|leader| **leader == killed).count() as f64)
}
