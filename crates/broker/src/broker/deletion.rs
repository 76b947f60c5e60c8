//! Deleting a topic, and hiding one of its nodes, which nsqadmin follows up with a deletion.

use std::collections::BTreeMap;
use std::time::Duration;

use nsquorum_api::{ChangeOptions, Effect, Error, ErrorCode, TopicChange};
use nsquorum_environment::WallTime;
use nsquorum_ids::NodeId;
use nsquorum_protocol::TopicName;

use super::{ADMIN_TIMEOUT, Broker};
use crate::refusals::{no_topic, unavailable};

/// How long the call that sets a tombstone waits until another node leads the topic. Tools ask for the topic's state
/// right after it.
const LEAD_ELSEWHERE_MAX: Duration = Duration::from_secs(1);

impl Broker {
    /// Two steps: the topic's own log ends (so that its last number is known), then the metadata forgets it.
    pub(super) async fn delete_topic(&self, topic: &TopicName, options: ChangeOptions) -> Result<Effect, Error> {
        // A tombstone may just have been set through another node. It must have its effect here before this goes on.
        self.catch_up().await?;
        let ended = self.change_topic(topic, TopicChange::DeleteTopic, options);
        if options.dry_run {
            return ended.await;
        }
        let cluster = self.started_cluster()?;
        let has_executed = || options.request.map(|id| cluster.metadata().borrow().has_executed(id));
        if has_executed() == Some(true) {
            return Ok(Effect {
                repeated: true,
                ..Effect::default()
            });
        }
        if options.from_nsq_route
            && let Some(why) = self.reason_to_skip_deletion(topic)
        {
            tracing::info!(%topic, why, "not deleted: nsqadmin means this node alone, or has asked another one first");
            metrics::counter!("nsquorum_actions_skipped_total", "why" => why).increment(1);
            return Ok(Effect {
                skipped: true,
                ..Effect::default()
            });
        }
        let (group, mut metadata) = (self.group_of(topic).ok_or_else(no_topic)?, cluster.metadata());
        self.inner.deletions.begin(group);
        let stopping = |_| unavailable("the node is stopping");
        let deletion = async {
            let mut gone =
                std::pin::pin!(metadata.wait_for(|state| state.topic(topic).is_none_or(|now| now.group != group)));
            // A leader may end with its topic before it has answered. The metadata then tell whose request it was.
            let by_metadata = || {
                (has_executed() != Some(false))
                    .then(Effect::default)
                    .ok_or_else(no_topic)
            };
            let effect = tokio::select! {
                biased;
                ended = ended => match ended {
                    Err(error) if error.code == ErrorCode::Unavailable => None,
                    effect => Some(effect?),
                },
                gone = &mut gone => return gone.map(drop).map_err(stopping).and_then(|()| by_metadata()),
            };
            gone.await.map_err(stopping)?;
            effect.map_or_else(by_metadata, Ok)
        };
        let result = tokio::time::timeout(ADMIN_TIMEOUT, deletion).await;
        let result = result.unwrap_or_else(|_| Err(unavailable("timed out; it may still happen")));
        match result {
            Ok(_) => self.forget(topic, group),
            Err(_) => self.inner.deletions.failed(group),
        }
        match result {
            // Somebody else is deleting it.
            Err(error) if error.code == ErrorCode::TopicNotFound && options.from_nsq_route => Ok(Effect {
                skipped: true,
                ..Effect::default()
            }),
            result => result,
        }
    }

    fn reason_to_skip_deletion(&self, topic: &TopicName) -> Option<&'static str> {
        if self
            .tombstoned_nodes(topic)
            .contains_key(&self.inner.cluster.get()?.identity().node)
        {
            // The messages belong to all nodes, and consumers get them from the others meanwhile.
            return Some("tombstoned");
        }
        let known_as = self.routed_group(topic);
        let now = self.inner.config.environment.clock.now();
        self.inner
            .deletions
            .take_repeated(topic, known_as, self.group_of(topic), now)
            .then_some("repeated")
    }

    /// Deletes a topic, also one that has no leader. The number of its last message is unknown then, so the next topic
    /// of the name counts on from the clock's microseconds, as after a recovery.
    pub(super) async fn force_delete_topic(&self, topic: &TopicName, options: ChangeOptions) -> Result<Effect, Error> {
        let cluster = self.started_cluster()?;
        self.catch_up().await?;
        // Before the attempt: a topic of this name that is created meanwhile must stay.
        let record = cluster.metadata().borrow().topic(topic);
        let record = match (self.delete_topic(topic, options).await, record) {
            (Err(error), Some(record)) if error.code == ErrorCode::Unavailable => record,
            (outcome, _) => return outcome,
        };
        // That this node got no answer does not prove that there is no leader.
        let status = cluster.status().await;
        if status.is_partial
            || status
                .topics
                .iter()
                .any(|(name, group)| name == topic && group.leader.is_some())
        {
            return Err(unavailable(
                "not forced: the topic may have a leader that does not answer this node",
            ));
        }
        if !options.dry_run {
            tracing::warn!(%topic, "deleting a topic without its leader, on request");
            let last_seq = record.seq_base.plus(cluster.wall_time().as_nanos() / 1000);
            cluster
                .delete_topic(topic.clone(), record.group, last_seq, options.request)
                .await
                .map_err(unavailable)?;
        }
        Ok(Effect::default())
    }

    /// Hides a node from those who look the topic up, on all nodes, for `lifetime`. Until then, deleting the topic
    /// *through that node* does nothing: nsqadmin's tombstone asks one node to let go of the topic, not for the
    /// messages to be deleted.
    pub async fn tombstone(&self, topic: &TopicName, node: NodeId, lifetime: Duration) -> Result<(), Error> {
        let cluster = self.started_cluster()?;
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
        let Some(cluster) = self.inner.cluster.get() else {
            return BTreeMap::new();
        };
        let now = cluster.wall_time();
        cluster.metadata().borrow().hidden_replicas(topic, now).collect()
    }
}
