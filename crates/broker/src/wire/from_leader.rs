//! Frames from the leader to a proxy.

use bytes::Bytes;
use nsquorum_links::Frame;

use super::delivery::{delivery_from_wire, delivery_to_wire};
use super::head::frame;
use super::messages::head::Content;
use super::messages::{self, reply};
use super::operation::{result_from_wire, result_to_wire};
use super::parts::{
    channel_name, publish_answer_to_wire, publish_result_from_wire, subscribe_result_from_wire,
    subscribe_result_to_wire,
};
use super::stats::{stats_from_wire, stats_to_wire};
use super::{Framed, FromLeader, Reply, WireError};
use crate::consuming::subscription::SubscriptionId;

impl Framed<FromLeader> {
    /// The frame as it travels.
    pub(crate) fn encode(&self) -> Frame {
        let of = |subscription: &SubscriptionId| messages::Subscription {
            subscription: subscription.0,
        };
        let content = match &self.content {
            FromLeader::Lead => Content::Lead(messages::Nothing {}),
            FromLeader::Answer { number, result } => Content::PublishAnswer(publish_answer_to_wire(*number, result)),
            FromLeader::AnswerWaits { number } => Content::AnswerWaits(messages::AnswerWaits { number: *number }),
            FromLeader::EventsStored { last } => Content::EventsStored(messages::EventsStored { last: *last }),
            FromLeader::Subscribed { subscription, result } => Content::Subscribed(messages::Subscribed {
                subscription: subscription.0,
                result: Some(subscribe_result_to_wire(result)),
            }),
            FromLeader::Deliver { subscription, delivery } => {
                let content = Content::Deliver(messages::Deliver {
                    subscription: subscription.0,
                    ..delivery_to_wire(delivery)
                });
                return frame(self.header, content, std::iter::once(&delivery.body));
            }
            FromLeader::Emptied { subscription } => Content::Emptied(of(subscription)),
            FromLeader::Ended { subscription } => Content::Ended(of(subscription)),
            FromLeader::Reply { number, reply } => Content::Reply(messages::Reply {
                number: *number,
                reply: Some(reply_to_wire(reply)),
            }),
        };
        frame(self.header, content, std::iter::empty())
    }
}

impl FromLeader {
    pub(super) fn from_wire(content: Content, bodies: &mut Bytes) -> Result<Self, WireError> {
        Ok(match content {
            Content::Lead(_) => Self::Lead,
            Content::PublishAnswer(answer) => Self::Answer {
                number: answer.number,
                result: publish_result_from_wire(answer)?,
            },
            Content::AnswerWaits(messages::AnswerWaits { number }) => Self::AnswerWaits { number },
            Content::EventsStored(messages::EventsStored { last }) => Self::EventsStored { last },
            Content::Subscribed(messages::Subscribed { subscription, result }) => Self::Subscribed {
                subscription: SubscriptionId(subscription),
                result: subscribe_result_from_wire(result.ok_or(WireError::Missing("subscribe result"))?),
            },
            Content::Deliver(deliver) => Self::Deliver {
                subscription: SubscriptionId(deliver.subscription),
                delivery: delivery_from_wire(deliver, std::mem::take(bodies))?,
            },
            Content::Emptied(messages::Subscription { subscription }) => Self::Emptied {
                subscription: SubscriptionId(subscription),
            },
            Content::Ended(messages::Subscription { subscription }) => Self::Ended {
                subscription: SubscriptionId(subscription),
            },
            Content::Reply(messages::Reply { number, reply }) => Self::Reply {
                number,
                reply: reply_from_wire(reply.ok_or(WireError::Missing("reply"))?)?,
            },
            _ => return Err(WireError::Value("direction")),
        })
    }
}

fn reply_to_wire(reply: &Reply) -> reply::Reply {
    match reply {
        Reply::Operation(result) => result_to_wire(result.clone()),
        Reply::Channels(names) => reply::Reply::Channels(messages::ChannelNames {
            names: names.iter().map(ToString::to_string).collect(),
        }),
        Reply::Stats(stats) => reply::Reply::Stats(stats_to_wire(stats)),
        Reply::IsInFlight(is_in_flight) => reply::Reply::IsInFlight(*is_in_flight),
    }
}

fn reply_from_wire(reply: reply::Reply) -> Result<Reply, WireError> {
    Ok(match reply {
        reply::Reply::Channels(channels) => {
            let names = channels.names.iter().map(|name| channel_name(name));
            Reply::Channels(names.collect::<Result<_, _>>()?)
        }
        reply::Reply::Stats(stats) => Reply::Stats(stats_from_wire(stats)?),
        reply::Reply::IsInFlight(is_in_flight) => Reply::IsInFlight(is_in_flight),
        result => Reply::Operation(result_from_wire(result)?),
    })
}
