//! What becomes of a group when one node's data of it are damaged, or people have hidden a node.

use std::time::Duration;

use nsquorum_consensus::{Cluster as _, ReplicaFault};
use nsquorum_environment::WallTime;
use nsquorum_ids::{GroupId, LogIndex, NodeId};
use nsquorum_virtual_time::{environment, in_virtual_time};

use crate::cluster::{TestCluster, name, node, until, within};
use crate::disk::MemoryDisk;
use crate::ledger::Ledger;

/// Another node than these that leads the group, as all the others know.
async fn leader_other_than(cluster: &TestCluster<MemoryDisk>, group: GroupId, not: &[NodeId]) -> NodeId {
    let among: Vec<NodeId> = cluster.alive().into_iter().filter(|id| !not.contains(id)).collect();
    until("another node leads", || cluster.leader_among(group, &among)).await
}

/// What every node that runs says of the replica.
async fn until_all_say(cluster: &TestCluster<MemoryDisk>, group: GroupId, replica: NodeId, fault: ReplicaFault) {
    for id in cluster.alive() {
        let said = async {
            loop {
                let status = cluster.cluster(id).status().await;
                let topic = status.topics.iter().find(|(_, topic)| topic.group == group);
                let (_, topic) = topic.expect("the topic exists");
                let said = topic
                    .replicas
                    .iter()
                    .find(|of| of.node == replica)
                    .expect("listed")
                    .fault;
                if said == Some(fault) {
                    return;
                }
            }
        };
        within(said).await;
    }
}

#[test]
fn a_leader_that_cannot_read_its_log_hands_over_and_leaves_leading_to_the_others() {
    in_virtual_time(async {
        let mut cluster = TestCluster::<MemoryDisk>::start(3).await;
        let mut ledger = Ledger::default();
        let group = cluster.create(node(1), "orders").await.group;
        cluster.write(group, "before", &mut ledger).await;
        let damaged = cluster.leader(group).await;
        let topic = cluster.topic(damaged, group).unwrap();
        topic.log.unreadable("a test says so");
        let next = leader_other_than(&cluster, group, &[damaged]).await;
        let leaderships = topic.seen.lock().started.len();
        until_all_say(&cluster, group, damaged, ReplicaFault::Unreadable).await;
        cluster.write(group, "after", &mut ledger).await;

        // It goes on as a voter, so the last intact one is elected, and never itself.
        cluster.kill(next);
        leader_other_than(&cluster, group, &[damaged]).await;
        cluster.write(group, "with one intact replica", &mut ledger).await;
        // Nor is it made the leader by one that stops.
        cluster.boot(next).await;
        until("the group runs again", || cluster.topic(next, group)).await;
        cluster.write(group, "with all", &mut ledger).await;
        let last = cluster.leader(group).await;
        cluster.stop(last).await;
        cluster.write(group, "after a stop", &mut ledger).await;
        assert_eq!(topic.seen.lock().started.len(), leaderships);
        cluster.boot(last).await;
        until("the group runs again", || cluster.topic(last, group)).await;
        ledger.settle(&mut cluster, group).await;
    });
}

/// A leader that no majority answers gives its term up. The only replica that answers later cannot take over.
#[test]
fn the_last_intact_replica_leads_again_after_it_has_given_up() {
    in_virtual_time(async {
        let mut cluster = TestCluster::<MemoryDisk>::start(3).await;
        let mut ledger = Ledger::default();
        let group = cluster.create(node(1), "orders").await.group;
        cluster.write(group, "before", &mut ledger).await;
        let damaged = cluster.leader(group).await;
        cluster.topic(damaged, group).unwrap().log.unreadable("a test says so");
        let dead = leader_other_than(&cluster, group, &[damaged]).await;
        cluster.write(group, "with two intact replicas", &mut ledger).await;
        cluster.kill(dead);
        let intact = leader_other_than(&cluster, group, &[damaged]).await;
        cluster.write(group, "with one", &mut ledger).await;

        let topic = cluster.topic(intact, group).unwrap();
        cluster.mesh.isolate(intact);
        until("it gives up", || topic.seen.lock().leading.is_none().then_some(())).await;
        cluster.mesh.heal_all();
        until("it leads again", || topic.seen.lock().leading).await;
        cluster.write(group, "after", &mut ledger).await;
    });
}

#[test]
fn a_leader_that_cannot_send_its_log_is_replaced_by_one_that_can() {
    in_virtual_time(async {
        let mut cluster = TestCluster::<MemoryDisk>::start(3).await;
        let mut ledger = Ledger::default();
        let group = cluster.create(node(1), "orders").await.group;
        cluster.write(group, "before", &mut ledger).await;
        let damaged = cluster.leader(group).await;
        let away = cluster.ids().into_iter().find(|id| *id != damaged).unwrap();
        cluster.kill(away);
        cluster
            .write(group, "what the one that is away lacks", &mut ledger)
            .await;
        cluster.damage(damaged, group);
        cluster.write(group, "after it", &mut ledger).await;
        cluster.boot(away).await;
        leader_other_than(&cluster, group, &[damaged]).await;
        until_all_say(&cluster, group, damaged, ReplicaFault::Unreadable).await;
        let others: Vec<NodeId> = cluster.ids().into_iter().filter(|id| *id != damaged).collect();
        let mut number = 0;
        let bodies = || {
            number += 1;
            format!("without it {number}")
        };
        cluster.write_among(&others, group, bodies, &mut ledger).await;
        let ends = || {
            let ends: Vec<Option<LogIndex>> = others.iter().map(|id| cluster.progress(*id, group).0).collect();
            (ends[0] == ends[1]).then_some(())
        };
        until("the one that was away has everything", ends).await;
    });
}

