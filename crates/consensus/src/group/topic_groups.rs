//! The groups of topics on this node follow the metadata: they begin, and end, as topics do.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use nsquorum_ids::GroupId;
use nsquorum_protocol::TopicName;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;

use super::serving_level::wait_for_serving_level;
use super::{GroupContext, RunningGroup, TopicGroup, TopicHost, lost_topic, open_topic, topic_elsewhere};
use crate::elections::hand_over::hand_over_all;
use crate::error::ConsensusError;
use crate::metadata::{MetadataCommand, MetadataState, TopicRecord};
use crate::peers::command_submission::Commands;
use crate::replicas::faults::{Condition, ReplicaFault};
use crate::replicas::replica_id::ReplicaId;

/// Groups that are opened at the same time; each reads its checkpoint and tail.
const OPENING_GROUPS_MAX: usize = 16;
/// The same for groups that no client waits for, while a client waits for another group.
const OPENING_ASIDE_MAX: usize = 2;
/// How long topics wait for the metadata at a start. Without metadata the node cannot serve, and thousands of groups
/// that begin at the same moment would delay it. Without a majority the topics begin all the same.
const METADATA_FIRST_MAX: Duration = Duration::from_secs(3);
/// A replica that has had a fault for so long gets another start. Most are replaced sooner.
const FAULT_RETRY_AFTER: Duration = Duration::from_secs(15);

/// A topic, as this node serves it.
struct Topic {
    name: TopicName,
    stage: Stage,
}

enum Stage {
    /// This node has no replica of it. Its clients here are served by the topic's leader.
    Elsewhere,
    Waiting,
    Opening,
    Runs(RunningGroup),
    /// It could not be opened.
    Lost,
}

type Opened = (GroupId, Result<(RunningGroup, TopicGroup), ConsensusError>);

/// Resolves when the node is to stop, also if it was asked before.
async fn signalled(stop: &mut watch::Receiver<bool>) {
    drop(stop.wait_for(|stop| *stop).await);
}

/// The loop that makes the running groups follow the metadata.
pub(crate) struct TopicGroups {
    context: GroupContext,
    host: Arc<dyn TopicHost>,
    metadata: watch::Receiver<Arc<MetadataState>>,
    metadata_group: Arc<RunningGroup>,
    commands: Commands,
    elections_stop: watch::Sender<bool>,
    topics: BTreeMap<GroupId, Topic>,
    /// Topics with lower groups were looked at: there may be thousands.
    followed: GroupId,
    /// Those of them that wait to be opened.
    waiting: BTreeMap<GroupId, TopicRecord>,
    opening: JoinSet<Opened>,
    /// Deleted groups whose data is being deleted.
    burying: BTreeSet<GroupId>,
    /// The state of placements that was followed last; `None`: look again.
    placed: Option<u64>,
    /// Replicas that have left their groups and whose data is being deleted.
    leaving: BTreeSet<(GroupId, ReplicaId)>,
    /// Replicas that had a fault at the last look.
    faulty: BTreeSet<GroupId>,
}

impl TopicGroups {
    pub(crate) fn new(
        context: GroupContext,
        host: Arc<dyn TopicHost>,
        metadata: watch::Receiver<Arc<MetadataState>>,
        metadata_group: Arc<RunningGroup>,
        commands: Commands,
        elections_stop: watch::Sender<bool>,
    ) -> Self {
        Self {
            context,
            host,
            metadata,
            metadata_group,
            commands,
            elections_stop,
            topics: BTreeMap::new(),
            followed: GroupId::new(0),
            waiting: BTreeMap::new(),
            opening: JoinSet::new(),
            burying: BTreeSet::new(),
            placed: None,
            leaving: BTreeSet::new(),
            faulty: BTreeSet::new(),
        }
    }

