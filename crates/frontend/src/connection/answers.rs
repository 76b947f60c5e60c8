//! Results, deliveries and time: the inputs of the machine that do not come from the client.

use std::time::Duration;

use bytes::Bytes;
use nsquorum_broker::{LeaseEvent, LeaseOutcome, OrphanedLeases, PublishError, SubscriptionEvent};
use nsquorum_environment::Monotonic;
use nsquorum_protocol::{ConnectionState, Fatality, InFlightError, ProtocolError, frame};
use nsquorum_topic::MessageIds;

use super::congestion::{Congestion, WRITE_TIMEOUT};
use super::consumer::{Consumer, ConsumerUpdate, Room};
use super::machine::{Machine, OUTPUT_BYTES_MAX, Phase};
use super::replies::{LeaseCommand, Reply};
use super::request::{AwaitedResult, End};
use crate::config::Corruption;

/// A client that has taken nothing for so long does not read.
const STALL_TIME_MAX: Duration = Duration::from_secs(1);

impl Machine {
    /// What the first unanswered command waits for.
    pub(crate) fn awaited(&self) -> AwaitedResult {
        match self.replies.front() {
            Some(Reply::Publish(_)) => AwaitedResult::Publish,
            Some(Reply::NotHeld { seq, .. }) => AwaitedResult::InFlight(*seq),
            Some(Reply::Failed { .. }) | None => AwaitedResult::Nothing,
            Some(Reply::Response(_) | Reply::Error(_)) => unreachable!("answers that are ready are written at once"),
        }
    }

    /// The result of the oldest publish.
    pub(crate) fn published(&mut self, result: Result<(), PublishError>, now: Monotonic) {
        let Some(Reply::Publish(publish)) = self.replies.pop() else {
            unreachable!("a result arrives only for the publish that is awaited");
        };
        let reply = match result {
            Ok(()) => {
                self.congestion.note_ok(publish.bytes);
                self.metrics.publishes_ok.increment(1);
                self.metrics.published_messages.increment(publish.message_count);
                self.metrics
                    .publish_seconds
                    .record(now.since(publish.received).as_secs_f64());
                self.record.count_published(&publish.topic, publish.message_count);
                self.outages.stored(&publish.topic, now);
                Reply::Response(Bytes::from_static(frame::OK))
            }
            Err(cause) => {
                self.publish_failure = Some(Box::new(cause.clone()));
                self.metrics.publishes_failed.increment(1);
                let error = match cause.is_of_message() {
                    true => publish.kind.refused(&cause),
                    false => self.failures.told(publish.kind.failed(&cause)),
                };
                if cause == PublishError::NoRightToCreate {
                    self.note_missing_topic(&publish.topic);
                }
                if cause.is_refusal() {
                    self.note_refusal(Some(&publish.topic), &cause, now);
                }
                let delay = self.outages.failed(&publish.topic, &cause, now);
                if !delay.is_zero() {
                    let tell_at = now + delay;
                    self.replies.push_front(Reply::Failed { error, tell_at });
                    return;
                }
                Reply::Error(error)
            }
        };
        self.write(reply, now);
        self.settle(now);
    }

    /// Whether the message of the oldest refused FIN, REQ or TOUCH is held by any consumer of the channel.
    pub(crate) fn answered_in_flight(&mut self, in_flight: bool, now: Monotonic) {
        let Some(Reply::NotHeld { command, id, .. }) = self.replies.pop() else {
            unreachable!("an answer arrives only for the question that was asked");
        };
        let cause = if in_flight {
            InFlightError::NotOwner
        } else {
            InFlightError::NotInFlight
        };
        self.write(Reply::Error(command.failed(id, cause)), now);
        self.settle(now);
    }

    /// Whether a SUB waits for its result.
    pub(crate) fn is_subscribing(&self) -> bool {
        self.subscribing.is_some()
    }

