//! The consuming half of a connection: what was offered, what is written, what is held.
//!
//! A delivery passes three places: what has arrived from the topic leader (not ours yet), the output buffer (ours, not
//! yet with the client) and the lease table (with the client). The lease begins when the first byte of the message is
//! handed to the kernel, not when it is put into the buffer: a client that reads slowly does not lose time for messages
//! that it has not got, and what is still in the buffer when the connection breaks is returned without costing an
//! attempt.
//!
//! Order: a lowered RDY reaches the leader after it has sent more. What arrives beyond RDY waits for a moment
//! ([`RETURN_AFTER`]), and is taken if the client makes room by then; otherwise it goes back, all of it at once. If
//! each went back as it came, a FIN in between would make room for the later ones, and the client would see them before
//! those that have to come again.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use nsquorum_broker::{Delivery, LeaseEvent, LeaseOutcome, LeaseTable, NotHeld, OrphanedLeases, UNWRITTEN_BYTES_MAX};
use nsquorum_environment::{Monotonic, Random};
use nsquorum_protocol::{ChannelName, MessageId, TopicName, frame};
use nsquorum_topic::{DropCause, MessageIds, Seq};

use super::output::Output;
use super::prefetch::{self, Prefetch};
use crate::config::Corruption;

/// A consumer that holds so many stays busy while its connection rests: go-nsq needs 2 to 3 ms to finish them.
pub(super) const MANY_MESSAGES: usize = 256;

/// How long deliveries beyond a lowered RDY wait for room. Longer than it takes to reach the leader, wherever that is:
/// then nothing is on its way behind what goes back. Short, because another consumer may have room.
const RETURN_AFTER: Duration = Duration::from_millis(100);

/// The leader is told in steps of this many bytes what was written.
const WRITTEN_BYTES_TOLD: u64 = UNWRITTEN_BYTES_MAX / 4;

/// What the next delivery that arrives meets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Room {
    /// Fewer messages are held than RDY says: it can be written.
    Free,
    /// None, but RDY was lowered a moment ago, or the delivery is prefetched.
    Awaited,
    /// None: it goes back.
    None,
}

/// A message in the output buffer.
#[derive(Debug)]
struct Unwritten {
    /// Where its frame begins in everything that the connection writes.
    position: u64,
    /// Without the body, which is in the output.
    delivery: Delivery,
    weight_bytes: u64,
}

/// What goes to the topic leader.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct ConsumerUpdate {
    /// The latest RDY, if it changed. Goes first: RDY 0 before FIN must not let the FIN trigger a delivery.
    pub(crate) ready: Option<u32>,
    /// What became of deliveries, in order.
    pub(crate) events: Vec<LeaseEvent>,
    /// Bytes of deliveries that do not wait here any more.
    pub(crate) written_bytes: u64,
    /// Whether a round trip to the leader has to follow, and then [`Consumer::recalled`].
    pub(crate) recalls: bool,
}

/// The state of one subscription.
#[derive(Debug)]
pub(crate) struct Consumer {
    topic: TopicName,
    channel: ChannelName,
    ids: MessageIds,
    sample_rate: u8,
    /// The client's RDY, or 0 while the consumer is paused.
    ready: u32,
    /// The client's RDY.
    wished_ready: u32,
    paused_since: Option<Monotonic>,
    /// The node stops, and waits until then for the messages that are held.
    drains_until: Option<Monotonic>,
    /// When RDY was last lowered, until what is beyond it goes back.
    lowered_at: Option<Monotonic>,
    prefetch: Prefetch,
    /// Whether this consumer may prefetch. Each delivery brings the current value.
    allows_prefetch: bool,
    /// Until when the FINs in `to_leader` may wait for more.
    gather_until: Option<Monotonic>,
    /// From the leader, and neither taken nor given back; each with the time at which it came. Bounded by the RDY that
    /// the leader knows and by [`UNWRITTEN_BYTES_MAX`].
    arrived: VecDeque<(Delivery, Monotonic)>,
    arrived_bytes: u64,
    /// How many deliveries at the front of `arrived` have a copied body.
    copied_count: usize,
    leases: LeaseTable,
    unwritten: VecDeque<Unwritten>,
    to_leader: ConsumerUpdate,
    /// Of what was written, and the leader has not been told.
    written_bytes: u64,
}

