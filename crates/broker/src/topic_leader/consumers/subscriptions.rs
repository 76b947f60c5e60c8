//! Consumers of the topic: subscribing and disconnecting.

use std::net::IpAddr;

use nsquorum_environment::Monotonic;
use nsquorum_protocol::ChannelName;
use nsquorum_topic::{Channel, ChannelIncarnation, Effect, Event, Refusal, TopicState};

use super::lease_events::lease_events;
use super::{Attaching, Consumers, Orphans};
use crate::consuming::leases::{LeaseEvent, OrphanedLeases};
use crate::consuming::subscription::{SubscribeError, SubscriptionEvent, SubscriptionId};
use crate::limits::allowances::share_of_rest;
use crate::topic_leader::delivery::{Consumer, ConsumerId, Dispatcher, Recipient, limit_refusal};
use crate::topic_leader::outputs::Outputs;
use crate::topic_leader::shared::Shared;
use crate::topic_shared::topic_input::LocalConsumer;
use crate::wire::{FromLeader, Subscriber};

impl Consumers {
    pub(in crate::topic_leader) fn subscribe(
        &mut self,
        consumer: Attaching,
        dispatcher: &mut Dispatcher,
        shared: &mut Shared<'_>,
        now: Monotonic,
    ) {
        let topic = shared.topic;
        let (name, options) = match &consumer {
            Attaching::Local(consumer) => (&consumer.channel, &consumer.options),
            Attaching::Node(_, subscriber) => (&subscriber.channel, &subscriber.options),
        };
        if options.client.sample_rate > 0 && !allows_sampling(name, &topic.state) {
            let why = "sample_rate drops messages, and this channel has dead letters or order";
            return refuse(consumer, SubscribeError::Unavailable(why.to_owned()), shared);
        }
        if options.client.is_poll
            && !topic
                .state
                .channel_by_name(name)
                .is_some_and(|found| found.rules().http_receive)
        {
            return refuse(
                consumer,
                SubscribeError::Unavailable("http_receive is off".to_owned()),
                shared,
            );
        }
        let existing = topic.state.channel_by_name(name).map(|channel| channel.incarnation());
        // An ephemeral channel that is being deleted would take the consumer with it. Create the next one instead.
        let existing = existing.filter(|channel| !name.is_ephemeral() || !shared.pipeline.is_deleting(*channel));
        if let Some(channel) = existing {
            return attach(consumer, channel, dispatcher, shared);
        }
        if options.client.may_not_create {
            let why = "there is no such channel, and the account may not create it";
            return refuse(consumer, SubscribeError::Unavailable(why.to_owned()), shared);
        }
        let would_be_alone = name.only_looks() && has_only_lookers(&topic.state);
        let refusal = match topic.state.config.check_opening(&topic.state.queue, name) {
            Ok(()) if topic.state.queue.channels.lacks_dead_letters_for(name) => Some(format!(
                "{name} names the dead letters of a channel, and there is no such channel with max_attempts. For an \
                 ordinary channel of this name, create it first"
            )),
            Ok(()) if would_be_alone => Some(Refusal::WouldConsumeBacklog.to_string()),
            // No consumer waits for the audit topic's records, and they are kept.
            Err(Refusal::ProtectedWithoutChannel) if shared.context.is_audit => None,
            checked => checked.err().map(|why| why.to_string()),
        };
        let refusal = refusal.or_else(|| self.channel_refusal(name, shared));
        if let Some(why) = refusal.or_else(|| self.client_refusal(name, options.client.ip(), shared, now)) {
            return refuse(consumer, SubscribeError::Unavailable(why), shared);
        }
        let name = name.clone();
        let waiting = self.attaching.entry(name.clone()).or_default();
        let is_first = waiting.is_empty();
        waiting.push(consumer);
        if !is_first {
            return;
        }
        // Only `OpenChannel` is checked again when it is applied.
        let event = if shared.context.is_audit {
            Event::CreateChannel { name }
        } else {
            Event::OpenChannel { name }
        };
        shared.pipeline.command(event, None);
    }

    /// Why there cannot be a channel of this name, if it is not there yet.
    fn channel_refusal(&self, name: &ChannelName, shared: &Shared<'_>) -> Option<String> {
        if self.attaching.contains_key(name) {
            return None;
        }
        limit_refusal(&shared.topic.state, shared.pipeline.creating(), shared.context)
    }

