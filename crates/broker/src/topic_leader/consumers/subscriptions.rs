//! Consumers of the topic: subscribing, lease events, and disconnecting.

use std::net::IpAddr;
use std::time::Duration;

use nsquorum_environment::Monotonic;
use nsquorum_ids::FeatureLevel;
use nsquorum_protocol::ChannelName;
use nsquorum_topic::{Channel, ChannelIncarnation, Event, LogTime, Refusal, RequeueCause, TopicState};

use crate::allowances::share_of_rest;
use crate::latency::LatencyWindow;
use crate::leases::{DeliveryToken, LeaseEvent, LeaseOutcome, OrphanedLeases};
use crate::subscription::{SubscribeError, SubscriptionId};
use crate::topic_context::TopicContext;
use crate::topic_input::LocalConsumer;
use crate::topic_leader::delivery::{Consumer, ConsumerId, Recipient, limit_refusal};
use crate::topic_leader::leader::{Attaching, Orphans, TopicLeader};
use crate::topic_leader::served_topic::ServedTopic;
use crate::wire::{FromLeader, Subscriber};

impl TopicLeader {
    pub(in crate::topic_leader) fn subscribe(&mut self, consumer: Attaching, now: Monotonic) {
        let topic = &self.topic;
        let (name, options) = match &consumer {
            Attaching::Local(consumer) => (&consumer.channel, &consumer.options),
            Attaching::Node(_, subscriber) => (&subscriber.channel, &subscriber.options),
        };
        if options.client.sample_rate > 0 && !allows_sampling(name, &topic.state) {
            let why = "sample_rate drops messages, and this channel has dead letters or order";
            return self.refuse(consumer, SubscribeError::Unavailable(why.to_owned()));
        }
        if options.client.is_poll
            && !topic
                .state
                .channel_by_name(name)
                .is_some_and(|found| found.rules().http_receive)
        {
            return self.refuse(consumer, SubscribeError::Unavailable("http_receive is off".to_owned()));
        }
        let existing = topic.state.channel_by_name(name).map(|channel| channel.incarnation());
        // An ephemeral channel that is being deleted would take the consumer with it. Create the next one instead.
        let existing = existing.filter(|channel| !name.is_ephemeral() || !self.pipeline.is_deleting(*channel));
        if let Some(channel) = existing {
            return self.attach(consumer, channel);
        }
        if options.client.may_not_create {
            let why = "there is no such channel, and the account may not create it";
            return self.refuse(consumer, SubscribeError::Unavailable(why.to_owned()));
        }
        let refusal = match topic.state.check_opening(name) {
            // No consumer waits for the audit topic's records, and they are kept.
            Err(Refusal::ProtectedWithoutChannel) if self.context.is_audit => None,
            checked => checked.err().map(|why| why.to_string()),
        };
        let refusal = refusal.or_else(|| self.channel_refusal(name));
        if let Some(why) = refusal.or_else(|| self.client_refusal(name, options.client.ip(), now)) {
            return self.refuse(consumer, SubscribeError::Unavailable(why));
        }
        let name = name.clone();
        let waiting = self.attaching.entry(name.clone()).or_default();
        let is_first = waiting.is_empty();
        waiting.push(consumer);
        if !is_first {
            return;
        }
        // Only `OpenChannel` is checked again when it is applied.
        let event = if self.context.feature_level < FeatureLevel::MOVING_IN || self.context.is_audit {
            Event::CreateChannel { name }
        } else {
            Event::OpenChannel { name }
        };
        self.pipeline.command(event, None);
    }

    /// Why there cannot be a channel of this name, if it is not there yet.
    fn channel_refusal(&self, name: &ChannelName) -> Option<String> {
        if self.attaching.contains_key(name) {
            return None;
        }
        limit_refusal(&self.topic.state, self.pipeline.creating(), &self.context)
    }

