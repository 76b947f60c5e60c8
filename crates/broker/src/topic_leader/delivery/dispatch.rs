//! Messages on their way to consumers with room.

use std::time::Duration;

use nsquorum_environment::Monotonic;
use nsquorum_ids::NodeId;
use nsquorum_topic::{Attempts, CLIENTS_ATTEMPTS_MAX, Channel, ChannelIncarnation, Event, MessageView, RequeueCause};

use super::served_channel::{ConsumerId, InFlight, Next, Recipient, Room, ServedChannel};
use crate::leases::{Delivery, DeliveryToken};
use crate::subscription::SubscriptionEvent;
use crate::topic_leader::leader::{LeaderOutput, TopicLeader};
use crate::topic_leader::reads::{FetchRequest, Fetcher, QueueId, ReadRequest, ReaderJob};
use crate::topic_leader::served_topic::ServedTopic;
use crate::wire::FromLeader;

/// Messages that are released in one step: published ones, and those of each channel that came back.
const DUE_PER_STEP: usize = 65_536;

/// How often a channel retries while the in-flight budget is used up. Other topics free it without notice.
const BUDGET_RECHECK: Duration = Duration::from_millis(250);

impl TopicLeader {
    /// Lets messages go whose time has come.
    pub(in crate::topic_leader) fn release_due(&mut self, now: Monotonic) {
        let clock = self.topic.clock(now);
        if self.topic.deferrals.release(clock, DUE_PER_STEP) {
            self.dispatch_all();
        }
        for channel in self.topic.channels.alarmed(clock) {
            let topic = &mut self.topic;
            let tail = topic.state.next_seq();
            if let Some(served) = topic.channels.get_mut(channel) {
                served.queue.release_due(clock, tail, DUE_PER_STEP);
                served.pace.resumes_at = None;
            }
            topic.channels.renew_alarm(channel);
            self.dispatch(channel);
        }
        self.has_more_due = self.topic.next_due().is_some_and(|due| due <= clock);
    }

    pub(in crate::topic_leader) fn dispatch_all(&mut self) {
        self.is_short_of_room = false;
        for channel in self.topic.channels.with_room() {
            self.dispatch(channel);
        }
    }

    /// Delivers what a channel can. One with a rate waits for the next step, because only a step knows the time.
    pub(in crate::topic_leader) fn dispatch(&mut self, channel: ChannelIncarnation) {
        match self.topic.state.channel(channel).and_then(|found| found.rules().rate) {
            Some(_) => _ = self.unfinished_bursts.insert(channel),
            None => self.deliver(channel),
        }
    }

