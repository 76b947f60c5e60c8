//! Claims: what the consumers of a node hold, and which events about other deliveries are not in the log yet.
//!
//! Consumers keep what they hold when leaders or links change. A new leader asks every node that may be alive what its
//! consumers hold. It delivers nothing before all have answered, or 2 s have passed. A later claim counts for the
//! messages that were not delivered to another consumer. Of two claims for a message, that of the later delivery
//! counts. No claim undoes what the log has. The FIN of a refused claim counts as a late finish.
//! A node whose link broke claims again when the link is back.
//! What was on its way to it and is not in the claim was lost, and returns without an attempt. What this node's own
//! clients hold comes from its role before.

use std::collections::{BTreeMap, BTreeSet};

use nsquorum_environment::Monotonic;
use nsquorum_ids::NodeId;
use nsquorum_topic::{Attempts, ChannelIncarnation, Seq, SessionId, TopicState};

use super::ephemeral::delete_unused_ephemeral_channels;
use super::lease_events::{acknowledge_events, count_redeliveries, lease_event};
use super::{Attaching, Consumers, Orphans};
use crate::consuming::leases::{DeliveryToken, LeaseEvent, LeaseOutcome};
use crate::consuming::subscription::SubscriptionId;
use crate::topic_leader::delivery::{Channels, Consumer, ConsumerId, Dispatcher, InFlight, Recipient};
use crate::topic_leader::pipeline::EventsMark;
use crate::topic_leader::shared::Shared;
use crate::topic_shared::topic_input::{ClientState, LocalConsumer};
use crate::wire::{Claim, FromLeader, Subscriber};

/// How many messages each consumer holds.
type HeldCounts = BTreeMap<(ChannelIncarnation, ConsumerId), u64>;

impl Consumers {
    /// Takes over this node's own consumers. Returns the consumers that were never attached.
    pub(in crate::topic_leader) fn take_clients(
        &mut self,
        clients: ClientState,
        dispatcher: &mut Dispatcher,
        shared: &mut Shared<'_>,
        now: Monotonic,
    ) -> Vec<LocalConsumer> {
        reclaim(None, &clients.held, &clients.events, dispatcher, shared, now);
        let held = held_at(None, dispatcher);
        let mut newcomers = Vec::new();
        for consumer in clients.consumers {
            match consumer.incarnation {
                Some(channel) => rejoin_local(channel, consumer, &held, dispatcher, shared),
                None => newcomers.push(consumer),
            }
        }
        for leases in clients.orphans {
            if let Some(channel) = leases.channel() {
                self.orphans.push(Orphans { channel, leases });
            }
        }
        newcomers
    }

    /// The leadership ends: adds this node's own consumers, and what they hold, to `clients`.
    pub(in crate::topic_leader) fn hand_over(&mut self, channels: Channels, clients: &mut ClientState) {
        for (channel, mut served) in channels.into_iter() {
            served.forget_logged_leases();
            // A parked poll ends here, and nobody has seen what it holds.
            let is_local = |id: ConsumerId| id.node.is_none() && !id.subscription.is_parked();
            let local = served.in_flight.iter().filter(|(_, held)| is_local(held.consumer));
            clients
                .held
                .extend(local.map(|(seq, held)| (held.consumer.subscription, held.token(channel, *seq))));
            clients
                .orphans
                .extend(Some(served.polled.table.disconnect()).filter(|leases| !leases.is_empty()));
            for (id, consumer) in served.consumers.into_iter() {
                let ready = consumer.ready();
                let unwritten_bytes = consumer.unwritten_bytes();
                if let Recipient::Connection(deliveries) = consumer.recipient {
                    clients.consumers.push(LocalConsumer {
                        id: id.subscription,
                        channel: served.name.clone(),
                        incarnation: Some(channel),
                        ready,
                        unwritten_bytes,
                        options: consumer.options,
                        deliveries,
                        answer: None,
                    });
                }
            }
        }
        for attaching in std::mem::take(&mut self.attaching).into_values().flatten() {
            if let Attaching::Local(consumer) = attaching {
                clients.consumers.push(consumer);
            }
        }
        clients
            .orphans
            .extend(self.orphans.drain(..).map(|orphans| orphans.leases));
    }

