//! What the nodes of a cluster say to each other about a topic.
//!
//! A *proxy* (the part of a node that serves the topic's clients there) and the topic's *leader* talk in an
//! **association**: a term, a number that the leader counts up (`association`), and two counters of frames in each
//! direction, one per class of the links. The leader opens an association with [`FromLeader::Lead`]; the proxy begins
//! its answer with a [`Claim`], which says everything that the leader must know of that node. A frame that does not
//! bear the next counter means that one was lost, whatever the reason: whoever notices gives the association up and the
//! leader opens the next one. So nothing is ever repaired in the middle; there is one way to begin, and it is also the
//! way to go on after a lost link, a changed leader, or a restarted node.
//!
//! Encoding: `proto/topic.proto`. Bodies of messages stand behind the head of their frame, as they came in, with the
//! CRC32C that they got where they entered the cluster; they are slices of the frame. Parsing never panics, and
//! allocates in proportion to the frame's bytes.

mod association;
mod bundle;
mod delivery;
mod from_leader;
mod head;
#[cfg(any(test, fuzzing))]
pub mod hostile;
mod messages;
mod operation;
mod parts;
mod poll;
mod stats;
mod to_leader;

#[cfg(test)]
mod tests;

pub(crate) use association::{Association, FrameOrder};
pub(crate) use bundle::{Bundles, Parcel, unbundle};
pub(crate) use head::TopicFrame;

use std::sync::Arc;

use nsquorum_ids::Term;
use nsquorum_links::Class;
use nsquorum_topic::{ChannelIncarnation, NewMessage, Seq};
use thiserror::Error;

use crate::administration::operation::{Operation, OperationResult};
use crate::consuming::leases::{Delivery, DeliveryToken, LeaseEvent};
use crate::consuming::subscription::{SubscribeError, SubscriptionId, SubscriptionOptions};
use crate::forwarding_state::forward_requests::Forwarded;
use crate::publishing::publish::PublishResult;
use crate::publishing::publisher::Overdue;
use crate::statistics::stats::TopicStats;
use nsquorum_protocol::{ChannelName, GivenKeys};

/// Bytes that this version of the protocol does not explain: from a faulty or newer peer. Sending them again cannot
/// help.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum WireError {
    /// The head is cut short, or no message of the protocol at all.
    #[error(transparent)]
    Head(#[from] prost::DecodeError),
    /// Something that every frame of its kind says is not there.
    #[error("{0}: missing")]
    Missing(&'static str),
    /// There are fewer bytes of bodies than the head says, or more.
    #[error("{0}: length out of bounds")]
    Length(&'static str),
    /// A field has a value that it cannot have.
    #[error("{0}: value not allowed")]
    Value(&'static str),
}

/// Which association, and which frame of it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Header {
    /// The leader's term.
    pub(crate) term: Term,
    /// Counts the associations that a leader opens with one node, from 1. 0 in frames outside of any.
    pub(crate) association: u64,
    /// Counts the frames of one direction and class, from 0.
    pub(crate) counter: u64,
}

/// A frame with its header.
#[derive(Clone, Debug)]
pub(crate) struct Framed<T> {
    pub(crate) header: Header,
    pub(crate) content: T,
}

/// A frame from a proxy to the leader.
#[derive(Clone, Debug)]
pub(crate) enum ToLeader {
    /// Outside of any association: whoever leads, please open one.
    Ask,
    /// Outside of any association: publishes to shed.
    Overdue(Vec<OverduePublish>),
    /// The first frames of an association.
    Claim(Claim),
    /// Messages to store.
    Publish(PublishFrame),
    /// A consumer wants to attach.
    Subscribe(Subscriber),
    /// A consumer's ceiling of messages in flight.
    Ready { subscription: SubscriptionId, count: u32 },
    /// Deliveries of so many bytes do not wait for the consumer any more. With its ceiling, which stays as it is: this
    /// travels as a `Ready`.
    Written {
        subscription: SubscriptionId,
        ready: u32,
        bytes: u64,
    },
    /// A consumer is gone. What it holds stays with its node until an event says otherwise.
    Unsubscribe { subscription: SubscriptionId },
    /// What became of deliveries; `last` is the number of the last of them.
    Events { last: u64, events: Vec<LeaseEvent> },
    /// Something to be answered by [`FromLeader::Reply`].
    Question(Question),
}

/// A publish of the sender's session that the leader should shed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OverduePublish {
    pub(crate) connection: u64,
    pub(crate) number: u64,
    pub(crate) why: Overdue,
}

/// A numbered question.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Question {
    pub(crate) number: u64,
    pub(crate) asked: Asked,
}

/// What is asked.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Asked {
    /// Carry this out.
    Operation(Operation),
    /// Name the channels.
    Channels,
    /// Statistics of all channels, or of one.
    Stats(Option<ChannelName>),
    /// Whether anybody holds this message of the subscription's channel.
    IsInFlight { subscription: SubscriptionId, seq: Seq },
}

/// Messages of one publish of a session; the session is that of the node that sends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PublishFrame {
    /// Its number in the session.
    pub(crate) number: u64,
    /// The lowest number that the proxy still waits for.
    pub(crate) base: u64,
    /// The one channel that they are for; `None` for all.
    pub(crate) only: Option<ChannelName>,
    /// Keys that the producer gave.
    pub(crate) given: GivenKeys,
    /// Set if a forwarding node has sent them.
    pub(crate) forwarded: Option<Arc<Forwarded>>,
    pub(crate) connection: Option<u64>,
    /// The messages, without origins.
    pub(crate) messages: Vec<NewMessage>,
}