    /// Why this client may not create a channel of this name for now. If it may, that takes one off its allowances.
    fn client_refusal(
        &self,
        name: &ChannelName,
        client: IpAddr,
        shared: &Shared<'_>,
        now: Monotonic,
    ) -> Option<String> {
        if self.attaching.contains_key(name) {
            return None;
        }
        let context = shared.context;
        let coming = self.attaching.len();
        let of_topic = shared.topic.state.channels().len() + coming;
        let of_node = context.node_channels + coming;
        let share = |limit: usize, count: usize| share_of_rest(limit as u64, count as u64);
        let limits = &context.settings.limits;
        if context
            .new_channels
            .take(client, share(limits.channels_max, of_topic), now)
            && context
                .node_new_channels
                .take(client, share(limits.node_channels_max, of_node), now)
        {
            return None;
        }
        metrics::counter!("nsquorum_channels_refused_total", "limit" => "client").increment(1);
        Some("too many new channels of this client".to_owned())
    }

    /// Tells consumers what an applied batch has done to their channel.
    pub(in crate::topic_leader) fn follow(
        &mut self,
        effect: &Effect,
        dispatcher: &mut Dispatcher,
        shared: &mut Shared<'_>,
    ) {
        match effect {
            Effect::ChannelCreated { name, channel, .. } => {
                // A consumer that came after the deletion of an ephemeral channel waits for the next channel of that
                // name.
                let is_ending = name.is_ephemeral() && shared.pipeline.is_deleting(*channel);
                if shared.topic.state.channel(*channel).is_some() && !is_ending {
                    self.attach_waiting(name, *channel, dispatcher, shared);
                }
            }
            Effect::ChannelRefused { name, why } => self.refuse_waiting(name, why, shared),
            Effect::ChannelDeleted { channel, .. } => {
                if let Some(deleted) = dispatcher.channels_mut().remove(*channel) {
                    tell_ended(deleted.consumers.iter().map(|(id, _)| id), shared.outputs);
                }
                self.orphans.retain(|orphans| orphans.channel != *channel);
                self.polls.wake_all_of(*channel);
                end_lone_lookers(shared);
            }
            Effect::ChannelEmptied { channel, .. } => self.tell_emptied(*channel, dispatcher, shared.outputs),
            _ => {}
        }
    }

    /// The topic is deleted: ends all subscriptions.
    pub(in crate::topic_leader) fn close(&mut self, dispatcher: &mut Dispatcher, outputs: &mut Outputs) {
        tell_ended(dispatcher.channels().consumers_elsewhere(), outputs);
        dispatcher.channels_mut().clear();
        self.attaching.clear();
        self.orphans.clear();
    }

    fn tell_emptied(&mut self, channel: ChannelIncarnation, dispatcher: &Dispatcher, outputs: &mut Outputs) {
        let Some(served) = dispatcher.channels().get(channel) else {
            return;
        };
        for (ConsumerId { subscription, .. }, consumer) in served.consumers.iter() {
            match &consumer.recipient {
                // If the consumer is gone, its disconnect will say so; ignore the error.
                Recipient::Connection(deliveries) => drop(deliveries.send(SubscriptionEvent::Emptied)),
                Recipient::Node(node) => outputs.send(*node, FromLeader::Emptied { subscription }),
                Recipient::Parked { .. } => {}
            }
        }
        for orphans in self.orphans.iter_mut().filter(|orphans| orphans.channel == channel) {
            orphans.leases.empty();
        }
    }

    fn refuse_waiting(&mut self, name: &ChannelName, why: &Refusal, shared: &mut Shared<'_>) {
        for consumer in self.attaching.remove(name).unwrap_or_default() {
            refuse(consumer, SubscribeError::Unavailable(why.to_string()), shared);
        }
    }

    fn attach_waiting(
        &mut self,
        name: &ChannelName,
        channel: ChannelIncarnation,
        dispatcher: &mut Dispatcher,
        shared: &mut Shared<'_>,
    ) {
        for consumer in self.attaching.remove(name).unwrap_or_default() {
            attach(consumer, channel, dispatcher, shared);
        }
    }

    pub(in crate::topic_leader) fn disconnected(
        &mut self,
        subscription: SubscriptionId,
        leases: OrphanedLeases,
        dispatcher: &mut Dispatcher,
        shared: &mut Shared<'_>,
        now: Monotonic,
    ) {
        let id = ConsumerId::local(subscription);
        let Some(channel) = dispatcher.channels().of(id) else {
            return;
        };
        if let Some(served) = dispatcher.channels_mut().get_mut(channel) {
            served.take_back_unwritten(id, &leases);
            served.note_loss(id, shared.topic.state.channel(channel), now);
        }
        let left = dispatcher.channels_mut().detach(id);
        if left.is_some_and(|(_, served)| served.is_unused_ephemeral()) {
            shared.pipeline.command(Event::DeleteChannel { channel }, None);
        } else if !leases.is_empty() {
            self.orphans.push(Orphans { channel, leases });
        }
        dispatcher.dispatch(channel, shared);
    }

