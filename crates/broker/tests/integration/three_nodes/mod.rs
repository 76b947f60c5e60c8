//! Three brokers over links and stores in memory: any node takes any request, and a leader's death is a pause.

mod changes;
mod cluster;
mod guarantees;
mod polls;

use std::pin::pin;
use std::time::Duration;

use cluster::{NODES, TestCluster, within};
use nsquorum_broker::{ErrorCode, PublishError, SubscribeError, TopicChange};
use nsquorum_storage::SpaceState;
use nsquorum_virtual_time::in_virtual_time;

#[test]
fn any_node_takes_publishes_and_delivers() {
    in_virtual_time(async {
        let cluster = TestCluster::start().await;
        let mut consumers = Vec::new();
        for node in NODES {
            consumers.push(cluster.subscribe(node, "ledger", 10).await);
        }
        let mut sent = Vec::new();
        for round in 0..5 {
            for node in NODES {
                let body = format!("{round} through {node}");
                cluster.publish(node, &[&body]).await.expect("stored");
                sent.push(body);
            }
        }
        let mut seen = Vec::new();
        while seen.len() < sent.len() {
            for consumer in &mut consumers {
                while let Some(delivery) = consumer.receive_within(Duration::from_millis(20)).await {
                    assert_eq!(delivery.token.attempts.get(), 1);
                    seen.push(String::from_utf8(delivery.body.to_vec()).expect("text"));
                    consumer.finish(&delivery);
                }
            }
        }
        seen.sort();
        sent.sort();
        assert_eq!(seen, sent);
        cluster
            .wait_for_stats(|stats| {
                stats.channels.first().is_some_and(|channel| {
                    channel.depth == 0 && channel.in_flight_count == 0 && channel.message_count == 15
                })
            })
            .await;
        let mut consumer_counts = Vec::new();
        for node in NODES {
            let stats = cluster.stats(node).await;
            consumer_counts.push(stats.channels[0].consumer_count);
            let clients: Vec<u64> = stats.channels[0]
                .clients
                .iter()
                .map(|client| client.ready_count.into())
                .collect();
            assert_eq!(clients, [10], "each client is shown by its own node");
        }
        consumer_counts.sort_unstable();
        assert_eq!(consumer_counts, [0, 0, 3], "the leader counts them all");
    });
}

#[test]
fn consumers_of_all_nodes_share_the_work() {
    in_virtual_time(async {
        let cluster = TestCluster::start().await;
        let mut consumers = Vec::new();
        for node in NODES {
            consumers.push(cluster.subscribe(node, "ledger", 50).await);
            cluster.wait_for_ready(node, 50).await;
        }
        for number in 0..30 {
            cluster.publish(NODES[0], &[&number.to_string()]).await.expect("stored");
        }
        for consumer in &mut consumers {
            for _ in 0..10 {
                within(consumer.receive()).await;
            }
        }
    });
}

#[test]
fn any_node_publishes_to_one_channel() {
    in_virtual_time(async {
        let cluster = TestCluster::start().await;
        let mut ledger = cluster.subscribe(NODES[0], "ledger", 10).await;
        let mut archive = cluster.subscribe(NODES[1], "archive", 10).await;
        for node in NODES {
            let refused = cluster.publish_to(node, "missing", "x").await;
            assert_eq!(refused, Err(PublishError::ChannelNotFound));
            cluster.publish_to(node, "ledger", "for ledger").await.expect("stored");
            cluster.publish(node, &["for both"]).await.expect("stored");
        }
        for (consumer, expected) in [
            (&mut ledger, &["for ledger", "for both"].repeat(3)),
            (&mut archive, &["for both"].repeat(3)),
        ] {
            for body in expected {
                let delivery = within(consumer.receive()).await;
                assert_eq!(delivery.body, body.as_bytes());
                consumer.finish(&delivery);
            }
        }
    });
}

#[test]
fn any_node_administers() {
    in_virtual_time(async {
        let cluster = TestCluster::start().await;
        for (node, name) in NODES.into_iter().zip(["a", "b", "c"]) {
            let channel = cluster::name(name);
            cluster
                .administer(node, TopicChange::CreateChannel(channel.clone()))
                .await
                .expect("created");
            cluster
                .administer(node, TopicChange::PauseChannel(channel))
                .await
                .expect("paused");
        }
        for node in NODES {
            let names: Vec<String> = cluster
                .channels(node)
                .await
                .iter()
                .map(|name| name.as_str().to_owned())
                .collect();
            assert_eq!(names, ["a", "b", "c"]);
            let missing = TopicChange::DeleteChannel(cluster::name("missing"));
            assert_eq!(cluster.administer(node, missing).await, Err(ErrorCode::ChannelNotFound));
        }
        for node in NODES {
            let stats = cluster.stats(node).await;
            assert!(stats.channels.iter().all(|channel| channel.paused));
        }
    });
}