    /// The result of SUB.
    pub(crate) fn subscribed(&mut self, result: Result<(), impl std::fmt::Display>, now: Monotonic) {
        let (topic, channel, _) = self
            .subscribing
            .take()
            .expect("a result arrives only for a SUB that waits");
        match result {
            Ok(()) => {
                self.record.set_consumes(topic.clone(), channel.clone());
                self.consumer = Some(self.new_consumer(topic, channel));
                self.set_state(ConnectionState::Subscribed);
                self.reply(Reply::Response(Bytes::from_static(frame::OK)), now);
            }
            Err(cause) => self.refuse(ProtocolError::sub_failed(cause), now),
        }
    }

    /// Whether the next delivery that has arrived may be taken, to be written or to go back.
    pub(crate) fn wants_deliveries(&self) -> bool {
        let Some(consumer) = &self.consumer else { return false };
        let wants = match consumer.room() {
            Room::Free => self.output.waiting_bytes() < OUTPUT_BYTES_MAX,
            Room::Awaited => false,
            Room::None => true,
        };
        self.phase == Phase::Open && wants
    }

    /// The messages of the subscription that was granted have these ids.
    pub(crate) fn use_ids(&mut self, ids: MessageIds) {
        if let Some(consumer) = &mut self.consumer {
            consumer.set_ids(ids);
        }
    }

    /// Something happened on the subscription.
    pub(crate) fn subscription_event(&mut self, event: SubscriptionEvent, now: Monotonic) -> Result<(), Corruption> {
        let consumer = self.consumer.as_mut().expect("events arrive only on a subscription");
        match event {
            SubscriptionEvent::Deliver(delivery) => consumer.arrived(delivery, now),
            SubscriptionEvent::Emptied => consumer.emptied(),
            SubscriptionEvent::TooLate(event) => {
                let command = match event.outcome {
                    LeaseOutcome::Requeued { .. } => LeaseCommand::Req,
                    _ => LeaseCommand::Fin,
                };
                let id = consumer.id_of(event.token.seq);
                self.reply(Reply::Error(command.failed(id, InFlightError::NotInFlight)), now);
            }
        }
        self.take_deliveries()
    }

    /// Takes what has arrived, as far as it need not wait for room.
    pub(crate) fn take_deliveries(&mut self) -> Result<(), Corruption> {
        while self.wants_deliveries()
            && let Some(consumer) = &mut self.consumer
            && let Some(delivery) = consumer.next_arrived()
        {
            consumer.deliver(delivery, &mut self.output, &*self.random)?;
        }
        Ok(())
    }

    /// See [`Consumer::recalled`].
    pub(crate) fn recalled(&mut self) {
        if let Some(consumer) = &mut self.consumer {
            consumer.recalled();
        }
    }

    /// What is to be sent to the topic leader.
    pub(crate) fn take_to_leader(&mut self) -> ConsumerUpdate {
        self.consumer.as_mut().map(Consumer::take_to_leader).unwrap_or_default()
    }

    /// The socket took `count` bytes.
    pub(crate) fn wrote(&mut self, count: usize, now: Monotonic) {
        self.output.consume(count);
        self.deadlines.write_progressed();
        self.metrics.written_bytes.increment(count as u64);
        if let Some(consumer) = &mut self.consumer {
            let began = consumer.written(self.output.written_bytes(), now);
            if began > 0 {
                self.metrics.deliveries.increment(began);
            }
            if self.output.waiting_bytes() <= OUTPUT_BYTES_MAX / 2 {
                consumer.resume(now);
            }
        }
    }

    /// What was written before has left the layers above the socket too.
    pub(crate) fn flushed(&mut self, now: Monotonic) {
        self.deadlines.write_progressed();
        if let Some(consumer) = &mut self.consumer {
            consumer.resume(now);
        }
    }

    /// The socket takes nothing now.
    pub(crate) fn write_stalled(&mut self, now: Monotonic) {
        self.deadlines.write_stalled(now);
    }

