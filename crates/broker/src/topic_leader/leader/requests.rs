//! What clients ask of the leader, at this node or through another one.

use nsquorum_environment::{Monotonic, WallTime};
use nsquorum_topic::SessionId;

use super::TopicLeader;
use crate::administration::operation::Operation;
use crate::statistics::figures::TopicFigures;
use crate::statistics::stats::TopicStats;
use crate::topic_leader::consumers::{Attaching, PollRequest, acknowledge_events, lease_events};
use crate::topic_leader::delivery::ConsumerId;
use crate::topic_leader::outputs::Asker;
use crate::topic_leader::pipeline::EventsMark;
use crate::topic_leader::publish::publish_of;
use crate::topic_leader::reports::Reports;
use crate::topic_shared::topic_input::{BodyRoom, ClientRequest, Publish};
use crate::wire::{Asked, FromLeader, Question, Reply, ToLeader};

impl TopicLeader {
    /// Takes a request of a client of this node.
    pub(crate) fn request(&mut self, request: ClientRequest, now: Monotonic) {
        let dispatcher = &mut self.dispatcher;
        let shared = &mut self.common.lend();
        match request {
            ClientRequest::Publish(mut publish) => {
                publish.place = Some(self.common.context.place_publish(now));
                self.publish(publish);
            }
            ClientRequest::Subscribe(subscribe) => {
                self.consumers
                    .subscribe(Attaching::Local(subscribe.into()), dispatcher, shared, now);
            }
            ClientRequest::Ready { subscription, count } => {
                dispatcher.set_ready(ConsumerId::local(subscription), count, shared)
            }
            ClientRequest::Written { subscription, bytes } => {
                dispatcher.written(ConsumerId::local(subscription), bytes, shared)
            }
            ClientRequest::LeaseEvents { events } => lease_events(&events, dispatcher, shared, now),
            ClientRequest::Disconnected { subscription, leases } => {
                self.consumers
                    .disconnected(subscription, leases, dispatcher, shared, now);
            }
            ClientRequest::IsInFlight {
                subscription,
                seq,
                answer,
            } => {
                // The receiver may be gone; ignore the error, here and below.
                _ = answer.send(dispatcher.is_in_flight(ConsumerId::local(subscription), seq));
            }
            ClientRequest::Operation { operation, answer } => self.operate(operation, Asker::Client(answer), now),
            ClientRequest::Channels { answer } => drop(answer.send(self.reports().channel_names())),
            ClientRequest::Stats { channel, answer } => {
                drop(answer.send(self.reports().stats(channel.as_ref(), None, now)))
            }
            ClientRequest::Outbox(request) => self.outbox.request(request, dispatcher, shared, now),
        }
    }

    /// Takes what another node's proxy says, in the order of its association.
    pub(in crate::topic_leader) fn request_of(
        &mut self,
        proxy: SessionId,
        content: ToLeader,
        room: BodyRoom,
        now: Monotonic,
    ) {
        let id = |subscription| ConsumerId::at(proxy.node, subscription);
        let dispatcher = &mut self.dispatcher;
        let shared = &mut self.common.lend();
        match content {
            ToLeader::Ask => {}
            ToLeader::Overdue(publishes) => self.publishing.mark_overdue(proxy, &publishes, shared, now),
            ToLeader::Claim(claim) => self.consumers.claim(proxy, claim, dispatcher, shared, now),
            ToLeader::Publish(frame) => {
                let publish = publish_of(proxy, frame, room, shared.outputs);
                self.publish(publish);
            }
            ToLeader::Subscribe(subscriber) => {
                self.consumers
                    .subscribe(Attaching::Node(proxy.node, subscriber), dispatcher, shared, now);
            }
            ToLeader::Ready { subscription, count } => dispatcher.set_ready(id(subscription), count, shared),
            ToLeader::Written {
                subscription, bytes, ..
            } => dispatcher.written(id(subscription), bytes, shared),
            ToLeader::Unsubscribe { subscription } => {
                self.consumers.unsubscribe(id(subscription), dispatcher, shared, now)
            }
            ToLeader::Events { last, events } => {
                lease_events(&events, dispatcher, shared, now);
                acknowledge_events(EventsMark { proxy, last }, shared);
            }
            ToLeader::Question(question) => self.question(proxy, question, now),
        }
    }

    pub(super) fn publish(&mut self, publish: Publish) {
        self.publishing.publish(publish, &mut self.common.lend());
    }

    fn question(&mut self, proxy: SessionId, question: Question, now: Monotonic) {
        let node = proxy.node;
        let Question { number, asked } = question;
        let reply = match asked {
            Asked::Channels => Reply::Channels(self.reports().channel_names()),
            Asked::Stats(channel) => Reply::Stats(self.reports().stats(channel.as_ref(), Some(node), now)),
            Asked::IsInFlight { subscription, seq } => {
                Reply::IsInFlight(self.dispatcher.is_in_flight(ConsumerId::at(node, subscription), seq))
            }
            Asked::Operation(operation) => return self.operate(operation, Asker::Node(proxy, number), now),
        };
        self.common.outputs.send(node, FromLeader::Reply { number, reply });
    }

    fn operate(&mut self, operation: Operation, asker: Asker, now: Monotonic) {
        let dispatcher = &mut self.dispatcher;
        let shared = &mut self.common.lend();
        match operation {
            Operation::Consume(channel, said) => self.consumers.add_http_request(channel, said, asker, shared.outputs),
            Operation::Poll(channel, name, poll) => {
                let request = PollRequest { asker, channel, name };
                self.consumers.add_poll(request, *poll, dispatcher, shared, now);
            }
            Operation::Abandon(channel, name) => {
                let request = PollRequest { asker, channel, name };
                self.consumers.abandon_poll(request, dispatcher, shared, now);
            }
            operation => {
                self.operations.add(operation, asker, shared, now);
                self.step_operations(now);
            }
        }
    }

    /// `wall` is what the nodes' clocks show `now`.
    pub(crate) fn figures(&self, now: Monotonic, wall: WallTime, with_holders: bool) -> TopicFigures {
        self.reports().figures(now, wall, with_holders)
    }

    pub(crate) fn stats(&self, now: Monotonic) -> TopicStats {
        self.reports().stats(None, None, now)
    }

    const fn reports(&self) -> Reports<'_> {
        Reports {
            context: &self.common.context,
            topic: &self.common.topic,
            pipeline: &self.common.pipeline,
            dispatcher: &self.dispatcher,
            publishing: &self.publishing,
            retention: &self.retention,
            outbox: &self.outbox,
        }
    }
}
