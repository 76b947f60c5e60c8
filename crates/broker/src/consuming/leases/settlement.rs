//! What consumers over HTTP do with deliveries. They have no connection, so the leader holds their leases.

use std::time::Duration;

use nsquorum_ids::GroupId;
use nsquorum_topic::{DeliveryId, PollId};

use super::delivery::{DeliveryToken, LeaseOutcome};

/// One delivery, and what is to become of it. All of it is untrusted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settlement {
    /// The topic's group. A later topic of the name has another.
    pub group: GroupId,
    /// The delivery.
    pub token: DeliveryToken,
    /// What to do.
    pub step: LeaseStep,
    /// Why the message has failed.
    pub reason: Option<String>,
}

/// A step in the life of a lease that the leader holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseStep {
    /// The leader takes the delivery over from a poll's subscription.
    Begin {
        /// How long it is held.
        lease: Duration,
        /// How long it can be held with extensions.
        lease_max: Duration,
        /// The poll's id. With one the lease goes into the log; without one only on an ordered channel.
        poll: Option<PollId>,
    },
    /// The lease runs for at least so long from now, as far as its limit allows.
    Extend(Duration),
    /// A retry after more than the node allows. The channel's schedule or the topic's `max_defer` may allow more.
    LongDelay {
        /// The node's `--max-req-timeout`.
        allowed_ms: u32,
        /// What the consumer has asked for.
        wanted_ms: u32,
        /// Whether it costs no attempt.
        is_later: bool,
    },
    /// The lease ends so.
    End(LeaseOutcome),
}

impl LeaseOutcome {
    /// A requeue whose delay the consumer has written.
    pub const fn delayed(delay_ms: u32, is_later: bool) -> Self {
        if is_later {
            Self::Later { delay_ms }
        } else {
            Self::Delayed { delay_ms }
        }
    }
}

/// What came of a [`Settlement`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settled {
    /// Whether it took effect.
    pub is_done: bool,
    /// How long an extended lease or a long delay lasts from now.
    pub granted: Option<Duration>,
    /// Only in a request whose items are answered each by itself.
    pub shortfall: Option<Shortfall>,
}

/// How an item that took effect falls short of what it asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shortfall {
    /// It was to be buried, and is retried, because the channel has no dead letters.
    NotBuried,
    /// The log has no room for its requeue, so only this leader knows of it.
    NotStored,
}

impl Settled {
    /// It took effect.
    pub const DONE: Self = Self::of(true);
    /// Its delivery does not hold the message any more.
    pub const LOST: Self = Self::of(false);

    pub(crate) const fn of(is_done: bool) -> Self {
        Self {
            is_done,
            granted: None,
            shortfall: None,
        }
    }

    pub(crate) const fn granting(time: Duration) -> Self {
        Self {
            granted: Some(time),
            ..Self::DONE
        }
    }
}

impl DeliveryToken {
    /// Set in the number of a delivery that the leader has taken over. So the end of its poll does not return it, and
    /// no receipt names the delivery of a connection.
    pub const LEASED: u64 = 1 << 63;

    /// The token that the delivery has once the leader has taken it over.
    pub(crate) const fn leased(self) -> Self {
        Self {
            delivery: self.delivery | Self::LEASED,
            ..self
        }
    }

    /// How the log names the delivery.
    pub(crate) const fn id(&self) -> DeliveryId {
        DeliveryId {
            term: self.term,
            number: self.delivery,
        }
    }
}
