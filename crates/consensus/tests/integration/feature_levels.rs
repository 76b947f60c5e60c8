//! The feature level rises with the last member's announcement, and below the previous release's no topic runs.

use std::pin::pin;
use std::time::Duration;

use nsquorum_consensus::{Cluster as _, ConsensusError, Verdict};
use nsquorum_ids::FeatureLevel;
use nsquorum_virtual_time::in_virtual_time;

use crate::cluster::{TestCluster, name, node, until, within};
use crate::disk::MemoryDisk;
use crate::ledger::Ledger;

type Nodes = TestCluster<MemoryDisk>;

/// Far longer than a topic takes to begin, a node to join, and `replace_after` in these tests.
const WATCHED_FOR: Duration = Duration::from_secs(30);

async fn announced(ids: &[u64], level: FeatureLevel) -> Nodes {
    let cluster = Nodes::start_unannounced(3, 1 << 20).await;
    for id in ids {
        within(cluster.cluster(node(*id)).announce_level(level)).await.unwrap();
    }
    cluster
}

#[test]
fn no_topic_runs_until_the_last_member_has_announced_the_previous_level() {
    in_virtual_time(async {
        let mut cluster = announced(&[1, 2], FeatureLevel::CURRENT).await;
        let too_low = FeatureLevel::new(FeatureLevel::PREVIOUS.get() - 1);
        let last = cluster.cluster(node(3));
        within(last.announce_level(too_low)).await.unwrap();
        within(last.create_topic(name("orders"))).await.unwrap();
        let group = last.metadata().borrow().topic(&name("orders")).unwrap().group;
        let waited = tokio::time::timeout(WATCHED_FOR, last.wait_for_serving_level()).await;
        assert!(waited.is_err());
        assert!(cluster.ids().into_iter().all(|id| cluster.topic(id, group).is_none()));
        assert_eq!(last.verdict(node(1)), Verdict::Leaving, "others must not count on it");

        within(last.announce_level(FeatureLevel::PREVIOUS)).await.unwrap();
        let mut ledger = Ledger::default();
        cluster.write(group, "first", &mut ledger).await;
        until("it is fit", || (last.verdict(node(1)) == Verdict::Fit).then_some(())).await;
        ledger.settle(&mut cluster, group).await;
    });
}

/// Its removal would raise the level, although it may still run a release that does not know that level.
#[test]
fn a_missing_member_is_not_replaced_while_the_others_wait_for_it() {
    in_virtual_time(async {
        let mut cluster = Nodes::start_unannounced(4, 1 << 20).await;
        cluster.replace_after = Duration::from_secs(1);
        for id in [1, 2, 3].map(node) {
            cluster.kill(id);
            cluster.boot(id).await;
            within(cluster.cluster(id).announce_level(FeatureLevel::CURRENT))
                .await
                .unwrap();
            let address = format!("node{id}:4170");
            within(cluster.cluster(id).announce_address(address, FeatureLevel::CURRENT, 3))
                .await
                .unwrap();
        }
        cluster.describe_all().await;
        cluster.kill(node(4));
        tokio::time::sleep(WATCHED_FOR).await;
        let metadata = cluster.cluster(node(1)).metadata().borrow().clone();
        assert!(!metadata.nodes.is_leaving(node(4)) && !metadata.nodes.is_removed(node(4)));
        assert!(!metadata.may_serve());
    });
}

#[test]
fn no_node_joins_a_cluster_that_waits() {
    in_virtual_time(async {
        let cluster = announced(&[1, 2], FeatureLevel::CURRENT).await;
        let mut asking = pin!(cluster.ask_to_join(node(4), None));
        assert!(tokio::time::timeout(WATCHED_FOR, asking.as_mut()).await.is_err());
        within(cluster.cluster(node(3)).announce_level(FeatureLevel::CURRENT))
            .await
            .unwrap();
        within(asking).await;
    });
}

#[test]
fn a_node_that_waits_can_stop() {
    in_virtual_time(async {
        let mut cluster = announced(&[1], FeatureLevel::CURRENT).await;
        let waiting = cluster.cluster(node(1));
        cluster.stop(node(1)).await;
        let waited = within(waiting.wait_for_serving_level()).await;
        assert!(matches!(waited, Err(ConsensusError::Stopped)), "{waited:?}");
    });
}

/// An upgrade, node by node, and an attempt to take it back when it is too late.
#[test]
fn leaders_write_at_a_new_feature_level_when_the_last_node_knows_it() {
    in_virtual_time(async {
        let old = FeatureLevel::PREVIOUS;
        let new = FeatureLevel::CURRENT;
        let mut cluster = announced(&[1, 2, 3], old).await;
        for id in cluster.ids() {
            within(cluster.cluster(id).ready()).await.unwrap();
            let level = cluster.cluster(id).metadata().borrow().feature_level();
            assert_eq!(level, old, "before node {id} is upgraded");
            cluster.kill(id);
            cluster.boot(id).await;
            within(cluster.cluster(id).ready()).await.unwrap();
            within(cluster.cluster(id).announce_level(new)).await.unwrap();
        }
        for id in cluster.ids() {
            until("every node knows the new level", || {
                (cluster.cluster(id).metadata().borrow().feature_level() == new).then_some(())
            })
            .await;
        }
        let status = within(cluster.cluster(node(1)).status()).await;
        assert_eq!(status.feature_level, new);
        assert!(status.nodes.iter().all(|node| node.feature_level == Some(new)));
        let refused = within(cluster.cluster(node(2)).announce_level(old)).await;
        assert!(matches!(refused, Err(ConsensusError::OldRelease { .. })), "{refused:?}");
    });
}

/// One node goes back to its old release while the last one is upgraded, and does not know of that.
#[test]
fn an_old_release_that_is_announced_too_late_is_refused() {
    in_virtual_time(async {
        let old = FeatureLevel::PREVIOUS;
        let new = FeatureLevel::CURRENT;
        let cluster = announced(&[1, 2], new).await;
        cluster.mesh.isolate(node(2));
        let late = cluster.cluster(node(2));
        let mut announcing = pin!(late.announce_level(old));
        let announced = tokio::time::timeout(Duration::ZERO, announcing.as_mut()).await;
        assert!(announced.is_err(), "it takes a majority");
        within(cluster.cluster(node(3)).announce_level(new)).await.unwrap();
        cluster.mesh.heal_all();
        let refused = within(announcing).await;
        assert!(matches!(refused, Err(ConsensusError::OldRelease { .. })), "{refused:?}");
    });
}
