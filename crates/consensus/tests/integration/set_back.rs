//! Machines that are set back to a snapshot. No peer has seen a later start of them, so their links are accepted.

use std::sync::Arc;
use std::time::Duration;

use nsquorum_consensus::Cluster as _;
use nsquorum_ids::{GroupId, NodeId};

use crate::cluster::{TestCluster, node, until, within};
use crate::disk::MemoryDisk;
use crate::ledger::Ledger;

type Nodes = TestCluster<MemoryDisk>;

async fn until_committed_at(cluster: &Nodes, group: GroupId, leader: NodeId, id: NodeId) {
    let is_level = || cluster.progress(id, group).1 == cluster.progress(leader, group).0;
    until("the replica knows that all is committed", || is_level().then_some(())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_of_an_idle_topic_is_never_in_sync_after_its_machine_was_set_back() {
    let (mut cluster, mut ledger) = (Nodes::start(3).await, Ledger::default());
    let told = Arc::default();
    cluster.told_of_loss = Some(Arc::clone(&told));
    let group = cluster.create(node(1), "orders").await.group;
    cluster.write(group, "early", &mut ledger).await;
    let leader = cluster.leader(group).await;
    let follower = cluster.ids().into_iter().find(|id| *id != leader).unwrap();
    until_committed_at(&cluster, group, leader, follower).await;
    let snapshot = cluster.disk(follower).snapshot();
    cluster.write(group, "late", &mut ledger).await;
    until_committed_at(&cluster, group, leader, follower).await;
    // Long enough for the group to rest.
    tokio::time::sleep(Duration::from_secs(4)).await;

    cluster.kill(follower);
    cluster.disk(follower).set_back(snapshot);
    // With a slow disk the replica opens after the leader's first question has timed out.
    cluster.slow_down_disk(follower, 500);
    cluster.boot(follower).await;
    within(async {
        while !told.lock().contains(&follower) {
            let status = cluster.cluster(leader).status().await;
            let replica = status.topics[0]
                .1
                .replicas
                .iter()
                .find(|replica| replica.node == follower);
            let is_alive = status
                .nodes
                .iter()
                .any(|of| of.node == follower && of.liveness.is_alive());
            assert!(!is_alive || replica.unwrap().progress.is_none_or(|progress| !progress.in_sync));
        }
    })
    .await;

    // Its process ends, as a real node's does. The leader's old knowledge must not count again.
    cluster.kill(follower);
    within(async {
        loop {
            let status = cluster.cluster(leader).status().await;
            let replicas = &status.topics[0].1.replicas;
            let replica = replicas.iter().find(|replica| replica.node == follower).unwrap();
            assert!(replica.progress.is_none_or(|progress| !progress.in_sync));
            let row = status.nodes.iter().find(|of| of.node == follower).unwrap();
            if !row.liveness.is_alive() {
                break;
            }
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_keeps_committed_entries_that_a_leader_of_stale_nodes_lacks() {
    let (mut cluster, mut ledger) = (Nodes::start(3).await, Ledger::default());
    let (set_back, witness, away) = (node(1), node(2), node(3));
    let group = cluster.create(set_back, "orders").await.group;
    cluster.write(group, "early", &mut ledger).await;
    cluster.kill(away);
    cluster.write(group, "before the snapshot", &mut ledger).await;
    let snapshot = cluster.disk(set_back).snapshot();
    for number in 0..20 {
        cluster.write(group, &format!("late {number}"), &mut ledger).await;
    }
    cluster.stop(set_back).await;
    cluster.stop(witness).await;

    cluster.disk(set_back).set_back(snapshot);
    cluster.boot(set_back).await;
    cluster.boot(away).await;
    // Terms above the witness's, whatever it has seen while the others stopped.
    for _ in 0..3 {
        cluster.write(group, "stray", &mut Ledger::default()).await;
        let leader = cluster.leader(group).await;
        cluster.kill(leader);
        cluster.boot(leader).await;
    }
    cluster.leader(group).await;
    cluster.boot(witness).await;
    within(async {
        while !cluster.cluster(witness).status().await.refused_leaders.contains(&group) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
    let (own, leaders) = (cluster.progress(witness, group).0, cluster.progress(set_back, group).0);
    assert!(own > leaders, "it keeps its log: {own:?}, {leaders:?}");
}
