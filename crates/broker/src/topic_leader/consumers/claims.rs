//! Claims: what the consumers of a node hold, and which events about other deliveries are not in the log yet.
//!
//! Consumers keep what they hold when leaders or links change. A new leader asks every node that may be alive what its
//! consumers hold. It delivers nothing before all have answered, or 2 s have passed. A later claim counts for the
//! messages that were not delivered to another consumer. No claim undoes what the log has, but a FIN always counts.
//! A node whose link broke claims again when the link is back.
//! What was on its way to it and is not in the claim was lost, and returns without an attempt. What this node's own
//! clients hold comes from its role before.

use std::collections::{BTreeMap, BTreeSet};

use nsquorum_environment::Monotonic;
use nsquorum_ids::NodeId;
use nsquorum_topic::{Attempts, ChannelIncarnation, Seq, SessionId, TopicState};

use super::subscriptions::count_redeliveries;
use crate::leases::{DeliveryToken, LeaseEvent, LeaseOutcome};
use crate::subscription::SubscriptionId;
use crate::topic_input::{ClientState, LocalConsumer};
use crate::topic_leader::delivery::{Consumer, ConsumerId, InFlight, Recipient};
use crate::topic_leader::leader::{Attaching, Orphans, TopicLeader};
use crate::topic_leader::pipeline::EventsMark;
use crate::topic_leader::served_topic::ServedTopic;
use crate::wire::{Claim, FromLeader, Subscriber};

/// How many messages each consumer holds.
type HeldCounts = BTreeMap<(ChannelIncarnation, ConsumerId), u64>;

impl TopicLeader {
    /// Takes over this node's own clients. Returns the consumers that were never attached.
    pub(in crate::topic_leader) fn take_clients(&mut self, clients: ClientState, now: Monotonic) -> Vec<LocalConsumer> {
        self.reclaim(None, &clients.held, &clients.events, now);
        let (held, mut newcomers) = (self.held_at(None), Vec::new());
        for consumer in clients.consumers {
            match consumer.incarnation {
                Some(channel) => self.rejoin_local(channel, consumer, &held),
                None => newcomers.push(consumer),
            }
        }
        for leases in clients.orphans {
            if let Some(channel) = leases.channel() {
                self.orphans.push(Orphans { channel, leases });
            }
        }
        for publish in clients.publishes {
            self.publish(publish);
        }
        newcomers
    }

    fn rejoin_local(&mut self, channel: ChannelIncarnation, consumer: LocalConsumer, held: &HeldCounts) {
        let id = ConsumerId::local(consumer.id);
        let recipient = Recipient::Connection(consumer.deliveries);
        self.rejoin(channel, id, held, |held| {
            Consumer::new(consumer.options, recipient, consumer.ready, held).with_unwritten(consumer.unwritten_bytes)
        });
    }

    /// Counts what the consumers at a node hold. Once for all of them: there may be thousands, and a million messages.
    fn held_at(&self, node: Option<NodeId>) -> HeldCounts {
        let mut counts = HeldCounts::new();
        for (channel, served) in self.topic.channels.iter() {
            for held in served.in_flight.values().filter(|held| held.consumer.node == node) {
                *counts.entry((channel, held.consumer)).or_default() += 1;
            }
        }
        counts
    }

    /// Attaches a consumer again, with what it holds. Drops it if its channel was deleted.
    fn rejoin(
        &mut self,
        channel: ChannelIncarnation,
        id: ConsumerId,
        held: &HeldCounts,
        consumer: impl FnOnce(u64) -> Consumer,
    ) {
        if self.topic.channels.get(channel).is_some() {
            let held = held.get(&(channel, id)).copied().unwrap_or(0);
            self.add_consumer(channel, id, consumer(held));
        }
    }

    /// Takes a part of another node's claim. Nothing happens before the last one.
    pub(in crate::topic_leader) fn claim(&mut self, proxy: SessionId, part: Claim, now: Monotonic) {
        let id = proxy.node;
        let association = self.associations.get_mut(&id);
        let Some(claim) = association.and_then(|association| association.claim(part)) else {
            return;
        };
        metrics::counter!("nsquorum_claims_total").increment(1);
        self.remove_consumers(id);
        self.reclaim(Some(id), &claim.held, &claim.events, now);
        if !claim.events.is_empty() {
            // These have waited at another leader already.
            self.pipeline.hurry();
            self.mark(EventsMark {
                proxy,
                last: claim.last_event,
            });
        }
        let held = self.held_at(Some(id));
        for subscriber in claim.subscribers {
            self.rejoin_of(id, subscriber, &held, now);
        }
        self.has_claimed(id);
        self.delete_unused_ephemeral_channels();
        self.dispatch_all();
    }

    fn rejoin_of(&mut self, node: NodeId, subscriber: Subscriber, held: &HeldCounts, now: Monotonic) {
        let Some(channel) = subscriber.incarnation else {
            return self.subscribe(Attaching::Node(node, subscriber), now);
        };
        let subscription = subscriber.subscription;
        if self.topic.channels.get(channel).is_some() {
            let id = ConsumerId::at(node, subscription);
            let recipient = Recipient::Node(node);
            self.rejoin(channel, id, held, |held| {
                Consumer::new(subscriber.options, recipient, subscriber.ready, held)
                    .with_unwritten(subscriber.unwritten_bytes)
            });
        } else {
            self.send(node, FromLeader::Ended { subscription });
        }
    }

