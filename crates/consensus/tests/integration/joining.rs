//! Nodes that come when there is a cluster already.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use nsquorum_consensus::{Cluster as _, Membership, NodeChange, NodeDescription, PlacementChange, Voters};
use nsquorum_environment::{Random as _, SeededRandom};
use nsquorum_ids::{FeatureLevel, GroupId, NodeId};
use nsquorum_virtual_time::in_virtual_time;

use crate::cluster::{TestCluster, name, node, until, within};
use crate::disk::{Disk, MemoryDisk, RocksDisk};
use crate::histories::seeds;
use crate::ledger::Ledger;

/// A node that is let in is so in a few seconds.
const REFUSED_FOR: Duration = Duration::from_secs(6);

impl<D: Disk> TestCluster<D> {
    /// Replicas move only in a cluster that knows the addresses of its nodes.
    pub(crate) async fn announce_addresses(&self) {
        for id in self.ids() {
            let address = format!("node{id}:4170");
            within(self.cluster(id).announce_address(address, FeatureLevel::CURRENT, 3))
                .await
                .unwrap();
        }
    }

    /// Nodes get replicas of topics once they have said how clients reach them.
    pub(crate) async fn describe_all(&self) {
        for id in self.alive() {
            let description = NodeDescription {
                hostname: format!("node{id}"),
                broadcast_address: format!("node{id}"),
                tcp_port: 4150,
                http_port: 4151,
                version: "1.3.0".into(),
                topology_zone: String::new(),
                topology_region: String::new(),
                release: String::new(),
            };
            within(self.cluster(id).announce(description)).await.unwrap();
        }
    }

    /// Has `orders` moved to these nodes. Returns when that is noted: a node may still have to delete what it had of
    /// the topic.
    async fn place(&self, group: GroupId, nodes: &BTreeSet<NodeId>) {
        let asked = self.cluster(self.alive()[0]);
        let wanted = || {
            let metadata = asked.metadata();
            let metadata = metadata.borrow();
            let record = metadata.topic(&name("orders")).unwrap();
            BTreeSet::from_iter(metadata.replicas.wanted_nodes(&record))
        };
        within(async {
            while wanted() != *nodes {
                let change = PlacementChange::Move {
                    from: &wanted() - nodes,
                    to: nodes - &wanted(),
                };
                drop(asked.place_topic(name("orders"), group, change, None).await);
            }
        })
        .await;
    }

    /// Waits until the topic's group has these replicas, as one of them knows.
    pub(crate) async fn until_placed(&self, group: GroupId, nodes: &[NodeId]) {
        let has_them = |id: &NodeId| {
            let membership = self.cluster(*id).membership(group)?;
            let membership = Arc::clone(&membership.borrow());
            let is_uniform = matches!(membership.voters, Voters::Uniform(_));
            (is_uniform && membership.voters().len() == nodes.len() && membership.learners.is_empty()).then_some(())
        };
        until("the replicas are there", || {
            nodes.iter().map(has_them).collect::<Option<Vec<()>>>()
        })
        .await;
    }

    fn metadata_membership(&self, id: NodeId) -> Arc<Membership> {
        let membership = self.cluster(id).membership(GroupId::METADATA).expect("it runs");
        let membership = membership.borrow();
        Arc::clone(&membership)
    }

    /// Waits until these nodes, and no others, vote about the metadata, as all that run know.
    async fn until_voting(&self, voting: &[u64]) {
        let voting: BTreeSet<u64> = voting.iter().copied().collect();
        let knows = |id: NodeId| match &self.metadata_membership(id).voters {
            Voters::Uniform(voters) => voters.iter().map(|replica| replica.get()).eq(voting.iter().copied()),
            Voters::Joint { .. } => false,
        };
        until("they vote", || self.alive().into_iter().all(knows).then_some(())).await;
    }
}

