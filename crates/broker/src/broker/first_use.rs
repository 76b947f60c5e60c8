//! A topic's first use: whether the client may create it, or must wait while another sets it up.

use std::time::Duration;

use nsquorum_access::{Need, Refusal, Target};
use nsquorum_api::{ErrorCode, Peek, Position};
use nsquorum_consensus::MetadataState;
use nsquorum_protocol::{ChannelName, TopicName};

use super::Broker;
use super::routes::{RouteTable, TaskSender};
use crate::limits::allowances::share_of_rest;
use crate::publishing::publish::PublishError;
use crate::topic_shared::topic_input::ClientRequest;

/// Why a topic was not created.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CreateError {
    /// Clients may not create it by using it.
    #[error(transparent)]
    Refused(#[from] PublishError),
    /// The cluster could not.
    #[error(transparent)]
    Failed(#[from] nsquorum_api::Error),
}

impl Broker {
    /// Puts a request into the topic's inbox. Creates the topic if it is missing, and the client may.
    pub(super) fn send(&self, topic: &TopicName, input: ClientRequest) -> TaskSender {
        let may_create = |routes: &RouteTable| self.may_create(topic, routes);
        let report_refusal = |why: &PublishError| self.report_refusal(topic, why);
        self.inner.routes.send(topic, input, may_create, report_refusal)
    }

    /// Creates the topic because a client uses it, if that is allowed; nothing if it exists.
    pub async fn create_topic_by_use(&self, topic: &TopicName) -> Result<(), CreateError> {
        let may_create = |routes: &RouteTable| self.may_create(topic, routes);
        let creating = self.inner.routes.begin_creation(topic, may_create);
        // Dropped also if the client leaves before the answer.
        let _creating = creating.inspect_err(|why| self.report_refusal(topic, why))?;
        Ok(self.create_topic(topic).await?)
    }

    /// Whether the topic exists, or may be created because somebody uses it. If it may, that takes one topic off the
    /// client's allowance. `routes` knows which others are being created.
    fn may_create(&self, topic: &TopicName, routes: &RouteTable) -> Result<(), PublishError> {
        let Some(cluster) = self.inner.cluster.get() else {
            return Ok(()); // the node starts
        };
        let metadata = cluster.metadata();
        let metadata = metadata.borrow();
        if metadata.topic(topic).is_some() {
            return Ok(());
        }
        // Those that exist are among the topics, though their groups do not run yet.
        let is_new = |name: &&TopicName| metadata.topic(name).is_none();
        let underway = || routes.underway().filter(is_new).count();
        let at_most = routes.underway_count();
        // The cheap bound first: counting walks over all topics.
        let replicas_max = self.inner.config.replicas_max;
        let has_memory = || {
            metadata.topic_count() + at_most < replicas_max
                || metadata.topic_count_on(cluster.identity().node) + underway() < replicas_max
        };
        if self.missing_right(topic, None).is_some() {
            Err(PublishError::NoRightToCreate)
        } else if metadata.nodes.topics_max() == Some(0) {
            Err(PublishError::TopicNotFound)
        } else if !metadata.has_room_for_topics(at_most) && !metadata.has_room_for_topics(underway()) {
            Err(PublishError::TooManyTopics)
        } else if !has_memory() {
            Err(PublishError::NoMemoryForTopic)
        } else if !self.has_allowance(&metadata, at_most) {
            Err(PublishError::TooManyNewTopics)
        } else {
            Ok(())
        }
    }

    /// What the account would need to create this.
    pub fn missing_right(&self, topic: &TopicName, channel: Option<&ChannelName>) -> Option<Refusal> {
        let target = Target::new(topic.as_str(), channel.map(ChannelName::as_str));
        self.account.as_ref()?.check(Need::Create(target)).err()
    }

    /// What the account would need to subscribe, unless the topic's leader says that the channel exists.
    pub async fn missing_right_to_use(
        &self,
        topic: &TopicName,
        channel: &ChannelName,
    ) -> Result<Option<Refusal>, String> {
        let Some(missing) = self.missing_right(topic, Some(channel)) else {
            return Ok(None);
        };
        let peek = Peek {
            channel: Some(channel.clone()),
            from: Position::End,
            count: 1,
            ..Peek::default()
        };
        match self.leaders().peek(topic, peek).await {
            Err(error) if matches!(error.code, ErrorCode::TopicNotFound | ErrorCode::ChannelNotFound) => {
                Ok(Some(missing))
            }
            peeked => peeked.map(|_| None).map_err(|error| error.detail),
        }
    }

    /// Takes one topic off the client's allowance. Returns whether it had one left.
    fn has_allowance(&self, metadata: &MetadataState, underway: usize) -> bool {
        let Some(client) = self.client else { return true };
        let count = (metadata.topic_count() + underway) as u64;
        let share = metadata
            .nodes
            .topics_max()
            .map_or(u32::MAX, |max| share_of_rest(max, count));
        let per_hour = self.inner.config.new_topics_per_client.min(share);
        let now = self.inner.config.environment.clock.now();
        self.inner.new_topics.take(client, per_hour, now)
    }

    fn report_refusal(&self, topic: &TopicName, error: &PublishError) {
        let why = match error {
            PublishError::NoRightToCreate | PublishError::TopicNotFound => "off",
            PublishError::TooManyTopics => "cluster",
            PublishError::NoMemoryForTopic => "memory",
            _ => "client",
        };
        metrics::counter!("nsquorum_topics_refused_total", "why" => why).increment(1);
        let client = self.client;
        tracing::warn!(%topic, ?client, %error, "a client uses a topic that does not exist, and it is not created");
    }

    /// To be called before the node serves: the topics that exist by then hold no publish.
    pub fn note_old_topics(&self) {
        let first_new = self.cluster().metadata().map(|metadata| metadata.groups.next_group());
        self.inner.new_groups.write().begin_at(first_new);
    }

    /// How long a publish has to wait, because the topic is new and another account may still be setting it up.
    pub fn set_up_time_left(&self, topic: &TopicName) -> Option<Duration> {
        self.account.as_ref()?;
        let group = self
            .inner
            .routes
            .routed_group(topic)
            .or_else(|| self.cluster().group_of(topic))?;
        let now = self.environment().clock.now();
        let time_left = self.inner.new_groups.read().time_left(group, now)?;
        let is_complete = self.inner.cluster.get()?.metadata().borrow().was_created_whole(topic);
        let may_create = self.missing_right(topic, None).is_none();
        if is_complete || may_create {
            None
        } else {
            Some(time_left)
        }
    }
}
