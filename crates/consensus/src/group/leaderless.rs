//! Notices when the cluster has topics and none of them has a leader, as after the loss of all their replicas.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use nsquorum_environment::Monotonic;
use nsquorum_ids::GroupId;
use tokio::sync::watch;

use super::GroupContext;
use crate::liveness::{HeardLeaders, LEADER_LEASE};
use crate::registry::GroupRegistry;

const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Looks in a row. An election takes fewer, and a publish waits about so long.
const LOOKS: u32 = 5;

/// Starts to look, until `stop`. The flag is set while no topic has had a leader for a while.
pub(crate) fn watch_leaderless(context: &GroupContext, mut stop: watch::Receiver<bool>) -> Arc<AtomicBool> {
    let is_leaderless = Arc::<AtomicBool>::default();
    let (flag, watched) = (Arc::clone(&is_leaderless), context.clone());
    context.environment.spawn.spawn(Box::pin(async move {
        let mut looks = 0;
        while tokio::time::timeout(LOOK_EVERY, stop.changed()).await.is_err() {
            let metadata = Arc::clone(&watched.metadata.borrow());
            let now = watched.environment.clock.now();
            let is_served = metadata.topic_count() == 0
                || metadata
                    .topics()
                    .any(|(_, record)| has_leader(&watched.registry, &watched.leaders, record.group, now));
            looks = if is_served { 0 } else { LOOKS.min(looks + 1) };
            flag.store(looks == LOOKS, Ordering::Relaxed);
        }
    }));
    is_leaderless
}

/// Whether this node leads the group, or has just heard from a node that does.
pub(crate) fn has_leader(registry: &GroupRegistry, leaders: &HeardLeaders, group: GroupId, now: Monotonic) -> bool {
    // A leader that has lost its majority yields, but Raft keeps it until another node is elected.
    registry
        .get(group)
        .is_some_and(|handle| handle.replica.leadership().leading && !handle.liveness.is_yielding())
        || leaders
            .of(group)
            .is_some_and(|heard| heard.goes_on && now.since(heard.at) < LEADER_LEASE)
}
