//! The kept log, dead letters and dedup keys while real checkpoints are taken and the log is purged. Time is paused.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use nsquorum_api::{Count, Id, TopicSettings};
use nsquorum_broker::{PublishError, Receipt};
use nsquorum_consensus::Cluster as _;
use nsquorum_environment::{Environment, TokioClock};
use nsquorum_storage::{Durability, GroupLog as _, MemoryStore, NodeStore as _};
use tokio::time::sleep;

use super::harness::{Node, message, topic, within};

const CHECKPOINT_BYTES: u64 = 32 << 10;
const RETAIN_BYTES_MIN: u64 = 1 << 20;

fn paused() -> Environment {
    let system = Environment::system();
    let clock = Arc::new(TokioClock::new(system.clock.wall()));
    Environment { clock, ..system }
}

async fn start(environment: &Environment, store: &MemoryStore, incarnation: u64) -> Node {
    Node::start_in(
        environment.clone(),
        store,
        incarnation,
        CHECKPOINT_BYTES,
        RETAIN_BYTES_MIN,
    )
    .await
}

/// `path` is that of the HTTP API, with a query that lacks the topic.
async fn operate(node: &Node, path: &str) -> Bytes {
    let request = format!("{path}&topic={}", topic()).parse().expect("a valid request");
    within(crate::operate(&node.broker, request))
        .await
        .expect("carried out")
}

/// The last purged entry of the topic's log, and its last one.
fn log_ends(node: &Node, store: &MemoryStore) -> (u64, u64) {
    let record = node
        .cluster
        .metadata()
        .borrow()
        .topic(&topic())
        .expect("the topic exists");
    let state = store.open_group(record.group).expect("it has a log").state();
    let [purged, last] = [state.last_purged, state.last].map(|id| id.map_or(0, |id| id.index.get()));
    (purged, last)
}

async fn receipt(node: &Node, body: &str) -> Result<Receipt, PublishError> {
    within(node.broker.publish(&topic(), vec![message(body, 0)], None).receipt()).await
}

#[tokio::test(start_paused = true)]
async fn a_kept_log_has_its_span_and_little_more() {
    const SPAN_SECONDS: usize = 160;
    let store = MemoryStore::new(Durability::Immediate);
    let node = start(&paused(), &store, 1).await;
    operate(&node, &format!("/topic/configure?keep={SPAN_SECONDS}s")).await;
    let mut consumer = node.subscribe("billing", 1).await;
    // For each second, the entry of its message.
    let mut entries = Vec::new();
    let mut longest = 0;
    for second in 0..3 * SPAN_SECONDS {
        node.publish(&[&"x".repeat(70_000)]).await;
        entries.push(log_ends(&node, &store).1);
        consumer.take(1).await;
        sleep(Duration::from_secs(1)).await;
        let (purged, _) = log_ends(&node, &store);
        let kept_seconds = entries.iter().filter(|index| **index > purged).count();
        assert!(
            kept_seconds >= second.min(SPAN_SECONDS - 2),
            "{kept_seconds} s after {second} s"
        );
        longest = longest.max(kept_seconds);
    }
    println!("at most {longest} s of log for a span of {SPAN_SECONDS} s");
    // An eighth between two candidates, and one between two releases, which is an hour at most for a long span.
    assert!(longest <= SPAN_SECONDS + SPAN_SECONDS / 4 + 5, "{longest} s");
    let settings: TopicSettings = serde_json::from_slice(&operate(&node, "/topic/settings?").await).expect("JSON");
    operate(&node, "/channel/seek?channel=replay&to=begin").await;
    let replayed = node.subscribe("replay", 1).await.receive().await;
    assert_eq!(Some(Id(replayed.token.seq.get())), settings.oldest_kept_id);
}

#[tokio::test(start_paused = true)]
async fn many_dead_letters_outlive_the_log_in_which_they_were_published() {
    const ROUNDS: u64 = 40;
    const PER_ROUND: u64 = 1000;
    let (environment, store) = (paused(), MemoryStore::new(Durability::Immediate));
    let node = start(&environment, &store, 1).await;
    operate(&node, "/channel/configure?channel=billing&max_attempts=1").await;
    let mut consumer = node.subscribe("billing", PER_ROUND as u32).await;
    let body_of = |seq: u64| format!("{seq:0300}");
    for round in 0..ROUNDS {
        let bodies: Vec<String> = (1..=PER_ROUND)
            .map(|place| body_of(round * PER_ROUND + place))
            .collect();
        node.publish(&bodies.iter().map(String::as_str).collect::<Vec<_>>())
            .await;
        for _ in 0..PER_ROUND {
            let delivery = consumer.receive().await;
            match delivery.token.seq.get() % 10 {
                1 => consumer.requeue(&delivery, 0),
                _ => consumer.finish(&delivery),
            }
        }
        sleep(Duration::from_millis(200)).await;
    }
    let (_, published) = log_ends(&node, &store);
    within(async {
        while log_ends(&node, &store).0 < published / 2 {
            sleep(Duration::from_millis(100)).await;
        }
    })
    .await;
    node.cluster.stop().await;

    let node = start(&environment, &store.crash(), 2).await;
    let redriven = operate(&node, "/channel/redrive?channel=billing").await;
    let count = serde_json::from_slice::<Count>(&redriven).expect("a count").count;
    assert_eq!(count, ROUNDS * PER_ROUND / 10);
    let taken = node.subscribe("billing", 100).await.take(count as usize).await;
    let expected = (1..=ROUNDS * PER_ROUND).step_by(10).map(|seq| (seq, 1, body_of(seq)));
    assert!(taken.into_iter().eq(expected), "all of them, in their order");
}

#[tokio::test(start_paused = true)]
async fn keys_are_known_after_a_restart_however_long_the_node_was_down() {
    let (environment, store) = (paused(), MemoryStore::new(Durability::Immediate));
    let node = start(&environment, &store, 1).await;
    operate(&node, "/topic/configure?dedup_key=json:/number&dedup_window=60s").await;
    // Checkpoints cover the first ones, and not the last.
    let invoice = |number: u64| format!(r#"{{"number":{number},"text":"{}"}}"#, "x".repeat(5000));
    let checked = |id, duplicates| Ok(Receipt::Checked { id: Id(id), duplicates });
    for number in 1..=20 {
        assert_eq!(receipt(&node, &invoice(number)).await, checked(number, 0));
    }
    let survived = store.crash();
    node.cluster.stop().await;
    sleep(Duration::from_secs(120)).await;

    let node = start(&environment, &survived, 2).await;
    for number in 1..=20 {
        assert_eq!(receipt(&node, &invoice(number)).await, checked(number, 1));
    }
    assert_eq!(
        receipt(&node, r#"{"number":7}"#).await,
        Err(PublishError::KeyReused(Id(7)))
    );
    node.administer(nsquorum_broker::TopicChange::EmptyTopic)
        .await
        .expect("emptied");
    sleep(Duration::from_secs(61)).await;
    assert_eq!(receipt(&node, &invoice(7)).await, checked(21, 0));
}

#[tokio::test(start_paused = true)]
async fn what_an_ephemeral_channel_has_watched_waits_for_a_lasting_one() {
    let node = start(&paused(), &MemoryStore::new(Durability::Immediate), 1).await;
    let mut tail = node.subscribe("tail#ephemeral", 10).await;
    node.publish(&["a"]).await;
    assert_eq!(tail.take(1).await.len(), 1);
    sleep(Duration::from_secs(30)).await;
    assert_eq!(
        node.subscribe("billing", 10).await.take(1).await,
        [(1, 1, "a".to_owned())]
    );
}
