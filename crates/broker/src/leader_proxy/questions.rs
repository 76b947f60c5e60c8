//! Questions and commands of this node's clients that the leader has not answered.

use nsquorum_protocol::ChannelName;
use nsquorum_topic::Seq;
use tokio::sync::oneshot;

use crate::administration::operation::{Operation, OperationResult};
use crate::consuming::subscription::SubscriptionId;
use crate::statistics::stats::TopicStats;
use crate::topic_shared::topic_input::ClientRequest;
use crate::wire::{Asked, Reply};

/// A question, and who waits for the reply.
#[derive(Debug)]
pub(super) enum OpenQuestion {
    Operation(Operation, oneshot::Sender<OperationResult>),
    Channels(oneshot::Sender<Vec<ChannelName>>),
    Stats(Option<ChannelName>, oneshot::Sender<TopicStats>),
    IsInFlight(SubscriptionId, Seq, oneshot::Sender<bool>),
}

impl OpenQuestion {
    /// The question as the leader is asked it.
    pub(super) fn asked(&self) -> Asked {
        match self {
            Self::Operation(operation, _) => Asked::Operation(operation.clone()),
            Self::Channels(_) => Asked::Channels,
            Self::Stats(channel, _) => Asked::Stats(channel.clone()),
            Self::IsInFlight(subscription, seq, _) => Asked::IsInFlight {
                subscription: *subscription,
                seq: *seq,
            },
        }
    }

    /// Whether a leader may get it twice. The broker decides that for changes.
    pub(super) fn may_be_repeated(&self) -> bool {
        match self {
            // The broker asks again, for what is left of the wait.
            Self::Operation(Operation::Poll(..), _) => false,
            Self::Operation(operation, _) => !operation.has_effect(),
            _ => true,
        }
    }

    /// Whether the client does not wait any longer.
    pub(super) fn is_given_up(&self) -> bool {
        match self {
            Self::Operation(_, answer) => answer.is_closed(),
            Self::Channels(answer) => answer.is_closed(),
            Self::Stats(_, answer) => answer.is_closed(),
            Self::IsInFlight(_, _, answer) => answer.is_closed(),
        }
    }

    pub(super) fn reply(self, reply: Reply) {
        // A correct leader never sends the reply to another question. Dropping the sender tells the client that there
        // is no answer.
        match (self, reply) {
            (Self::Operation(_, answer), Reply::Operation(result)) => drop(answer.send(result)),
            (Self::Channels(answer), Reply::Channels(names)) => drop(answer.send(names)),
            (Self::Stats(_, answer), Reply::Stats(stats)) => drop(answer.send(stats)),
            (Self::IsInFlight(_, _, answer), Reply::IsInFlight(is_in_flight)) => drop(answer.send(is_in_flight)),
            _ => {}
        }
    }
}

impl From<OpenQuestion> for ClientRequest {
    fn from(question: OpenQuestion) -> Self {
        match question {
            OpenQuestion::Operation(operation, answer) => Self::Operation { operation, answer },
            OpenQuestion::Channels(answer) => Self::Channels { answer },
            OpenQuestion::Stats(channel, answer) => Self::Stats { channel, answer },
            OpenQuestion::IsInFlight(subscription, seq, answer) => Self::IsInFlight {
                subscription,
                seq,
                answer,
            },
        }
    }
}