    /// Puts in flight what a node's consumers hold, and applies the events about the rest.
    fn reclaim(
        &mut self,
        node: Option<NodeId>,
        held: &[(SubscriptionId, DeliveryToken)],
        events: &[LeaseEvent],
        now: Monotonic,
    ) {
        // An earlier leader does not hear when a lease that it has kept is settled. So its word counts only while no
        // leader after it has settled anything.
        let term = self.topic.term.get();
        let is_first = node.is_none() || self.awaited.is_some();
        let is_current = |token: &DeliveryToken| is_first && token.term.get() == term - 1;
        let counts = |token: &DeliveryToken| token.delivery & DeliveryToken::LEASED == 0 || is_current(token);
        let mut confirmed: BTreeSet<(ChannelIncarnation, Seq)> = BTreeSet::new();
        for (subscription, token) in held {
            let consumer = ConsumerId {
                node,
                subscription: *subscription,
            };
            let served = self.topic.channels.get_mut(token.channel);
            let is_claimed = match served.and_then(|served| served.in_flight.get_mut(&token.seq)) {
                Some(held) if held.is(token) => {
                    held.consumer = consumer;
                    true
                }
                Some(_) => false,
                None => {
                    let is_possible = counts(token) && !is_outdated(&self.topic.state, token);
                    is_possible && put_in_flight(&mut self.topic, consumer, token, is_current(token))
                }
            };
            if is_claimed {
                confirmed.insert((token.channel, token.seq));
            } else {
                metrics::counter!("nsquorum_claims_late_total").increment(1);
            }
        }
        for event in events {
            let token = &event.token;
            // This leader does not know deliveries of an earlier one yet. One that was never written to a socket needs
            // no entry here.
            if token.term < self.topic.term && event.outcome != LeaseOutcome::Returned {
                let consumer = ConsumerId {
                    node,
                    subscription: SubscriptionId(0),
                };
                let is_finish = event.outcome == LeaseOutcome::Finished;
                if is_finish || counts(token) && !is_requeued(&self.topic.state, token) {
                    put_in_flight(&mut self.topic, consumer, token, is_current(token));
                }
            }
            self.lease_event(event, now);
        }
        self.return_unconfirmed(node, &confirmed);
    }

    /// Takes back deliveries that were on their way to a node and are not in its claim: they were lost.
    fn return_unconfirmed(&mut self, node: Option<NodeId>, confirmed: &BTreeSet<(ChannelIncarnation, Seq)>) {
        for (channel, served) in self.topic.channels.iter_mut() {
            let is_lost = |seq, held: &InFlight| held.consumer.node == node && !confirmed.contains(&(channel, seq));
            count_redeliveries("lost_frame", served.take_back(is_lost));
        }
    }

    /// This node's claim is no longer awaited.
    pub(in crate::topic_leader) fn has_claimed(&mut self, node: NodeId) {
        if let Some(awaited) = &mut self.awaited {
            awaited.nodes.remove(&node);
            self.deliver_if_all_have_claimed();
        }
    }

    pub(in crate::topic_leader) fn deliver_if_all_have_claimed(&mut self) {
        if self.awaited.take_if(|awaited| awaited.nodes.is_empty()).is_some() {
            self.begin_to_deliver();
        }
    }

    pub(in crate::topic_leader) fn begin_to_deliver(&mut self) {
        for (id, served) in self.topic.channels.iter_mut() {
            self.topic
                .state
                .channel(id)
                .into_iter()
                .for_each(|channel| served.resume_isolation(channel));
        }
        self.delete_unused_ephemeral_channels();
        self.dispatch_all();
    }
}

/// Whether the log knows already that this delivery, or a later one, came back.
fn is_requeued(state: &TopicState, token: &DeliveryToken) -> bool {
    state
        .channel(token.channel)
        .and_then(|channel| channel.exception(token.seq))
        .is_some_and(|exception| exception.attempts >= token.attempts)
}

/// Whether holding this delivery would undo what the log has: a later attempt, or the wait for a retry. An equal
/// attempt without a wait may be another delivery, by a leader that did not know of its end.
fn is_outdated(state: &TopicState, token: &DeliveryToken) -> bool {
    let logged = state
        .channel(token.channel)
        .and_then(|channel| channel.exception(token.seq));
    logged.is_some_and(|logged| {
        logged.attempts > token.attempts || logged.attempts == token.attempts && logged.not_before.is_some()
    })
}

/// Puts an earlier leader's delivery in flight, unless this leader has delivered the message itself. It `is_current`
/// if no leader can have delivered the message since.
fn put_in_flight(topic: &mut ServedTopic, consumer: ConsumerId, token: &DeliveryToken, is_current: bool) -> bool {
    let state = &topic.state;
    let (Some(served), Some(channel)) = (topic.channels.get_mut(token.channel), state.channel(token.channel)) else {
        return false;
    };
    let mut held = InFlight::claimed(consumer, token);
    // A redrive leaves no trace of the message, only fewer dead letters than deaths.
    let dead = state.dead_letters(channel);
    if !is_current && dead.is_some_and(|dead| dead.total() > dead.numbers().len()) {
        let logged = channel.exception(token.seq);
        if logged.is_some_and(|logged| logged.not_before > Some(state.time())) {
            return false;
        }
        let attempts_before = logged.map_or(0, |logged| logged.attempts.get());
        held.attempts = Attempts::new(attempts_before.saturating_add(1));
        held.is_doubtful = true;
    }
    served.hold(token.seq, held, state)
}
