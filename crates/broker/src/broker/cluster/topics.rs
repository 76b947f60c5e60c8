//! Which topics there are, and which of their nodes are hidden.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use nsquorum_api::{ChangeOptions, Effect, Error, ErrorCode};
use nsquorum_environment::WallTime;
use nsquorum_ids::{GroupId, NodeId};
use nsquorum_protocol::{ChannelName, TopicName};
use nsquorum_topic::MessageIds;

use super::ClusterHandle;
use crate::administration::refusals::unavailable;
use crate::discovery::hosted_topics::HostedTopics;
use crate::publishing::publish::PublishError;

/// How long the call that sets a tombstone waits until another node leads the topic. Tools ask for the topic's state
/// right after it.
const LEAD_ELSEWHERE_MAX: Duration = Duration::from_secs(1);

impl ClusterHandle {
    /// The topics that exist, by name.
    pub fn topics(&self) -> Vec<TopicName> {
        self.get()
            .map(|cluster| cluster.metadata().borrow().topics().map(|(name, _)| name).collect())
            .unwrap_or_default()
    }

    /// How many topics there are.
    pub fn topic_count(&self) -> usize {
        self.get()
            .map_or(0, |cluster| cluster.metadata().borrow().topic_count())
    }

    /// Whether there is such a topic.
    pub fn has_topic(&self, topic: &TopicName) -> bool {
        let cluster = self.get();
        cluster.is_some_and(|cluster| cluster.metadata().borrow().topic(topic).is_some())
    }

    /// The group of a topic. A later topic of the name has another.
    pub fn group_of(&self, topic: &TopicName) -> Option<GroupId> {
        let metadata = self.get()?.metadata();
        metadata.borrow().topic(topic).map(|record| record.group)
    }

    /// Which ids the topic's messages have.
    pub fn message_ids(&self, topic: &TopicName) -> MessageIds {
        let cluster = self.get();
        cluster.map_or_else(MessageIds::default, |cluster| {
            cluster.metadata().borrow().ids.message_ids(topic)
        })
    }

    /// The topics that this node leads, by name.
    pub fn led_topics(&self) -> Vec<TopicName> {
        let Some(cluster) = self.get() else {
            return Vec::new();
        };
        let me = cluster.identity().node;
        let metadata = cluster.metadata();
        let state = metadata.borrow();
        let is_led = |group| cluster.leader(group).borrow().is_some_and(|leader| leader.node == me);
        let topics = state.topics().filter(|(_, record)| is_led(record.group));
        topics.map(|(name, _)| name).collect()
    }

    /// Whether this node knows that another one leads the topic.
    pub fn is_led_elsewhere(&self, topic: &TopicName) -> bool {
        let (Some(cluster), Some(group)) = (self.get(), self.group_of(topic)) else {
            return false;
        };
        let leader = *cluster.leader(group).borrow();
        leader.is_some_and(|leader| leader.node != cluster.identity().node)
    }

    /// The topics whose replicas this node holds; `None` while it recovers.
    pub fn hosted_topics(&self) -> Option<HostedTopics> {
        self.get().map(|cluster| HostedTopics::new(Arc::clone(cluster)))
    }

    /// The channels of a topic's group as applied here; none if this node has no replica.
    pub fn local_channels(&self, group: GroupId) -> Arc<[ChannelName]> {
        self.get()
            .map_or_else(Arc::default, |cluster| cluster.channel_names().of(group))
    }

    pub(crate) async fn dismiss_loss(&self, topic: &TopicName, options: ChangeOptions) -> Result<Effect, Error> {
        self.catch_up().await?;
        let is_lost = self
            .metadata()
            .is_some_and(|metadata| metadata.lost_topics().contains(topic.as_str()));
        if !is_lost {
            return Err(ErrorCode::InvalidRequest.because("no loss of this topic is noted; see `nsquorum status`"));
        }
        if !options.dry_run {
            self.started()?.dismiss_loss(topic).await.map_err(unavailable)?;
        }
        Ok(Effect::default())
    }

    pub(crate) async fn create(&self, topic: TopicName, options: ChangeOptions) -> Result<Effect, Error> {
        let cluster = self.started()?;
        let done = if options.dry_run {
            cluster.catch_up()
        } else {
            cluster.create_topic_once(topic, options.request)
        };
        done.await.map(|()| Effect::default()).map_err(unavailable)
    }

    pub(crate) fn forget_first_set_up(&self, topic: &TopicName, group: GroupId) -> Result<(), Error> {
        let cluster = self.started()?;
        let has_copy = cluster.metadata().borrow().first_set_up(topic, group).is_some();
        if has_copy {
            let forgetting = cluster.forget_set_up(topic.clone(), group);
            // A copy that stays does no harm, and the next change of settings tries again.
            self.environment.spawn.spawn(Box::pin(async { drop(forgetting.await) }));
        }
        Ok(())
    }

    /// The leader of a stopped topic does not know all its messages, so it cannot say what a deletion takes.
    pub(crate) fn refuse_if_stopped(&self, topic: &TopicName) -> Result<(), Error> {
        let metadata = self.started()?.metadata();
        let metadata = metadata.borrow();
        if metadata
            .topic(topic)
            .is_some_and(|record| metadata.nodes.is_stopped(record.group))
        {
            let why = format!("{}; see `nsquorum status`", PublishError::Stopped);
            return Err(ErrorCode::InvalidRequest.because(why));
        }
        Ok(())
    }

    /// Hides a node from those who look the topic up, on all nodes, for `lifetime`. Until then, deleting the topic
    /// *through that node* does nothing: nsqadmin's tombstone asks one node to let go of the topic, not for the
    /// messages to be deleted.
    pub async fn tombstone(&self, topic: &TopicName, node: NodeId, lifetime: Duration) -> Result<(), Error> {
        let cluster = self.started()?;
        let since = cluster.wall_time();
        let lifetime = u64::try_from(lifetime.as_nanos()).unwrap_or(u64::MAX);
        let until = WallTime::from_nanos(since.as_nanos().saturating_add(lifetime));
        cluster
            .tombstone_replica(topic.clone(), node, since, until)
            .await
            .map_err(unavailable)?;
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
        let Some(cluster) = self.get() else {
            return BTreeMap::new();
        };
        let now = cluster.wall_time();
        cluster.metadata().borrow().hidden_replicas(topic, now).collect()
    }
}
