//! Frames from the leader to a proxy.

use bytes::Bytes;
use nsquorum_links::Frame;
use nsquorum_protocol::Headers;
use nsquorum_topic::{Attempts, Key, Keys, LogTime};

use super::head::frame;
use super::messages::head::Content;
use super::messages::{self, reply};
use super::operation::{result_from_wire, result_to_wire};
use super::parts::{
    channel_name, publish_answer_to_wire, publish_result_from_wire, subscribe_result_from_wire,
    subscribe_result_to_wire, token_from_wire, token_to_wire,
};
use super::stats::{stats_from_wire, stats_to_wire};
use super::{Framed, FromLeader, Reply, WireError};
use crate::consuming::leases::Delivery;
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

/// Without its subscription and its body.
pub(super) fn delivery_to_wire(delivery: &Delivery) -> messages::Deliver {
    messages::Deliver {
        subscription: 0,
        token: Some(token_to_wire(&delivery.token)),
        published_at: delivery.published_at.get(),
        keys: delivery.keys.as_deref().map(keys_to_wire),
        crc32c: delivery.crc32c,
        forbids_prefetch: !delivery.allows_prefetch,
        is_last_attempt: delivery.is_last_attempt,
        attempts_max: delivery.attempts_max.map(|max| max.get().into()),
    }
}

pub(super) fn delivery_from_wire(deliver: messages::Deliver, body: Bytes) -> Result<Delivery, WireError> {
    Ok(Delivery {
        token: token_from_wire(deliver.token)?,
        published_at: LogTime::new(deliver.published_at),
        body,
        keys: deliver.keys.map(keys_from_wire).map(Box::new),
        crc32c: deliver.crc32c,
        attempts_max: deliver
            .attempts_max
            .map(|max| Attempts::new(max.try_into().unwrap_or(u16::MAX))),
        allows_prefetch: !deliver.forbids_prefetch,
        is_last_attempt: deliver.is_last_attempt,
    })
}

fn keys_to_wire(keys: &Keys) -> messages::DeliveredKeys {
    let bytes = |key: &Option<Key>| key.as_ref().map(Key::bytes).cloned().unwrap_or_default();
    messages::DeliveredKeys {
        dedup: bytes(&keys.dedup),
        order: bytes(&keys.order),
        headers: Bytes::from(&keys.headers),
    }
}

fn keys_from_wire(keys: messages::DeliveredKeys) -> Keys {
    Keys {
        dedup: Key::new(keys.dedup).ok(),
        order: Key::new(keys.order).ok(),
        headers: Headers::from_encoded(keys.headers),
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
