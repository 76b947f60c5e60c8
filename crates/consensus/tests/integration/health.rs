//! What follows from the verdicts of nodes. The simulated cluster has the faults that take longer to show.

use std::collections::BTreeSet;

use nsquorum_consensus::{Cluster as _, NodeChange, NodeDescription, ServedTopics, Sickness, StopTurn, Verdict};
use nsquorum_ids::GroupId;
use nsquorum_links::{Lane, Service};
use nsquorum_virtual_time::in_virtual_time;

use crate::cluster::{TestCluster, node, until, within};
use crate::disk::MemoryDisk;

async fn until_judged(cluster: &TestCluster<MemoryDisk>, at: u64, of: u64, verdict: Verdict) {
    let asked = cluster.cluster(node(at));
    until(verdict.into(), || (asked.verdict(node(of)) == verdict).then_some(())).await;
}

#[test]
fn a_node_that_is_removed_is_leaving_before_it_is_forgotten_and_never_fit_again() {
    in_virtual_time(async {
        let cluster = TestCluster::<MemoryDisk>::start(3).await;
        cluster.announce_addresses().await;
        within(cluster.cluster(node(1)).change_node(NodeChange::Remove(node(3)), None))
            .await
            .unwrap();
        until_judged(&cluster, 1, 3, Verdict::Leaving).await;
        assert!(!cluster.cluster(node(1)).metadata().borrow().nodes.is_removed(node(3)));
        let removed = cluster.cluster(node(3));
        let next = || Some(removed.verdict(node(3))).filter(|verdict| *verdict != Verdict::Leaving);
        assert_eq!(until("its links have ended", next).await, Verdict::NoMajority);
    });
}

#[test]
fn a_node_that_has_stopped_its_groups_is_silent_although_its_links_last() {
    in_virtual_time(async {
        let cluster = TestCluster::<MemoryDisk>::start(3).await;
        within(cluster.cluster(node(3)).stop()).await;
        until_judged(&cluster, 1, 3, Verdict::Silent).await;
    });
}

#[test]
fn a_node_without_a_majority_keeps_its_consumers_only_if_the_others_are_gone() {
    in_virtual_time(async {
        let mut cluster = TestCluster::<MemoryDisk>::start(3).await;
        cluster.create(node(1), "orders").await;
        cluster.kill(node(2));
        cluster.kill(node(3));
        until_judged(&cluster, 1, 1, Verdict::NoMajority).await;
        assert_eq!(cluster.cluster(node(1)).served_topics(), ServedTopics::All);
        cluster.mesh.isolate(node(1));
        assert_eq!(
            cluster.cluster(node(1)).served_topics(),
            ServedTopics::Only(BTreeSet::new())
        );
    });
}

#[test]
fn in_a_partial_partition_only_the_end_that_is_out_may_stop() {
    in_virtual_time(async {
        let cluster = TestCluster::<MemoryDisk>::start(3).await;
        let record = cluster.create(node(1), "orders").await;
        cluster.mesh.cut(node(1), node(2));
        for asked in 1..=3 {
            until_judged(&cluster, asked, 2, Verdict::Out(Sickness::Link)).await;
            assert!(!cluster.cluster(node(asked)).is_listed_for(node(2), &record));
        }
        let ask = |id| cluster.cluster(node(id)).ask_to_stop(node(id), true);
        assert_eq!(within(ask(3)).await, StopTurn::NotYet);
        within(async { while ask(2).await != StopTurn::Granted {} }).await;
    });
}

#[test]
fn the_voters_of_the_metadata_spread_into_a_new_zone() {
    in_virtual_time(async {
        let mut cluster = TestCluster::<MemoryDisk>::start(3).await;
        cluster.announce_addresses().await;
        cluster.join(node(4)).await;
        for (id, zone) in (1..).zip(["x", "x", "y", "z"]) {
            let description = NodeDescription {
                topology_zone: zone.to_owned(),
                ..NodeDescription::default()
            };
            within(cluster.cluster(node(id)).announce(description)).await.unwrap();
        }
        let membership = cluster.cluster(node(3)).membership(GroupId::METADATA).unwrap();
        until("one node of each zone votes", || {
            let voters: Vec<u64> = membership.borrow().voters().iter().map(|voter| voter.get()).collect();
            matches!(voters[..], [1 | 2, 3, 4]).then_some(())
        })
        .await;
    });
}

#[test]
fn a_drain_does_not_make_a_group_depend_on_a_node_that_has_its_turn_to_stop() {
    in_virtual_time(async {
        let cluster = TestCluster::<MemoryDisk>::start(3).await;
        cluster.announce_addresses().await;
        let asked = cluster.cluster(node(1));
        within(async { while asked.ask_to_stop(node(2), true).await != StopTurn::Granted {} }).await;
        for id in 1..=3 {
            until_judged(&cluster, id, 2, Verdict::Leaving).await;
        }
        within(asked.change_node(NodeChange::Drain(node(3)), None))
            .await
            .unwrap();
        let mut membership = asked.membership(GroupId::METADATA).unwrap();
        within(membership.wait_for(|membership| membership.voters().len() == 2))
            .await
            .unwrap();
        assert_eq!(
            cluster.cluster(node(2)).verdict(node(2)),
            Verdict::Fit,
            "its turn has expired"
        );
    });
}

#[test]
fn a_cut_is_made_beside_a_node_that_is_out_and_still_answers_heartbeats() {
    in_virtual_time(async {
        let cluster = TestCluster::<MemoryDisk>::start(3).await;
        // Its echoes to node 1 never arrive.
        let echoes = Lane::new(Service::Node, GroupId::new(1));
        cluster.mesh.hold(node(3), node(1), Some(echoes));
        until_judged(&cluster, 1, 3, Verdict::Out(Sickness::Link)).await;
        let source = cluster.cluster(node(1));
        let sick = cluster.cluster(node(3));
        // A cut fails if a node that takes part in it ends its hold early.
        source.cuts().freeze_with(Box::new(move |_, _| {
            sick.cuts().hold().break_off();
            Box::pin(std::future::ready(true))
        }));
        let sources = [(node(1), 1)].into();
        within(async {
            while source.cuts().make(&sources).await.is_err() {
                tokio::task::yield_now().await;
            }
        })
        .await;
    });
}
