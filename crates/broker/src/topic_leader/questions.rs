//! Answers to the questions of clients, and what tells other nodes when something is in the log.

use nsquorum_environment::Monotonic;
use nsquorum_protocol::ChannelName;
use nsquorum_topic::{Seq, SessionId};

use super::delivery::ConsumerId;
use super::leader::{LeaderOutput, TopicLeader};
use super::operations::{Asker, Leader};
use super::pipeline::{EventsMark, Mark, Stored};
use crate::operation::Operation;
use crate::refusals::unavailable;
use crate::wire::{Asked, FromLeader, Question, Reply};

impl TopicLeader {
    pub(super) fn question(&mut self, proxy: SessionId, question: Question, now: Monotonic) {
        let node = proxy.node;
        let Question { number, asked } = question;
        let reply = match asked {
            Asked::Channels => Reply::Channels(self.channels()),
            Asked::Stats(channel) => Reply::Stats(self.stats(channel.as_ref(), Some(node), now)),
            Asked::IsInFlight { subscription, seq } => {
                Reply::IsInFlight(self.is_in_flight(ConsumerId::at(node, subscription), seq))
            }
            Asked::Operation(operation) => return self.operate(operation, Asker::Node(proxy, number, None), now),
            Asked::Earlier(question) => match question.operation() {
                Ok(operation) => return self.operate(operation, Asker::Node(proxy, number, Some(question)), now),
                Err(error) => Reply::Earlier(question.reply(Err(error))),
            },
        };
        self.send(node, FromLeader::Reply { number, reply });
    }

    pub(super) fn is_in_flight(&self, id: ConsumerId, seq: Seq) -> bool {
        let channels = &self.topic.channels;
        let channel = channels.of(id).and_then(|channel| channels.get(channel));
        channel.is_some_and(|served| served.in_flight.contains_key(&seq))
    }

    pub(super) fn channels(&self) -> Vec<ChannelName> {
        let mut names: Vec<ChannelName> = self
            .topic
            .state
            .channels()
            .map(|channel| channel.name().clone())
            .collect();
        names.sort();
        names
    }

    /// Takes a request. Its node has seen that all nodes know the feature level that it needs.
    pub(super) fn operate(&mut self, operation: Operation, asker: Asker, now: Monotonic) {
        self.context.feature_level = self.context.feature_level.max(operation.feature_level());
        if let Operation::Consume(channel, said) = operation {
            if let Some(asker) = self.http_requests.add(channel, said, asker) {
                self.operations
                    .answer(asker, Err(unavailable("too many requests wait for this topic")));
            }
            return;
        }
        self.operations
            .add(operation, asker, self.context.settings.session.node, now);
        self.step_operations(now);
    }

    pub(super) fn step_operations(&mut self, now: Monotonic) {
        // Here, because this comes after the inputs, and before both changes and proposals.
        self.pipeline.hold(self.context.hold.is_set(now));
        let jobs = self.operations.step(&mut Leader {
            topic: &mut self.topic,
            pipeline: &mut self.pipeline,
            context: &self.context,
            to_deliver: &mut self.unfinished_bursts,
            has_claims: self.awaited.is_none(),
            is_confirmed: self.is_confirmed,
            now,
        });
        self.outputs.extend(jobs.into_iter().map(LeaderOutput::Read));
        for (proxy, number, reply) in self.operations.take_replies() {
            self.send_to_incarnation(proxy, FromLeader::Reply { number, reply });
        }
    }

    pub(super) fn mark(&mut self, mark: EventsMark) {
        if let Some(mark) = self.pipeline.mark(Mark::Node(mark)) {
            self.tell(vec![mark.into()]);
        }
    }

    /// Tells other nodes what a batch has put into the log.
    pub(super) fn tell(&mut self, stored: Vec<Stored>) {
        for stored in stored {
            match stored {
                Stored::Publish {
                    session,
                    number,
                    result,
                } => self.answer_node(session, number, result),
                Stored::Events(mark) => {
                    self.send_to_incarnation(mark.proxy, FromLeader::EventsStored { last: mark.last })
                }
                Stored::Settled(number) => self.http_requests.stored(number),
                Stored::Flush => self.is_flushed = true,
            }
        }
    }
}
