//! What consumers over HTTP do with deliveries. They have no connection, so the leader holds their leases.

use std::time::Duration;

use nsquorum_ids::GroupId;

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
    },
    /// The lease runs for so long from now.
    Extend(Duration),
    /// The lease ends so.
    End(LeaseOutcome),
}

impl DeliveryToken {
    /// Set in the number of a delivery that the leader has taken over. So the end of its poll does not return it, and
    /// no receipt names the delivery of a connection.
    pub(crate) const LEASED: u64 = 1 << 63;
}
