//! What keys and order cost in syncs and bytes, and order in long backlogs.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::HashMap;
use std::ops::Range;
use std::time::Duration;

use nsquorum_client::{Connection, Event, IdentifyOptions, Producer};
use nsquorum_cluster_tests::{Fleet, metric};
use nsquorum_node_tests::{Disk, get, number_of, post};

use crate::guarantees::{next, subscribe};

const BOTH_KEYS: &str = "dedup_key=json:/number&order_key=json:/customer";
const ORDERED: &str = "order_key=json:/customer&order=on";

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

    // The node writes a few entries of its own after its start.
    assert!(
        (PUBLISHES..PUBLISHES + 10).contains(&counts[1]) && counts[2] < PUBLISHES + 10,
        "{counts:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn every_replica_writes_a_kept_log_compressed() {
    let fleet = three_nodes().await;
    let leader = create(&fleet, "kept", "keep=1h").await;
    fill(&producer(&fleet, leader).await, "kept", 0..10_000, 100).await;
    for node in &fleet.nodes {
        let metrics = get(&node.place().http(), "/metrics").await.unwrap().text;
        let written = metric(&metrics, "nsquorum_storage_written_bytes_total").unwrap();
        assert!(written < 10_000 * 200 / 4, "{written}");
    }
}

/// Each customer's ids must rise.
async fn drain(fleet: &Fleet, topic: &str, total: u64, customers: u64) {
    let leader = create(fleet, topic, ORDERED).await;
    fill(&producer(fleet, leader).await, topic, 0..total, customers).await;
    let (mut events, mut last) = (Vec::new(), HashMap::new());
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
            let index = number_of(&message) - 1;
            let expected = last
                .insert(index % customers, index)
                .map_or(index % customers, |last| last + customers);
            assert!(index == expected, "{index} came before {expected}");
            consumer.fin(message.id).unwrap();
            left -= 1;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn an_ordered_channel_with_a_thousand_keys_and_with_one() {
    let fleet = three_nodes().await;
    drain(&fleet, "many", 5000, 1000).await;
    drain(&fleet, "one", 50, 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_new_leader_reads_past_a_stuck_key() {
    for (topic, settings, stuck) in [("plain", "", 1), ("ordered", ORDERED, 10_000)] {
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
            while message.id != first.id && message.body != body && number_of(&message) > stuck {
                message = next(&mut consumer).await;
            }
            assert_eq!(message.body, body);
            consumer.fin(message.id).unwrap();
        };
        another_key_passes(1).await;

        fleet.nodes[leader].kill().unwrap();
        another_key_passes(2).await;
    }
}
