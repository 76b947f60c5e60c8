//! A consumer's options when it subscribes, and the events that it gets.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use nsquorum_topic::PollId;
use tokio::sync::mpsc;

use super::client_description::ClientDescription;
use super::leases::{Delivery, LeaseEvent};
use super::nearness::Nearness;

/// Deliveries that one consumer may have before it takes them, in bytes ([`Delivery::weight_bytes`]); one more always
/// passes. What waits for a client that reads nothing is held in memory.
pub const UNWRITTEN_BYTES_MAX: u64 = 1 << 20;

/// How long a prefetched message may wait at its consumer's node, and how long prefetching lasts without a delivery.
/// A fast consumer takes all its messages in less.
pub const PREFETCH_WAIT_MAX: Duration = Duration::from_millis(100);

/// One subscription on this node; never reused while the process lives. None has the default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SubscriptionId(pub u64);

impl SubscriptionId {
    /// Holds what was received over HTTP.
    pub(crate) const POLLED: Self = Self(u64::MAX);

    /// Stands for a parked poll. Its two highest bits are `01`, which no count of connections reaches.
    pub(crate) const fn of_parked(request: PollId) -> Self {
        Self((1 << 62) | (request.get() & (u64::MAX >> 2)))
    }

    pub(crate) const fn is_parked(self) -> bool {
        self.0 >> 62 == 1
    }
}

/// What a leader has to know of a new consumer.
#[derive(Clone, Debug)]
pub struct SubscriptionOptions {
    /// Who it is, for /stats.
    pub client: Arc<ClientDescription>,
    /// How long it may hold a message before the message returns (IDENTIFY `msg_timeout`).
    pub msg_timeout: Duration,
    /// How near it is to its node; `None` if the node is not topology-aware.
    pub nearness: Option<Nearness>,
}

/// Why a subscription was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SubscribeError {
    /// The topic or channel is being deleted. NSQ's wording.
    #[error("to deleted topic/channel")]
    Deleted,
    /// The topic could not be created or reached in time; a retry may help.
    #[error("the topic is not available: {0}")]
    Unavailable(String),
}

impl SubscribeError {
    pub(crate) fn out_of_service() -> Self {
        Self::Unavailable("this node is out of service, use another one".to_owned())
    }
}

/// What happens on a subscription.
#[derive(Debug)]
pub enum SubscriptionEvent {
    /// A message for this consumer. It counts as in flight until a [`LeaseEvent`] for its token goes back.
    Deliver(Delivery),
    /// The channel was emptied. Forget every lease; the leader has done so already.
    Emptied,
    /// This FIN or REQ was sent before [`Emptied`](Self::Emptied) arrived, and had no effect because the channel had
    /// been emptied.
    TooLate(LeaseEvent),
}

/// The delivering direction. Ends (`None`) when the channel or topic is deleted or the node stops: the connection is
/// then closed without an error frame, as nsqd does.
#[derive(Debug)]
pub struct DeliveryReceiver(pub(crate) mpsc::UnboundedReceiver<SubscriptionEvent>);

impl DeliveryReceiver {
    /// The next event; for use inside a hand-written poll loop. The leader never sends more deliveries than the ready
    /// count, nor more bytes than [`UNWRITTEN_BYTES_MAX`].
    pub fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<SubscriptionEvent>> {
        self.0.poll_recv(cx)
    }

    /// Whether every event that has come so far was taken.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The next event.
    pub async fn next(&mut self) -> Option<SubscriptionEvent> {
        self.0.recv().await
    }
}
