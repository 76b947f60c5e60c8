//! The consumers of a channel, and which of them gets the next message.
//!
//! Of the consumers with room, the one that holds the fewest messages gets the next one, at whichever node it is. So
//! fast consumers get more work than slow ones. Among equals, the one whose [worker](super::workers) holds messages on
//! the fewest other connections goes first. The rest take turns, as in nsqd.
//!
//! If the node is topology-aware, near consumers go before far ones: see [`crate::consuming::nearness`].

use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;

use nsquorum_environment::Monotonic;
use nsquorum_ids::NodeId;
use tokio::sync::mpsc;

use super::workers::Workers;
use crate::consuming::leases::LeaseOutcome;
use crate::consuming::nearness::{DeliveriesByNearness, Nearness};
use crate::consuming::subscription::{SubscriptionEvent, SubscriptionId, SubscriptionOptions, UNWRITTEN_BYTES_MAX};
use crate::statistics::stats::SubscriptionStats;

/// Of so many consumers that left with messages in their hands the names are remembered.
const DEPARTED_MAX: usize = 64;

/// A consumer as its leader knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::topic_leader) struct ConsumerId {
    /// The node that it is connected to; `None` is the leader's own.
    pub(in crate::topic_leader) node: Option<NodeId>,
    pub(in crate::topic_leader) subscription: SubscriptionId,
}

impl ConsumerId {
    pub(in crate::topic_leader) const fn local(subscription: SubscriptionId) -> Self {
        Self {
            node: None,
            subscription,
        }
    }

    pub(in crate::topic_leader) const fn at(node: NodeId, subscription: SubscriptionId) -> Self {
        Self {
            node: Some(node),
            subscription,
        }
    }
}

/// Where a consumer's deliveries go.
#[derive(Debug)]
pub(in crate::topic_leader) enum Recipient {
    /// To a connection of this node.
    Connection(mpsc::UnboundedSender<SubscriptionEvent>),
    /// To another node, which passes them on.
    Node(NodeId),
    /// To a poll that waits at this leader.
    Parked {
        /// Whether its leases go into the log.
        takes_offers: bool,
    },
}

#[derive(Debug)]
pub(in crate::topic_leader) struct Consumer {
    pub(in crate::topic_leader) options: SubscriptionOptions,
    pub(in crate::topic_leader) recipient: Recipient,
    ready: u32,
    in_flight: u64,
    /// Deliveries that it has not written to its client; `None` if it does not say when it has.
    unwritten_bytes: Option<u64>,
    messages: u64,
    finished: u64,
    requeued: u64,
    /// Its node cannot be reached: nothing is delivered.
    is_suspended: bool,
    /// Its last delivery has timed out, so it may hang.
    pub(super) has_timed_out: bool,
    /// Until then its program may be dead: see [`isolation`](super::isolation).
    pub(super) doubted_until: Monotonic,
    /// The number of its worker among those of its name.
    worker: usize,
    /// How many other connections of its worker hold messages.
    busy_siblings: usize,
    /// Whether those connections count it among their busy siblings.
    counts_as_busy: bool,
    /// `None` without room.
    turn: Option<Turn>,
}

impl Consumer {
    /// One that holds `in_flight` messages already.
    pub(in crate::topic_leader) const fn new(
        options: SubscriptionOptions,
        recipient: Recipient,
        ready: u32,
        in_flight: u64,
    ) -> Self {
        Self {
            options,
            recipient,
            ready,
            in_flight,
            unwritten_bytes: None,
            messages: 0,
            finished: 0,
            requeued: 0,
            is_suspended: false,
            has_timed_out: false,
            doubted_until: Monotonic::START,
            worker: 0,
            busy_siblings: 0,
            counts_as_busy: false,
            turn: None,
        }
    }

    /// With deliveries of so many bytes that it was given before and has not written.
    pub(in crate::topic_leader) fn with_unwritten(mut self, unwritten_bytes: Option<u64>) -> Self {
        self.unwritten_bytes = unwritten_bytes;
        self
    }

    pub(in crate::topic_leader) const fn ready(&self) -> u32 {
        self.ready
    }

    pub(in crate::topic_leader) const fn unwritten_bytes(&self) -> Option<u64> {
        self.unwritten_bytes
    }

    pub(super) const fn is_ready(&self) -> bool {
        !self.is_suspended && self.ready > 0
    }

