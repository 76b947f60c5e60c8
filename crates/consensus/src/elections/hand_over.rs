//! Giving every leadership to another node before this one stops.

use std::sync::Arc;
use std::time::Duration;

use nsquorum_ids::NodeId;

use crate::health::HealthBoard;
use crate::liveness::QuorumClock;
use crate::registry::{GroupHandle, GroupRegistry};
use crate::replicas::replica_id::ReplicaId;

/// How long all of them may take together. Other nodes take the rest over when they find that this node is gone.
const TIME_MAX: Duration = Duration::from_secs(2);
/// Before a target that did not take over is replaced by the next.
const ATTEMPT: Duration = Duration::from_millis(400);
const LOOK: Duration = Duration::from_millis(5);
/// Under way at the same time: each is an election, with votes to sync on every replica.
const AT_ONCE: usize = 32;

/// Hands over all leaderships that another live replica can take. Bounded in time, whatever the peers do.
pub(crate) async fn hand_over_all(registry: &GroupRegistry, quorum: &QuorumClock, health: &HealthBoard) {
    let troubled: Vec<NodeId> = health.troubled().into_keys().collect();
    let leading: Vec<_> = registry
        .all()
        .into_iter()
        .filter(|handle| handle.replica.leadership().leading && !handle.liveness.is_withdrawn())
        .collect();
    let done = async {
        for some in leading.chunks(AT_ONCE) {
            hand_over(some, quorum, &troubled).await;
        }
    };
    if tokio::time::timeout(TIME_MAX, done).await.is_err() {
        tracing::warn!("not every leadership could be handed over in time");
    }
}

/// The replicas that can take a leadership of this node over, the most advanced first: it has the least to copy before
/// it may campaign. Those on nodes that are `last` to lead come last.
pub(crate) fn heirs(handle: &GroupHandle, quorum: &QuorumClock, last: &[NodeId]) -> Vec<ReplicaId> {
    let membership = handle.membership();
    let mut heirs = handle.replica.progress().matched;
    heirs.retain(|(replica, _)| {
        let node = handle.nodes.node_of(*replica);
        *replica != handle.me && membership.is_voter(*replica) && quorum.is_live(node)
    });
    heirs.sort_by_key(|(replica, matched)| {
        let is_last = last.contains(&handle.nodes.node_of(*replica));
        (is_last, std::cmp::Reverse(*matched), *replica)
    });
    heirs.into_iter().map(|(replica, _)| replica).collect()
}

async fn hand_over(groups: &[Arc<GroupHandle>], quorum: &QuorumClock, troubled: &[NodeId]) {
    for attempt in 0_usize.. {
        let left: Vec<_> = groups
            .iter()
            .filter(|handle| handle.replica.leadership().leading)
            .collect();
        if left.is_empty() {
            return;
        }
        let mut asked = false;
        for handle in left {
            let heirs = heirs(handle, quorum, troubled);
            if let Some(to) = heirs.get(attempt % heirs.len().max(1)) {
                asked = true;
                handle.replica.hand_over(*to).await;
            }
        }
        if !asked {
            return; // nobody is there to take over
        }
        for _ in 0..ATTEMPT.as_millis() / LOOK.as_millis() {
            tokio::time::sleep(LOOK).await;
            if !groups.iter().any(|handle| handle.replica.leadership().leading) {
                return;
            }
        }
    }
}