#[test]
fn a_topic_that_cannot_be_opened_on_one_node_is_served_by_the_others() {
    in_virtual_time(async {
        let mut cluster = TestCluster::<MemoryDisk>::start(3).await;
        let mut ledger = Ledger::default();
        let group = cluster.create(node(1), "orders").await.group;
        cluster.write(group, "before", &mut ledger).await;
        let leader = cluster.leader(group).await;
        let damaged = cluster.ids().into_iter().find(|id| *id != leader).unwrap();
        until("it has the message", || {
            (cluster.progress(damaged, group).0 == cluster.progress(leader, group).0).then_some(())
        })
        .await;
        cluster.damage(damaged, group);
        cluster.kill(damaged);
        cluster.boot(damaged).await;
        until("its clients are told that it is lost here", || {
            let seen = cluster.topic(damaged, group)?.seen.lock().quarantined;
            seen.then_some(())
        })
        .await;
        until_all_say(&cluster, group, damaged, ReplicaFault::Stopped).await;
        cluster.write(group, "after", &mut ledger).await;
        let known = cluster.location(damaged, group);
        assert!(
            known.is_some_and(|leader| leader.node != damaged),
            "its clients are sent to {known:?}"
        );
    });
}

#[test]
fn leadership_leaves_a_replica_that_is_hidden_from_clients() {
    in_virtual_time(async {
        let cluster = TestCluster::<MemoryDisk>::start(3).await;
        let mut ledger = Ledger::default();
        let group = cluster.create(node(1), "orders").await.group;
        cluster.write(group, "before", &mut ledger).await;
        let now = environment().clock.wall();
        let until_then = WallTime::from_nanos(now.as_nanos() + Duration::from_secs(3600).as_nanos() as u64);
        let mut hidden = Vec::new();
        for _ in 0..2 {
            let leader = cluster.leader(group).await;
            hidden.push(leader);
            let through = cluster.cluster(node(2));
            within(through.tombstone_replica(name("orders"), leader, now, until_then))
                .await
                .unwrap();
            leader_other_than(&cluster, group, &hidden).await;
        }
        cluster.write(group, "after", &mut ledger).await;
        // With nobody left who is shown it stays where it is.
        let last = cluster.leader(group).await;
        within(
            cluster
                .cluster(node(2))
                .tombstone_replica(name("orders"), last, now, until_then),
        )
        .await
        .unwrap();
        let before = cluster.location(last, group);
        for message in 0..3 {
            tokio::time::sleep(Duration::from_millis(200)).await;
            cluster
                .write(group, &format!("hidden everywhere {message}"), &mut ledger)
                .await;
        }
        assert_eq!(cluster.location(last, group), before);
    });
}

/// Longer than a replica waits for another start.
const RETRY_MAX: Duration = Duration::from_secs(90);

async fn until_it_leads(cluster: &TestCluster<MemoryDisk>, group: GroupId, among: &[NodeId]) {
    let leads = async {
        while cluster
            .leader_among(group, among)
            .is_none_or(|leader| !among.contains(&leader))
        {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(RETRY_MAX, leads).await.expect("one of them leads");
}

#[test]
fn replicas_that_failed_a_read_or_could_not_be_opened_try_again_by_themselves() {
    in_virtual_time(async {
        let mut cluster = TestCluster::<MemoryDisk>::start(3).await;
        let mut ledger = Ledger::default();
        let group = cluster.create(node(1), "orders").await.group;
        cluster.write(group, "before", &mut ledger).await;
        let unreadable = cluster.leader(group).await;
        cluster
            .topic(unreadable, group)
            .unwrap()
            .log
            .unreadable("a test says so");
        let dead = leader_other_than(&cluster, group, &[unreadable]).await;
        let stopped = cluster
            .ids()
            .into_iter()
            .find(|id| ![unreadable, dead].contains(id))
            .unwrap();
        cluster.write(group, "with all", &mut ledger).await;
        let is_level = || cluster.progress(stopped, group).1 == cluster.progress(dead, group).0;
        until("it has the message", || is_level().then_some(())).await;
        cluster.damage(stopped, group);
        cluster.stop(stopped).await;
        cluster.boot(stopped).await;
        until_all_say(&cluster, group, stopped, ReplicaFault::Stopped).await;
        cluster.write(group, "what the stopped one lacks", &mut ledger).await;

        // Only the unreadable replica has everything, and it needs the stopped one's vote.
        cluster.mend(stopped);
        cluster.kill(dead);
        until_it_leads(&cluster, group, &[unreadable, stopped]).await;
        cluster.write(group, "after", &mut ledger).await;
        cluster.boot(dead).await;
        until("the group runs again", || cluster.topic(dead, group)).await;
        ledger.settle(&mut cluster, group).await;
    });
}