    pub(super) fn has_room(&self) -> bool {
        let takes_more = self.unwritten_bytes.unwrap_or(0) < UNWRITTEN_BYTES_MAX;
        !self.is_suspended && self.in_flight < u64::from(self.ready) && takes_more
    }

    pub(in crate::topic_leader) fn stats(&self, id: ConsumerId) -> SubscriptionStats {
        SubscriptionStats {
            id: id.subscription,
            client: Arc::clone(&self.options.client),
            ready_count: self.ready,
            in_flight_count: self.in_flight,
            message_count: self.messages,
            finish_count: self.finished,
            requeue_count: self.requeued,
            nearness: self.options.nearness,
        }
    }
}

/// How far a message travels to a consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Distance {
    nearness: Nearness,
    /// To another node, which may be in another zone than the leader's.
    is_remote: bool,
}

impl Distance {
    /// If the node is not topology-aware, all consumers are equally far.
    fn of(id: ConsumerId, nearness: Option<Nearness>) -> Self {
        Self {
            nearness: nearness.unwrap_or(Nearness::Global),
            is_remote: nearness.is_some() && id.node.is_some(),
        }
    }
}

/// A place in the order. Lower goes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Turn {
    distance: Distance,
    in_flight: u64,
    busy_siblings: usize,
    /// Counts all turns of the channel. Among equals the lowest has waited longest.
    number: u64,
}

/// See the module documentation. A message costs a few steps in ordered maps, however many consumers there are.
#[derive(Debug, Default)]
pub(in crate::topic_leader) struct ChannelConsumers {
    consumers: BTreeMap<ConsumerId, Consumer>,
    /// Those with room.
    order: BTreeMap<Turn, ConsumerId>,
    turns_taken: u64,
    workers: Workers<ConsumerId>,
    /// The consumer that has changed since it took its turn. Clients send several FINs at once, so one consumer changes
    /// several times in a row; this way it takes one new turn only.
    changed: Option<ConsumerId>,
    /// Their messages come back after their timeouts, and may die of that. Oldest first.
    departed: VecDeque<(ConsumerId, Box<str>)>,
    /// Consumers of this name have no turn: see [`isolation`](super::isolation).
    reserved: Option<Box<str>>,
    /// Since this node leads.
    deliveries: DeliveriesByNearness,
}