#[test]
fn publishes_go_on_while_a_majority_of_the_disks_has_space() {
    in_virtual_time(async {
        let cluster = TestCluster::start().await;
        let full = cluster.leader().await;
        let others: Vec<_> = NODES.into_iter().filter(|node| *node != full).collect();
        cluster.set_space(full, SpaceState::RefuseAll);
        // Until another node leads, the full one refuses.
        for node in NODES {
            within(async { while cluster.publish(node, &["with two disks"]).await.is_err() {} }).await;
        }
        assert_ne!(cluster.leader().await, full);
        cluster.set_space(others[0], SpaceState::RefusePublishes);
        for node in NODES {
            within(async { while cluster.publish(node, &["with one disk"]).await.is_ok() {} }).await;
            let refused = cluster.publish(node, &["with one disk"]).await;
            assert_eq!(refused, Err(PublishError::DiskFull));
        }
        cluster.set_space(full, SpaceState::Ok);
        for node in NODES {
            within(async { while cluster.publish(node, &["with two again"]).await.is_err() {} }).await;
        }
    });
}

#[test]
fn a_leaders_death_is_a_pause() {
    in_virtual_time(async {
        let mut cluster = TestCluster::start().await;
        cluster.publish(NODES[0], &["held"]).await.expect("stored");
        let leader = cluster.leader().await;
        let survivors: Vec<_> = NODES.into_iter().filter(|node| *node != leader).collect();
        let mut consumer = cluster.subscribe(survivors[0], "ledger", 10).await;
        let held = within(consumer.receive()).await;

        let publishing: Vec<_> = (0..50)
            .map(|i| cluster.start_publish(survivors[usize::from(i % 2 == 0)], &[&format!("{i:02}")]))
            .collect();
        cluster.kill(leader);
        for ticket in publishing {
            within(ticket).await.expect("a leader's death is no error");
        }

        let mut seen = Vec::new();
        while seen.len() < 50 {
            let delivery = within(consumer.receive()).await;
            assert_ne!(delivery.token.seq, held.token.seq, "a message that is still held");
            seen.push(String::from_utf8(delivery.body.to_vec()).expect("text"));
            consumer.finish(&delivery);
        }
        // Each once, and those of one connection in their order.
        let even: Vec<&String> = seen
            .iter()
            .filter(|body| body.as_bytes()[1].is_multiple_of(2))
            .collect();
        assert!(even.is_sorted(), "{even:?}");
        assert_eq!(even.len(), 25);
        consumer.finish(&held);
        cluster
            .wait_for_stats(|stats| {
                stats.message_count == 51
                    && stats
                        .channels
                        .first()
                        .is_some_and(|channel| channel.depth == 0 && channel.in_flight_count == 0)
            })
            .await;
    });
}

/// Messages that do not all fit into a leader's memory: those of a channel that lags come from the log.
const LARGE: usize = 200 << 10;
const LARGE_COUNT: usize = 40;

/// The leader cannot read a message that it has acknowledged, and two others can.
#[test]
fn a_leader_with_damaged_data_is_a_pause() {
    in_virtual_time(async {
        let cluster = TestCluster::start().await;
        let leader = cluster.leader().await;
        let mut consumers = Vec::new();
        for node in NODES {
            consumers.push(cluster.subscribe(node, "ledger", 0).await);
        }
        let body = |number: usize| format!("{number:03}{}", "x".repeat(LARGE));
        for number in 0..LARGE_COUNT {
            cluster
                .publish(NODES[number % 3], &[&body(number)])
                .await
                .expect("stored");
            if number == 5 {
                cluster.damage(leader);
            }
        }
        consumers.iter().for_each(|consumer| consumer.ready(3));
        let mut seen = Vec::new();
        while seen.len() < LARGE_COUNT {
            for consumer in &mut consumers {
                while let Some(delivery) = consumer.receive_within(Duration::from_millis(20)).await {
                    assert_eq!(delivery.token.attempts.get(), 1);
                    seen.push(String::from_utf8(delivery.body.to_vec()).expect("text"));
                    consumer.finish(&delivery);
                }
            }
        }
        seen.sort();
        assert!(
            seen == (0..LARGE_COUNT).map(body).collect::<Vec<_>>(),
            "each message once"
        );
        assert_ne!(cluster.leader().await, leader);
        cluster.publish(leader, &["also through it"]).await.expect("stored");
    });
}