impl Consumer {
    pub(crate) fn new(topic: TopicName, channel: ChannelName, sample_rate: u8, leases: LeaseTable) -> Self {
        let unwritten = VecDeque::new();
        Self {
            topic,
            channel,
            ids: MessageIds::default(),
            sample_rate,
            ready: 0,
            wished_ready: 0,
            paused_since: None,
            drains_until: None,
            lowered_at: None,
            prefetch: Prefetch::OFF,
            allows_prefetch: false,
            gather_until: None,
            arrived: VecDeque::new(),
            arrived_bytes: 0,
            copied_count: 0,
            leases,
            unwritten,
            to_leader: ConsumerUpdate::default(),
            written_bytes: 0,
        }
    }

    /// The topic's messages have these ids.
    pub(crate) fn set_ids(&mut self, ids: MessageIds) {
        self.ids = ids;
    }

    pub(crate) fn id_of(&self, seq: Seq) -> MessageId {
        MessageId::from_number(self.ids.of(seq))
    }

    /// The message that the client means; `None` if the topic has none with this id.
    pub(crate) fn seq_of(&self, id: MessageId) -> Option<Seq> {
        self.ids.seq_of(id.to_number()?)
    }

    /// RDY.
    pub(crate) fn set_ready(&mut self, count: u32, now: Monotonic) {
        if self.drains_until.is_some() {
            return;
        }
        self.wished_ready = count;
        if self.paused_since.is_none() {
            self.change_ready(count, now);
        }
    }

    fn change_ready(&mut self, count: u32, now: Monotonic) {
        if count < self.ready {
            self.lowered_at = Some(now);
        }
        self.ready = count;
        self.to_leader.ready = Some(count);
    }

    /// The client reads nothing: as if it had sent RDY 0. What waits for it goes back, because others may have room.
    /// Returns whether that is new.
    pub(crate) fn pause(&mut self, now: Monotonic) -> bool {
        let is_new = self.paused_since.is_none();
        if is_new {
            self.paused_since = Some(now);
            self.change_ready(0, now);
        }
        is_new
    }

    /// The client reads again.
    pub(crate) fn resume(&mut self, now: Monotonic) {
        if self.paused_since.take().is_some() {
            self.change_ready(self.wished_ready, now);
        }
    }

    pub(crate) fn paused_since(&self) -> Option<Monotonic> {
        self.paused_since
    }

    pub(crate) fn holds_many(&self) -> bool {
        self.leases.len() >= MANY_MESSAGES
    }

    /// Bytes that wait for room in the output.
    pub(crate) fn arrived_bytes(&self) -> u64 {
        self.arrived_bytes
    }

    /// CLS: nothing more is taken, whatever the client makes room for.
    pub(crate) fn close(&mut self) {
        self.wished_ready = 0;
        self.ready = 0;
        self.prefetch = Prefetch::OFF;
        self.lowered_at = None;
        self.to_leader.ready = Some(0);
    }

    /// The node stops: nothing more is taken, whatever RDY the client sends.
    pub(crate) fn drain(&mut self, until: Monotonic) {
        self.close();
        self.drains_until = Some(until);
    }

    /// Ends the draining if nothing is held any more, or its time is over. Returns whether it has ended by this call.
    pub(crate) fn end_drain(&mut self, now: Monotonic) -> bool {
        let held = self.leases.len() + self.unwritten.len();
        self.drains_until.take_if(|until| held == 0 || *until <= now).is_some()
    }

    pub(crate) fn held_count(&self) -> usize {
        self.leases.len()
    }

    pub(crate) fn room(&self) -> Room {
        let is_free = self.leases.len() + self.unwritten.len() < self.ready as usize;
        match self.prefetch {
            Prefetch::Off { .. } | Prefetch::On(_) if is_free => Room::Free,
            Prefetch::Off { .. } if self.lowered_at.is_none() => Room::None,
            _ => Room::Awaited,
        }
    }