impl ChannelConsumers {
    /// The consumer that gets the next message, if any has room. Call [`delivered`](NextConsumer::delivered) after
    /// giving it one.
    pub(in crate::topic_leader) fn next(&mut self) -> Option<NextConsumer<'_>> {
        self.renew_turn();
        let (_, id) = self.order.first_key_value()?;
        self.out_of_turn(*id)
    }

    /// The same for a certain consumer.
    pub(in crate::topic_leader) fn out_of_turn(&mut self, id: ConsumerId) -> Option<NextConsumer<'_>> {
        self.renew_turn();
        self.changed = Some(id);
        let consumer = self.consumers.get_mut(&id)?;
        let deliveries = &mut self.deliveries;
        Some(NextConsumer {
            id,
            consumer,
            deliveries,
        })
    }

    /// Doubts all consumers that have the name of this one, if it is a connection that holds messages.
    pub(super) fn doubt(&mut self, id: ConsumerId, until: Monotonic) {
        let Some(lost) = self
            .consumers
            .get(&id)
            .filter(|lost| lost.in_flight > 0 && !lost.options.client.is_poll)
        else {
            return;
        };
        let client = Arc::clone(&lost.options.client);
        for consumer in self
            .consumers
            .values_mut()
            .filter(|other| other.options.client.name() == client.name())
        {
            consumer.doubted_until = until;
        }
    }

    pub(super) fn reserve(&mut self, name: Option<Box<str>>) {
        if self.reserved != name {
            self.reserved = name;
            self.ids().into_iter().for_each(|id| _ = self.change(id, |_| ()));
        }
    }

    pub(in crate::topic_leader) fn reserved_name(&self) -> Option<&str> {
        self.reserved.as_deref()
    }

    pub(super) fn reserved(&self) -> impl Iterator<Item = (ConsumerId, &Consumer)> {
        self.iter()
            .filter(|(_, consumer)| self.reserved_name() == Some(consumer.options.client.name()))
    }

    pub(in crate::topic_leader) fn have_room(&mut self) -> bool {
        self.renew_turn();
        !self.order.is_empty()
    }

    pub(in crate::topic_leader) fn attach(&mut self, id: ConsumerId, mut consumer: Consumer) {
        self.detach(id);
        let name = consumer.options.client.name();
        consumer.worker = self.workers.add(name, id.node, id);
        let siblings = self.workers.connections(name, consumer.worker).iter();
        let siblings = siblings.filter_map(|sibling| self.consumers.get(sibling));
        consumer.busy_siblings = siblings.filter(|sibling| sibling.counts_as_busy).count();
        self.consumers.insert(id, consumer);
        self.change(id, |_| ());
    }

    pub(in crate::topic_leader) fn detach(&mut self, id: ConsumerId) -> Option<Consumer> {
        self.tell_siblings(id, false);
        let consumer = self.consumers.remove(&id)?;
        self.workers
            .remove(consumer.options.client.name(), consumer.worker, id.node, &id);
        if let Some(turn) = consumer.turn {
            self.order.remove(&turn);
        }
        if consumer.in_flight > 0 {
            self.departed.push_back((id, consumer.options.client.name().into()));
            self.departed.drain(..self.departed.len().saturating_sub(DEPARTED_MAX));
        }
        Some(consumer)
    }

    /// What a consumer calls itself; empty if that is not known.
    pub(in crate::topic_leader) fn name_of(&self, id: ConsumerId) -> &str {
        let departed = || self.departed.iter().rfind(|(of, _)| *of == id).map(|(_, name)| &**name);
        let attached = self.consumers.get(&id).map(|consumer| consumer.options.client.name());
        attached.or_else(departed).unwrap_or_default()
    }

    pub(super) fn machine_of(&self, id: ConsumerId) -> Option<IpAddr> {
        self.consumers.get(&id)?.options.client.machine
    }

    /// How many messages a consumer holds; `None` if it is not attached.
    pub(in crate::topic_leader) fn held_by(&self, id: ConsumerId) -> Option<u64> {
        self.consumers.get(&id).map(|consumer| consumer.in_flight)
    }

    /// Whether a consumer is attached, and its node can be reached.
    pub(in crate::topic_leader) fn can_reach(&self, id: ConsumerId) -> bool {
        self.consumers.get(&id).is_some_and(|consumer| !consumer.is_suspended)
    }

    pub(super) fn is_reserved(&self, id: ConsumerId) -> bool {
        self.reserved_name() == Some(self.name_of(id))
    }

    /// RDY: how many messages a consumer may hold.
    pub(in crate::topic_leader) fn set_ready(&mut self, id: ConsumerId, count: u32) {
        self.change(id, |consumer| consumer.ready = count);
    }

    /// Deliveries of so many bytes do not wait for a consumer any more.
    pub(in crate::topic_leader) fn written(&mut self, id: ConsumerId, bytes: u64) {
        self.change(id, |consumer| {
            let before = consumer.unwritten_bytes.unwrap_or(0);
            consumer.unwritten_bytes = Some(before.saturating_sub(bytes));
        });
    }

    /// A consumer does not hold a message any more.
    pub(in crate::topic_leader) fn released(&mut self, id: ConsumerId, outcome: LeaseOutcome) {
        let nearness = self.change(id, |consumer| {
            consumer.in_flight = consumer.in_flight.saturating_sub(1);
            consumer.has_timed_out = outcome == LeaseOutcome::TimedOut;
            match outcome {
                LeaseOutcome::Finished | LeaseOutcome::Dropped(_) => consumer.finished += 1,
                LeaseOutcome::Requeued { .. }
                | LeaseOutcome::Delayed { .. }
                | LeaseOutcome::Later { .. }
                | LeaseOutcome::Buried => consumer.requeued += 1,
                LeaseOutcome::Returned => consumer.messages = consumer.messages.saturating_sub(1),
                LeaseOutcome::TimedOut | LeaseOutcome::Disconnected => {}
            }
            consumer.options.nearness
        });
        if outcome == LeaseOutcome::Returned {
            // It was never written to the socket.
            self.deliveries.returned(nearness.flatten());
        }
    }

    /// The leader holds one of a poll's messages from now on.
    pub(super) fn handed_over(&mut self, id: ConsumerId) {
        self.change(id, |consumer| consumer.in_flight = consumer.in_flight.saturating_sub(1));
    }

    /// The channel was emptied: nobody holds anything.
    pub(in crate::topic_leader) fn emptied(&mut self) {
        for id in self.ids() {
            self.change(id, |consumer| consumer.in_flight = 0);
        }
    }

    /// Delivers nothing to the consumers of a node until they are attached again. They keep what they hold.
    pub(in crate::topic_leader) fn suspend(&mut self, node: NodeId) {
        for id in self.ids().into_iter().filter(|id| id.node == Some(node)) {
            self.change(id, |consumer| consumer.is_suspended = true);
        }
    }

    fn change<T>(&mut self, id: ConsumerId, change: impl FnOnce(&mut Consumer) -> T) -> Option<T> {
        if self.changed != Some(id) {
            self.renew_turn();
            self.changed = Some(id);
        }
        self.consumers.get_mut(&id).map(change)
    }

    /// Gives the consumer that has changed its new place in the order; none if it has no room. If nothing has changed
    /// after all it keeps its place, because some clients repeat their RDY all the time.
    fn renew_turn(&mut self) {
        let Some(id) = self.changed.take() else { return };
        self.tell_siblings(id, self.held_by(id).is_some_and(|held| held > 0));
        let Some(consumer) = self.consumers.get_mut(&id) else {
            return;
        };
        let is_reserved = self
            .reserved
            .as_deref()
            .is_some_and(|name| name == consumer.options.client.name());
        let turn = (consumer.has_room() && !is_reserved).then(|| Turn {
            distance: Distance::of(id, consumer.options.nearness),
            in_flight: consumer.in_flight,
            busy_siblings: consumer.busy_siblings,
            number: self.turns_taken,
        });
        if let (Some(before), Some(turn)) = (consumer.turn, turn)
            && before.in_flight == turn.in_flight
        {
            return;
        }
        if let Some(before) = std::mem::replace(&mut consumer.turn, turn) {
            self.order.remove(&before);
        }
        if let Some(turn) = turn {
            self.order.insert(turn, id);
            self.turns_taken += 1;
        }
    }

    /// Moves the other connections of a consumer's worker in the order, if the consumer has become busy or idle.
    fn tell_siblings(&mut self, id: ConsumerId, is_busy: bool) {
        let Some(consumer) = self.consumers.get_mut(&id) else {
            return;
        };
        if std::mem::replace(&mut consumer.counts_as_busy, is_busy) == is_busy {
            return;
        }
        let connections = self
            .workers
            .connections(consumer.options.client.name(), consumer.worker);
        for other in connections.iter().filter(|other| **other != id) {
            let Some(sibling) = self.consumers.get_mut(other) else {
                continue;
            };
            if is_busy {
                sibling.busy_siblings += 1;
            } else {
                sibling.busy_siblings -= 1;
            }
            if let Some(turn) = &mut sibling.turn {
                self.order.remove(turn);
                turn.busy_siblings = sibling.busy_siblings;
                self.order.insert(*turn, *other);
            }
        }
    }

    fn ids(&self) -> Vec<ConsumerId> {
        self.consumers.keys().copied().collect()
    }

    pub(in crate::topic_leader) fn is_empty(&self) -> bool {
        self.consumers.is_empty()
    }

    pub(in crate::topic_leader) fn iter(&self) -> impl Iterator<Item = (ConsumerId, &Consumer)> {
        self.consumers.iter().map(|(id, consumer)| (*id, consumer))
    }

    pub(in crate::topic_leader) fn into_iter(self) -> impl Iterator<Item = (ConsumerId, Consumer)> {
        self.consumers.into_iter()
    }

    pub(in crate::topic_leader) const fn deliveries(&self) -> DeliveriesByNearness {
        self.deliveries
    }

    /// Consumers that have room and hold fewer messages than the next in turn. Always 0 unless the node is
    /// topology-aware.
    #[cfg(test)]
    pub(in crate::topic_leader) fn neglected(&mut self) -> usize {
        let pays_no_attention = |consumer: &Consumer| consumer.options.nearness.is_none();
        let next = self.next().filter(|next| pays_no_attention(next.consumer));
        let next = next.map(|next| next.consumer.in_flight);
        let with_room = self.consumers.values().filter(|consumer| consumer.has_room());
        let comparable = with_room.filter(|consumer| pays_no_attention(consumer));
        comparable.filter(|consumer| Some(consumer.in_flight) < next).count()
    }
}