async fn one_becomes_three<D: Disk>() {
    let mut cluster = TestCluster::<D>::start(1).await;
    let mut ledger = Ledger::default();
    let group = cluster.create(node(1), "orders").await.group;
    cluster.write(group, "alone", &mut ledger).await;
    let mut membership = cluster.cluster(node(1)).membership(GroupId::METADATA).unwrap();
    let watching = tokio::spawn(async move {
        let mut sizes = BTreeSet::new();
        while membership.changed().await.is_ok() {
            if let Voters::Uniform(voters) = &membership.borrow_and_update().voters {
                sizes.insert(voters.len());
            }
        }
        sizes
    });

    cluster.join(node(2)).await;
    within(cluster.cluster(node(2)).ready()).await.unwrap();
    until("the topic can be served from there", || cluster.topic(node(2), group)).await;
    cluster.until_voting(&[1]).await;
    cluster.write(group, "with a learner", &mut ledger).await;
    // It may go again: nothing waits for it.
    cluster.kill(node(2));
    within(cluster.cluster(node(1)).create_topic(name("meanwhile")))
        .await
        .unwrap();
    cluster.boot(node(2)).await;

    cluster.join(node(3)).await;
    cluster.until_voting(&[1, 2, 3]).await;
    cluster.write(group, "of three", &mut ledger).await;
    let members: Vec<NodeId> = cluster.cluster(node(3)).metadata().borrow().members().collect();
    assert_eq!(members, cluster.ids());

    // Any two of them go on.
    let later = cluster.create(node(3), "later").await;
    assert_eq!(later.replicas, cluster.ids());
    cluster.kill(node(1));
    assert!(!watching.await.unwrap().contains(&2), "it never rests at two voters");
    let mut other = Ledger::default();
    cluster.write(later.group, "without the first", &mut other).await;
    within(async { while cluster.cluster(node(2)).create_topic(name("last")).await.is_err() {} }).await;
    cluster.boot(node(1)).await;
    cluster.write(group, "after all", &mut ledger).await;
    other.settle(&mut cluster, later.group).await;
}