    pub(crate) fn arrived(&mut self, delivery: Delivery, now: Monotonic) {
        self.allows_prefetch = delivery.allows_prefetch;
        if self.prefetch.is_on() && self.allows_prefetch {
            self.prefetch = Prefetch::On(now);
        }
        self.arrived_bytes += delivery.weight_bytes();
        self.arrived.push_back((delivery, now));
    }

    fn recall_at(&self) -> Option<Monotonic> {
        let Prefetch::On(last_arrival) = self.prefetch else {
            return None;
        };
        Some(self.arrived.front().map_or(last_arrival, |(_, since)| *since) + prefetch::WAIT_MAX)
    }

    /// The round trip of a recall is over, and every delivery before it has arrived.
    pub(crate) fn recalled(&mut self) {
        while let Some(delivery) = self.next_arrived() {
            self.written_bytes += delivery.weight_bytes();
            self.to_leader.events.push(returned(&delivery));
        }
        self.prefetch = Prefetch::Recalled;
    }

    /// Copies the bodies that wait. Each is a slice of an entry or a frame, and would keep all of that in memory.
    pub(crate) fn copy_waiting_bodies(&mut self) {
        let bytes = self
            .arrived
            .range(self.copied_count..)
            .map(|(delivery, _)| delivery.body.len());
        let mut copies = BytesMut::with_capacity(bytes.sum());
        for (delivery, _) in self.arrived.range_mut(self.copied_count..) {
            copies.extend_from_slice(&delivery.body);
            delivery.body = copies.split().freeze();
        }
        self.copied_count = self.arrived.len();
    }

    /// The next delivery to be taken or given back.
    pub(crate) fn next_arrived(&mut self) -> Option<Delivery> {
        let (delivery, _) = self.arrived.pop_front()?;
        self.arrived_bytes -= delivery.weight_bytes();
        self.copied_count = self.copied_count.saturating_sub(1);
        if self.arrived.is_empty() && self.arrived.capacity() > 64 {
            self.arrived = VecDeque::new();
        }
        Some(delivery)
    }

    /// A delivery goes into the output, or back.
    pub(crate) fn deliver(
        &mut self,
        delivery: Delivery,
        output: &mut Output,
        random: &dyn Random,
    ) -> Result<(), Corruption> {
        let has_room = self.room() == Room::Free;
        let weight_bytes = delivery.weight_bytes();
        let mut end = |outcome| {
            self.written_bytes += weight_bytes;
            self.to_leader.events.push(LeaseEvent {
                token: delivery.token,
                outcome,
            })
        };
        if !has_room {
            end(LeaseOutcome::Returned);
            return Ok(());
        }
        // nsqd's comparison: a rate of r lets r + 1 of 100 pass; what does not pass is gone for this channel.
        if self.sample_rate > 0 && delivery.attempts_max.is_none() && random.below(100) > u64::from(self.sample_rate) {
            end(LeaseOutcome::Dropped(DropCause::SampledOut));
            return Ok(());
        }
        let seq = delivery.token.seq;
        if crc32c::crc32c(&delivery.body) != delivery.crc32c {
            return Err(Corruption {
                topic: self.topic.clone(),
                channel: self.channel.clone(),
                seq,
            });
        }
        let position = output.end_position();
        let timestamp_ns = i64::try_from(delivery.published_at.get()).unwrap_or(i64::MAX);
        let (attempts, id) = (self.leases.shown_attempts(&delivery).get(), self.id_of(seq));
        output.append(|tail| frame::message_head(tail, timestamp_ns, attempts, id, delivery.body.len()));
        output.append_body(&delivery.body);
        let delivery = Delivery {
            body: Bytes::new(),
            ..delivery
        };
        self.unwritten.push_back(Unwritten {
            position,
            delivery,
            weight_bytes,
        });
        Ok(())
    }

    /// The socket has taken everything before `written_bytes`. Returns how many deliveries began.
    pub(crate) fn written(&mut self, written_bytes: u64, now: Monotonic) -> u64 {
        let mut count = 0;
        while let Some(first) = self.unwritten.front()
            && first.position < written_bytes
        {
            self.leases.delivered(&first.delivery, now);
            self.written_bytes += first.weight_bytes;
            self.unwritten.pop_front();
            count += 1;
        }
        if self.unwritten.is_empty() && self.unwritten.capacity() > 64 {
            self.unwritten = VecDeque::new();
        }
        count
    }

