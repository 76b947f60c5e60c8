//! The publishes of one TCP connection, which need not wait for each other's answers.
//!
//! An error ends the connection, and its producer sends all unanswered publishes again. Those that a quicker topic has
//! stored meanwhile were wasted work, and that waste can keep the slower topic overloaded. So a timeout *limits* the
//! connection's topics at this node for a while. A connection that uses a limited topic and any other has a window,
//! which grows with its `OK`s. Further publishes wait here.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use nsquorum_environment::Monotonic;
use nsquorum_protocol::{GivenKeys, TopicName};
use nsquorum_topic::NewMessage;
use tokio::sync::oneshot;

use super::Broker;
use crate::limits::admission::{Admitted, bytes_of_publish};
use crate::publishing::publish::{PublishError, PublishTicket};
use crate::publishing::publisher::{ConnectionPlace, Publisher};
use crate::topic_shared::topic_input::Publish;

const FIRST_WINDOW_BYTES: usize = 64 << 10;
/// A window grows by this part of the bytes that were answered `OK`, which bounds the share of wasted work.
const GROWTH_DIVISOR: usize = 4;
/// For so many publish timeouts a topic is limited. A producer tries the other nodes meanwhile.
const LIMITED_FOR_TIMEOUTS: u32 = 6;

struct SentPublish {
    topic: TopicName,
    bytes: usize,
    at: Monotonic,
}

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
    limited_until: Option<Monotonic>,
    /// The limited topics in which its publishes have waited in queues.
    congested_topics: BTreeSet<TopicName>,
    window_bytes: usize,
    /// The unanswered publishes that were passed to their topics, oldest first.
    sent: VecDeque<SentPublish>,
    sent_bytes: usize,
    /// Bounded by how far the connection reads ahead.
    held: VecDeque<HeldPublish>,
}

impl PipelinedPublisher {
    /// Its producer waits for `timeout`.
    pub fn new(broker: &Broker, timeout: Duration) -> Self {
        Self {
            publisher: broker.tcp_publisher(timeout),
            timeout,
            first_topic: None,
            has_several_topics: false,
            limited_until: None,
            congested_topics: BTreeSet::new(),
            window_bytes: FIRST_WINDOW_BYTES,
            sent: VecDeque::new(),
            sent_bytes: 0,
            held: VecDeque::new(),
        }
    }

    /// Like [`Broker::publish_with_keys`]. Tell each answer, in order, with [`note_ok`](Self::note_ok),
    /// [`time_out`](Self::time_out) or [`fail`](Self::fail).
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
        let now = broker.environment().clock.now();
        let limit_end = broker.inner.limited_topics.end_of(&topic, now);
        self.limited_until = self.limited_until.max(limit_end);
        self.has_several_topics |= *self.first_topic.get_or_insert_with(|| topic.clone()) != topic;
        if self.held.is_empty() && self.has_room(now) {
            self.send(broker, topic, publish, now);
        } else {
            let broker = broker.clone();
            self.held.push_back(HeldPublish { broker, topic, publish });
        }
        PublishTicket::new(receiver)
    }

    /// The oldest unanswered publish is stored.
    pub fn note_ok(&mut self, broker: &Broker, now: Monotonic) {
        let Some(SentPublish { topic, bytes, at }) = self.sent.pop_front() else {
            return;
        };
        if self.is_limited(now) && broker.inner.limited_topics.note_answer(&topic, now.since(at)) {
            self.congested_topics.insert(topic);
        }
        if self.sent.is_empty() {
            self.sent.shrink_to(64);
        }
        self.sent_bytes -= bytes;
        self.window_bytes = self.window_bytes.saturating_add(bytes / GROWTH_DIVISOR);
        self.send_held();
    }

    /// Whether an unanswered publish is a duplicate that waits for a consumer, and may fail after seconds.
    pub fn has_waiting_duplicate(&self) -> bool {
        self.publisher.has_waited_within(self.sent.len() + self.held.len())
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

    /// Like [`fail`](Self::fail), because the producer has not got its answers in time.
    pub fn time_out(&mut self, broker: &Broker) {
        let now = broker.environment().clock.now();
        // A window can cause a timeout by itself. So under a window, only a topic with a queue has its limit prolonged.
        let had_window = self.has_several_topics && self.limited_until.is_some_and(|until| now < until + self.timeout);
        if !had_window {
            self.congested_topics
                .extend(self.sent.iter().map(|sent| sent.topic.clone()));
        }
        let until = now + self.timeout * LIMITED_FOR_TIMEOUTS;
        for topic in &self.congested_topics {
            broker.inner.limited_topics.limit(topic, until);
        }
        self.fail();
    }

    /// Whether the connection uses a topic that is limited.
    pub fn is_limited(&self, now: Monotonic) -> bool {
        self.limited_until.is_some_and(|until| now < until)
    }

    fn has_room(&self, now: Monotonic) -> bool {
        !self.has_several_topics || self.sent_bytes < self.window_bytes || !self.is_limited(now)
    }

    fn send_held(&mut self) {
        let Some(first) = self.held.front() else { return };
        let now = first.broker.environment().clock.now();
        while self.has_room(now)
            && let Some(held) = self.held.pop_front()
        {
            let limit = held
                .publish
                .connection_place
                .as_ref()
                .and_then(ConnectionPlace::time_limit);
            if limit.is_some_and(|limit| limit.is_late(now)) {
                held.publish.answer_client(Err(PublishError::Shed));
            } else {
                self.send(&held.broker, held.topic, held.publish, now);
            }
        }
        if self.held.is_empty() {
            // It may have been long, and is seldom used.
            self.held = VecDeque::new();
        }
    }

    fn send(&mut self, broker: &Broker, topic: TopicName, publish: Publish, now: Monotonic) {
        let bytes = bytes_of_publish(&publish.messages, &publish.given);
        self.sent_bytes += bytes;
        broker.send_publish(&topic, publish);
        self.sent.push_back(SentPublish { topic, bytes, at: now });
    }
}

impl Drop for PipelinedPublisher {
    fn drop(&mut self) {
        self.leave();
    }
}