/// The consumer whose turn it is.
#[derive(Debug)]
pub(in crate::topic_leader) struct NextConsumer<'a> {
    pub(in crate::topic_leader) id: ConsumerId,
    consumer: &'a mut Consumer,
    deliveries: &'a mut DeliveriesByNearness,
}

impl NextConsumer<'_> {
    pub(in crate::topic_leader) fn machine(&self) -> Option<IpAddr> {
        self.consumer.options.client.machine
    }

    pub(in crate::topic_leader) fn is_poll(&self) -> bool {
        self.consumer.options.client.is_poll
    }

    pub(in crate::topic_leader) const fn recipient(&self) -> &Recipient {
        &self.consumer.recipient
    }

    /// It holds one message more, of so many bytes.
    pub(in crate::topic_leader) fn delivered(self, weight_bytes: u64) {
        self.consumer.in_flight += 1;
        self.consumer.unwritten_bytes = self.consumer.unwritten_bytes.map(|before| before + weight_bytes);
        self.consumer.messages += 1;
        self.deliveries.delivered(self.consumer.options.nearness);
    }

    /// Its connection is gone and will say so; until then it takes no part.
    pub(in crate::topic_leader) fn disconnect(self) {
        self.consumer.ready = 0;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::consuming::client_description::ClientDescription;

    fn consumer(node: Option<u64>, subscription: u64) -> ConsumerId {
        ConsumerId {
            node: node.map(NodeId::new),
            subscription: SubscriptionId(subscription),
        }
    }

    fn named(name: &str) -> Arc<ClientDescription> {
        Arc::new(ClientDescription {
            client_id: name.to_owned(),
            ..ClientDescription::default()
        })
    }

    /// Consumers with room for many, which hold so many already.
    fn attached(consumers: &[(ConsumerId, Option<Nearness>, u64)]) -> ChannelConsumers {
        let mut all = ChannelConsumers::default();
        for (id, nearness, in_flight) in consumers {
            let options = SubscriptionOptions {
                client: named(&format!("{:?} {}", id.node, id.subscription.0)),
                msg_timeout: Duration::from_secs(60),
                nearness: *nearness,
            };
            let recipient = Recipient::Connection(mpsc::unbounded_channel().0);
            all.attach(*id, Consumer::new(options, recipient, 100, *in_flight));
        }
        all
    }

    /// Of each delivery.
    const BYTES: u64 = UNWRITTEN_BYTES_MAX / 2 + 1;

    fn next(consumers: &mut ChannelConsumers) -> Option<ConsumerId> {
        consumers.next().map(|next| next.id)
    }

    /// Gives a message to the next consumer.
    fn serve(consumers: &mut ChannelConsumers) -> Option<ConsumerId> {
        let next = consumers.next()?;
        let id = next.id;
        next.delivered(BYTES);
        Some(id)
    }

    fn finish(consumers: &mut ChannelConsumers, id: ConsumerId, count: usize) {
        for _ in 0..count {
            consumers.released(id, LeaseOutcome::Finished);
        }
    }

    #[test]
    fn near_ones_go_before_far_ones_and_this_node_before_others() {
        let ordered = [
            (consumer(None, 1), Some(Nearness::Zone), 0),
            (consumer(Some(2), 2), Some(Nearness::Zone), 0),
            (consumer(None, 3), Some(Nearness::Region), 0),
            (consumer(Some(2), 4), Some(Nearness::Region), 0),
            (consumer(None, 5), Some(Nearness::Global), 0),
            (consumer(Some(2), 6), Some(Nearness::Global), 0),
        ];
        let mut reversed = ordered;
        reversed.reverse();
        let mut consumers = attached(&reversed);
        for (id, ..) in ordered {
            assert_eq!(serve(&mut consumers), Some(id));
            assert_eq!(next(&mut consumers), Some(id), "nobody else is as near");
            consumers.set_ready(id, 0);
        }
        assert_eq!(next(&mut consumers), None);
    }

    #[test]
    fn equals_take_turns() {
        let all = [1, 2, 3].map(|subscription| consumer(None, subscription));
        let mut consumers = attached(&all.map(|id| (id, None, 0)));
        let served: Vec<ConsumerId> = (0..6).filter_map(|_| serve(&mut consumers)).collect();
        assert_eq!(served, [all, all].concat());
        assert!(consumers.detach(all[1]).is_some());
        assert_eq!(serve(&mut consumers), Some(all[0]));
        assert_eq!(next(&mut consumers), Some(all[2]));
    }

    #[test]
    fn who_holds_the_fewest_goes_first_whichever_node_it_is_connected_to() {
        let [here, there, elsewhere] = [consumer(None, 1), consumer(Some(2), 1), consumer(Some(3), 1)];
        let mut consumers = attached(&[(here, None, 7), (there, None, 4), (elsewhere, None, 6)]);
        assert_eq!(serve(&mut consumers), Some(there));
        assert_eq!(serve(&mut consumers), Some(there));
        assert_eq!(serve(&mut consumers), Some(elsewhere), "it has held six for longer");
        finish(&mut consumers, here, 7);
        assert_eq!(next(&mut consumers), Some(here), "it has finished all that it held");
    }

    #[test]
    fn a_repeated_rdy_costs_nobody_its_place() {
        let [one, other] = [consumer(None, 1), consumer(None, 2)];
        let mut consumers = attached(&[(one, None, 0), (other, None, 0)]);
        consumers.set_ready(one, 100);
        assert_eq!(next(&mut consumers), Some(one));
    }

    #[test]
    fn who_reads_nothing_gets_no_more_than_its_bytes() {
        let [deaf, other] = [consumer(None, 1), consumer(Some(2), 1)];
        let mut consumers = attached(&[(deaf, None, 0), (other, None, 50)]);
        consumers.written(deaf, 0);
        let served: Vec<ConsumerId> = (0..4).filter_map(|_| serve(&mut consumers)).collect();
        assert_eq!(
            served,
            [deaf, deaf, other, other],
            "the other one does not say what it writes"
        );
        consumers.written(deaf, BYTES);
        assert_eq!(next(&mut consumers), Some(deaf));
    }

    #[test]
    fn without_room_nobody_has_a_turn() {
        let [full, gone, unreachable] = [consumer(None, 1), consumer(None, 2), consumer(Some(2), 1)];
        let mut consumers = attached(&[(full, None, 99), (gone, None, 99), (unreachable, None, 99)]);
        assert_eq!(serve(&mut consumers), Some(full));
        consumers.next().expect("two have room").disconnect();
        consumers.suspend(NodeId::new(2));
        assert!(!consumers.have_room());
        finish(&mut consumers, full, 1);
        assert_eq!(next(&mut consumers), Some(full));
        consumers.emptied();
        finish(&mut consumers, unreachable, 1);
        assert_eq!(serve(&mut consumers), Some(full));
        assert_eq!(next(&mut consumers), Some(full), "nobody else may be given anything");
    }

    /// Connects a worker to three nodes. Its number is that of its subscriptions.
    fn connect_worker(consumers: &mut ChannelConsumers, worker: u64, name: &str) {
        for node in [None, Some(2), Some(3)] {
            let options = SubscriptionOptions {
                client: named(name),
                msg_timeout: Duration::from_secs(60),
                nearness: None,
            };
            let recipient = Recipient::Connection(mpsc::unbounded_channel().0);
            consumers.attach(consumer(node, worker), Consumer::new(options, recipient, 1, 0));
        }
    }

    #[test]
    fn the_next_job_goes_to_a_worker_that_holds_the_fewest_also_if_workers_share_a_name() {
        for names in [["a", "b", "c", "d"], ["a"; 4], ["a", "a", "a", "b"]] {
            let mut dice = nsquorum_dice::Dice::new(1);
            let mut consumers = ChannelConsumers::default();
            for (worker, name) in (0..).zip(names) {
                connect_worker(&mut consumers, worker, name);
            }
            let mut held: Vec<ConsumerId> = Vec::new();
            for _ in 0..500 {
                if dice.one_in(20) {
                    let restarted = dice.below(4);
                    held.retain(|id| id.subscription.0 != restarted);
                    connect_worker(&mut consumers, restarted, names[restarted as usize]);
                } else if dice.one_in(2)
                    && let Some(place) = dice.place(held.len())
                {
                    finish(&mut consumers, held.swap_remove(place), 1);
                } else if let Some(served) = serve(&mut consumers) {
                    let jobs_of = |worker| held.iter().filter(|id| id.subscription.0 == worker).count();
                    assert_eq!(
                        Some(jobs_of(served.subscription.0)),
                        (0..4).map(jobs_of).min(),
                        "{names:?}"
                    );
                    held.push(served);
                }
            }
        }
    }
}