/// A consumer on another node.
#[derive(Clone, Debug)]
pub(crate) struct Subscriber {
    pub(crate) subscription: SubscriptionId,
    pub(crate) channel: ChannelName,
    /// The channel that it is attached to; `None` until it is. A later channel of the same name is another one.
    pub(crate) incarnation: Option<ChannelIncarnation>,
    pub(crate) ready: u32,
    /// What waits for it at its node; `None` if the node does not say.
    pub(crate) unwritten_bytes: Option<u64>,
    pub(crate) options: SubscriptionOptions,
}

/// All that a leader must know of a node, or a part of that.
#[derive(Clone, Debug, Default)]
pub(crate) struct Claim {
    /// Its consumers.
    pub(crate) subscribers: Vec<Subscriber>,
    /// Deliveries that they hold.
    pub(crate) held: Vec<(SubscriptionId, DeliveryToken)>,
    /// Events that no leader has acknowledged, in order. They are about deliveries that are not held any more.
    pub(crate) events: Vec<LeaseEvent>,
    /// The number of the last of them.
    pub(crate) last_event: u64,
    /// Another part follows.
    pub(crate) has_more: bool,
}

impl Claim {
    /// The same in parts of at most so many consumers, deliveries and events; at least one part.
    pub(crate) fn into_parts(self, records_max: usize) -> Vec<Self> {
        let (mut subscribers, mut held) = (self.subscribers.into_iter(), self.held.into_iter());
        let mut events = self.events.into_iter();
        let mut parts = Vec::new();
        loop {
            let subscribers_now: Vec<_> = subscribers.by_ref().take(records_max).collect();
            let room = records_max - subscribers_now.len();
            let held_now: Vec<_> = held.by_ref().take(room).collect();
            let room = room - held_now.len();
            let events_now: Vec<_> = events.by_ref().take(room).collect();
            let has_more = subscribers.len() + held.len() + events.len() > 0;
            parts.push(Self {
                subscribers: subscribers_now,
                held: held_now,
                events: events_now,
                last_event: self.last_event,
                has_more,
            });
            if !has_more {
                return parts;
            }
        }
    }

    /// Adds the part that follows.
    pub(crate) fn append(&mut self, next: Self) {
        self.subscribers.extend(next.subscribers);
        self.held.extend(next.held);
        self.events.extend(next.events);
        self.last_event = next.last_event;
        self.has_more = next.has_more;
    }
}

/// A frame from the leader to a proxy.
#[derive(Clone, Debug)]
pub(crate) enum FromLeader {
    /// Opens an association.
    Lead,
    /// What became of a publish.
    Answer { number: u64, result: PublishResult },
    /// The answer to a publish waits for a consumer.
    AnswerWaits { number: u64 },
    /// All events up to this number are in the log.
    EventsStored { last: u64 },
    /// What became of a [`ToLeader::Subscribe`], or of a subscriber in a claim that was not attached.
    Subscribed {
        subscription: SubscriptionId,
        result: Result<ChannelIncarnation, SubscribeError>,
    },
    /// A message for a consumer.
    Deliver {
        subscription: SubscriptionId,
        delivery: Delivery,
    },
    /// The channel was emptied.
    Emptied { subscription: SubscriptionId },
    /// The channel is gone.
    Ended { subscription: SubscriptionId },
    /// The answer to a question.
    Reply { number: u64, reply: Reply },
}

/// Answers, each to its question.
#[derive(Clone, Debug)]
pub(crate) enum Reply {
    Operation(OperationResult),
    Channels(Vec<ChannelName>),
    Stats(TopicStats),
    IsInFlight(bool),
}

impl ToLeader {
    /// Publishes are bulk. Everything else is small and keeps one order among itself.
    pub(crate) const fn class(&self) -> Class {
        match self {
            Self::Publish(_) => Class::Bulk,
            Self::Ask
            | Self::Overdue(_)
            | Self::Claim(_)
            | Self::Subscribe(_)
            | Self::Ready { .. }
            | Self::Written { .. }
            | Self::Unsubscribe { .. }
            | Self::Events { .. }
            | Self::Question(_) => Class::Control,
        }
    }
}

impl FromLeader {
    /// What concerns a subscription keeps the order of its deliveries, which are bulk: an `Emptied` that overtook a
    /// delivery, or was overtaken by one, would leave leader and consumer with different ideas of who holds what.
    pub(crate) const fn class(&self) -> Class {
        match self {
            Self::Subscribed { .. } | Self::Deliver { .. } | Self::Emptied { .. } | Self::Ended { .. } => Class::Bulk,
            // It may hold megabytes of messages. `SubscriptionHandle::round_trip` needs it behind the deliveries.
            Self::Reply {
                reply: Reply::Operation(_),
                ..
            } => Class::Bulk,
            Self::Lead
            | Self::Answer { .. }
            | Self::AnswerWaits { .. }
            | Self::EventsStored { .. }
            | Self::Reply { .. } => Class::Control,
        }
    }
}
