//! Nodes whose disks are full: who leads, what they take, and how they come back.

use std::time::Duration;

use nsquorum_consensus::{Cluster as _, ClusterNode};
use nsquorum_ids::{GroupId, NodeId};
use nsquorum_storage::SpaceState;
use nsquorum_virtual_time::in_virtual_time;

use crate::cluster::{TestCluster, node, until, within};
use crate::disk::MemoryDisk;
use crate::ledger::Ledger;
use crate::writer::{Written, create_channel, finish_up_to};

/// A topic with a channel, and the nodes that follow its leader.
async fn begin(checkpoint_bytes: u64) -> (TestCluster<MemoryDisk>, GroupId, Ledger, Vec<NodeId>) {
    let cluster = TestCluster::<MemoryDisk>::start_with(3, checkpoint_bytes).await;
    let mut ledger = Ledger::default();
    let group = cluster.create(node(1), "orders").await.group;
    let leader = cluster.leader(group).await;
    let created = cluster.submit(leader, group, None, vec![create_channel("work")]);
    assert!(matches!(within(created).await, Ok(Written::Ok(_))));
    cluster.write(group, "first", &mut ledger).await;
    for id in cluster.ids() {
        until("every replica has it", || {
            (cluster.progress(id, group).0 == cluster.progress(leader, group).0).then_some(())
        })
        .await;
    }
    let followers = cluster.ids().into_iter().filter(|id| *id != leader);
    (cluster, group, ledger, followers.collect())
}

#[test]
fn a_full_node_hands_its_leaderships_to_one_that_has_space() {
    in_virtual_time(async {
        let (mut cluster, group, mut ledger, followers) = begin(1 << 20).await;
        let full = cluster.leader(group).await;
        cluster.set_space(full, SpaceState::RefusePublishes);
        until("another node leads", || cluster.leader_among(group, &followers)).await;
        // The leader of the metadata may be the same node, and is no exception.
        until("nor does it lead the metadata", || {
            let leader = cluster.location(followers[0], GroupId::METADATA);
            leader.filter(|leader| leader.node != full)
        })
        .await;
        cluster.write(group, "elsewhere", &mut ledger).await;
        // With nobody better there is nothing to gain.
        for id in cluster.ids() {
            cluster.set_space(id, SpaceState::RefusePublishes);
        }
        until("the leader knows", || {
            let leader = cluster.leader_among(group, &followers)?;
            (cluster.cluster(leader).space(group) != SpaceState::Ok).then_some(())
        })
        .await;
        cluster.write(group, "still", &mut ledger).await;
        ledger.settle(&mut cluster, group).await;
    });
}

/// The third node is down, so the damaged replica is the only one that could take over.
#[test]
fn a_full_node_hands_nothing_to_a_damaged_replica() {
    in_virtual_time(async {
        let mut cluster = TestCluster::<MemoryDisk>::start(3).await;
        cluster.describe_all().await;
        cluster.announce_addresses().await;
        let mut ledger = Ledger::default();
        let group = cluster.create(node(1), "orders").await.group;
        let intact_group = cluster.create(node(1), "invoices").await.group;
        cluster.write(group, "first", &mut ledger).await;
        let full = cluster.leader(group).await;
        let followers: Vec<NodeId> = cluster.ids().into_iter().filter(|id| *id != full).collect();
        let (damaged, dead) = (followers[0], followers[1]);
        cluster.kill(dead);
        cluster.write(group, &"x".repeat(2 << 20), &mut ledger).await;
        // Damage in an entry that is not applied yet would stop the replica.
        until("it has a checkpoint", || cluster.checkpoint(damaged, group)).await;
        cluster.damage(damaged, group);
        cluster.cluster(damaged).scrub(Duration::from_millis(100));
        until("the damage is noted", || {
            (!cluster.cluster(full).metadata().borrow().is_settled()).then_some(())
        })
        .await;
        // The dead one looks like a better leader until its last answer is older than a lease, 0.9 s.
        // Nothing shows that.
        tokio::time::sleep(Duration::from_secs(2)).await;

        cluster.set_space(full, SpaceState::RefusePublishes);
        for given in [intact_group, GroupId::METADATA] {
            until("the other groups are handed over", || {
                cluster.location(full, given).filter(|leader| leader.node == damaged)
            })
            .await;
        }
        cluster.write(group, "third", &mut ledger).await;
        assert_eq!(cluster.leader(group).await, full);
        assert_eq!(cluster.topic(full, group).unwrap().seen.lock().deposed, 0);
    });
}

/// The elections do not look at a leadership that rests until something happens.
#[test]
fn a_full_node_hands_over_topics_that_nobody_uses() {
    in_virtual_time(async {
        let (cluster, group, _, _) = begin(1 << 20).await;
        // Nothing shows from outside that a leadership rests. It does 3 s after the last proposal.
        tokio::time::sleep(Duration::from_secs(5)).await;
        let full = cluster.leader(group).await;
        cluster.set_space(full, SpaceState::RefusePublishes);
        let others: Vec<NodeId> = cluster.ids().into_iter().filter(|id| *id != full).collect();
        until("another node leads", || cluster.leader_among(group, &others)).await;
    });
}

