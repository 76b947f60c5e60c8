//! Deleting a topic.

use nsquorum_api::{ChangeOptions, Effect, Error, ErrorCode, TopicChange};
use nsquorum_protocol::TopicName;

use super::Broker;
use super::leaders::ADMIN_TIMEOUT;
use crate::administration::refusals::{no_topic, unavailable};

fn skipped(topic: &TopicName, why: &'static str) -> Effect {
    tracing::info!(%topic, why, "not deleted by this request, which nsqadmin sends to one node or to each");
    metrics::counter!("nsquorum_actions_skipped_total", "why" => why).increment(1);
    Effect {
        skipped: true,
        ..Effect::default()
    }
}

impl Broker {
    /// Two steps: the topic's own log ends (so that its last number is known), then the metadata forgets it.
    pub(super) async fn delete_topic(&self, topic: &TopicName, mut options: ChangeOptions) -> Result<Effect, Error> {
        // A tombstone may just have been set through another node. It must have its effect here before this goes on.
        self.cluster().catch_up().await?;
        if options.is_from_nsqadmin() {
            options.nsqadmin_nodes = self.listed_node_count(topic);
        }
        let ended = self.leaders().change_topic(topic, TopicChange::DeleteTopic, options);
        if options.dry_run {
            return ended.await;
        }
        let cluster = self.cluster().started()?;
        let has_executed = || options.request.map(|id| cluster.metadata().borrow().has_executed(id));
        if has_executed() == Some(true) {
            return Ok(Effect {
                repeated: true,
                ..Effect::default()
            });
        }
        let is_tombstoned = self
            .cluster()
            .tombstoned_nodes(topic)
            .contains_key(&cluster.identity().node);
        if options.from_nsq_route && is_tombstoned {
            // The messages belong to all nodes, and consumers get them from the others meanwhile.
            return Ok(skipped(topic, "tombstoned"));
        }
        if options.may_be_tombstone {
            let why =
                "a Tombstone would delete the topic on all nodes, so it is refused; if you chose Delete, try again";
            return Err(ErrorCode::InvalidRequest.because(why));
        }
        let group = match self.cluster().group_of(topic) {
            Some(group) => group,
            None if options.is_from_nsqadmin() => return Ok(skipped(topic, "repeated")),
            None => return Err(no_topic()),
        };
        let mut metadata = cluster.metadata();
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
            if effect.as_ref().is_some_and(|effect| effect.skipped) {
                return Ok(skipped(topic, "one_node"));
            }
            gone.await.map_err(stopping)?;
            effect.map_or_else(by_metadata, Ok)
        };
        let result = tokio::time::timeout(ADMIN_TIMEOUT, deletion).await;
        let result = result.unwrap_or_else(|_| Err(unavailable("timed out; it may still happen")));
        if result.as_ref().is_ok_and(|effect| !effect.skipped) {
            self.inner.routes.forget(topic, group);
        }
        match result {
            // Somebody else is deleting it.
            Err(error) if error.code == ErrorCode::TopicNotFound && options.from_nsq_route => {
                Ok(skipped(topic, "repeated"))
            }
            result => result,
        }
    }

    /// How many nodes a lookup here names for the topic. nsqadmin's Delete goes to each of them.
    fn listed_node_count(&self, topic: &TopicName) -> u32 {
        let tombstoned = self.cluster().tombstoned_nodes(topic);
        let mut others = self.cluster().other_replicas(topic);
        others.retain(|other| !tombstoned.contains_key(&other.node));
        u32::try_from(others.len() + 1).unwrap_or(u32::MAX)
    }

    /// Deletes a topic, also one that has no leader. The number of its last message is unknown then, so the next topic
    /// of the name counts on from the clock's microseconds, as after a recovery.
    pub(super) async fn force_delete_topic(&self, topic: &TopicName, options: ChangeOptions) -> Result<Effect, Error> {
        let cluster = self.cluster().started()?;
        self.cluster().catch_up().await?;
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
}
