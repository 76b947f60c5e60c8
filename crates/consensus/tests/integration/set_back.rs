//! Machines that are set back to a snapshot. No peer has seen a later start of them, so their links are accepted.

use std::sync::Arc;
use std::time::Duration;

use nsquorum_consensus::{Cluster as _, ClusterStatus};
use nsquorum_ids::{GroupId, NodeId};
use nsquorum_storage::NodeStore as _;
use nsquorum_virtual_time::in_virtual_time;

use crate::cluster::{TestCluster, node, until, within};
use crate::disk::MemoryDisk;
use crate::ledger::Ledger;
use crate::writer::{create_channel, finish_up_to};

type Nodes = TestCluster<MemoryDisk>;

async fn until_committed_at(cluster: &Nodes, group: GroupId, leader: NodeId, id: NodeId) {
    let is_level = || cluster.progress(id, group).1 == cluster.progress(leader, group).0;
    until("the replica knows that all is committed", || is_level().then_some(())).await;
}

#[test]
fn a_replica_of_an_idle_topic_is_never_in_sync_after_its_machine_was_set_back() {
    in_virtual_time(async {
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
    });
}

const SET_BACK: u64 = 1;
const WITNESS: u64 = 2;
const AWAY: u64 = 3;

/// Three nodes at the latest feature level that purge their logs soon.
async fn with_short_logs() -> Nodes {
    Nodes::start_with(3, 16 << 10).await
}

/// Two nodes run without entries that only the witness has. The witness is down.
async fn with_stale_majority() -> (Nodes, GroupId) {
    let mut cluster = with_short_logs().await;
    let mut ledger = Ledger::default();
    let set_back = node(SET_BACK);
    let witness = node(WITNESS);
    let away = node(AWAY);
    let group = cluster.create(set_back, "orders").await.group;
    let leader = cluster.leader(group).await;
    drop(within(cluster.submit(leader, group, None, vec![create_channel("work")])).await);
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
    (cluster, group)
}

/// Lets the two running nodes purge their logs beyond the end of the witness's.
async fn work_off(cluster: &Nodes, group: GroupId) {
    let is_purged = |id| cluster.purged(node(id), group).is_some_and(|purged| purged.get() > 60);
    within(async {
        while !is_purged(SET_BACK) || !is_purged(AWAY) {
            let seq = cluster.write(group, &"x".repeat(1000), &mut Ledger::default()).await;
            let leader = cluster.leader(group).await;
            drop(cluster.submit(leader, group, None, vec![finish_up_to(seq)]).await);
        }
    })
    .await;
}

async fn until_stopped(cluster: &Nodes, group: GroupId) {
    let metadata = cluster.cluster(node(AWAY)).metadata();
    until("the topic is stopped", || {
        metadata.borrow().nodes.is_stopped(group).then_some(())
    })
    .await;
}

#[test]
fn a_follower_keeps_committed_entries_that_a_leader_of_stale_nodes_lacks() {
    in_virtual_time(async {
        let (mut cluster, group) = with_stale_majority().await;
        let witness = node(WITNESS);
        cluster.boot(witness).await;
        until_stopped(&cluster, group).await;
        let own = cluster.progress(witness, group).0;
        let leaders = cluster.progress(node(SET_BACK), group).0;
        assert!(own > leaders, "it keeps its log: {own:?}, {leaders:?}");

        let disk = &*cluster.disk(witness);
        let stored = || disk.snapshot().findings().unwrap();
        until("the finding is stored", || stored().first().map(drop)).await;
        disk.delete_findings();
        until("the deleted finding is stored again", || stored().first().map(drop)).await;
        cluster.kill(witness);
        cluster.mesh.isolate(witness);
        cluster.boot(witness).await;
        let status = cluster.cluster(witness).status().await;
        assert!(!status.lost_commits[&witness].is_empty());
    });
}

#[test]
fn no_snapshot_replaces_committed_entries_that_its_history_lacks() {
    in_virtual_time(async {
        let (mut cluster, group) = with_stale_majority().await;
        work_off(&cluster, group).await;
        cluster.boot(node(WITNESS)).await;
        let asked = cluster.cluster(node(AWAY));
        within(async {
            let is_noted = |status: ClusterStatus| status.lost_commits.values().any(|groups| groups.contains(&group));
            while !is_noted(asked.status().await) {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        })
        .await;
        assert_eq!(cluster.purged(node(WITNESS), group), None);
    });
}

#[test]
fn no_snapshot_of_the_metadata_replaces_a_topic_that_its_history_lacks() {
    in_virtual_time(async {
        let mut cluster = with_short_logs().await;
        let set_back = node(SET_BACK);
        let witness = node(WITNESS);
        let away = node(AWAY);
        cluster.kill(away);
        within(cluster.cluster(set_back).ready()).await.unwrap();
        let snapshot = cluster.disk(set_back).snapshot();
        cluster.create(witness, "late").await;
        cluster.stop(set_back).await;
        cluster.stop(witness).await;

        cluster.disk(set_back).set_back(snapshot);
        cluster.boot(set_back).await;
        cluster.boot(away).await;
        // Terms above the witness's, whatever it has seen while the others stopped.
        for _ in 0..3 {
            within(cluster.cluster(away).ready()).await.unwrap();
            for id in [set_back, away] {
                cluster.kill(id);
            }
            for id in [set_back, away] {
                cluster.boot(id).await;
            }
        }
        let is_purged = |id| {
            cluster
                .purged(id, GroupId::METADATA)
                .is_some_and(|purged| purged.get() > 60)
        };
        within(async {
            while !is_purged(set_back) || !is_purged(away) {
                cluster.cluster(away).ready().await.unwrap();
            }
        })
        .await;

        cluster.boot(witness).await;
        let metadata = cluster.cluster(away).metadata();
        until("the loss is noted", || {
            metadata.borrow().nodes.is_stopped(GroupId::METADATA).then_some(())
        })
        .await;
        assert_eq!(cluster.cluster(witness).metadata().borrow().topics().count(), 1);
    });
}

#[test]
fn the_metadata_name_the_leader_of_their_term() {
    in_virtual_time(async {
        let cluster = with_short_logs().await;
        let asked = cluster.cluster(node(1));
        loop {
            within(asked.ready()).await.unwrap();
            let state: serde_json::Value = serde_json::from_slice(&asked.metadata().borrow().encode()).unwrap();
            let last_start = state["term_starts"].as_array().unwrap().last().unwrap().clone();
            // Another term may have begun meanwhile.
            if let Some(location) = cluster.location(node(1), GroupId::METADATA)
                && last_start["term"] == location.term.get()
            {
                let leader = cluster.cluster(location.node).identity().incarnation;
                assert_eq!(last_start["leader"], leader.get());
                return;
            }
        }
    });
}