async fn until_space(leader: &ClusterNode, group: GroupId, space: SpaceState) {
    until("the leader knows what a quorum has left", || {
        (leader.space(group) == space).then_some(())
    })
    .await;
}

#[test]
fn a_leader_knows_when_too_few_disks_have_space() {
    in_virtual_time(async {
        let (cluster, group, _, followers) = begin(1 << 20).await;
        let leader = cluster.cluster(cluster.leader(group).await);
        assert_eq!(leader.space(group), SpaceState::Ok, "all three have some");
        for full in [0, 1] {
            cluster.set_space(followers[full], SpaceState::RefuseAll);
            cluster.set_space(followers[1 - full], SpaceState::RefusePublishes);
            until_space(&leader, group, SpaceState::RefusePublishes).await;
            cluster.set_space(followers[1 - full], SpaceState::Ok);
            until_space(&leader, group, SpaceState::Ok).await;
        }
        for follower in followers {
            cluster.set_space(follower, SpaceState::RefuseAll);
        }
        until_space(&leader, group, SpaceState::RefuseAll).await;
    });
}

#[test]
fn a_full_replica_takes_no_messages_and_copies_them_later() {
    in_virtual_time(async {
        let (mut cluster, group, mut ledger, followers) = begin(1 << 20).await;
        let full = followers[0];
        let before = cluster.progress(full, group).0;
        cluster.set_space(full, SpaceState::RefuseAll);
        for message in 0..20 {
            cluster
                .write(group, &format!("without it {message}"), &mut ledger)
                .await;
        }
        assert_eq!(cluster.progress(full, group).0, before);
        cluster.set_space(full, SpaceState::Ok);
        ledger.settle(&mut cluster, group).await;
    });
}

/// What it has may be finished by entries that come behind messages which it cannot take.
#[test]
fn a_full_replica_lets_go_of_what_is_consumed() {
    in_virtual_time(async {
        let (mut cluster, group, mut ledger, followers) = begin(16 << 10).await;
        let full = followers[0];
        let body = "x".repeat(1000);
        for message in 0..20 {
            cluster.write(group, &format!("{body} {message}"), &mut ledger).await;
        }
        cluster.set_space(full, SpaceState::RefuseAll);
        let had = cluster.progress(full, group).0;
        let mut last = None;
        for message in 20..60 {
            last = Some(cluster.write(group, &format!("{body} {message}"), &mut ledger).await);
        }
        let leader = cluster.leader(group).await;
        let finished = cluster.submit(leader, group, None, vec![finish_up_to(last.expect("written"))]);
        assert!(matches!(within(finished).await, Ok(Written::Ok(_))));
        until("the full node has purged all that it had", || {
            cluster.purged(full, group).filter(|purged| Some(*purged) >= had)
        })
        .await;
        cluster.set_space(full, SpaceState::Ok);
        cluster.write(group, "after", &mut ledger).await;
        ledger.settle(&mut cluster, group).await;
    });
}

/// Each of them may think that the other has space. But nothing can be finished before what is in the leader's log is
/// committed.
#[test]
fn what_is_on_its_way_when_two_disks_fill_up_is_taken() {
    in_virtual_time(async {
        let (mut cluster, group, mut ledger, followers) = begin(1 << 20).await;
        for full in &followers {
            cluster.set_space(*full, SpaceState::RefuseAll);
        }
        let last = cluster.write(group, "on its way", &mut ledger).await;
        let leader = cluster.leader(group).await;
        let finished = cluster.submit(leader, group, None, vec![finish_up_to(last)]);
        assert!(matches!(within(finished).await, Ok(Written::Ok(_))));
        for full in followers {
            cluster.set_space(full, SpaceState::Ok);
        }
        ledger.settle(&mut cluster, group).await;
    });
}

/// A new leader searches for the end of a follower's log by sending it old messages.
#[test]
fn a_full_replica_that_has_missed_no_message_follows_a_new_leader() {
    in_virtual_time(async {
        let (mut cluster, group, _, followers) = begin(1 << 20).await;
        let (leader, behind) = (cluster.leader(group).await, followers[0]);
        for id in &followers {
            cluster.set_space(*id, SpaceState::RefuseAll);
        }
        // A full leader would hand over to a follower that it believes to have space.
        until("the leader knows", || {
            (cluster.cluster(leader).space(group) == SpaceState::RefuseAll).then_some(())
        })
        .await;
        cluster.set_space(leader, SpaceState::RefuseAll);
        cluster.kill(behind);
        let created = cluster.submit(leader, group, None, vec![create_channel("other")]);
        assert!(matches!(within(created).await, Ok(Written::Ok(_))));
        cluster.kill(leader);
        cluster.boot(behind).await;
        cluster.set_space(behind, SpaceState::RefuseAll);
        until("the two have a leader", || cluster.leader_among(group, &followers)).await;
    });
}
