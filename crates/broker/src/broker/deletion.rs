//! Changes by administrators: of topics, channels, and which nodes are listed for a topic.

use std::collections::BTreeMap;
use std::time::Duration;

use nsquorum_environment::WallTime;
use nsquorum_ids::NodeId;
use nsquorum_protocol::TopicName;
use nsquorum_topic::Event;
use tokio::sync::{mpsc, oneshot};

use super::{ADMIN_TIMEOUT, Broker};
use crate::administration::{AdminAction, AdminError};
use crate::topic_input::{ChannelChange, ClientRequest, Command, TopicInput};

/// How long the call that sets a tombstone waits until another node leads the topic. Tools ask for the topic's state
/// right after it.
const LEAD_ELSEWHERE_MAX: Duration = Duration::from_secs(1);

impl Broker {
    /// Creates a topic; nothing if it exists.
    pub async fn create_topic(&self, topic: &TopicName) -> Result<(), AdminError> {
        let Some(cluster) = self.0.cluster.get() else {
            return Err(AdminError::Unavailable("the node is starting".into()));
        };
        cluster
            .create_topic(topic.clone())
            .await
            .map_err(|error| AdminError::Unavailable(error.to_string()))
    }

    /// Carries out a change of an existing topic; resolves when it is on disk and in effect.
    pub async fn administer(&self, topic: &TopicName, action: AdminAction) -> Result<(), AdminError> {
        let command = match action {
            AdminAction::CreateChannel(channel) => Command::CreateChannel(channel),
            AdminAction::DeleteChannel(channel) => Command::Channel(channel, ChannelChange::Delete),
            AdminAction::EmptyChannel(channel) => Command::Channel(channel, ChannelChange::Empty),
            AdminAction::PauseChannel(channel) => Command::Channel(channel, ChannelChange::Pause),
            AdminAction::UnpauseChannel(channel) => Command::Channel(channel, ChannelChange::Unpause),
            AdminAction::DeleteTopic => return self.delete_topic(topic).await,
            AdminAction::EmptyTopic => Command::Topic(Event::EmptyTopic),
            AdminAction::PauseTopic => Command::Topic(Event::PauseTopic),
            AdminAction::UnpauseTopic => Command::Topic(Event::UnpauseTopic),
        };
        self.command(topic, command).await
    }

    /// The way to the task of an existing topic.
    pub(super) async fn caught_up_task(
        &self,
        topic: &TopicName,
    ) -> Result<mpsc::UnboundedSender<TopicInput>, AdminError> {
        if self.existing(topic).is_none() {
            // It may just have been created through another node.
            self.catch_up().await?;
        }
        self.existing(topic).ok_or(AdminError::TopicNotFound)
    }