#[test]
fn one_node_becomes_three_by_one_joint_change() {
    in_virtual_time(async {
        one_becomes_three::<MemoryDisk>().await;
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn one_node_becomes_three_by_one_joint_change_on_rocksdb() {
    one_becomes_three::<RocksDisk>().await;
}

#[test]
fn five_of_seven_nodes_vote_and_all_know_the_metadata() {
    in_virtual_time(async {
        let mut cluster = TestCluster::<MemoryDisk>::start(3).await;
        for id in 4..=7 {
            cluster.join(node(id)).await;
        }
        let voting = |cluster: &TestCluster<MemoryDisk>| cluster.metadata_membership(node(1)).voters().len();
        until("five vote", || (voting(&cluster) == 5).then_some(())).await;
        let topic = cluster.create(node(7), "orders").await;
        for id in cluster.ids() {
            let known = cluster.cluster(id).metadata().borrow().topic(&name("orders"));
            assert_eq!(known.as_ref(), Some(&topic), "at node {id}");
        }
        let status = within(cluster.cluster(node(7)).status()).await;
        let shown: Vec<NodeId> = status.nodes.iter().map(|node| node.node).collect();
        assert_eq!(shown, cluster.ids());
    });
}

/// Whoever is killed, and whenever, the nodes that have joined vote in the end. `NSQUORUM_SEED` and
/// `NSQUORUM_HISTORIES` are those of [`crate::histories`].
#[test]
fn a_kill_at_any_moment_does_not_keep_nodes_from_joining() {
    in_virtual_time(async {
        for seed in seeds("") {
            println!("NSQUORUM_SEED={seed}");
            let random = SeededRandom::new(seed);
            let mut cluster = TestCluster::<MemoryDisk>::start(1).await;
            cluster.join(node(2)).await;
            cluster.join(node(3)).await;
            for _ in 0..4 {
                tokio::time::sleep(Duration::from_millis(random.below(700))).await;
                let victim = node(1 + random.below(3));
                cluster.kill(victim);
                tokio::time::sleep(Duration::from_millis(random.below(300))).await;
                cluster.boot(victim).await;
            }
            cluster.until_voting(&[1, 2, 3]).await;
            let mut ledger = Ledger::default();
            let group = cluster.create(node(2), "orders").await.group;
            cluster.write(group, "of all", &mut ledger).await;
            ledger.settle(&mut cluster, group).await;
        }
    });
}

#[test]
fn a_topic_of_one_node_survives_it_once_others_have_joined() {
    in_virtual_time(async {
        let mut cluster = TestCluster::<MemoryDisk>::start(1).await;
        let mut ledger = Ledger::default();
        let group = cluster.create(node(1), "orders").await.group;
        for message in 0..20 {
            cluster.write(group, &format!("alone {message}"), &mut ledger).await;
        }
        cluster.join(node(2)).await;
        cluster.join(node(3)).await;
        cluster.describe_all().await;
        let all = cluster.ids();
        cluster.until_placed(group, &all).await;
        cluster.write(group, "of three", &mut ledger).await;
        cluster.kill(node(1));
        cluster.write(group, "without the first", &mut ledger).await;
        cluster.boot(node(1)).await;
        until("the group runs again", || cluster.cluster(node(1)).membership(group)).await;
        cluster.write(group, "of all", &mut ledger).await;
        ledger.settle(&mut cluster, group).await;
    });
}

/// Replicas move one after the other between five nodes, back as well, while somebody writes and nodes are killed.
async fn move_about(seed: u64) {
    let random = SeededRandom::new(seed);
    let mut cluster = TestCluster::<MemoryDisk>::start(3).await;
    let mut ledger = Ledger::default();
    let group = cluster.create(node(1), "orders").await.group;
    cluster.join(node(4)).await;
    cluster.join(node(5)).await;
    let mut written = 0;
    for round in 0..4 {
        let first = random.below(5);
        let nodes: BTreeSet<NodeId> = (0..3)
            .map(|next| node((first + next * (1 + round % 2)) % 5 + 1))
            .collect();
        println!("move to {nodes:?}");
        cluster.place(group, &nodes).await;
        for _ in 0..random.below(5) {
            written += 1;
            cluster.write(group, &format!("{round} {written}"), &mut ledger).await;
        }
        let victim = node(1 + random.below(5));
        cluster.kill(victim);
        tokio::time::sleep(Duration::from_millis(random.below(500))).await;
        cluster.boot(victim).await;
        let placed: Vec<NodeId> = nodes.iter().copied().collect();
        cluster.until_placed(group, &placed).await;
        written += 1;
        cluster.write(group, &format!("{round} {written}"), &mut ledger).await;
        let left: Vec<NodeId> = cluster.ids().into_iter().filter(|id| !nodes.contains(id)).collect();
        until("who has left has no data of it", || {
            let has_none = |id: &NodeId| cluster.progress_of(*id, group).is_none();
            left.iter().all(has_none).then_some(())
        })
        .await;
    }
}

#[test]
fn replicas_move_between_nodes_and_leave_nothing_behind() {
    in_virtual_time(async {
        for seed in seeds("") {
            println!("NSQUORUM_SEED={seed}");
            move_about(seed).await;
        }
    });
}

#[test]
fn a_node_is_drained_and_removed_and_another_one_takes_its_place() {
    in_virtual_time(async {
        let mut cluster = TestCluster::<MemoryDisk>::start(3).await;
        let mut ledger = Ledger::default();
        let group = cluster.create(node(1), "orders").await.group;
        cluster.join(node(4)).await;
        cluster.describe_all().await;
        let asked = cluster.cluster(node(2));
        within(asked.change_node(NodeChange::Drain(node(1)), None))
            .await
            .unwrap();
        cluster.until_voting(&[2, 3, 4]).await;
        cluster.until_placed(group, &[node(2), node(3), node(4)]).await;
        until("it has no replicas", || {
            (asked.metadata().borrow().topic_count_on(node(1)) == 0).then_some(())
        })
        .await;
        until("the topic can still be served from there", || {
            cluster.topic(node(1), group)
        })
        .await;
        within(asked.change_node(NodeChange::Remove(node(1)), None))
            .await
            .unwrap();
        until("nothing keeps it", || {
            asked.metadata().borrow().nodes.is_removed(node(1)).then_some(())
        })
        .await;
        cluster.remove(node(1));
        cluster.write(group, "without it", &mut ledger).await;
        let asked = cluster.cluster(node(2));
        let members: Vec<NodeId> = asked.metadata().borrow().members().collect();
        assert_eq!(members, cluster.ids());
        cluster.join(node(5)).await;
        cluster.kill(node(2));
        cluster.write(group, "of two", &mut ledger).await;
        within(cluster.cluster(node(3)).change_node(NodeChange::Remove(node(2)), None))
            .await
            .unwrap();
        cluster.remove(node(2));
        cluster.describe_all().await;
        cluster.until_voting(&[3, 4, 5]).await;
        cluster.until_placed(group, &cluster.ids()).await;
        let asked = cluster.cluster(node(3));
        until("the dead one has left", || {
            asked.metadata().borrow().nodes.is_removed(node(2)).then_some(())
        })
        .await;
        cluster.write(group, "of three again", &mut ledger).await;
        ledger.settle(&mut cluster, group).await;
    });
}

/// Nobody has to say that it will not come back.
#[test]
fn a_node_that_stays_away_is_removed_when_another_can_take_its_place() {
    in_virtual_time(async {
        let mut cluster = TestCluster::<MemoryDisk>::start(3).await;
        cluster.replace_after = Duration::from_secs(1);
        for id in [1, 2].map(node) {
            cluster.kill(id);
            cluster.boot(id).await;
        }
        let mut ledger = Ledger::default();
        let group = cluster.create(node(1), "orders").await.group;
        cluster.write(group, "of three", &mut ledger).await;
        cluster.describe_all().await;
        cluster.remove(node(3));
        cluster.join(node(4)).await;
        cluster.describe_all().await;
        let left = [1, 2, 4].map(node);
        cluster.until_placed(group, &left).await;
        let members = || {
            let metadata = cluster.cluster(node(4)).metadata();
            let members: Vec<NodeId> = metadata.borrow().members().collect();
            (members == left).then_some(())
        };
        until("it does not belong to the cluster any more", members).await;
        cluster.write(group, "after it", &mut ledger).await;
        ledger.settle(&mut cluster, group).await;
    });
}

/// Whoever takes over a directory gives up what is in it.
#[test]
fn a_node_whose_data_a_topic_needs_cannot_join_as_a_new_one() {
    in_virtual_time(async {
        let mut cluster = TestCluster::<MemoryDisk>::start(3).await;
        let mut ledger = Ledger::default();
        let group = cluster.create(node(1), "orders").await.group;
        cluster.announce_addresses().await;
        let [needed, others] = [[2, 3], [1, 2]].map(|nodes| nodes.map(node));
        let two = PlacementChange::Count(2);
        within(cluster.cluster(node(1)).place_topic(name("orders"), group, two, None))
            .await
            .unwrap();
        cluster.place(group, &needed.into()).await;
        cluster.until_placed(group, &needed).await;
        cluster.write(group, "on two nodes", &mut ledger).await;
        cluster.kill(node(3));
        let refused = tokio::time::timeout(REFUSED_FOR, cluster.ask_to_join(node(4), Some(node(3)))).await;
        assert!(refused.is_err(), "its replica is half of the topic");
        cluster.boot(node(3)).await;
        cluster.place(group, &others.into()).await;
        let has_left = || cluster.progress_of(node(3), group).is_none().then_some(());
        until("node 3 has no replica any more", has_left).await;
        cluster.kill(node(3));
        within(cluster.ask_to_join(node(5), Some(node(3)))).await;
    });
}

#[test]
fn the_status_names_a_dead_node_that_has_the_only_copy_and_is_to_give_it_away() {
    in_virtual_time(async {
        let mut cluster = TestCluster::<MemoryDisk>::start(3).await;
        cluster.describe_all().await;
        cluster.announce_addresses().await;
        let group = cluster.create(node(1), "orders").await.group;
        let one = PlacementChange::Count(1);
        within(cluster.cluster(node(1)).place_topic(name("orders"), group, one, None))
            .await
            .unwrap();
        let holder = until("one node has it", || {
            let metadata = cluster.cluster(node(1)).metadata();
            let metadata = metadata.borrow();
            let nodes = metadata.replicas.wanted_nodes(&metadata.topic(&name("orders"))?);
            (nodes.len() == 1 && metadata.is_settled()).then(|| nodes[0])
        })
        .await;
        cluster.kill(holder);
        let other = cluster.alive()[0];
        cluster.place(group, &BTreeSet::from([other])).await;
        let status = cluster.cluster(other).status().await;
        assert!(status.topics[0].1.replicas.iter().any(|replica| replica.node == holder));
    });
}

#[test]
fn no_topic_is_created_on_a_living_and_a_dead_node_while_the_third_drains() {
    in_virtual_time(async {
        let mut cluster = TestCluster::<MemoryDisk>::start(3).await;
        cluster.kill(node(3));
        let asked = cluster.cluster(node(2));
        until("the node is missed", || {
            (asked.silent_for(node(3)) > Duration::from_secs(1)).then_some(())
        })
        .await;
        let change = async |change| while asked.change_node(change, None).await.is_err() {};
        within(change(NodeChange::Drain(node(1)))).await;
        assert!(within(asked.create_topic(name("orders"))).await.is_err());
        within(change(NodeChange::Undrain(node(1)))).await;
        let group = cluster.create(node(2), "orders").await.group;
        cluster.write(group, "served", &mut Ledger::default()).await;
    });
}
