//! The tasks of the topics whose log this node holds: how they begin, and how they end.

use std::sync::Arc;
use std::time::Duration;

use nsquorum_consensus::{TopicGroup, TopicHost};
use nsquorum_ids::GroupId;
use nsquorum_protocol::TopicName;
use tokio::sync::{Semaphore, oneshot};

use super::Broker;
use crate::topic_shared::topic_context::LeaderLimits;
use crate::topic_shared::topic_input::TopicInput;
use crate::topic_task::TopicTask;

/// Reads that one topic may have at the disk or in its queue. Otherwise a topic with a thousand channels would take the
/// disk from all others.
const TOPIC_DISK_READS_MAX: usize = 4;

/// How long a node that stops waits until its clients' FINs are in the logs. Without a majority they never will be.
const FLUSH_MAX: Duration = Duration::from_secs(1);

impl TopicHost for Broker {
    fn topic_started(&self, topic: TopicGroup) {
        let (name, group) = (topic.name.clone(), topic.group);
        let Some(topic) = self.inner.routes.hand_to_task(topic) else {
            return;
        };
        let now = self.environment().clock.now();
        self.inner.new_groups.write().note_start(group, now);
        let inbox = self.inner.routes.claim(&name, group);
        if let (Some(peers), Some(task)) = (self.inner.peers.get(), self.inner.routes.task(&name)) {
            peers.add(group, task);
        }
        let inner = Arc::clone(&self.inner);
        let spawn = Arc::clone(&self.inner.config.environment.spawn);
        spawn.spawn(Box::pin(async move {
            let cluster = loop {
                match inner.cluster.get() {
                    Some(cluster) => break Arc::clone(cluster),
                    // The cluster starts topics while it is being made; it is there in a moment.
                    None => tokio::time::sleep(Duration::from_millis(1)).await,
                }
            };
            let task = TopicTask {
                audit_topic: Arc::clone(&inner.audit_topic),
                last_lockout: inner.last_lockout.clone(),
                name,
                group,
                limits: LeaderLimits {
                    ephemeral_depth_max: inner.config.ephemeral_depth_max,
                    node_set_aside_max: inner.config.set_aside_max,
                    retain_bytes_min: inner.config.retain_bytes_min,
                    erase_within: inner.config.erase_within,
                    ..LeaderLimits::default()
                },
                latency: inner.config.latency.clone(),
                new_channels: Arc::clone(&inner.new_channels),
                runs: Arc::clone(&inner.runs),
                disk_reads: Arc::clone(&inner.disk_reads),
                key_lookups: Arc::clone(&inner.key_lookups),
                own_disk_reads: Arc::new(Semaphore::new(TOPIC_DISK_READS_MAX)),
                read_cache: inner.read_cache.clone(),
                in_flight_budget: inner.in_flight_budget.clone(),
                blocked_budget: inner.blocked_budget.clone(),
                calls_budget: inner.calls_budget.clone(),
                environment: inner.config.environment.clone(),
                cluster,
                windows: inner.windows.clone(),
                figures: inner.figures.clone(),
                idle_stats: inner.idle_stats.clone(),
                space: Arc::clone(&inner.config.space),
                peers: inner.peers.get().cloned(),
                known_channels: inner.config.known_channels.clone(),
            };
            drop(inner);
            task.run(topic, inbox).await;
        }));
    }

    fn topic_stopped(&self, name: &TopicName, group: GroupId) {
        if let Some(peers) = self.inner.peers.get() {
            peers.remove(group);
        }
        self.inner.routes.forget(name, group);
    }
}

impl Broker {
    /// Puts the FINs of this node's clients into the logs. FINs have no answer, so a node that stops would forget those
    /// that still wait here. Call it when all clients are gone and before the groups stop; it takes a second at most.
    pub async fn flush(&self) {
        if let Some(cuts) = self.cluster().cuts() {
            cuts.hold().break_off();
        }
        let tasks = self.inner.routes.running();
        let mut waiting = Vec::with_capacity(tasks.len());
        for task in tasks {
            let (flushed, is_flushed) = oneshot::channel();
            if task.send(TopicInput::Flush { flushed }).is_ok() {
                waiting.push(is_flushed);
            }
        }
        let all = async {
            for is_flushed in waiting {
                // A topic that cannot be served here drops it: there is nothing to wait for.
                drop(is_flushed.await);
            }
        };
        if tokio::time::timeout(FLUSH_MAX, all).await.is_err() {
            tracing::warn!("not everything that consumers finished could be stored in time; some messages come again");
        }
    }
}
