//! What keys and order cost, each beside the same topic without settings. Times are printed, and only counts are
//! judged.
//!
//! `NSQUORUM_MESSAGES` scales the runs; the full ones have a million.

#![allow(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a test fails by panicking and says what it did"
)]

use std::collections::HashMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use nsquorum_client::{Connection, Event, IdentifyOptions, Producer};
use nsquorum_cluster_tests::{Fleet, metric};
use nsquorum_node_tests::{Disk, count, get, post, resident};
use tokio::task::JoinSet;

use crate::guarantees::{next, subscribe};

const BOTH_KEYS: &str = "dedup_key=json:/number&order_key=json:/customer";
const ORDERED: &str = "order_key=json:/customer&order=on";

/// Rounds of each comparison, interleaved; the median counts.
const ROUNDS: u64 = 3;

fn messages() -> u64 {
    count("NSQUORUM_MESSAGES", 10_000)
}

/// 200 bytes. The number comes scrambled, as keys are not stored in their order.
fn invoice(number: u64, customers: u64) -> Vec<u8> {
    let (key, customer) = (number.wrapping_mul(0x9e37_79b9_7f4a_7c15), number % customers);
    format!(
        r#"{{"customer":"{customer:08}","number":"{key:016x}","text":"{:140}"}}"#,
        ""
    )
    .into_bytes()
}

async fn three_nodes() -> Fleet {
    Fleet::found(Fleet::local_places(3).unwrap(), Disk::plain, &[])
        .await
        .unwrap()
}

/// Makes a topic with the channel `c`. Returns the node that leads it.
async fn create(fleet: &Fleet, topic: &str, settings: &str) -> usize {
    fleet.create(topic, &["c"]).await.unwrap();
    if !settings.is_empty() {
        let path = format!("/topic/configure?topic={topic}&{settings}");
        assert_eq!(
            post(&fleet.nodes[0].place().http(), &path, b"").await.unwrap().status,
            200
        );
    }
    for (at, node) in fleet.nodes.iter().enumerate() {
        let metrics = get(&node.place().http(), "/metrics").await.unwrap().text;
        if metric(&metrics, &format!("nsquorum_topic_depth{{topic=\"{topic}\"}}")).is_some() {
            return at;
        }
    }
    panic!("nobody leads {topic}");
}

async fn producer(fleet: &Fleet, node: usize) -> Producer {
    let connection = Connection::connect(&fleet.nodes[node].place().tcp(), IdentifyOptions::default()).await;
    connection.unwrap().into_producer()
}

async fn fill(producer: &Producer, topic: &str, numbers: Range<u64>, customers: u64) {
    for first in numbers.clone().step_by(1000) {
        let bodies: Vec<_> = (first..numbers.end.min(first + 1000))
            .map(|number| invoice(number, customers))
            .collect();
        producer.mpub(&topic.parse().unwrap(), &bodies).await.unwrap();
    }
}

fn median(mut rates: Vec<f64>) -> f64 {
    rates.sort_by(f64::total_cmp);
    rates[rates.len() / 2]
}