    /// Drops a node's consumers. What they held returns, and the attempt does not count, because it is not known
    /// whether they saw the messages.
    pub(in crate::topic_leader) fn give_up(
        &mut self,
        node: NodeId,
        cause: &'static str,
        dispatcher: &mut Dispatcher,
        shared: &mut Shared<'_>,
    ) {
        self.remove_consumers(node, dispatcher);
        for (_, served) in dispatcher.channels_mut().iter_mut() {
            let count = served.take_back(|_, held| held.consumer.node == Some(node));
            count_redeliveries(cause, count);
        }
        has_claimed(node, dispatcher, shared);
        delete_unused_ephemeral_channels(dispatcher, shared);
        dispatcher.dispatch_all(shared);
    }

    /// Gives up a node that may be alive.
    pub(in crate::topic_leader) fn give_up_unreachable(
        &mut self,
        node: NodeId,
        dispatcher: &mut Dispatcher,
        shared: &mut Shared<'_>,
    ) {
        for (_, served) in dispatcher.channels_mut().iter_mut() {
            served.note_lost_holders_at(node, shared.topic.state.time());
        }
        self.give_up(node, "link_lost", dispatcher, shared);
    }

    fn remove_consumers(&mut self, node: NodeId, dispatcher: &mut Dispatcher) {
        for id in dispatcher.channels().consumers_at(node) {
            dispatcher.channels_mut().detach(id);
        }
        for waiting in self.attaching.values_mut() {
            waiting.retain(|attaching| !matches!(attaching, Attaching::Node(of, _) if *of == node));
        }
    }

    /// Takes a part of another node's claim. Nothing happens before the last one.
    pub(in crate::topic_leader) fn claim(
        &mut self,
        proxy: SessionId,
        part: Claim,
        dispatcher: &mut Dispatcher,
        shared: &mut Shared<'_>,
        now: Monotonic,
    ) {
        let id = proxy.node;
        let association = shared.outputs.association(id);
        let Some(claim) = association.and_then(|association| association.claim(part)) else {
            return;
        };
        metrics::counter!("nsquorum_claims_total").increment(1);
        self.remove_consumers(id, dispatcher);
        reclaim(Some(id), &claim.held, &claim.events, dispatcher, shared, now);
        if !claim.events.is_empty() {
            // These have waited at another leader already.
            shared.pipeline.hurry();
            let last = claim.last_event;
            acknowledge_events(EventsMark { proxy, last }, shared);
        }
        let held = held_at(Some(id), dispatcher);
        for subscriber in claim.subscribers {
            self.rejoin_of(id, subscriber, &held, dispatcher, shared, now);
        }
        has_claimed(id, dispatcher, shared);
        delete_unused_ephemeral_channels(dispatcher, shared);
        dispatcher.dispatch_all(shared);
    }

    fn rejoin_of(
        &mut self,
        node: NodeId,
        subscriber: Subscriber,
        held: &HeldCounts,
        dispatcher: &mut Dispatcher,
        shared: &mut Shared<'_>,
        now: Monotonic,
    ) {
        let Some(channel) = subscriber.incarnation else {
            return self.subscribe(Attaching::Node(node, subscriber), dispatcher, shared, now);
        };
        let subscription = subscriber.subscription;
        if dispatcher.channels().get(channel).is_some() {
            let id = ConsumerId::at(node, subscription);
            let recipient = Recipient::Node(node);
            let held = held.get(&(channel, id)).copied().unwrap_or(0);
            let consumer = Consumer::new(subscriber.options, recipient, subscriber.ready, held);
            dispatcher.add_consumer(channel, id, consumer.with_unwritten(subscriber.unwritten_bytes), shared);
        } else {
            shared.outputs.send(node, FromLeader::Ended { subscription });
        }
    }
}

