//! The one way of every change.

use nsquorum_api::{Change, ChangeOptions, Effect, Error, TopicChange};
use nsquorum_consensus::NodeChange;
use nsquorum_protocol::TopicName;

use super::Broker;
use super::configuring::MissingTopic;

impl Broker {
    /// Carries a change out, and resolves when it is on a majority's disks and in effect. After `UNAVAILABLE` it may
    /// have happened, or still happen; after any other error it has at most created its topic.
    pub async fn change(&self, change: Change, options: ChangeOptions) -> Result<Effect, Error> {
        self.carry_out(change, options, MissingTopic::Create).await
    }

    /// The same for a caller who may not create the topic: a change of settings then needs one that exists.
    pub async fn change_existing(&self, change: Change, options: ChangeOptions) -> Result<Effect, Error> {
        self.carry_out(change, options, MissingTopic::Refuse).await
    }

    async fn carry_out(
        &self,
        change: Change,
        mut options: ChangeOptions,
        missing: MissingTopic,
    ) -> Result<Effect, Error> {
        if let Change::Topic(topic, change) = &change {
            self.check_change_for_forwarding(topic, change)?;
            options.as_of = options.as_of.filter(|_| change.takes_bound());
        }
        if let Change::Topic(topic, TopicChange::DeleteTopic) | Change::ForceDeleteTopic(topic) = &change {
            self.cluster().refuse_if_stopped(topic)?;
        }
        options.request = Some(options.request.unwrap_or_else(|| self.environment().random.next()));
        match change {
            Change::CreateTopic(topic) => self.cluster().create(topic, options).await,
            Change::Topic(topic, TopicChange::DeleteTopic) => self.delete_topic(&topic, options).await,
            Change::Topic(topic, pause @ TopicChange::PauseChannel(_)) => {
                self.leaders().pause(&topic, pause, options).await
            }
            Change::Topic(topic, change) if change.is_of_settings() => {
                Box::pin(self.configure(&topic, change, options, missing)).await
            }
            Change::Topic(topic, release @ TopicChange::ReleaseKey { id, force: true }) => {
                Box::pin(self.leaders().check_has_dedup_key(&topic, id)).await?;
                self.leaders().change_topic(&topic, release, options).await
            }
            Change::Topic(topic, change) => self.leaders().change_topic(&topic, change, options).await,
            Change::ForceDeleteTopic(topic) => self.force_delete_topic(&topic, options).await,
            Change::SetReplicas(topic, count) => self.cluster().set_replicas(&topic, count, options).await,
            Change::MoveReplica { topic, from, to } => self.cluster().move_replica(&topic, from, to, options).await,
            Change::DrainNode(node) => self.cluster().change_node(NodeChange::Drain(node), options).await,
            Change::UndrainNode(node) => self.cluster().change_node(NodeChange::Undrain(node), options).await,
            Change::RemoveNode(node) => self.cluster().change_node(NodeChange::Remove(node), options).await,
            Change::AdoptHosts { cluster, resends } => self.adopt_hosts(cluster, resends, options).await,
            Change::DismissLoss(topic) => self.cluster().dismiss_loss(&topic, options).await,
            Change::ForgetHost(host) => self.forget_host(&host, options).await,
        }
    }

    /// A [change](Self::change) as NSQ's tools ask for it.
    pub async fn administer(&self, topic: &TopicName, change: TopicChange) -> Result<(), Error> {
        self.change(Change::Topic(topic.clone(), change), ChangeOptions::OF_NSQD)
            .await
            .map(drop)
    }

    /// Creates a topic; nothing if it exists.
    pub async fn create_topic(&self, topic: &TopicName) -> Result<(), Error> {
        self.cluster()
            .create(topic.clone(), ChangeOptions::default())
            .await
            .map(drop)
    }
}
