//! Settings, keys and dead letters through followers, and across a leader's death.

use nsquorum_api::{Count, ErrorCode, Id, Message};
use nsquorum_broker::{PublishError, Receipt};
use nsquorum_ids::NodeId;
use nsquorum_virtual_time::in_virtual_time;

use super::cluster::{NODES, TestCluster, within};

/// With the leader and the two followers.
pub(super) async fn configured(settings: &str) -> (TestCluster, NodeId, Vec<NodeId>) {
    let cluster = TestCluster::start().await;
    let leader = cluster.leader().await;
    let followers: Vec<NodeId> = NODES.into_iter().filter(|node| *node != leader).collect();
    let path = format!("/topic/configure?{settings}");
    cluster.operate(followers[0], &path).await.expect("configured");
    for node in NODES {
        cluster.operate(node, "/topic/settings?").await.expect("shown");
    }
    (cluster, leader, followers)
}

fn checked(id: u64, duplicates: u32) -> Result<Receipt, PublishError> {
    Ok(Receipt::Checked { id: Id(id), duplicates })
}

#[test]
fn one_key_through_all_nodes_at_once_is_stored_once_and_the_next_leader_knows_it() {
    in_virtual_time(async {
        let (mut cluster, leader, followers) = configured("dedup_key=json:/number").await;
        let invoice = |number: u64| format!(r#"{{"number":{number}}}"#);
        for number in 1..=10 {
            let mut receipts = Vec::new();
            for ticket in NODES.map(|node| cluster.start_publish(node, &[&invoice(number)])) {
                receipts.push(within(ticket.receipt()).await);
            }
            receipts.sort_by_key(|receipt| *receipt != checked(number, 0));
            assert_eq!(receipts, [checked(number, 0), checked(number, 1), checked(number, 1)]);
        }
        cluster.kill(leader);
        for node in followers {
            for number in 1..=10 {
                let ticket = cluster.start_publish(node, &[&invoice(number)]);
                assert_eq!(within(ticket.receipt()).await, checked(number, 1));
            }
            let conflict = cluster.publish(node, &[r#"{"number":3,"total":1}"#]).await;
            assert_eq!(conflict, Err(PublishError::KeyReused(Id(3))));
        }
        cluster.wait_for_stats(|stats| stats.message_count == 10).await;
    });
}

#[test]
fn a_dead_letter_blocks_its_key_under_the_next_leader_until_a_follower_redrives_it() {
    in_virtual_time(async {
        let (mut cluster, leader, followers) = configured("order_key=json:/customer&order=on&max_attempts=1").await;
        let mut consumer = cluster.subscribe(followers[0], "billing", 10).await;
        let (first, other) = (r#"{"customer":1}"#, r#"{"customer":2}"#);
        cluster.publish(followers[1], &[first, first]).await.expect("stored");
        let delivery = within(consumer.receive()).await;
        consumer.requeue(&delivery);
        cluster.wait_for_stats(|stats| stats.channels[1].depth == 1).await;
        let line = cluster
            .operate(followers[1], "/messages?channel=billing&state=dead")
            .await;
        let dead: Message = serde_json::from_slice(&line.expect("found")).expect("one line");
        assert_eq!((dead.id, dead.order_key.as_deref()), (Id(1), Some("1")));
        let refusal = cluster.operate(followers[1], "/topic/configure?max_attempts=off").await;
        assert_eq!(refusal.map_err(|why| why.code), Err(ErrorCode::HasDeadLetters));

        cluster.kill(leader);
        cluster.publish(followers[1], &[other]).await.expect("stored");
        assert_eq!(within(consumer.receive()).await.token.seq.get(), 3);
        let redriven = cluster.operate(followers[1], "/channel/redrive?channel=billing").await;
        let redriven: Count = serde_json::from_slice(&redriven.expect("carried out")).expect("a count");
        assert_eq!(redriven.count, 1);
        for seq in [1, 2] {
            let delivery = within(consumer.receive()).await;
            assert_eq!(delivery.token.seq.get(), seq);
            consumer.finish(&delivery);
        }
    });
}

#[test]
fn a_seek_through_one_follower_disconnects_the_consumers_of_another_and_replays() {
    in_virtual_time(async {
        let (cluster, leader, followers) = configured("keep=1h").await;
        let mut consumer = cluster.subscribe(followers[0], "billing", 10).await;
        cluster.publish(leader, &["first"]).await.expect("stored");
        let delivery = within(consumer.receive()).await;
        consumer.finish(&delivery);
        let sought = cluster
            .operate(followers[1], "/channel/seek?channel=billing&to=begin")
            .await;
        sought.expect("sought");
        within(consumer.closed()).await;
        let mut again = cluster.subscribe(followers[0], "billing", 10).await;
        assert_eq!(within(again.receive()).await.body, "first");
    });
}
