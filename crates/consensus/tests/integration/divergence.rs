//! Replicas whose states are wrong although all their checksums are right.

use std::time::Duration;

use bytes::Bytes;
use nsquorum_consensus::Cluster as _;
use nsquorum_ids::{GroupId, NodeId};
use nsquorum_storage::{CheckpointSlot, GroupLog as _, NodeStore as _};
use nsquorum_topic::TopicState;
use nsquorum_virtual_time::in_virtual_time;

use crate::cluster::{TestCluster, node, until, within};
use crate::disk::MemoryDisk;
use crate::ledger::Ledger;

const SCRUB_INTERVAL: Duration = Duration::from_millis(100);
/// Makes every replica take a checkpoint.
const LONG_BODY_BYTES: usize = 1_234_567;

/// Three nodes that can replace replicas, with a topic that has a checkpoint. None of them runs.
async fn stopped_cluster(ledger: &mut Ledger) -> (TestCluster<MemoryDisk>, GroupId) {
    let mut cluster = TestCluster::<MemoryDisk>::start(3).await;
    cluster.describe_all().await;
    cluster.announce_addresses().await;
    let group = cluster.create(node(1), "orders").await.group;
    cluster.write(group, &"x".repeat(LONG_BODY_BYTES), ledger).await;
    for id in cluster.ids() {
        until("it has a checkpoint", || cluster.checkpoint(id, group)).await;
    }
    cluster.write(group, "after the checkpoint", ledger).await;
    cluster.freeze(group).await;
    cluster.mesh.heal_all();
    (cluster, group)
}

/// Changes the state in a stopped node's newest checkpoint, as bad memory would have before it was written.
async fn falsify(cluster: &mut TestCluster<MemoryDisk>, id: NodeId, group: GroupId, change: fn(&[u8]) -> Bytes) {
    let log = cluster.store(id).open_group(group).unwrap();
    let mut checkpoint = log.checkpoint(CheckpointSlot::Newest).unwrap().unwrap();
    checkpoint.state = change(&checkpoint.state);
    let (sender, written) = tokio::sync::oneshot::channel();
    log.put_checkpoint(
        &[CheckpointSlot::Newest],
        checkpoint,
        Box::new(|result| drop(sender.send(result))),
    );
    written.await.unwrap().unwrap();
}

/// A state that can be read and used, with a wrong count of bytes.
fn miscounted(state: &[u8]) -> Bytes {
    let count = TopicState::decode(state).unwrap().message_bytes().to_le_bytes();
    let mut state = state.to_vec();
    let at = state.windows(count.len()).position(|bytes| bytes == count).unwrap();
    state[at] ^= 1;
    TopicState::decode(&state).unwrap();
    state.into()
}

async fn is_replaced_while_the_topic_is_written(change: fn(&[u8]) -> Bytes) {
    let mut ledger = Ledger::default();
    let (mut cluster, group) = stopped_cluster(&mut ledger).await;
    falsify(&mut cluster, node(1), group, change).await;
    for id in cluster.ids() {
        cluster.boot(id).await;
        cluster.cluster(id).scrub(SCRUB_INTERVAL);
    }
    let membership = until("the group runs", || cluster.cluster(node(2)).membership(group)).await;
    let voters = || -> Vec<u64> { membership.borrow().voters().iter().map(|voter| voter.get()).collect() };
    within(async {
        while voters().contains(&1) || voters().len() < 3 {
            cluster
                .write(group, &format!("meanwhile {}", ledger.count()), &mut ledger)
                .await;
        }
    })
    .await;
    cluster.until_placed(group, &cluster.ids()).await;
    assert_eq!(voters()[..2], [2, 3], "the intact ones stay");
    let status = cluster.cluster(node(1)).status().await;
    assert!(
        status.topics[0]
            .1
            .replicas
            .iter()
            .all(|replica| replica.fault.is_none())
    );
    ledger.settle(&mut cluster, group).await;
}

#[test]
fn a_replica_whose_state_differs_from_the_majority_is_replaced() {
    in_virtual_time(async {
        is_replaced_while_the_topic_is_written(miscounted).await;
    });
}

#[test]
fn a_replica_that_has_stopped_where_the_others_go_on_is_replaced() {
    in_virtual_time(async {
        is_replaced_while_the_topic_is_written(|_| Bytes::from_static(b"no state")).await;
    });
}