    async fn command(&self, topic: &TopicName, command: Command) -> Result<(), AdminError> {
        let task = self.caught_up_task(topic).await?;
        let (answer, answered) = oneshot::channel();
        // A task that is gone drops the answer, which is told below.
        drop(task.send(TopicInput::Client(ClientRequest::Command { command, answer })));
        match tokio::time::timeout(ADMIN_TIMEOUT, answered).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => Err(AdminError::TopicNotFound),
            Err(_) => Err(AdminError::Unavailable("timed out; it may still happen".into())),
        }
    }

    /// Until this node knows what was created, deleted and tombstoned through the others.
    pub(super) async fn catch_up(&self) -> Result<(), AdminError> {
        let cluster = self.0.cluster.get().ok_or(AdminError::TopicNotFound)?;
        let caught_up = cluster.catch_up().await;
        caught_up.map_err(|error| AdminError::Unavailable(error.to_string()))
    }

    /// Two steps: the topic's own log ends (so that its last number is known), then the metadata forgets it.
    async fn delete_topic(&self, topic: &TopicName) -> Result<(), AdminError> {
        let cluster = self.0.cluster.get().ok_or(AdminError::TopicNotFound)?;
        // A tombstone may just have been set through another node. It must have its effect here before this goes on.
        self.catch_up().await?;
        if self.tombstoned_nodes(topic).contains_key(&cluster.identity().node) {
            // The messages belong to all nodes, and consumers get them from the others meanwhile.
            tracing::info!(%topic, "not deleted: this node is tombstoned for the topic, which means this node alone");
            metrics::counter!("nsquorum_actions_skipped_total", "why" => "tombstoned").increment(1);
            return Ok(());
        }
        let mut metadata = cluster.metadata();
        let record = metadata.borrow().topic(topic);
        let known_as = self.0.routes.read().by_name.get(topic).and_then(|route| route.group);
        let now = self.0.config.environment.clock.now();
        if self
            .0
            .deletions
            .take_repeated(topic, known_as, record.as_ref().map(|record| record.group), now)
        {
            tracing::info!(%topic, "not deleted again: it has just been deleted through another node");
            metrics::counter!("nsquorum_actions_skipped_total", "why" => "repeated").increment(1);
            return Ok(());
        }
        let record = record.ok_or(AdminError::TopicNotFound)?;
        self.0.deletions.begin(record.group);
        let gone = metadata.wait_for(|state| state.topic(topic).is_none_or(|now| now.group != record.group));
        let deletion = async {
            let mut gone = std::pin::pin!(gone);
            tokio::select! {
                biased;
                // Another node's leader may be gone with its topic before its answer has come; what counts is that the
                // topic is gone.
                gone = &mut gone => return Ok(gone),
                result = self.command(topic, Command::Topic(Event::DeleteTopic)) => match result {
                    // Somebody else is deleting it.
                    Ok(()) | Err(AdminError::TopicNotFound) => {}
                    Err(error) => return Err(error),
                },
            }
            Ok(gone.await)
        };
        let result = match tokio::time::timeout(ADMIN_TIMEOUT, deletion).await {
            Ok(Ok(Ok(_))) => {
                self.forget(topic, record.group);
                return Ok(());
            }
            Ok(Ok(Err(_))) => AdminError::Unavailable("the node is stopping".into()),
            Ok(Err(error)) => error,
            Err(_) => AdminError::Unavailable("timed out; it may still happen".into()),
        };
        self.0.deletions.failed(record.group);
        Err(result)
    }

    /// Deletes a topic, also one that has no leader. The number of its last message is unknown then, so the next topic
    /// of the name counts on from the clock's microseconds, as after a recovery.
    pub async fn force_delete_topic(&self, topic: &TopicName) -> Result<(), AdminError> {
        let cluster = self.0.cluster.get().ok_or(AdminError::TopicNotFound)?;
        self.catch_up().await?;
        // Before the attempt: a topic of this name that is created meanwhile must stay.
        let record = cluster.metadata().borrow().topic(topic);
        match (self.delete_topic(topic).await, record) {
            (Err(AdminError::Unavailable(cause)), Some(record)) => {
                tracing::warn!(%topic, cause, "deleting a topic without its leader, on request");
                let last_seq = record.seq_base.plus(cluster.wall_time().as_nanos() / 1000);
                let deleted = cluster.delete_topic(topic.clone(), record.group, last_seq).await;
                deleted.map_err(|error| AdminError::Unavailable(error.to_string()))
            }
            (outcome, _) => outcome,
        }
    }

    /// Hides a node from those who look the topic up, on all nodes, for `lifetime`. Until then, deleting the topic
    /// *through that node* does nothing: nsqadmin's tombstone asks one node to let go of the topic, not for the
    /// messages to be deleted.
    pub async fn tombstone(&self, topic: &TopicName, node: NodeId, lifetime: Duration) -> Result<(), AdminError> {
        let Some(cluster) = self.0.cluster.get() else {
            return Err(AdminError::Unavailable("the node is starting".into()));
        };
        let since = cluster.wall_time();
        let lifetime = u64::try_from(lifetime.as_nanos()).unwrap_or(u64::MAX);
        let until = WallTime::from_nanos(since.as_nanos().saturating_add(lifetime));
        cluster
            .tombstone_replica(topic.clone(), node, since, until)
            .await
            .map_err(|error| AdminError::Unavailable(error.to_string()))?;
        let record = cluster.metadata().borrow().topic(topic);
        if let Some(record) = record {
            let mut leader = cluster.leader(record.group);
            let hidden = self.tombstoned_nodes(topic);
            let elsewhere = leader.wait_for(|leader| leader.is_some_and(|leader| !hidden.contains_key(&leader.node)));
            // Perhaps no other node can lead it; then it stays here.
            drop(tokio::time::timeout(LEAD_ELSEWHERE_MAX, elsewhere).await);
        }
        Ok(())
    }

    /// The nodes that are hidden from those who look the topic up, and since when.
    pub fn tombstoned_nodes(&self, topic: &TopicName) -> BTreeMap<NodeId, WallTime> {
        let Some(cluster) = self.0.cluster.get() else {
            return BTreeMap::new();
        };
        let now = cluster.wall_time();
        cluster.metadata().borrow().hidden_replicas(topic, now).collect()
    }
}