    pub(crate) async fn run(mut self, stop: watch::Receiver<bool>, stopped: watch::Sender<bool>) {
        if wait_for_serving_level(self.metadata.clone(), stop.clone()).await {
            self.follow_until(stop).await;
        }
        self.stop_all().await;
        stopped.send_replace(true);
    }

    async fn follow_until(&mut self, mut stop: watch::Receiver<bool>) {
        let metadata = self.commands.clone().until_applied(MetadataCommand::Barrier);
        tokio::select! {
            () = signalled(&mut stop) => {}
            _ = tokio::time::timeout(METADATA_FIRST_MAX, metadata) => {}
        }
        self.metadata.mark_changed();
        let mut retry = tokio::time::interval(FAULT_RETRY_AFTER);
        retry.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                () = signalled(&mut stop) => break,
                changed = self.metadata.changed() => {
                    if changed.is_err() {
                        break;
                    }
                    self.follow_metadata().await;
                }
                _ = retry.tick() => self.retry_faulty().await,
                Some(opened) = self.opening.join_next() => {
                    if let Ok((group, opened)) = opened {
                        self.opened(group, opened);
                        // The topic may have been deleted while its group was being opened, or this replica not be
                        // wanted any more.
                        let metadata = Arc::clone(&self.metadata.borrow());
                        let is_deleted = metadata.groups.tombstones().any(|(deleted, _)| deleted == group);
                        if is_deleted || self.placed.is_none() {
                            self.metadata.mark_changed();
                        }
                    }
                }
            }
            self.open_next();
        }
    }

    async fn stop_all(mut self) {
        self.opening.shutdown().await;
        // While heartbeats go on, so that nobody campaigns against a leader that is just handing over.
        hand_over_all(&self.context.registry, &self.context.quorum, &self.context.health).await;
        self.elections_stop.send_replace(true);
        self.context.health.end();
        for topic in self.topics.into_values() {
            if let Stage::Runs(group) = topic.stage {
                group.stop().await;
            }
        }
        self.metadata_group.stop().await;
    }

    async fn follow_metadata(&mut self) {
        let state = Arc::clone(&self.metadata.borrow_and_update());
        let since = self.placed.replace(state.replicas.placement_changes());
        if state
            .replicas
            .has_moved_on(self.context.identity.node, since.unwrap_or(0))
        {
            self.keep_metadata().await;
        }
        self.leave_deleted(&state);
        for (name, record) in state.topics_since(self.followed) {
            if !self.topics.contains_key(&record.group) {
                self.begin(&state, name, record);
            }
        }
        self.followed = state.groups.lowest_future_group();
        if since != self.placed {
            self.follow_placements(&state, since.unwrap_or(0)).await;
        }
        let me = self.context.identity.node;
        let mine = state.groups.tombstones().filter(|(_, nodes)| nodes.contains(&me));
        let tombstones: BTreeSet<GroupId> = mine.map(|(group, _)| group).collect();
        self.burying.retain(|group| tombstones.contains(group));
        for group in tombstones {
            self.bury(group).await;
        }
    }

    /// Does for replicas with a lasting fault what a restart of the node would do. One that still votes is not opened
    /// again: that might fail, and cost its group the majority.
    async fn retry_faulty(&mut self) {
        let faults = self.context.registry.faults().clone();
        let now: BTreeSet<GroupId> = faults.all().into_iter().map(|(group, _)| group).collect();
        let before = std::mem::replace(&mut self.faulty, now.clone());
        let state = Arc::clone(&self.metadata.borrow());
        for group in now.intersection(&before).copied() {
            let Some(topic) = self.topics.get_mut(&group) else {
                continue;
            };
            let record = state.topic(&topic.name).filter(|record| record.group == group);
            // An only replica serves what it can in spite of its fault, and nobody could take its place.
            let Some(record) = record.filter(|record| state.replicas.wanted_nodes(record).len() > 1) else {
                continue;
            };
            let is_wanted = state
                .replicas
                .replica_to_run(&record, self.context.identity.node)
                .is_some();
            if !is_wanted || !matches!(topic.stage, Stage::Runs(_) | Stage::Lost) {
                continue;
            }
            let Some(fault) = faults.forgive(group) else { continue };
            self.faulty.remove(&group);
            tracing::info!(topic = %topic.name, group = group.get(), ?fault, "this node's replica gets another start");
            if fault == ReplicaFault::Stopped {
                self.host.topic_started(topic_elsewhere(topic.name.clone(), group));
                if let Stage::Runs(raft) = std::mem::replace(&mut topic.stage, Stage::Waiting) {
                    raft.stop().await;
                }
                self.waiting.insert(group, record);
            }
        }
    }

    /// Waits until the metadata that this node knows are on its disk. After a restart with older ones it might take a
    /// replica that it has begun since for an earlier one, and delete it.
    async fn keep_metadata(&self) {
        let (sender, flushed) = oneshot::channel();
        self.context
            .store
            .flush(Box::new(move |result| drop(sender.send(result))));
        // After a failure the store stops the node.
        drop(flushed.await);
    }

    /// Serves a topic that is new to this node.
    fn begin(&mut self, state: &MetadataState, name: TopicName, record: TopicRecord) {
        let is_mine = state
            .replicas
            .replica_to_run(&record, self.context.identity.node)
            .is_some();
        let topic = Topic {
            name: name.clone(),
            stage: if is_mine { Stage::Waiting } else { Stage::Elsewhere },
        };
        self.topics.insert(record.group, topic);
        if is_mine {
            self.waiting.insert(record.group, record);
        } else {
            self.host.topic_started(topic_elsewhere(name, record.group));
        }
    }

    /// Begins the replicas that this node is to have, and ends those that have left their groups.
    async fn follow_placements(&mut self, state: &MetadataState, since: u64) {
        let me = self.context.identity.node;
        for record in state.topics_placed_since(since) {
            let group = record.group;
            let runs_here = state.replicas.replica_to_run(&record, me).is_some();
            let Some(topic) = self.topics.get_mut(&group) else {
                continue;
            };
            match (&topic.stage, runs_here) {
                (Stage::Elsewhere, true) => {
                    topic.stage = Stage::Waiting;
                    self.waiting.insert(group, record);
                }
                // Looked at again when that is done.
                (Stage::Opening, false) => self.placed = None,
                (Stage::Waiting | Stage::Runs(_) | Stage::Lost, false) => self.leave(group).await,
                (Stage::Elsewhere, false) | (_, true) => {}
            }
        }
        let left: BTreeSet<_> = state.replicas.departed_replicas_on(me).into_iter().collect();
        self.leaving.retain(|replica| left.contains(replica));
        for (group, replica) in left {
            let runs = self
                .topics
                .get(&group)
                .is_some_and(|topic| !matches!(topic.stage, Stage::Elsewhere));
            if !runs && self.leaving.insert((group, replica)) {
                let (group, replica) = (group.get(), replica.get());
                self.delete(GroupId::new(group), MetadataCommand::ForgetReplica { group, replica });
            }
        }
    }

    /// This node's replica has left the group: the topic is served through its leader from now on.
    async fn leave(&mut self, group: GroupId) {
        self.waiting.remove(&group);
        let Some(topic) = self.topics.get_mut(&group) else {
            return;
        };
        let stage = std::mem::replace(&mut topic.stage, Stage::Elsewhere);
        self.host.topic_started(topic_elsewhere(topic.name.clone(), group));
        if let Stage::Runs(raft) = stage {
            raft.stop().await;
        }
        self.context.channels.forget(group);
        self.context.registry.faults().forget(group);
    }

    /// Ends the topics that were deleted and never had a replica here: no tombstone tells this node of them.
    fn leave_deleted(&mut self, state: &MetadataState) {
        let is_deleted = |group: &GroupId, topic: &mut Topic| {
            matches!(topic.stage, Stage::Elsewhere)
                && state.topic(&topic.name).is_none_or(|record| record.group != *group)
        };
        for (group, topic) in self.topics.extract_if(.., is_deleted) {
            self.host.topic_stopped(&topic.name, group);
            self.context.locations.forget(group);
        }
    }

    /// Opens as many groups as allowed: first those for whose leader a client waits, then the oldest. All nodes use
    /// this order.
    fn open_next(&mut self) {
        while self.opening.len() < OPENING_GROUPS_MAX {
            let wanted = self.context.registry.wanted();
            let next = match wanted.first(|group| self.waiting.contains_key(&group)) {
                Some(group) => self.waiting.remove_entry(&group),
                None if self.opening.len() >= OPENING_ASIDE_MAX
                    && wanted.is_pressing(self.context.environment.clock.now()) =>
                {
                    return;
                }
                None => self.waiting.pop_first(),
            };
            let Some((group, record)) = next else { return };
            let Some(topic) = self.topics.get_mut(&group) else {
                continue;
            };
            topic.stage = Stage::Opening;
            let (context, name) = (self.context.clone(), topic.name.clone());
            let me = context.identity.node;
            let replica = context.placement.replica_on(group, me);
            // A restored topic begins with its upload, and never with an empty log.
            let begins = replica.get() == me.get() && record.replicas.contains(&me) && record.restored_in.is_none();
            self.opening
                .spawn(async move { (group, open_topic(&context, name, record, begins).await) });
        }
    }

    fn opened(&mut self, group: GroupId, opened: Result<(RunningGroup, TopicGroup), ConsensusError>) {
        let Some(topic) = self.topics.get_mut(&group) else {
            return;
        };
        let started = match opened {
            Ok((raft, started)) => {
                topic.stage = Stage::Runs(raft);
                started
            }
            Err(error) => {
                topic.stage = Stage::Lost;
                let faults = self.context.registry.faults().clone();
                Condition::new(faults, group, topic.name.clone().into()).found(ReplicaFault::Stopped, &error);
                // Its clients here are served by the other nodes.
                lost_topic(topic.name.clone(), group)
            }
        };
        // A topic that was deleted while it opened must not take the clients of a later one of its name.
        let latest = self.metadata.borrow().topic(&topic.name);
        if latest.is_none_or(|latest| latest.group == group) {
            self.host.topic_started(started);
        }
    }

    /// Deletes a deleted topic's data, and then its tombstone.
    async fn bury(&mut self, group: GroupId) {
        if let Some(topic) = self.topics.get(&group) {
            if matches!(topic.stage, Stage::Opening) {
                return; // comes again when that is done
            }
            let topic = self.topics.remove(&group).expect("looked up above");
            self.waiting.remove(&group);
            self.host.topic_stopped(&topic.name, group);
            if let Stage::Runs(raft) = topic.stage {
                raft.stop().await;
            }
        }
        if !self.burying.insert(group) {
            return;
        }
        self.context.locations.forget(group);
        self.context.channels.forget(group);
        self.context.registry.faults().forget(group);
        let forget = MetadataCommand::ForgetGroup {
            group: group.get(),
            node: self.context.identity.node.get(),
        };
        self.delete(group, forget);
    }

    /// Deletes the data of a group on this node, and then says so.
    fn delete(&self, group: GroupId, then: MetadataCommand) {
        let (sender, deleted) = oneshot::channel();
        self.context
            .store
            .delete_group(group, Box::new(move |result| drop(sender.send(result))));
        let commands = self.commands.clone();
        self.context.environment.spawn.spawn(Box::pin(async move {
            // After a failure the store stops the node. The tombstone is still there and deletes the data at the next
            // start.
            if let Ok(Ok(())) = deleted.await
                && let Err(error) = commands.until_applied(then).await
            {
                tracing::debug!(%error, "a tombstone stays until the next start");
            }
        }));
    }
}
