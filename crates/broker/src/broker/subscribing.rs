//! Attaches consumers to channels.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use nsquorum_protocol::{ChannelName, TopicName};
use tokio::sync::{mpsc, oneshot};

use super::Broker;
use super::forwarding::ONLY_FORWARDS;
use super::subscription_handle::{Subscription, SubscriptionHandle};
use crate::consuming::subscription::{DeliveryReceiver, SubscribeError, SubscriptionId, SubscriptionOptions};
use crate::topic_shared::topic_input::{ClientRequest, Subscribe, TopicInput};

/// An ephemeral topic or channel may end while a consumer subscribes. This is how long the consumer waits before it
/// creates a new one, as in nsqd.
const RESUBSCRIBE_AFTER: Duration = Duration::from_millis(100);
/// How often that may happen to one consumer. More often than in nsqd, because a topic's end has to reach a majority
/// before there can be a new one.
const RESUBSCRIBE_MAX: usize = 5;

impl Broker {
    /// Attaches a consumer, creating topic and channel on first use. Every message that is answered `OK` after this has
    /// resolved reaches the channel.
    pub async fn subscribe(
        &self,
        topic: &TopicName,
        channel: &ChannelName,
        mut options: SubscriptionOptions,
    ) -> Result<Subscription, SubscribeError> {
        if self.missing_right(topic, Some(channel)).is_some() {
            Arc::make_mut(&mut options.client).may_not_create = true;
        }
        if self.refuse_channel_if_forwarding(topic, channel).is_err() {
            return Err(SubscribeError::Unavailable(ONLY_FORWARDS.to_owned()));
        }
        // An ephemeral channel may end while a consumer subscribes. Create a new one instead of refusing the consumer.
        let goes_by_itself = topic.is_ephemeral() || channel.is_ephemeral();
        for _ in 0..if goes_by_itself { RESUBSCRIBE_MAX } else { 0 } {
            match self.subscribe_once(topic, channel, options.clone()).await {
                Err(SubscribeError::Deleted) => tokio::time::sleep(RESUBSCRIBE_AFTER).await,
                result => return result,
            }
        }
        self.subscribe_once(topic, channel, options).await
    }

    pub(super) async fn subscribe_once(
        &self,
        topic: &TopicName,
        channel: &ChannelName,
        options: SubscriptionOptions,
    ) -> Result<Subscription, SubscribeError> {
        if self.is_out_for(topic) {
            return Err(SubscribeError::out_of_service());
        }
        let id = SubscriptionId(self.inner.subscriptions.fetch_add(1, Ordering::Relaxed));
        let (deliveries, receiver) = mpsc::unbounded_channel();
        let (answer, mut answered) = oneshot::channel();
        let is_poll = options.client.is_poll;
        let subscribe = Subscribe {
            id,
            channel: channel.clone(),
            options,
            deliveries,
            answer,
        };
        let request = ClientRequest::Subscribe(subscribe);
        let task = if is_poll {
            // A poll creates no topic.
            let task = self.inner.routes.task_of_latest(topic).ok_or(SubscribeError::Deleted)?;
            drop(task.send(TopicInput::Client(request)));
            task
        } else {
            self.send(topic, request)
        };
        let answer = tokio::select! {
            biased;
            answer = &mut answered => answer,
            () = self.out_for(topic) => {
                // A subscription that was just made must reach its consumer, which alone ends it.
                answered.close();
                Ok(answered.try_recv().unwrap_or_else(|_| Err(SubscribeError::out_of_service())))
            }
        };
        match answer {
            Ok(Ok(())) => Ok(Subscription {
                deliveries: DeliveryReceiver(receiver),
                handle: SubscriptionHandle { id, task },
                ids: self.cluster().message_ids(topic),
            }),
            Ok(Err(error)) => Err(error),
            // The topic ended before it came to this request.
            Err(_) => Err(SubscribeError::Deleted),
        }
    }

    /// Whether the topic's consumers must leave this node.
    pub(super) fn is_out_for(&self, topic: &TopicName) -> bool {
        let parts = self.inner.peers.get().zip(self.inner.cluster.get());
        parts.is_some_and(|(peers, cluster)| peers.is_out_for(topic, &**cluster))
    }

    /// Resolves when they must.
    pub(super) async fn out_for(&self, topic: &TopicName) {
        match self.inner.peers.get() {
            Some(peers) => peers.out_for(topic).await,
            None => std::future::pending().await,
        }
    }
}