    /// The channel was emptied. Messages that are in the output still go out, but nobody waits for their FIN.
    pub(crate) fn emptied(&mut self) {
        self.written_bytes += std::mem::take(&mut self.arrived_bytes);
        self.written_bytes += self
            .unwritten
            .iter()
            .map(|unwritten| unwritten.weight_bytes)
            .sum::<u64>();
        self.arrived.clear();
        self.copied_count = 0;
        self.leases.empty();
        self.unwritten.clear();
    }

    pub(crate) fn finish(&mut self, seq: Seq, now: Monotonic) -> Result<(), NotHeld> {
        let event = self.leases.finish(seq)?;
        if self.allows_prefetch && (1..=prefetch::MESSAGES).contains(&self.ready) && self.prefetch.finished(now) {
            self.to_leader.ready = Some(self.ready);
        }
        if self.prefetch.is_on() && self.to_leader.events.is_empty() {
            self.gather_until = Some(now + prefetch::FINS_GATHER);
        }
        self.to_leader.events.push(event);
        Ok(())
    }

    pub(crate) fn requeue(&mut self, seq: Seq, delay_ms: u32) -> Result<(), NotHeld> {
        let event = self.leases.requeue(seq, delay_ms)?;
        self.to_leader.events.push(event);
        Ok(())
    }

    pub(crate) fn touch(&mut self, seq: Seq, now: Monotonic) -> Result<(), NotHeld> {
        self.leases.touch(seq, now)
    }

    pub(crate) fn expire(&mut self, now: Monotonic) {
        self.to_leader.events.extend(self.leases.expire(now));
        self.lowered_at = self.lowered_at.filter(|at| *at + RETURN_AFTER > now);
        self.gather_until.take_if(|until| *until <= now);
        if self.recall_at().is_some_and(|at| at <= now) {
            self.prefetch = Prefetch::Recalling;
            (self.to_leader.ready, self.to_leader.recalls) = (Some(0), true);
        }
    }

    pub(crate) fn next_deadline(&self) -> Option<Monotonic> {
        let go_back = self.lowered_at.map(|at| at + RETURN_AFTER);
        [
            self.leases.next_deadline(),
            go_back,
            self.gather_until,
            self.drains_until,
            self.recall_at(),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// What is to be sent to the topic leader now.
    pub(crate) fn take_to_leader(&mut self) -> ConsumerUpdate {
        let has_plenty = self.arrived.len() > prefetch::MESSAGES as usize / 2;
        if self.gather_until.is_some() && has_plenty && self.to_leader.ready.is_none() {
            return ConsumerUpdate::default();
        }
        self.gather_until = None;
        let mut to_leader = std::mem::take(&mut self.to_leader);
        to_leader.ready = to_leader.ready.map(|count| self.prefetch.ready_for_leader(count));
        if self.prefetch == Prefetch::Recalled {
            self.prefetch = Prefetch::OFF;
            self.to_leader.ready = Some(self.ready);
        }
        if self.written_bytes >= WRITTEN_BYTES_TOLD {
            to_leader.written_bytes = std::mem::take(&mut self.written_bytes);
        }
        to_leader
    }

    /// The connection is over: what never reached the client goes back at once, the rest runs out by itself.
    pub(crate) fn end(mut self) -> (Vec<LeaseEvent>, OrphanedLeases) {
        let mut events = self.to_leader.events;
        let unwritten = self.unwritten.drain(..).map(|unwritten| unwritten.delivery);
        let arrived = self.arrived.into_iter().map(|(delivery, _)| delivery);
        events.extend(unwritten.chain(arrived).map(|delivery| returned(&delivery)));
        (events, self.leases.disconnect())
    }
}

fn returned(delivery: &Delivery) -> LeaseEvent {
    LeaseEvent {
        token: delivery.token,
        outcome: LeaseOutcome::Returned,
    }
}
