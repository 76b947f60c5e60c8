//! Changes through followers, with lost replies and lost leaders.

use nsquorum_api::{Change, ChangeOptions, ErrorCode, TopicChange};
use nsquorum_ids::GroupId;
use nsquorum_links::{Lane, Service};
use nsquorum_virtual_time::in_virtual_time;

use super::cluster::{NODES, name, topic};
use super::guarantees::configured;

fn on_topic(change: TopicChange) -> Change {
    Change::Topic(topic(), change)
}

#[test]
fn only_nsqds_routes_take_a_second_deletion_for_a_repetition() {
    in_virtual_time(async {
        let (cluster, ..) = configured("protect=off").await;
        for deletion in [TopicChange::DeleteChannel(name("billing")), TopicChange::DeleteTopic] {
            for node in NODES {
                // A node that has not heard of the deletion would ask the topic that has ended.
                cluster.catch_up(node).await;
                cluster
                    .operate(node, "/channel/configure?channel=billing")
                    .await
                    .unwrap();
                cluster
                    .change(node, on_topic(deletion.clone()), ChangeOptions::default())
                    .await
                    .unwrap();
                assert!(
                    cluster
                        .administer(node, TopicChange::PauseChannel(name("billing")))
                        .await
                        .is_err()
                );
            }
        }
    });
}

#[test]
fn the_next_leader_knows_a_click_and_a_request() {
    in_virtual_time(async {
        let (mut cluster, leader, followers) = configured("protect=off").await;
        let once = ChangeOptions {
            request: Some(7),
            nsqadmin_nodes: 1,
            ..ChangeOptions::OF_NSQD
        };
        cluster.publish(leader, &["a", "b"]).await.unwrap();
        let first = cluster
            .change(followers[0], on_topic(TopicChange::EmptyTopic), once)
            .await;
        cluster.publish(leader, &["c"]).await.unwrap();
        cluster.kill(leader);
        cluster.click(followers[1], TopicChange::EmptyTopic).await.unwrap();
        let again = cluster
            .change(followers[0], on_topic(TopicChange::EmptyTopic), once)
            .await;
        assert_eq!([first.unwrap().count, again.unwrap().count], [Some(2); 2]);
        assert_eq!(
            cluster
                .change(
                    followers[1],
                    on_topic(TopicChange::EmptyTopic),
                    ChangeOptions::default()
                )
                .await
                .unwrap()
                .count,
            Some(1)
        );
    });
}

#[test]
fn a_dry_run_about_nodes_is_refused_as_its_change_is() {
    in_virtual_time(async {
        let (cluster, ..) = configured("protect=off").await;
        let [first, second, last] = NODES;
        for (change, expected) in [
            (
                Change::MoveReplica {
                    topic: topic(),
                    from: first,
                    to: second,
                },
                Err(ErrorCode::ReplicaNotThere),
            ),
            (Change::DrainNode(first), Ok(())),
            (Change::DrainNode(second), Ok(())),
            (Change::RemoveNode(last), Err(ErrorCode::LastNode)),
        ] {
            for dry_run in [true, false] {
                let options = ChangeOptions {
                    dry_run,
                    ..ChangeOptions::default()
                };
                assert_eq!(cluster.change(last, change.clone(), options).await.map(drop), expected);
            }
        }
    });
}

#[test]
fn a_leader_that_is_silent_to_one_node_still_protects_its_topic_from_force() {
    in_virtual_time(async {
        let (cluster, leader, followers) = configured("protect=on").await;
        cluster.publish(leader, &["a"]).await.unwrap();
        cluster
            .mesh
            .hold(followers[0], leader, Some(Lane::new(Service::Broker, GroupId::new(1))));
        let forced = cluster.change(
            followers[0],
            Change::ForceDeleteTopic(topic()),
            ChangeOptions::default(),
        );
        assert_eq!(forced.await, Err(ErrorCode::Unavailable));
        assert_eq!(cluster.stats(leader).await.depth, 1);
    });
}

#[test]
fn one_of_two_deletions_is_done_and_its_repetition_spares_the_next_topic() {
    in_virtual_time(async {
        let (cluster, leader, followers) = configured("protect=off").await;
        let delete = |node, id| {
            let options = ChangeOptions {
                request: Some(id),
                ..ChangeOptions::default()
            };
            cluster.change(node, on_topic(TopicChange::DeleteTopic), options)
        };
        let done = match tokio::join!(delete(followers[0], 1), delete(followers[1], 2)) {
            (Ok(_), Err(ErrorCode::TopicNotFound)) => 1,
            (Err(ErrorCode::TopicNotFound), Ok(_)) => 2,
            answers => panic!("{answers:?}"),
        };
        cluster.create_topic(leader).await.unwrap();
        assert!(delete(leader, done).await.unwrap().repeated);
        cluster.administer(leader, TopicChange::PauseTopic).await.unwrap();
    });
}
