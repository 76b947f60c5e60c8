//! The messages of a channel that consumers hold.

use std::collections::BTreeMap;
use std::net::IpAddr;

use nsquorum_ids::Term;
use nsquorum_topic::{Attempts, ChannelIncarnation, LogTime, Seq};

use super::channel_consumers::ConsumerId;
use crate::consuming::leases::DeliveryToken;

/// By their numbers. A consumer that is gone may still hold some, until their deadline.
pub(in crate::topic_leader) type MessagesInFlight = BTreeMap<Seq, InFlight>;

/// Who holds a message, and since which delivery.
#[derive(Clone, Copy, Debug)]
pub(in crate::topic_leader) struct InFlight {
    pub(in crate::topic_leader) consumer: ConsumerId,
    pub(in crate::topic_leader) attempts: Attempts,
    /// The term of the leader that delivered it, which may be an earlier one.
    pub(in crate::topic_leader) term: Term,
    pub(in crate::topic_leader) delivery: u64,
    /// `None` if an earlier leader delivered it.
    pub(in crate::topic_leader) published_at: Option<LogTime>,
    /// By how much its producer has deferred it.
    pub(in crate::topic_leader) defer_ms: u32,
    /// It may be from before a redrive, so its failure does not count.
    pub(in crate::topic_leader) is_doubtful: bool,
    /// This leader has delivered it to a poll over HTTP. A claim does not say that.
    pub(in crate::topic_leader) is_for_poll: bool,
    /// Where its holder runs. `None` if an earlier leader delivered it, or the holder's node does not say.
    pub(in crate::topic_leader) machine: Option<IpAddr>,
}

impl InFlight {
    /// A delivery that this leader makes.
    pub(in crate::topic_leader) const fn delivered(
        consumer: ConsumerId,
        token: &DeliveryToken,
        published_at: LogTime,
        defer_ms: u32,
    ) -> Self {
        Self {
            published_at: Some(published_at),
            defer_ms,
            ..Self::claimed(consumer, token)
        }
    }

    /// A delivery that an earlier leader made.
    pub(in crate::topic_leader) const fn claimed(consumer: ConsumerId, token: &DeliveryToken) -> Self {
        Self {
            consumer,
            attempts: token.attempts,
            term: token.term,
            delivery: token.delivery,
            published_at: None,
            defer_ms: 0,
            is_doubtful: false,
            is_for_poll: false,
            machine: None,
        }
    }

    /// Whether its holder is known to be a worker over HTTP.
    pub(in crate::topic_leader) const fn is_http(&self) -> bool {
        self.is_for_poll || self.delivery & DeliveryToken::LEASED != 0
    }

    /// How often the message was delivered before.
    pub(in crate::topic_leader) const fn attempts_before(&self) -> Attempts {
        Attempts::new(self.attempts.get().saturating_sub(1))
    }

    /// Whether this is the delivery that the token names.
    pub(in crate::topic_leader) fn is(&self, token: &DeliveryToken) -> bool {
        (self.term, self.delivery) == (token.term, token.delivery)
    }

    pub(in crate::topic_leader) const fn token(&self, channel: ChannelIncarnation, seq: Seq) -> DeliveryToken {
        DeliveryToken {
            channel,
            seq,
            attempts: self.attempts,
            term: self.term,
            delivery: self.delivery,
        }
    }
}