async fn syncs(fleet: &Fleet) -> u64 {
    let metrics = get(&fleet.nodes[0].place().http(), "/metrics").await.unwrap().text;
    metric(&metrics, "nsquorum_storage_fsyncs_total").unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_publish_with_keys_takes_one_sync_and_a_duplicate_no_more() {
    const PUBLISHES: u64 = 500;
    let fleet = Fleet::begin_alone(Fleet::local_places(1).unwrap(), Disk::plain, &[])
        .await
        .unwrap();
    create(&fleet, "plain", "").await;
    create(&fleet, "keyed", BOTH_KEYS).await;
    let (producer, mut counts) = (producer(&fleet, 0).await, Vec::new());
    for topic in ["plain", "keyed", "keyed"] {
        let before = syncs(&fleet).await;
        for number in 0..PUBLISHES {
            producer
                .publish(&topic.parse().unwrap(), &invoice(number, 10))
                .await
                .unwrap();
        }
        counts.push(syncs(&fleet).await - before);
    }
    println!("figure: syncs of {PUBLISHES} publishes without keys, with keys, and of duplicates: {counts:?}");
    // The node writes a few entries of its own after its start.
    assert!(
        (PUBLISHES..PUBLISHES + 10).contains(&counts[1]) && counts[2] < PUBLISHES + 10,
        "{counts:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn many_publishers_with_both_keys() {
    const PUBLISHERS: u64 = 64;
    let (fleet, each) = (three_nodes().await, messages() / 5 / PUBLISHERS);
    let mut rates = [Vec::new(), Vec::new()];
    for round in 0..ROUNDS {
        for (rates, (name, settings)) in rates.iter_mut().zip([("plain", ""), ("keyed", BOTH_KEYS)]) {
            let topic = format!("{name}{round}");
            let leader = create(&fleet, &topic, settings).await;
            let (mut publishers, began) = (JoinSet::new(), Instant::now());
            for publisher in 0..PUBLISHERS {
                let (producer, topic) = (producer(&fleet, leader).await, topic.parse().unwrap());
                publishers.spawn(async move {
                    for number in publisher * each..(publisher + 1) * each {
                        producer.publish(&topic, &invoice(number, 2000)).await.unwrap();
                    }
                });
            }
            publishers.join_all().await;
            rates.push((each * PUBLISHERS) as f64 / began.elapsed().as_secs_f64());
            let metrics = get(&fleet.nodes[leader].place().http(), "/metrics").await.unwrap().text;
            let stored = metric(&metrics, &format!("nsquorum_topic_messages_total{{topic=\"{topic}\"}}"));
            // The leadership may have moved to a node that leads less.
            assert!(
                stored.is_none_or(|stored| stored == each * PUBLISHERS),
                "{topic}: {stored:?}"
            );
        }
    }
    let [plain, keyed] = rates.map(median);
    println!(
        "figure: {PUBLISHERS} publishers: {plain:.0}/s without settings, {keyed:.0}/s with both keys: {:.2}",
        keyed / plain
    );
}

/// Messages a second of one consumer that drains a backlog. On an ordered topic each customer's ids must rise.
async fn drain_rate(fleet: &Fleet, topic: &str, settings: &str, (total, customers): (u64, u64)) -> f64 {
    let leader = create(fleet, topic, settings).await;
    fill(&producer(fleet, leader).await, topic, 0..total, customers).await;
    let (began, mut events, mut last) = (Instant::now(), Vec::new(), HashMap::new());
    let mut consumer = subscribe(&fleet.nodes[leader].place().tcp(), topic, "c", 1000).await;
    let mut left = total;
    while left > 0 {
        tokio::time::timeout(Duration::from_secs(60), consumer.next_many(&mut events))
            .await
            .unwrap()
            .unwrap();
        for event in events.drain(..) {
            let Event::Message(message) = event else {
                panic!("{event:?}")
            };
            let index = message.id.to_seq().unwrap() - 1;
            let expected = last
                .insert(index % customers, index)
                .map_or(index % customers, |last| last + customers);
            assert!(
                settings.is_empty() || index == expected,
                "{index} came before {expected}"
            );
            consumer.fin(message.id).unwrap();
            left -= 1;
        }
    }
    total as f64 / began.elapsed().as_secs_f64()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn an_ordered_channel_with_a_thousand_keys_and_with_one() {
    let (fleet, mut rates) = (three_nodes().await, [Vec::new(), Vec::new(), Vec::new()]);
    let (many, one) = ((messages() / 2, 1000), (messages() / 200, 1));
    for round in 0..ROUNDS {
        rates[0].push(drain_rate(&fleet, &format!("plain{round}"), "", many).await);
        rates[1].push(drain_rate(&fleet, &format!("many{round}"), ORDERED, many).await);
        rates[2].push(drain_rate(&fleet, &format!("one{round}"), ORDERED, one).await);
    }
    let [plain, many, one] = rates.map(median);
    println!(
        "figure: deliveries: {plain:.0}/s unordered, {many:.0}/s with 1,000 keys: {:.2}; {one:.0}/s with one key",
        many / plain
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn memory_with_ten_times_the_keys() {
    for (name, settings) in [("plain", ""), ("keyed", "dedup_key=json:/number")] {
        let fleet = Fleet::begin_alone(Fleet::local_places(1).unwrap(), Disk::plain, &[])
            .await
            .unwrap();
        create(&fleet, name, settings).await;
        let producer = producer(&fleet, 0).await;
        let megabytes = || resident(fleet.nodes[0].process().unwrap()).unwrap().0 >> 20;
        fill(&producer, name, 0..messages(), 2000).await;
        let few = megabytes();
        fill(&producer, name, messages()..10 * messages(), 2000).await;
        println!(
            "figure: {name}: {few} MiB resident with {} messages, {} MiB with ten times as many",
            messages(),
            megabytes()
        );
        let first = post(
            &fleet.nodes[0].place().http(),
            &format!("/pub?topic={name}"),
            &invoice(0, 2000),
        )
        .await
        .unwrap();
        assert_eq!(
            first.header("X-NSQ-Duplicate"),
            (!settings.is_empty()).then_some("true")
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_new_leader_reads_past_a_stuck_key() {
    for (topic, settings, stuck) in [("plain", "", 1), ("ordered", ORDERED, messages())] {
        let mut fleet = three_nodes().await;
        let leader = create(&fleet, topic, settings).await;
        let other = (leader + 1) % 3;
        let producer = producer(&fleet, other).await;
        fill(&producer, topic, 0..stuck, 1).await;
        let mut consumer = subscribe(&fleet.nodes[other].place().tcp(), topic, "c", 10).await;
        let first = next(&mut consumer).await;
        consumer.req(first.id, 3_600_000).unwrap();
        let mut another_key_passes = async |number| {
            let body = invoice(number, 1000);
            producer.publish(&topic.parse().unwrap(), &body).await.unwrap();
            let mut message = next(&mut consumer).await;
            // The one before comes again if its FIN was not stored.
            while message.id != first.id && message.body != body && message.id.to_seq() > Some(stuck) {
                message = next(&mut consumer).await;
            }
            assert_eq!(message.body, body);
            consumer.fin(message.id).unwrap();
        };
        another_key_passes(1).await;
        let killed = Instant::now();
        fleet.nodes[leader].kill().unwrap();
        another_key_passes(2).await;
        println!(
            "figure: {topic}, {stuck} waiting: {:.0?} from the leader's death to the next delivery",
            killed.elapsed()
        );
    }
}
