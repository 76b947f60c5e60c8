//! A consumer's end of a channel: deliveries one way, readiness and lease events the other.

use nsquorum_topic::{MessageIds, Seq};
use tokio::sync::{mpsc, oneshot};

use crate::administration::operation::Operation;
use crate::consuming::leases::{LeaseEvent, OrphanedLeases};
use crate::consuming::subscription::{DeliveryReceiver, SubscriptionId};
use crate::topic_shared::topic_input::{ClientRequest, TopicInput};

/// The controlling direction; cheap to clone.
#[derive(Clone, Debug)]
pub struct SubscriptionHandle {
    pub(crate) id: SubscriptionId,
    pub(crate) task: mpsc::UnboundedSender<TopicInput>,
}

impl SubscriptionHandle {
    /// RDY: the ceiling of messages in flight on this subscription from now on.
    pub fn ready(&self, count: u32) {
        self.send(ClientRequest::Ready {
            subscription: self.id,
            count,
        });
    }

    /// Deliveries of so many bytes ([`Delivery::weight_bytes`](crate::Delivery::weight_bytes)) do not wait for the
    /// consumer any more. A consumer is held to [`UNWRITTEN_BYTES_MAX`](crate::UNWRITTEN_BYTES_MAX) from its first call
    /// on, which may be about 0 bytes. It has to call again at the latest when half of that was written.
    pub fn written(&self, bytes: u64) {
        self.send(ClientRequest::Written {
            subscription: self.id,
            bytes,
        });
    }

    /// What the lease table decided, in order.
    pub fn events(&self, events: Vec<LeaseEvent>) {
        if !events.is_empty() {
            self.send(ClientRequest::LeaseEvents { events });
        }
    }

    /// The consumer is gone. Its leases run on (NSQ keeps messages of a lost connection in flight until their own
    /// timeout).
    pub fn disconnect(&self, leases: OrphanedLeases) {
        self.send(ClientRequest::Disconnected {
            subscription: self.id,
            leases,
        });
    }

    /// Whether any consumer of the channel holds this message: decides between nsqd's two texts for a FIN that is
    /// refused.
    pub async fn is_in_flight(&self, seq: Seq) -> bool {
        let (answer, receiver) = oneshot::channel();
        self.send(ClientRequest::IsInFlight {
            subscription: self.id,
            seq,
            answer,
        });
        receiver.await.unwrap_or(false)
    }

    /// Resolves when the leader has seen all that was sent through this handle, and all that it had delivered until
    /// then is in the [`DeliveryReceiver`].
    pub async fn round_trip(self) {
        let (answer, answered) = oneshot::channel();
        self.send(ClientRequest::Operation {
            operation: Operation::Barrier,
            answer,
        });
        // Without an answer the topic has ended, or this node led it, and nothing travels.
        drop(answered.await);
    }

    fn send(&self, input: ClientRequest) {
        // A task that is gone has closed the delivering direction too; the connection ends by that.
        drop(self.task.send(TopicInput::Client(input)));
    }
}

/// Both directions of a subscription.
#[derive(Debug)]
pub struct Subscription {
    /// Messages to deliver.
    pub deliveries: DeliveryReceiver,
    /// RDY and lease events.
    pub handle: SubscriptionHandle,
    /// Which ids the messages have.
    pub ids: MessageIds,
}