/// What one click makes a tool ask of every node.
#[test]
fn what_nsqadmin_asks_of_every_node_is_done_once() {
    in_virtual_time(async {
        let cluster = TestCluster::start().await;
        let channel = cluster::name("ledger");
        let depth = |depth: u64| {
            move |stats: &nsquorum_broker::TopicStats| stats.channels.first().map(|of| of.depth) == Some(depth)
        };
        cluster
            .click(NODES[0], TopicChange::CreateChannel(channel.clone()))
            .await
            .expect("created");
        cluster.publish(NODES[0], &["before the click"]).await.expect("stored");
        cluster.wait_for_stats(depth(1)).await;
        for (posted, node) in NODES.into_iter().enumerate() {
            cluster
                .click(node, TopicChange::EmptyChannel(channel.clone()))
                .await
                .expect("200");
            cluster.wait_for_stats(depth(posted as u64)).await;
            cluster.publish(node, &["after the click"]).await.expect("stored");
            cluster.wait_for_stats(depth(posted as u64 + 1)).await;
        }
        // The same node means it.
        cluster
            .click(NODES[0], TopicChange::EmptyChannel(channel.clone()))
            .await
            .expect("200");
        cluster.wait_for_stats(depth(0)).await;

        cluster.publish(NODES[0], &["before the click"]).await.expect("stored");
        cluster
            .click(NODES[0], TopicChange::DeleteChannel(channel.clone()))
            .await
            .expect("200");
        cluster
            .click(NODES[1], TopicChange::DeleteChannel(channel.clone()))
            .await
            .expect("200, and not 404");
        cluster
            .click(NODES[1], TopicChange::CreateChannel(channel.clone()))
            .await
            .expect("created");
        cluster.publish(NODES[0], &["after the click"]).await.expect("stored");
        cluster
            .click(NODES[2], TopicChange::DeleteChannel(channel))
            .await
            .expect("200");
        cluster.wait_for_stats(depth(1)).await;
    });
}

#[test]
fn no_empty_of_a_script_is_skipped() {
    in_virtual_time(async {
        let cluster = TestCluster::start().await;
        for node in NODES {
            cluster.publish(node, &["wrong payment"]).await.expect("stored");
            cluster.administer(node, TopicChange::EmptyTopic).await.expect("200");
            cluster.wait_for_stats(|stats| stats.depth == 0).await;
        }
    });
}

#[test]
fn nsqadmin_deletes_a_topic_only_by_asking_two_nodes_in_one_click() {
    in_virtual_time(async {
        let cluster = TestCluster::start().await;
        cluster.announce().await;
        cluster.publish(NODES[0], &["kept"]).await.expect("stored");
        for node in NODES {
            cluster.click(node, TopicChange::DeleteTopic).await.expect("200");
            tokio::time::sleep(Duration::from_secs(7)).await;
        }
        for node in [NODES[0], NODES[2]] {
            cluster.wait_for_stats(|stats| stats.message_count == 1).await;
            cluster.click(node, TopicChange::DeleteTopic).await.expect("200");
        }
        assert!(!cluster.has_topic(NODES[2]));
        cluster.click(NODES[1], TopicChange::DeleteTopic).await.expect("200");
        let again = cluster.administer(NODES[2], TopicChange::DeleteTopic).await;
        assert_eq!(again, Err(ErrorCode::TopicNotFound));
    });
}

/// The topic's leader ends with it, and answers nobody who comes later.
#[test]
fn clients_of_a_node_that_was_cut_off_hear_that_their_topic_was_deleted() {
    in_virtual_time(async {
        let cluster = TestCluster::start().await;
        let leader = cluster.leader().await;
        let away = NODES.into_iter().find(|node| *node != leader).expect("two follow");
        let mut consumer = cluster.subscribe(away, "ledger", 10).await;
        cluster.isolate(away);
        cluster.administer(leader, TopicChange::DeleteTopic).await.expect("200");
        let mut subscribing = pin!(cluster.start_subscribe(away, "archive"));
        let answered = tokio::time::timeout(Duration::ZERO, subscribing.as_mut()).await;
        assert!(answered.is_err(), "the node does not know yet, and waits for a leader");
        cluster.heal_all();
        within(consumer.closed()).await;
        assert_eq!(within(subscribing).await.map(drop), Err(SubscribeError::Deleted));
    });
}

#[test]
fn a_topic_is_not_deleted_through_a_node_that_is_tombstoned_for_it() {
    in_virtual_time(async {
        let cluster = TestCluster::start().await;
        cluster.publish(NODES[0], &["kept"]).await.expect("stored");
        // Whichever node replicates last what the first has decided: the one that is asked to delete knows it.
        for (through, node) in [(0, 1), (1, 2), (2, 0)] {
            cluster
                .tombstone(NODES[through], NODES[node], Duration::from_secs(3600))
                .await;
            cluster
                .administer(NODES[node], TopicChange::DeleteTopic)
                .await
                .expect("200");
            cluster.wait_for_stats(|stats| stats.message_count == 1).await;
        }
        let over = TestCluster::start().await;
        let leader = over.leader().await;
        over.tombstone(NODES[0], leader, Duration::from_secs(3600)).await;
        assert_ne!(
            over.leader().await,
            leader,
            "a hidden node would hide the topic's figures"
        );

        let over = TestCluster::start().await;
        over.tombstone(NODES[0], NODES[1], Duration::ZERO).await;
        over.administer(NODES[1], TopicChange::DeleteTopic).await.expect("200");
        assert!(!over.has_topic(NODES[1]), "a tombstone ends with its time");
    });
}