    /// When [`on_time`](Self::on_time) has something to do.
    pub(crate) fn next_deadline(&self) -> Option<Monotonic> {
        if self.phase == Phase::Magic {
            return Some(self.magic_by);
        }
        let publish = match self.replies.front() {
            Some(Reply::Publish(publish)) => Some(publish.deadline),
            Some(Reply::Failed { tell_at, .. }) => Some(*tell_at),
            _ => None,
        };
        let finish = match self.phase {
            Phase::Finishing { by, .. } => Some(by),
            _ => None,
        };
        let subscribe = self.subscribing.as_ref().map(|(_, _, deadline)| *deadline);
        let lease = self.consumer.as_ref().and_then(Consumer::next_deadline);
        let connection = self.deadlines.next(self.waits_for_client());
        [
            publish,
            finish,
            subscribe,
            lease,
            connection,
            self.command_by(),
            self.congestion.deadline(),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// Does what is due.
    pub(crate) fn on_time(&mut self, now: Monotonic) {
        match self.phase {
            Phase::Magic if self.magic_by <= now => {
                self.disconnect("it sent no protocol version in time");
                return;
            }
            Phase::Magic | Phase::Ended(_) => return,
            Phase::Open | Phase::Finishing { .. } => {}
        }
        if let Some(consumer) = &mut self.consumer {
            consumer.expire(now);
        }
        self.stop_if_drained(now);
        while let Some(Reply::Publish(publish)) = self.replies.front()
            && publish.deadline <= now
        {
            self.published(Err(PublishError::TimedOut), now);
        }
        self.tell_failure(now);
        self.check_congestion(now);
        if self
            .subscribing
            .as_ref()
            .is_some_and(|(_, _, deadline)| *deadline <= now)
        {
            self.subscribed(Err("timed out"), now);
        }
        let due = self.deadlines.take_due(self.waits_for_client(), now);
        let may_beat = (self.phase == Phase::Open && self.layers.next().is_none()) || !self.replies.is_empty();
        if due.heartbeat && !due.client_silent && may_beat {
            self.output.append(|tail| frame::response(tail, frame::HEARTBEAT));
        }
        if due.client_silent {
            self.disconnect("it has sent nothing for two heartbeats");
        } else if due.client_stuck {
            self.disconnect("it has read nothing for one heartbeat");
        } else if self.command_by().is_some_and(|by| by <= now) {
            self.disconnect("its command arrives too slowly");
        } else if matches!(self.phase, Phase::Finishing { by, .. } if by <= now) {
            self.phase = Phase::Ended(End::Close);
        }
    }

    fn disconnect(&mut self, error: &str) {
        self.log_disconnect(error);
        self.phase = Phase::Ended(End::Close);
    }

    fn log_disconnect(&self, error: &str) {
        nsquorum_http::log_disconnect(&self.record.client().remote_address, error);
    }

    /// Whether the shell is to read on, and to drop what it reads.
    pub(crate) fn discards_input(&self) -> bool {
        self.congestion == Congestion::Discarding
    }

    /// Whether a broken connection means that the client has given up waiting to write.
    pub(crate) fn has_kept_writer_waiting(&self, now: Monotonic) -> bool {
        let is_old =
            |reply: &Reply| matches!(reply, Reply::Publish(publish) if publish.received + WRITE_TIMEOUT <= now);
        self.has_unsubmitted_input() && self.replies.front().is_some_and(is_old)
    }

    fn check_congestion(&mut self, now: Monotonic) {
        let timeout = self.config.publish_timeout;
        self.congestion.conclude(self.replies.weight_bytes(), timeout, now);
        if self.discards_input() && self.phase == Phase::Open {
            let client = self.record.client();
            tracing::warn!(
                client = client.remote_address,
                "a producer is disconnected: it sends more than can be stored in time"
            );
            // Without an error frame, because the client may have no further command that the frame would answer.
            self.finish(End::Linger, now);
        } else if self.congestion == Congestion::None
            && self.phase == Phase::Open
            && matches!(self.replies.front(), Some(Reply::Publish(_)))
            && self.has_back_pressure()
            && self.is_limited
        {
            self.congestion = Congestion::measure_from(now);
        }
    }

    /// Tells a failure that has been held back for long enough, or that nothing needs to be held back any more because
    /// the connection ends.
    pub(super) fn tell_failure(&mut self, now: Monotonic) {
        let is_ending = self.phase != Phase::Open;
        let is_due =
            matches!(self.replies.front(), Some(Reply::Failed { tell_at, .. }) if is_ending || *tell_at <= now);
        if is_due && let Some(Reply::Failed { error, .. }) = self.replies.pop() {
            self.write(Reply::Error(error), now);
        }
    }

    /// The connection is over: what goes to the topic leader for the last time.
    pub(crate) fn end_consumer(&mut self) -> Option<(Vec<LeaseEvent>, OrphanedLeases)> {
        self.consumer.take().map(Consumer::end)
    }

    fn waits_for_client(&self) -> bool {
        self.phase == Phase::Open && self.wants_input() && self.replies.is_empty() && !self.waits_for_room
    }

    /// When the command that is arriving has to be complete, unless it is the node that does not read on.
    fn command_by(&self) -> Option<Monotonic> {
        self.command_by.filter(|_| self.wants_input() && !self.waits_for_room)
    }

    /// Counts what the client has not read. If that is much for all clients together, one that reads nothing gives back
    /// what waits for it; if it is too much, such a client is disconnected. Returns whether the leader has to hear of
    /// it.
    pub(crate) fn limit_unread(&mut self, now: Monotonic) -> bool {
        self.copy_waiting_bodies();
        let arrived = self.consumer.as_ref().map_or(0, Consumer::arrived_bytes);
        // Both are bytes in memory.
        self.memory.set_unread(self.output.waiting_bytes() + arrived as usize);
        let is_late = |since: Option<Monotonic>| since.is_some_and(|since| since + STALL_TIME_MAX <= now);
        if !is_late(self.deadlines.stalled_since()) || !self.memory.is_short() {
            return false;
        }
        if let Some(consumer) = &mut self.consumer {
            if consumer.pause(now) {
                self.output.shrink();
                return true;
            }
            if !is_late(consumer.paused_since()) {
                return false;
            }
        }
        if self.memory.is_exceeded() && !matches!(self.phase, Phase::Ended(_)) {
            let client = self.record.client();
            tracing::warn!(
                client = client.remote_address,
                "a client is disconnected: it reads nothing, and too much waits for such clients"
            );
            metrics::counter!("nsquorum_frontend_unread_disconnects_total").increment(1);
            self.phase = Phase::Ended(End::Close);
        }
        false
    }

    /// What has to wait for the client takes no more memory than is counted for it.
    fn copy_waiting_bodies(&mut self) {
        self.output.copy_waiting_bodies();
        if !self.wants_deliveries()
            && let Some(consumer) = &mut self.consumer
        {
            consumer.copy_waiting_bodies();
        }
    }

    /// When [`limit_unread`](Self::limit_unread) is to be called although nothing has happened.
    pub(crate) fn looks_at(&self, now: Monotonic) -> Option<Monotonic> {
        let first = self.deadlines.stalled_since()? + STALL_TIME_MAX;
        Some(if first > now { first } else { now + STALL_TIME_MAX })
    }

    /// Writes the answers that are ready up to the first that is not.
    pub(super) fn settle(&mut self, now: Monotonic) {
        while let Some(Reply::Response(_) | Reply::Error(_)) = self.replies.front() {
            let reply = self.replies.pop().expect("the front was just seen");
            self.write(reply, now);
        }
        if self.replies.is_empty() {
            self.deadlines.waiting_begins(now);
        }
    }

    fn write(&mut self, reply: Reply, now: Monotonic) {
        match reply {
            Reply::Response(data) => self.output.append(|tail| frame::response(tail, &data)),
            Reply::Error(error) => {
                if let Some(payload) = error.payload() {
                    self.output.append(|tail| frame::error(tail, payload));
                }
                self.metrics.protocol_errors.increment(1);
                if error.fatality() != Fatality::KeepOpen {
                    self.log_disconnect(&error.redacted());
                    // The client takes the connection for broken: nothing else is answered or executed.
                    self.replies.clear();
                    self.finish(End::Linger, now);
                    if let Phase::Finishing { end, .. } = &mut self.phase {
                        *end = End::Linger;
                    }
                }
            }
            Reply::Publish(_) | Reply::Failed { .. } | Reply::NotHeld { .. } => unreachable!("these are not ready"),
        }
    }
}
