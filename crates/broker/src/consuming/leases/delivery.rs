//! A delivery, the token that names it, and what can become of it.

use bytes::Bytes;
use nsquorum_ids::Term;
use nsquorum_topic::{Attempts, ChannelIncarnation, DropCause, Keys, LogTime, Seq};

/// Names one delivery of one message; never used again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DeliveryToken {
    /// The channel.
    pub channel: ChannelIncarnation,
    /// The message.
    pub seq: Seq,
    /// Deliveries of it so far, this one included.
    pub attempts: Attempts,
    /// The leader that delivered it.
    pub term: Term,
    /// Counts that leader's deliveries.
    pub delivery: u64,
}

/// A message on its way to a consumer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivery {
    /// Names this delivery.
    pub token: DeliveryToken,
    /// When the message was published.
    pub published_at: LogTime,
    /// The body.
    pub body: Bytes,
    /// With its headers. Only for a consumer over HTTP, because NSQ's protocol shows neither.
    pub keys: Option<Box<Keys>>,
    /// CRC32C of the body, made where it entered the cluster; to be checked before it leaves.
    pub crc32c: u32,
    /// On a channel with dead letters or order, and on a view: the most attempts that the client is shown, so that it
    /// never gives up by itself. Such a message is not sampled away either.
    pub attempts_max: Option<Attempts>,
    /// Whether its channel's rules let the consumer take messages before it has room for them. For a connection, it
    /// must also come from a leader on another node, which answers a
    /// [`round_trip`](crate::SubscriptionHandle::round_trip).
    pub allows_prefetch: bool,
    /// Whether a failure would make it a dead letter.
    pub is_last_attempt: bool,
}

/// What a delivery costs in memory beside its body.
const DELIVERY_OVERHEAD_BYTES: u64 = 64;

impl Delivery {
    /// The attempts that the client is shown.
    pub fn shown_attempts(&self) -> Attempts {
        self.attempts_max
            .map_or(self.token.attempts, |max| max.min(self.token.attempts))
    }

    /// What it takes of [`UNWRITTEN_BYTES_MAX`](crate::UNWRITTEN_BYTES_MAX).
    pub fn weight_bytes(&self) -> u64 {
        self.body.len() as u64 + DELIVERY_OVERHEAD_BYTES
    }
}

/// What became of a delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseOutcome {
    /// FIN.
    Finished,
    /// The channel is done with it, although no consumer has finished it.
    Dropped(DropCause),
    /// REQ with a delay in milliseconds (0: at once, at the tail).
    Requeued {
        /// Milliseconds until it may be delivered again.
        delay_ms: u32,
    },
    /// A requeue whose delay the retry schedule does not replace.
    Delayed {
        /// Milliseconds until it may be delivered again.
        delay_ms: u32,
    },
    /// A requeue that costs no attempt.
    Later {
        /// Milliseconds that it waits at least.
        delay_ms: u32,
    },
    /// The consumer has made it a dead letter.
    Buried,
    /// The consumer took too long.
    TimedOut,
    /// The consumer's connection had ended, and the message's timeout has passed.
    Disconnected,
    /// Never written to a socket, or handed back untried: costs no attempt and keeps its place.
    Returned,
}

impl LeaseOutcome {
    /// A FIN that gives nothing up, however often the message has failed.
    pub const HANDLED: Self = Self::Dropped(DropCause::Handled);

    /// A FIN that may give the message up, although it has failed fewer than five times.
    pub const GIVEN_UP: Self = Self::Dropped(DropCause::GivenUp);

    /// Whether the channel is done with the message.
    pub const fn is_final(self) -> bool {
        matches!(self, Self::Finished | Self::Dropped(_))
    }
}

/// A decision about one delivery, on its way to the topic leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseEvent {
    /// Which delivery.
    pub token: DeliveryToken,
    /// What became of it.
    pub outcome: LeaseOutcome,
}