    /// Delivers while a consumer has room, within the channel's limits, the burst limit and the in-flight budget.
    pub(in crate::topic_leader) fn deliver(&mut self, channel: ChannelIncarnation) {
        let (topic, context) = (&mut self.topic, &self.context);
        let (Some(found), clock) = (topic.state.channel(channel), topic.clock(self.stepped_at)) else {
            return;
        };
        // Beyond this bound no new messages are delivered. Those that came back are, because finishing them makes the
        // state smaller.
        let room = Room {
            in_state: topic.has_room(found, context.settings.limits.state_bytes_max),
            for_blocked: &context.blocked_budget,
        };
        let Some(served) = topic.channels.get_mut(channel) else {
            return;
        };
        let budget = served.report_in_flight(&context.in_flight_budget);
        if self.awaited.is_some() || !self.is_confirmed || context.is_stopped || found.is_paused() {
            return;
        }
        self.is_short_of_room |= !room.in_state;
        let rules = found.rules();
        let queue = QueueId {
            channel,
            renewals: served.renewals,
        };
        let allowed = rules.max_in_flight.map_or(budget, |max| budget.min(max.into()));
        let (mut burst, mut stop, mut alone) = (0, Next::Nothing, served.isolate(found, self.stepped_at));
        while (served.in_flight.len() as u64) < allowed
            && (alone.is_some() || served.consumers.have_room())
            && rules.rate.is_none_or(|rate| served.pace.allows(rate, clock))
        {
            let next = match alone {
                _ if burst >= context.settings.limits.burst_max => Next::More,
                Some(_) => served.queue.next_lone(found, &topic.state, &topic.window),
                None => served.queue.next(&topic.state, &topic.window, &topic.deferrals, room),
            };
            let Next::Message { message, attempts } = next else {
                stop = next;
                break;
            };
            burst += 1;
            let seq = message.seq;
            if rules.max_attempts.is_some_and(|limit| attempts >= limit) {
                // The limit was lowered. Apply makes it a dead letter.
                self.pipeline.requeue(Event::Requeue {
                    channel,
                    seq,
                    attempts,
                    not_before: None,
                    cause: RequeueCause::Requeue,
                    consumer: Box::default(),
                });
            } else if alone.is_none() && found.goes_alone(seq, attempts) {
                served.queue.keep_for_lone_attempt(seq, attempts);
                alone = served.isolate(found, self.stepped_at);
            } else {
                topic.deliveries += 1;
                let token = DeliveryToken {
                    channel,
                    seq,
                    attempts: attempts.next(),
                    term: topic.term,
                    delivery: topic.deliveries,
                };
                if let Some((to, frame)) = hand_out(served, found, alone.take(), token, message) {
                    let frame = self
                        .associations
                        .get_mut(&to)
                        .and_then(|association| association.frame(frame));
                    self.outputs.extend(frame.map(|frame| LeaderOutput::Send { to, frame }));
                }
            }
        }
        served.report_in_flight(&context.in_flight_budget);
        if served.in_flight.len() as u64 >= budget && (alone.is_some() || served.consumers.have_room()) {
            stop = Next::Full;
        }
        served.looks_ahead = rules.is_ordered
            && !served.queue.has_returned()
            && topic
                .state
                .dead_letters(found)
                .is_some_and(|dead| !dead.numbers().is_empty());
        if served.looks_ahead && served.consumers.is_empty() {
            stop = served.queue.next(&topic.state, &topic.window, &topic.deferrals, room);
            if let Next::Message { message, attempts } = &stop {
                served.queue.give_back(message.seq, *attempts);
            }
        }
        if served.is_in_doubt(self.stepped_at) {
            self.hold_back(channel);
        }
        if rules.rate.is_some() {
            self.topic.channels.renew_alarm(channel);
        }
        self.go_on(stop, queue);
    }

    /// Starts the read, or schedules the later turn, that a channel needs before it can deliver again.
    fn go_on(&mut self, stop: Next, queue: QueueId) {
        let channel = queue.channel;
        let (term, end) = (self.topic.term, self.topic.applied_end);
        let job = match stop {
            Next::Read { from, wanted } => ReaderJob::Read(ReadRequest {
                term,
                queue,
                from,
                wanted,
                end,
            }),
            Next::Fetch(parts) => ReaderJob::Fetch(FetchRequest {
                term,
                fetcher: Fetcher::Queue(queue),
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

    pub(in crate::topic_leader) fn trim_window(&mut self) {
        let ServedTopic { window, channels, .. } = &mut self.topic;
        window.trim(self.context.window_bytes_max, |end| channels.need_below(end));
    }
}

/// Gives a message to the consumer whose turn it is, or to `alone`. Returns the frame for a consumer at another node.
fn hand_out(
    served: &mut ServedChannel,
    channel: &Channel,
    alone: Option<ConsumerId>,
    token: DeliveryToken,
    message: MessageView,
) -> Option<(NodeId, FromLeader)> {
    let consumer = match alone {
        Some(id) => served.consumers.out_of_turn(id),
        None => served.consumers.next(),
    };
    let (consumer, rules) = (consumer.expect("a consumer has room"), channel.rules());
    let held = InFlight::delivered(consumer.id, &token, message.published_at, message.defer_ms);
    let delivery = Delivery {
        token,
        published_at: message.published_at,
        body: message.body,
        crc32c: message.crc32c,
        attempts_max: shown_attempts_max(channel),
        allows_prefetch: consumer.id.node.is_some() && rules.rate.is_none() && rules.max_in_flight.is_none(),
    };
    let (weight_bytes, subscription) = (delivery.weight_bytes(), consumer.id.subscription);
    let frame = match consumer.recipient() {
        Recipient::Node(node) => Some((*node, FromLeader::Deliver { subscription, delivery })),
        Recipient::Connection(deliveries) => {
            if deliveries.send(SubscriptionEvent::Deliver(delivery)).is_err() {
                served.queue.give_back(token.seq, held.attempts_before());
                consumer.disconnect();
                return None;
            }
            None
        }
    };
    consumer.delivered(weight_bytes);
    served.in_flight.insert(token.seq, held);
    if let Some(rate) = rules.rate {
        served.pace.take(rate);
    }
    if alone.is_some() {
        served.is_trying_alone = true;
        metrics::counter!("nsquorum_lone_attempts_total").increment(1);
    }
    frame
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