    /// A consumer at another node has disconnected, maybe before it was attached.
    pub(in crate::topic_leader) fn unsubscribe(
        &mut self,
        id: ConsumerId,
        dispatcher: &mut Dispatcher,
        shared: &mut Shared<'_>,
        now: Monotonic,
    ) {
        // Its node may be stopping, and then waits for the FINs.
        shared.pipeline.hurry();
        for waiting in self.attaching.values_mut() {
            waiting.retain(|attaching| match attaching {
                Attaching::Node(node, subscriber) => {
                    (Some(*node), subscriber.subscription) != (id.node, id.subscription)
                }
                Attaching::Local(_) => true,
            });
        }
        if let Some(channel) = dispatcher.channels().of(id)
            && let Some(served) = dispatcher.channels_mut().get_mut(channel)
        {
            served.note_loss(id, shared.topic.state.channel(channel), now);
        }
        let Some((channel, left)) = dispatcher.channels_mut().detach(id) else {
            return;
        };
        if left.is_unused_ephemeral() {
            shared.pipeline.command(Event::DeleteChannel { channel }, None);
        } else if left.consumers.reserved_name().is_some() {
            dispatcher.dispatch(channel, shared);
        }
    }

    pub(super) fn expire_orphans(&mut self, dispatcher: &mut Dispatcher, shared: &mut Shared<'_>, now: Monotonic) {
        if self.orphans.is_empty() {
            return;
        }
        let events: Vec<LeaseEvent> = self
            .orphans
            .iter_mut()
            .flat_map(|orphans| orphans.leases.expire(now))
            .collect();
        self.orphans.retain(|orphans| !orphans.leases.is_empty());
        lease_events(&events, dispatcher, shared, now);
    }
}

/// `sample_rate` finishes what it skips.
fn allows_sampling(name: &ChannelName, state: &TopicState) -> bool {
    let is_view = state.channel_by_name(name).and_then(Channel::as_view).is_some();
    let rules = state.queue.channels.rules_for(name);
    !is_view && rules.max_attempts.is_none() && !rules.is_ordered
}

fn refuse(consumer: Attaching, why: SubscribeError, shared: &mut Shared<'_>) {
    match consumer {
        // The receiver may be gone; ignore the error.
        Attaching::Local(LocalConsumer { answer, .. }) => drop(answer.map(|answer| answer.send(Err(why)))),
        Attaching::Node(node, Subscriber { subscription, .. }) => {
            let result = Err(why);
            shared
                .outputs
                .send(node, FromLeader::Subscribed { subscription, result });
        }
    }
}

fn attach(consumer: Attaching, channel: ChannelIncarnation, dispatcher: &mut Dispatcher, shared: &mut Shared<'_>) {
    let served = dispatcher.channels().get(channel);
    let Some(served) = served else {
        return refuse(consumer, SubscribeError::Deleted, shared);
    };
    match consumer {
        Attaching::Local(consumer) => {
            if consumer.answer.is_some_and(|answer| answer.send(Ok(())).is_err()) {
                // The connection ended meanwhile, so it will never unsubscribe.
                if served.is_unused_ephemeral() {
                    shared.pipeline.command(Event::DeleteChannel { channel }, None);
                }
                return;
            }
            let recipient = Recipient::Connection(consumer.deliveries);
            let id = ConsumerId::local(consumer.id);
            dispatcher.add_consumer(
                channel,
                id,
                Consumer::new(consumer.options, recipient, consumer.ready, 0).with_unwritten(consumer.unwritten_bytes),
                shared,
            );
        }
        Attaching::Node(node, subscriber) => {
            let subscription = subscriber.subscription;
            let result = Ok(channel);
            shared
                .outputs
                .send(node, FromLeader::Subscribed { subscription, result });
            let consumer = Consumer::new(subscriber.options, Recipient::Node(node), subscriber.ready, 0);
            let consumer = consumer.with_unwritten(subscriber.unwritten_bytes);
            dispatcher.add_consumer(channel, ConsumerId::at(node, subscription), consumer, shared);
        }
    }
}

/// Tells the consumers at other nodes that their channel is gone. Those of this node see their deliveries end.
fn tell_ended(ids: impl IntoIterator<Item = ConsumerId>, outputs: &mut Outputs) {
    for ConsumerId { node, subscription } in ids {
        if let Some(node) = node {
            outputs.send(node, FromLeader::Ended { subscription });
        }
    }
}

fn has_only_lookers(state: &nsquorum_topic::TopicState) -> bool {
    state.channels().all(|channel| channel.name().only_looks())
}

/// Channels that only look go with the last other one. They would take the messages that wait for the next channel.
fn end_lone_lookers(shared: &mut Shared<'_>) {
    let state = &shared.topic.state;
    if !has_only_lookers(state) {
        return;
    }
    for channel in state.channels().map(nsquorum_topic::Channel::incarnation) {
        if !shared.pipeline.is_deleting(channel) {
            shared.pipeline.command(Event::DeleteChannel { channel }, None);
        }
    }
}