fn rejoin_local(
    channel: ChannelIncarnation,
    local: LocalConsumer,
    held: &HeldCounts,
    dispatcher: &mut Dispatcher,
    shared: &mut Shared<'_>,
) {
    // A consumer whose channel was deleted is dropped.
    if dispatcher.channels().get(channel).is_some() {
        let id = ConsumerId::local(local.id);
        let held = held.get(&(channel, id)).copied().unwrap_or(0);
        let consumer = Consumer::new(
            local.options,
            Recipient::Connection(local.deliveries),
            local.ready,
            held,
        );
        dispatcher.add_consumer(channel, id, consumer.with_unwritten(local.unwritten_bytes), shared);
    }
}

/// Counts what the consumers at a node hold. Once for all of them: there may be thousands, and a million messages.
fn held_at(node: Option<NodeId>, dispatcher: &Dispatcher) -> HeldCounts {
    let mut counts = HeldCounts::new();
    for (channel, served) in dispatcher.channels().iter() {
        for held in served.in_flight.values().filter(|held| held.consumer.node == node) {
            *counts.entry((channel, held.consumer)).or_default() += 1;
        }
    }
    counts
}

/// Puts in flight what a node's consumers hold, and applies the events about the rest.
fn reclaim(
    node: Option<NodeId>,
    held: &[(SubscriptionId, DeliveryToken)],
    events: &[LeaseEvent],
    dispatcher: &mut Dispatcher,
    shared: &mut Shared<'_>,
    now: Monotonic,
) {
    // An earlier leader does not hear when a lease that it has kept is settled. So its word counts only while no
    // leader after it has settled anything.
    let term = shared.topic.term.get();
    let is_first = node.is_none() || dispatcher.awaits_claims();
    let is_current = |token: &DeliveryToken| is_first && token.term.get() == term - 1;
    let counts = |token: &DeliveryToken| token.delivery & DeliveryToken::LEASED == 0 || is_current(token);
    let mut confirmed: BTreeSet<(ChannelIncarnation, Seq)> = BTreeSet::new();
    for (subscription, token) in held {
        let consumer = ConsumerId {
            node,
            subscription: *subscription,
        };
        note_unknown_handler(node, token, dispatcher, &shared.topic.state);
        let is_possible = counts(token) && !is_outdated(&shared.topic.state, token);
        if is_possible {
            end_superseded_delivery(token, dispatcher, shared, now);
        }
        let served = dispatcher.channels_mut().get_mut(token.channel);
        let is_claimed = match served.and_then(|served| served.in_flight.get_mut(&token.seq)) {
            Some(held) if held.is(token) => {
                held.consumer = consumer;
                true
            }
            Some(_) => false,
            None => {
                is_possible
                    && put_in_flight(
                        dispatcher.channels_mut(),
                        &shared.topic.state,
                        consumer,
                        token,
                        is_current(token),
                    )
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
        if token.term < shared.topic.term && event.outcome != LeaseOutcome::Returned {
            let consumer = ConsumerId {
                node,
                subscription: SubscriptionId(0),
            };
            note_unknown_handler(node, token, dispatcher, &shared.topic.state);
            if event.outcome.is_final() || counts(token) && !is_requeued(&shared.topic.state, token) {
                put_in_flight(
                    dispatcher.channels_mut(),
                    &shared.topic.state,
                    consumer,
                    token,
                    is_current(token),
                );
            }
        }
        lease_event(event, dispatcher, shared, now);
    }
    return_unconfirmed(node, &confirmed, dispatcher);
}

/// Notes a claimed delivery that a leader did not know when it dropped a duplicate: this one, if the claim is late, or
/// one that has led since the delivery.
fn note_unknown_handler(node: Option<NodeId>, token: &DeliveryToken, dispatcher: &mut Dispatcher, state: &TopicState) {
    let is_late = node.is_some() && !dispatcher.awaits_claims();
    let Some(served) = dispatcher.channels_mut().get_mut(token.channel) else {
        return;
    };
    let is_known = served.in_flight.get(&token.seq).is_some_and(|held| held.is(token));
    let dropping_term = if is_late {
        state.last_led_term()
    } else {
        served.last_dropping_term
    };
    if !is_known && token.term < dropping_term && state.queue.dropped_duplicates.originals().contains(token.seq) {
        served.lost_holders.add_unknown(token.seq);
    }
}

/// Of two deliveries of a message the later one counts. The earlier one may be a lease whose end was never stored, or
/// be claimed by a node that was cut off.
fn end_superseded_delivery(
    claimed: &DeliveryToken,
    dispatcher: &mut Dispatcher,
    shared: &mut Shared<'_>,
    now: Monotonic,
) {
    let served = dispatcher.channels().get(claimed.channel);
    if let Some(token) = served.and_then(|served| served.superseded_delivery(claimed)) {
        let outcome = LeaseOutcome::Returned;
        lease_event(&LeaseEvent { token, outcome }, dispatcher, shared, now);
    }
}

/// Takes back deliveries that were on their way to a node and are not in its claim: they were lost.
fn return_unconfirmed(
    node: Option<NodeId>,
    confirmed: &BTreeSet<(ChannelIncarnation, Seq)>,
    dispatcher: &mut Dispatcher,
) {
    for (channel, served) in dispatcher.channels_mut().iter_mut() {
        let is_lost = |seq, held: &InFlight| {
            let is_leased = held.consumer == ConsumerId::local(SubscriptionId::POLLED);
            held.consumer.node == node && !is_leased && !confirmed.contains(&(channel, seq))
        };
        count_redeliveries("lost_frame", served.take_back(is_lost));
    }
}

/// This node's claim is no longer awaited.
fn has_claimed(node: NodeId, dispatcher: &mut Dispatcher, shared: &mut Shared<'_>) {
    dispatcher.stop_awaiting_claim_of(node);
    deliver_if_all_have_claimed(dispatcher, shared);
}

pub(in crate::topic_leader) fn deliver_if_all_have_claimed(dispatcher: &mut Dispatcher, shared: &mut Shared<'_>) {
    if dispatcher.end_complete_wait() {
        begin_to_deliver(dispatcher, shared);
    }
}

fn begin_to_deliver(dispatcher: &mut Dispatcher, shared: &mut Shared<'_>) {
    for (id, served) in dispatcher.channels_mut().iter_mut() {
        if let Some(channel) = shared.topic.state.channel(id) {
            served.resume_isolation(channel);
        }
    }
    delete_unused_ephemeral_channels(dispatcher, shared);
    dispatcher.dispatch_all(shared);
}

/// Begins to deliver without the claims that have not come in time.
pub(in crate::topic_leader) fn give_up_late_claims(
    dispatcher: &mut Dispatcher,
    shared: &mut Shared<'_>,
    now: Monotonic,
) {
    let Some(missing) = dispatcher.end_overdue_wait(now) else {
        return;
    };
    tracing::warn!(topic = %shared.context.settings.name, ?missing, "delivering without the claims of all nodes");
    metrics::counter!("nsquorum_claims_missing_total").increment(missing.len() as u64);
    begin_to_deliver(dispatcher, shared);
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
fn put_in_flight(
    channels: &mut Channels,
    state: &TopicState,
    consumer: ConsumerId,
    token: &DeliveryToken,
    is_current: bool,
) -> bool {
    let (Some(served), Some(channel)) = (channels.get_mut(token.channel), state.channel(token.channel)) else {
        return false;
    };
    if state.queue.predates_revival(token.channel, token.seq, token.attempts) {
        return false;
    }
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
