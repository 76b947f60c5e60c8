//! Messages on their way to consumers with room.

use std::time::Duration;

use nsquorum_environment::Monotonic;
use nsquorum_topic::{Attempts, CLIENTS_ATTEMPTS_MAX, Channel, ChannelIncarnation, Event, RequeueCause};

use super::leader::{LeaderOutput, TopicLeader};
use super::reader::{FetchRequest, ReadRequest, Reader, ReaderJob};
use super::served_channel::{InFlight, Next, Recipient, Room};
use super::served_topic::ServedTopic;
use crate::leases::{Delivery, DeliveryToken};
use crate::subscription::SubscriptionEvent;
use crate::wire::FromLeader;

/// Messages that are released in one step: published ones, and those of each channel that came back.
const DUE_PER_STEP: usize = 65_536;

/// How often a channel retries while the in-flight budget is used up. Other topics free it without notice.
const BUDGET_RECHECK: Duration = Duration::from_millis(250);

impl TopicLeader {
    /// Lets messages go whose time has come.
    pub(super) fn release_due(&mut self, now: Monotonic) {
        let clock = self.topic.clock(now);
        if self.topic.deferrals.release(clock, DUE_PER_STEP) {
            self.dispatch_all();
        }
        for channel in self.topic.channels.alarmed(clock) {
            let topic = &mut self.topic;
            let tail = topic.state.next_seq();
            if let Some(served) = topic.channels.get_mut(channel) {
                served.queue.release_due(clock, tail, DUE_PER_STEP);
            }
            topic.channels.renew_alarm(channel);
            self.dispatch(channel);
        }
        self.has_more_due = self.topic.next_due().is_some_and(|due| due <= clock);
    }

    pub(super) fn dispatch_all(&mut self) {
        self.is_short_of_room = false;
        for channel in self.topic.channels.with_room() {
            self.dispatch(channel);
        }
    }

    /// Delivers a channel's messages while a consumer has room, within the burst limit and the in-flight budget.
    pub(super) fn dispatch(&mut self, channel: ChannelIncarnation) {
        let Some(served) = self.topic.channels.get_mut(channel) else {
            return;
        };
        let allowed = served.report_in_flight(&self.context.in_flight_budget);
        self.deliver(channel, allowed);
    }

    /// Stops at the latest when `allowed` messages of the channel are in flight.
    fn deliver(&mut self, channel: ChannelIncarnation, allowed: u64) {
        let topic = &mut self.topic;
        if self.awaited.is_some() || !self.is_confirmed {
            return;
        }
        let Some(found) = topic.state.channel(channel).filter(|found| !found.is_paused()) else {
            return;
        };
        // Beyond this bound no new messages are delivered. Those that came back are, because finishing them makes the
        // state smaller.
        let has_room = topic.has_room(found, self.context.settings.limits.state_bytes_max);
        self.is_short_of_room |= !has_room;
        let room = Room {
            in_state: has_room,
            for_blocked: &self.context.blocked_budget,
        };
        let (limit, attempts_max) = (found.rules().max_attempts, shown_attempts_max(found));
        let Some(served) = topic.channels.get_mut(channel) else {
            return;
        };
        let reader = Reader::Queue(channel, served.renewals);
        let (mut burst, mut stop) = (0, Next::Nothing);
        while (served.in_flight.len() as u64) < allowed
            && let Some(consumer) = served.consumers.next()
        {
            let next = match burst < self.context.settings.limits.burst_max {
                true => served.queue.next(&topic.state, &topic.window, &topic.deferrals, room),
                false => Next::More,
            };
            let Next::Message { message, attempts } = next else {
                stop = next;
                break;
            };
            burst += 1;
            if limit.is_some_and(|limit| attempts >= limit) {
                // The limit was lowered. Apply makes it a dead letter.
                let (seq, cause, consumer) = (message.seq, RequeueCause::Requeue, Box::default());
                self.pipeline.requeue(Event::Requeue {
                    channel,
                    seq,
                    attempts,
                    not_before: None,
                    cause,
                    consumer,
                });
                continue;
            }
            topic.deliveries += 1;
            let token = DeliveryToken {
                channel,
                seq: message.seq,
                attempts: attempts.next(),
                term: topic.term,
                delivery: topic.deliveries,
            };
            let published_at = message.published_at;
            let sent = Delivery {
                token,
                published_at,
                body: message.body,
                crc32c: message.crc32c,
                attempts_max,
                allows_prefetch: false,
            };
            let weight_bytes = sent.weight_bytes();
            match consumer.recipient() {
                Recipient::Connection(deliveries) => {
                    if deliveries.send(SubscriptionEvent::Deliver(sent)).is_err() {
                        served.queue.give_back(token.seq, attempts);
                        consumer.disconnect();
                        continue;
                    }
                }
                Recipient::Node(node) => {
                    let frame = FromLeader::Deliver {
                        subscription: consumer.id.subscription,
                        delivery: sent,
                    };
                    let association = self.associations.get_mut(node);
                    let frame = association.and_then(|association| association.frame(frame));
                    let to = *node;
                    self.outputs.extend(frame.map(|frame| LeaderOutput::Send { to, frame }));
                }
            }
            let held = InFlight::delivered(consumer.id, &token, published_at);
            served.in_flight.insert(token.seq, held);
            consumer.delivered(weight_bytes);
        }
        served.report_in_flight(&self.context.in_flight_budget);
        if served.in_flight.len() as u64 >= allowed && served.consumers.have_room() {
            stop = Next::Full;
        }
        self.go_on(stop, channel, reader);
    }

    /// Starts the read, or schedules the later turn, that a channel needs before it can deliver again.
    fn go_on(&mut self, stop: Next, channel: ChannelIncarnation, reader: Reader) {
        let (term, end) = (self.topic.term, self.topic.applied_end);
        let job = match stop {
            Next::Read { from, wanted } => ReaderJob::Read(ReadRequest {
                term,
                reader,
                from,
                wanted,
                end,
            }),
            Next::Fetch(parts) => ReaderJob::Fetch(FetchRequest {
                term,
                reader,
                parts,
                end,
            }),
            Next::More => {
                self.unfinished_bursts.insert(channel);
                return;
            }
            Next::Full => return self.hold_back(channel),
            Next::Nothing | Next::Message { .. } => return,
        };
        self.outputs.push(LeaderOutput::Read(job));
    }

    fn hold_back(&mut self, channel: ChannelIncarnation) {
        self.held_back.insert(channel);
        self.budget_recheck_at.get_or_insert(self.stepped_at + BUDGET_RECHECK);
    }

    pub(super) fn trim_window(&mut self) {
        let ServedTopic { window, channels, .. } = &mut self.topic;
        window.trim(self.context.window_bytes_max, |end| channels.need_below(end));
    }
}

/// See [`Delivery::attempts_max`].
fn shown_attempts_max(channel: &Channel) -> Option<Attempts> {
    let rules = channel.rules();
    match (channel.as_view(), rules.max_attempts) {
        (Some(_), _) => Some(Attempts::new(1)),
        (None, Some(_)) => Some(CLIENTS_ATTEMPTS_MAX),
        (None, None) => rules.is_ordered.then_some(Attempts::new(u16::MAX)),
    }
}
