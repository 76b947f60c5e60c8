//! The publishes of one TCP connection, which need not wait for each other's answers.
//!
//! An error ends the connection, and its producer sends all unanswered publishes again. Those that a quicker topic has
//! stored meanwhile were wasted work, and that waste can keep the slower topic overloaded. So after a timeout at this
//! node, a connection that uses several topics has a window, which grows with its `OK`s. Further publishes wait here.

use std::collections::VecDeque;
use std::time::Duration;

use nsquorum_protocol::{GivenKeys, TopicName};
use nsquorum_topic::NewMessage;
use tokio::sync::oneshot;

use super::Broker;
use crate::admission::{Admitted, publish_bytes};
use crate::publish::{PublishError, PublishTicket};
use crate::publisher::{Publisher, Turn};
use crate::topic_input::Publish;

const FIRST_WINDOW_BYTES: usize = 64 << 10;
/// A window grows by this part of the bytes that were answered `OK`, which bounds the share of wasted work.
const GROWTH_DIVISOR: usize = 4;
/// A producer that breaks off with less unanswered than this was not slowed down by this node.
const LONG_QUEUE_BYTES: usize = 4 << 20;

struct HeldPublish {
    /// With the rights that the connection had when it published.
    broker: Broker,
    topic: TopicName,
    publish: Publish,
}

/// A [`Publisher`] with a window. Dropping it counts as [`leave`](Self::leave).
pub struct PipelinedPublisher {
    publisher: Publisher,
    timeout: Duration,
    first_topic: Option<TopicName>,
    has_several_topics: bool,
    window_bytes: usize,
    /// The sizes of the unanswered publishes that their topics have, oldest first.
    sent: VecDeque<usize>,
    sent_bytes: usize,
    /// Bounded by how far the connection reads ahead.
    held: VecDeque<HeldPublish>,
}

impl PipelinedPublisher {
    /// Its producer waits for `timeout`.
    pub fn new(broker: &Broker, timeout: Duration) -> Self {
        Self {
            publisher: broker.publisher(timeout),
            timeout,
            first_topic: None,
            has_several_topics: false,
            window_bytes: FIRST_WINDOW_BYTES,
            sent: VecDeque::new(),
            sent_bytes: 0,
            held: VecDeque::new(),
        }
    }

    /// Like [`Broker::publish_with_keys`]. Tell each answer, in order, with [`note_ok`](Self::note_ok) or
    /// [`fail`](Self::fail).
    pub fn publish(
        &mut self,
        broker: &Broker,
        topic: TopicName,
        given: GivenKeys,
        messages: Vec<NewMessage>,
        admitted: Option<Admitted>,
    ) -> PublishTicket {
        let (answer, receiver) = oneshot::channel();
        let publish = broker.new_publish(given, messages, admitted, Some(&mut self.publisher), answer);
        self.has_several_topics |= *self.first_topic.get_or_insert_with(|| topic.clone()) != topic;
        if self.held.is_empty() && self.has_room(broker) {
            self.send(broker, &topic, publish);
        } else {
            let broker = broker.clone();
            self.held.push_back(HeldPublish { broker, topic, publish });
        }
        PublishTicket::new(receiver)
    }

    /// The oldest unanswered publish is stored.
    pub fn note_ok(&mut self) {
        let bytes = self.sent.pop_front().unwrap_or_default();
        self.sent_bytes -= bytes;
        self.window_bytes = self.window_bytes.saturating_add(bytes / GROWTH_DIVISOR);
        self.send_held();
    }

    /// See [`Publisher::leave`].
    pub fn leave(&mut self) {
        self.publisher.leave();
        self.window_bytes = usize::MAX;
        self.send_held();
    }

    /// See [`Publisher::fail`].
    pub fn fail(&mut self) {
        self.publisher.fail();
        for held in self.held.drain(..) {
            held.publish.answer_client(Err(PublishError::Shed));
        }
    }

    /// The connection broke while its producer was writing. That is how a producer's write timeout ends back-pressure.
    pub fn break_off(&mut self, broker: &Broker) {
        if self.sent_bytes >= LONG_QUEUE_BYTES || !self.held.is_empty() {
            broker.outages().note_overload(broker.environment().clock.now());
        }
        self.fail();
    }

    fn has_room(&self, broker: &Broker) -> bool {
        if !self.has_several_topics || self.sent_bytes < self.window_bytes {
            return true;
        }
        let now = broker.environment().clock.now();
        !broker.outages().is_overloaded(self.timeout, now)
    }

    fn send_held(&mut self) {
        while self.held.front().is_some_and(|held| self.has_room(&held.broker))
            && let Some(held) = self.held.pop_front()
        {
            let now = held.broker.environment().clock.now();
            let limit = held.publish.turn.as_ref().and_then(Turn::time_limit);
            if limit.is_some_and(|limit| limit.is_late(now)) {
                held.publish.answer_client(Err(PublishError::Shed));
            } else {
                self.send(&held.broker, &held.topic, held.publish);
            }
        }
        if self.held.is_empty() {
            // It may have been long, and is seldom used.
            self.held = VecDeque::new();
        }
    }

    fn send(&mut self, broker: &Broker, topic: &TopicName, publish: Publish) {
        let body_bytes = publish.messages.iter().map(|message| message.body.len()).sum();
        let bytes = publish_bytes(body_bytes, publish.messages.len());
        self.sent.push_back(bytes);
        self.sent_bytes += bytes;
        broker.send_publish(topic, publish);
    }
}

impl Drop for PipelinedPublisher {
    fn drop(&mut self) {
        self.leave();
    }
}