    /// Why this client may not create a channel of this name for now. If it may, that takes one off its allowances.
    fn client_refusal(&self, name: &ChannelName, client: IpAddr, now: Monotonic) -> Option<String> {
        if self.attaching.contains_key(name) {
            return None;
        }
        let (context, coming) = (&self.context, self.attaching.len());
        let (of_topic, of_node) = (
            self.topic.state.channels().len() + coming,
            context.node_channels + coming,
        );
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

    fn refuse(&mut self, consumer: Attaching, why: SubscribeError) {
        match consumer {
            // The receiver may be gone; ignore the error.
            Attaching::Local(LocalConsumer { answer, .. }) => drop(answer.map(|answer| answer.send(Err(why)))),
            Attaching::Node(node, Subscriber { subscription, .. }) => {
                let result = Err(why);
                self.send(node, FromLeader::Subscribed { subscription, result });
            }
        }
    }

    pub(in crate::topic_leader) fn refuse_waiting(&mut self, name: &ChannelName, why: &Refusal) {
        for consumer in self.attaching.remove(name).unwrap_or_default() {
            self.refuse(consumer, SubscribeError::Unavailable(why.to_string()));
        }
    }

    pub(in crate::topic_leader) fn attach_waiting(&mut self, name: &ChannelName, channel: ChannelIncarnation) {
        for consumer in self.attaching.remove(name).unwrap_or_default() {
            self.attach(consumer, channel);
        }
    }

    pub(in crate::topic_leader) fn attach(&mut self, consumer: Attaching, channel: ChannelIncarnation) {
        let served = self.topic.channels.get(channel);
        let Some(served) = served else {
            return self.refuse(consumer, SubscribeError::Deleted);
        };
        match consumer {
            Attaching::Local(consumer) => {
                if consumer.answer.is_some_and(|answer| answer.send(Ok(())).is_err()) {
                    // The connection ended meanwhile, so it will never unsubscribe.
                    if served.is_unused_ephemeral() {
                        self.pipeline.command(Event::DeleteChannel { channel }, None);
                    }
                    return;
                }
                let recipient = Recipient::Connection(consumer.deliveries);
                let id = ConsumerId::local(consumer.id);
                self.add_consumer(
                    channel,
                    id,
                    Consumer::new(consumer.options, recipient, consumer.ready, 0)
                        .with_unwritten(consumer.unwritten_bytes),
                );
            }
            Attaching::Node(node, subscriber) => {
                let subscription = subscriber.subscription;
                let result = Ok(channel);
                self.send(node, FromLeader::Subscribed { subscription, result });
                let consumer = Consumer::new(subscriber.options, Recipient::Node(node), subscriber.ready, 0);
                let consumer = consumer.with_unwritten(subscriber.unwritten_bytes);
                self.add_consumer(channel, ConsumerId::at(node, subscription), consumer);
            }
        }
    }

    pub(in crate::topic_leader) fn add_consumer(
        &mut self,
        channel: ChannelIncarnation,
        id: ConsumerId,
        consumer: Consumer,
    ) {
        let topic = &mut self.topic;
        let wants_messages = consumer.ready() > 0;
        topic.channels.attach(channel, id, consumer);
        if wants_messages {
            self.dispatch(channel);
        }
    }

    pub(in crate::topic_leader) fn ready(&mut self, id: ConsumerId, count: u32) {
        let topic = &mut self.topic;
        let Some(channel) = topic.channels.of(id) else { return };
        if let Some(served) = topic.channels.get_mut(channel) {
            served.consumers.set_ready(id, count);
        }
        self.dispatch(channel);
    }

    /// Deliveries of so many bytes do not wait for the consumer any more.
    pub(in crate::topic_leader) fn written(&mut self, id: ConsumerId, bytes: u64) {
        let topic = &mut self.topic;
        let Some(channel) = topic.channels.of(id) else { return };
        if let Some(served) = topic.channels.get_mut(channel) {
            served.consumers.written(id, bytes);
        }
        self.dispatch(channel);
    }

    /// Consumers that have room and hold fewer messages than the next in turn. Always 0 unless the node is
    /// topology-aware.
    #[cfg(test)]
    pub(crate) fn neglected_consumers(&mut self) -> usize {
        let neglected = self
            .topic
            .channels
            .iter_mut()
            .map(|(_, served)| served.consumers.neglected());
        neglected.sum()
    }

    pub(in crate::topic_leader) fn lease_events(&mut self, events: &[LeaseEvent], now: Monotonic) {
        for of_channel in events.chunk_by(|event, next| event.token.channel == next.token.channel) {
            for event in of_channel {
                self.lease_event(event, now);
            }
            if let Some(event) = of_channel.first() {
                self.dispatch(event.token.channel);
            }
        }
    }

    pub(in crate::topic_leader) fn lease_event(&mut self, event: &LeaseEvent, now: Monotonic) {
        let token = event.token;
        let topic = &mut self.topic;
        let clock = topic.clock(now);
        let Some(served) = topic.channels.get_mut(token.channel) else {
            return;
        };
        let held = served.in_flight.get(&token.seq);
        let mut event = *event;
        if held.is_some_and(|held| held.is_doubtful) && event.outcome != LeaseOutcome::Finished {
            event.outcome = LeaseOutcome::Returned;
        }
        let holder = match event.outcome {
            LeaseOutcome::Finished | LeaseOutcome::Returned => Box::default(),
            _ => served.holder_name(token.seq).into(),
        };
        let released = served.release(&token, event.outcome);
        // A FIN counts while the message is unfinished, whoever holds it now; everything else only from the holder.
        if released.is_none() && event.outcome != LeaseOutcome::Finished {
            return;
        }
        if let Some(settings) = &self.context.settings.latency
            && event.outcome == LeaseOutcome::Finished
            && let Some(published_at) = released.and_then(|held| held.published_at)
        {
            // Publishers go by wall clocks, which the log clock does not follow when they are set.
            let wall = topic.state.clock().median_at(clock);
            let latency = Duration::from_nanos(wall.get().saturating_sub(published_at.get()));
            let window = served.latency.get_or_insert_with(|| LatencyWindow::new(settings, now));
            window.record(latency, now);
        }
        let (cause, label, delay_ms) = match event.outcome {
            LeaseOutcome::Finished => {
                if let Some(channel) = topic
                    .state
                    .channel(token.channel)
                    .filter(|found| !found.is_finished(token.seq))
                {
                    self.pipeline.finish(token.channel, token.seq, now);
                    if channel.as_view().is_some() {
                        // A message may be parked behind the dead letter.
                        self.pipeline.hurry();
                    }
                }
                return;
            }
            LeaseOutcome::Requeued { delay_ms } | LeaseOutcome::Delayed { delay_ms } => {
                (RequeueCause::Requeue, "requeue", delay_ms)
            }
            LeaseOutcome::Buried => (RequeueCause::Buried, "requeue", 0),
            LeaseOutcome::TimedOut => (RequeueCause::Timeout, "timeout", 0),
            LeaseOutcome::Disconnected => (RequeueCause::Disconnect, "disconnect", 0),
            LeaseOutcome::Returned => return,
        };
        count_redeliveries(label, 1);
        let schedule = topic
            .state
            .channel(token.channel)
            .and_then(|channel| channel.rules().retry);
        let schedule = schedule.filter(|_| !matches!(event.outcome, LeaseOutcome::Delayed { .. }));
        // Fibonacci hashing spreads neighbouring deliveries, and repeats from a seed.
        let jitter = (token.delivery.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 32) as u32;
        let delay_ms = schedule.map_or(delay_ms, |schedule| schedule.delay_ms(token.attempts, jitter));
        self.requeue(&token, holder, (delay_ms > 0).then(|| clock.plus_ms(delay_ms)), cause);
    }

    /// A message goes back into its channel by way of the log. If the state has no room to remember more of them, only
    /// this leader knows of it: the next one delivers the message at once, as if it had never been delivered. A last
    /// attempt is always written. What comes back to a view never is.
    fn requeue(&mut self, token: &DeliveryToken, holder: Box<str>, not_before: Option<LogTime>, cause: RequeueCause) {
        let ServedTopic { state, channels, .. } = &mut self.topic;
        let channel = state.channel(token.channel);
        let is_remembered = channel.is_some_and(|channel| channel.exception(token.seq).is_some());
        let has_room = has_room_for_requeue(state, &self.context);
        let limit = channel.and_then(|channel| channel.rules().max_attempts);
        let is_last = limit.is_some_and(|limit| token.attempts >= limit || cause == RequeueCause::Buried);
        let is_view = channel.and_then(Channel::as_view).is_some();
        if !is_view && (is_remembered || has_room || is_last) {
            self.pipeline.requeue(Event::Requeue {
                channel: token.channel,
                seq: token.seq,
                attempts: token.attempts,
                not_before,
                cause,
                consumer: if is_last { holder } else { Box::default() },
            });
        } else if let Some(served) = channels.get_mut(token.channel) {
            metrics::counter!("nsquorum_requeues_unrecorded_total").increment(u64::from(!is_view));
            served.queue.remember(token.seq, token.attempts, not_before);
            channels.renew_alarm(token.channel);
        }
    }

    pub(in crate::topic_leader) fn disconnected(
        &mut self,
        subscription: SubscriptionId,
        leases: OrphanedLeases,
        now: Monotonic,
    ) {
        let id = ConsumerId::local(subscription);
        let topic = &mut self.topic;
        let Some(channel) = topic.channels.of(id) else { return };
        if let Some(served) = topic.channels.get_mut(channel) {
            served.take_back_unwritten(id, &leases);
            served.note_loss(id, topic.state.channel(channel), now);
        }
        let left = topic.channels.detach(id);
        if left.is_some_and(|(_, served)| served.is_unused_ephemeral()) {
            self.pipeline.command(Event::DeleteChannel { channel }, None);
        } else if !leases.is_empty() {
            self.orphans.push(Orphans { channel, leases });
        }
        self.dispatch(channel);
    }

    /// A consumer at another node has disconnected, maybe before it was attached.
    pub(in crate::topic_leader) fn unsubscribe(&mut self, id: ConsumerId, now: Monotonic) {
        // Its node may be stopping, and then waits for the FINs.
        self.pipeline.hurry();
        for waiting in self.attaching.values_mut() {
            waiting.retain(|attaching| match attaching {
                Attaching::Node(node, subscriber) => {
                    (Some(*node), subscriber.subscription) != (id.node, id.subscription)
                }
                Attaching::Local(_) => true,
            });
        }
        if let Some(channel) = self.topic.channels.of(id)
            && let Some(served) = self.topic.channels.get_mut(channel)
        {
            served.note_loss(id, self.topic.state.channel(channel), now);
        }
        let Some((channel, left)) = self.topic.channels.detach(id) else {
            return;
        };
        if left.is_unused_ephemeral() {
            self.pipeline.command(Event::DeleteChannel { channel }, None);
        } else if left.consumers.reserved_name().is_some() {
            self.dispatch(channel);
        }
    }

    pub(in crate::topic_leader) fn expire_orphans(&mut self, now: Monotonic) {
        if self.orphans.is_empty() {
            return;
        }
        let events: Vec<LeaseEvent> = self
            .orphans
            .iter_mut()
            .flat_map(|orphans| orphans.leases.expire(now))
            .collect();
        self.orphans.retain(|orphans| !orphans.leases.is_empty());
        self.lease_events(&events, now);
    }
}

/// `sample_rate` finishes what it skips.
fn allows_sampling(name: &ChannelName, state: &TopicState) -> bool {
    let is_view = state.channel_by_name(name).and_then(Channel::as_view).is_some();
    let rules = state.rules_for(name);
    !is_view && rules.max_attempts.is_none() && !rules.is_ordered
}

/// Whether the state can remember one more message that came back.
pub(in crate::topic_leader) fn has_room_for_requeue(state: &TopicState, context: &TopicContext) -> bool {
    let limits = &context.settings.limits;
    state.usage().exceptions < limits.requeued_max && context.node_set_aside < limits.node_set_aside_max
}

pub(in crate::topic_leader) fn count_redeliveries(cause: &'static str, count: u64) {
    metrics::counter!("nsquorum_redeliveries_total", "cause" => cause).increment(count);
}
