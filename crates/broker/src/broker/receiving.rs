//! Consumers without a connection.
//!
//! A poll is a short subscription. Before it answers, the leader takes its deliveries over and times their leases.
//! Whatever a poll does not hand over goes back without an attempt, as for any consumer that never saw it.

use std::sync::Arc;
use std::time::Duration;

use nsquorum_api::{Error, ErrorCode, Id};
use nsquorum_ids::GroupId;
use nsquorum_protocol::{ChannelName, TopicName};
use nsquorum_topic::PollId;
use tokio::time::timeout;

use super::Broker;
use super::leaders::{ADMIN_TIMEOUT, misunderstood};
use super::subscription_handle::Subscription;
use crate::administration::operation::{Answer, Consumption, Operation, Settling};
use crate::administration::refusals::{no_topic, unavailable};
use crate::consuming::client_description::ClientDescription;
use crate::consuming::leases::{
    Delivery, DeliveryToken, LeaseEvent, LeaseOutcome, LeaseStep, LeaseTable, Settled, Settlement,
};
use crate::consuming::subscription::{SubscriptionEvent, SubscriptionOptions};

/// Bodies of one answer, unless it has only one. In base64 they stay below 5 MiB.
const BODY_BYTES_MAX: usize = 3 << 20;

/// A message that waits may have to be read from the disk, and to come from another node.
const WAIT_MIN: Duration = Duration::from_millis(250);

/// A wish for messages.
#[derive(Clone, Debug)]
pub struct Poll {
    /// Who asks.
    pub client: ClientDescription,
    /// At most so many.
    pub count: u32,
    /// How long to wait for the first.
    pub wait: Duration,
    /// How long they are held.
    pub lease: Duration,
    /// How long they can be held with extensions.
    pub lease_max: Duration,
    /// With an id its leases go into the log, if the cluster has the feature level for that.
    pub id: Option<PollId>,
    /// What the worker has done with earlier messages. It shares an entry with the new leases. A poll that has any
    /// does not wait for messages.
    pub settlements: Vec<Settlement>,
    /// As for [`Broker::settle`].
    pub is_itemized: bool,
    /// Whether its worker has no free handler.
    pub is_ahead: bool,
}

/// What a poll has got.
#[derive(Clone, Debug, Default)]
pub struct PollAnswer {
    /// The messages that the worker holds now.
    pub messages: Vec<Polled>,
    /// For each of the poll's settlements.
    pub settled: Vec<Settled>,
    /// Whether the poll's id has counted, so that its leases outlast their leader.
    pub is_durable: bool,
}

/// A message whose lease the leader holds.
#[derive(Clone, Debug)]
pub struct Polled {
    /// Its topic's group.
    pub group: GroupId,
    /// Its id.
    pub id: Id,
    /// The rest.
    pub delivery: Delivery,
}

/// Ends the subscription, also when its request is dropped.
struct Subscribed {
    subscription: Subscription,
    /// Leases that may have begun, and that the worker will not hear of.
    unanswered: Vec<DeliveryToken>,
}

impl Drop for Subscribed {
    fn drop(&mut self) {
        let returned = self.unanswered.iter().map(|token| LeaseEvent {
            token: token.leased(),
            outcome: LeaseOutcome::Returned,
        });
        let handle = &self.subscription.handle;
        // In this order, so that no lease can begin after it has been returned.
        handle.disconnect(LeaseTable::default().disconnect());
        handle.events(returned.collect());
    }
}

impl Subscribed {
    /// Waits for a message, and takes those that the leader has sent with it.
    async fn gather(&mut self, poll: &Poll) -> Result<Vec<Delivery>, Error> {
        let Subscription { handle, deliveries, .. } = &mut self.subscription;
        handle.written(0);
        handle.ready(poll.count);
        let waits = poll.settlements.is_empty();
        let mut first = None;
        if waits {
            first = timeout(poll.wait.max(WAIT_MIN), deliveries.next()).await.ok().flatten();
        }
        // Before the round trip, so that no delivery comes too late and wastes its share of a rate.
        handle.ready(0);
        if !waits || first.is_some() && deliveries.0.len() + 1 < poll.count as usize {
            timeout(ADMIN_TIMEOUT, handle.clone().round_trip())
                .await
                .map_err(|_| no_leader())?;
        }
        let (mut gathered, mut bytes) = (Vec::new(), 0);
        for event in first
            .into_iter()
            .chain(std::iter::from_fn(|| deliveries.0.try_recv().ok()))
        {
            let SubscriptionEvent::Deliver(delivery) = event else {
                continue;
            };
            bytes += delivery.body.len();
            if !gathered.is_empty() && (bytes > BODY_BYTES_MAX || gathered.len() >= poll.count as usize) {
                break;
            }
            // A library names its polls, and may be fetching ahead. Its crash would bury every last attempt it holds.
            let comes_alone = poll.id.is_some() && delivery.allows_prefetch && delivery.is_last_attempt;
            if delivery.is_last_attempt && poll.is_ahead || comes_alone && !gathered.is_empty() {
                break;
            }
            gathered.push(delivery);
            if comes_alone {
                break;
            }
        }
        Ok(gathered)
    }
}

fn no_leader() -> Error {
    unavailable("no leader of the topic has answered in time")
}

impl Broker {
    /// Messages of a channel; none if `cancelled` resolves first. Creates nothing.
    pub async fn receive(
        &self,
        topic: &TopicName,
        channel: &ChannelName,
        poll: Poll,
        cancelled: impl Future<Output = ()>,
    ) -> Result<PollAnswer, Error> {
        self.refuse_channel_if_forwarding(topic, channel)?;
        let subscribed = Subscribed {
            subscription: self.subscribe_poll(topic, channel, &poll).await?,
            unanswered: Vec::new(),
        };
        tokio::select! {
            biased;
            () = cancelled => {}
            answer = self.lease_messages(topic, channel, &poll, subscribed) => return answer,
        }
        if !poll.settlements.is_empty() {
            return Err(unavailable(
                "the request has ended early; its items may still take effect",
            ));
        }
        Ok(PollAnswer {
            is_durable: poll.id.is_some(),
            ..PollAnswer::default()
        })
    }

    async fn subscribe_poll(
        &self,
        topic: &TopicName,
        channel: &ChannelName,
        poll: &Poll,
    ) -> Result<Subscription, Error> {
        let client = Arc::new(ClientDescription {
            is_poll: true,
            ..poll.client.clone()
        });
        let options = SubscriptionOptions {
            client,
            msg_timeout: poll.lease,
            nearness: None,
        };
        let subscribe = || timeout(ADMIN_TIMEOUT, self.subscribe_once(topic, channel, options.clone()));
        if let Ok(subscription) = subscribe().await.map_err(|_| no_leader())? {
            return Ok(subscription);
        }
        // This finds the true cause, or a topic that was just created through another node.
        self.settle(topic, channel, Vec::new(), false).await?;
        subscribe().await.map_err(|_| no_leader())?.map_err(unavailable)
    }

    async fn lease_messages(
        &self,
        topic: &TopicName,
        channel: &ChannelName,
        poll: &Poll,
        mut subscribed: Subscribed,
    ) -> Result<PollAnswer, Error> {
        let group = self.cluster().group_of(topic).ok_or_else(no_topic)?;
        let deliveries = subscribed.gather(poll).await?;
        let step = LeaseStep::Begin {
            lease: poll.lease,
            lease_max: poll.lease_max,
            poll: poll.id,
        };
        let mut items = poll.settlements.clone();
        for delivery in &deliveries {
            subscribed.unanswered.push(delivery.token);
            items.push(Settlement {
                group,
                token: delivery.token,
                step,
                reason: None,
            });
        }
        // Also without deliveries: "no messages" is true only of a channel that exists and has a leader.
        let is_finish = |item: &Settlement| item.step == LeaseStep::End(LeaseOutcome::Finished);
        let settling = Settling {
            may_linger: !items.is_empty() && items.iter().all(is_finish),
            items,
            is_itemized: poll.is_itemized,
            poll: poll.id,
        };
        let results = self.consume(topic, channel, Consumption::Settle(settling)).await?;
        let (settled, begun) = results
            .split_at_checked(poll.settlements.len())
            .ok_or_else(misunderstood)?;
        subscribed.unanswered.clear();
        let mut messages = Vec::new();
        for (delivery, begun) in deliveries.into_iter().zip(begun) {
            if begun.is_done {
                let id = Id(subscribed.subscription.ids.of(delivery.token.seq));
                messages.push(Polled { group, id, delivery });
            } else {
                // An earlier leader may have begun its lease.
                subscribed.unanswered.push(delivery.token);
            }
        }
        Ok(PollAnswer {
            messages,
            settled: settled.to_vec(),
            is_durable: poll.id.is_some(),
        })
    }

    /// Returns the messages of polls whose answers a worker has not got. That costs no attempt.
    pub async fn return_unanswered(
        &self,
        topic: &TopicName,
        channel: &ChannelName,
        polls: Vec<PollId>,
    ) -> Result<(), Error> {
        if !polls.is_empty() {
            self.consume(topic, channel, Consumption::Unanswered(polls)).await?;
        }
        Ok(())
    }

    /// Says of each item whether it is done. The end of a lease is then on a majority's disks, unless the item has a
    /// shortfall. If the request is not itemized, a shortfall refuses it.
    pub async fn settle(
        &self,
        topic: &TopicName,
        channel: &ChannelName,
        items: Vec<Settlement>,
        is_itemized: bool,
    ) -> Result<Vec<Settled>, Error> {
        let settling = Settling {
            items,
            is_itemized,
            ..Settling::default()
        };
        self.consume(topic, channel, Consumption::Settle(settling)).await
    }

    /// Attaches a reason to an unfinished message, and resolves when a majority has it.
    pub async fn note_failure(
        &self,
        topic: &TopicName,
        channel: &ChannelName,
        id: Id,
        reason: String,
    ) -> Result<(), Error> {
        match self
            .consume(topic, channel, Consumption::NoteFailure(id, reason))
            .await?[..]
        {
            [Settled::DONE] => Ok(()),
            _ => Err(ErrorCode::MessageNotFound.because("a seek or a deletion of the channel came first")),
        }
    }

    async fn consume(
        &self,
        topic: &TopicName,
        channel: &ChannelName,
        said: Consumption,
    ) -> Result<Vec<Settled>, Error> {
        self.refuse_if_forwarding()?;
        let operation = Operation::Consume(channel.clone(), said);
        match self.leaders().ask(topic, operation).await? {
            Answer::Settled(done) => Ok(done),
            _ => Err(misunderstood()),
        }
    }
}
