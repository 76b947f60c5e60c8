//! Tests of the topic leader as a step machine: the pipeline alone, single situations, and random histories.
//!
//! Everything is synchronous and owns its time. The group below the leader is a log in memory that refuses, delays and
//! loses leaderships as the dice say ([`group`]); above it are consumers that do everything a client may do
//! ([`consumers`]); beside it stands a naive model of what every channel may be given ([`model`]). [`history`] throws
//! the dice for [`clients`] and [`upheavals`]. Topics with settings have their own rig and model: [`guarantees`].

mod alone;
mod clients;
mod consumers;
mod cut_off;
mod group;
mod guarantees;
mod heal;
mod history;
mod model;
mod pipeline;
mod publishers;
mod retaining;
mod runs;
mod situations;
mod upheavals;

use bytes::Bytes;
use nsquorum_environment::Monotonic;
use nsquorum_ids::{FeatureLevel, NodeId, NodeIncarnation};
use nsquorum_protocol::{ChannelName, TopicName};
use nsquorum_topic::{LogTime, NewMessage, SessionId};

use crate::topic_shared::topic_context::{LeaderLimits, Replicas, TopicSettings};
use crate::topic_task::TopicRoles;

fn topic() -> TopicName {
    "orders".parse().expect("a valid name")
}

/// A topic on node 1, which does not lead yet.
fn on_node(name: TopicName, replicas: Replicas, limits: LeaderLimits) -> TopicRoles {
    let settings = TopicSettings {
        name,
        session: SessionId {
            node: NodeId::new(1),
            incarnation: NodeIncarnation::new(1),
        },
        replicas,
        limits,
        latency: None,
        asks_for_channels: false,
    };
    let mut roles = TopicRoles::new(settings, Monotonic::START);
    roles.set_feature_level(FeatureLevel::CURRENT);
    roles
}

fn channel(name: &str) -> ChannelName {
    name.parse().expect("a valid name")
}

fn message(body: impl Into<Bytes>) -> NewMessage {
    NewMessage::new(body.into(), LogTime::new(1))
}

fn at_ms(ms: u64) -> Monotonic {
    Monotonic::from_nanos(ms * 1_000_000)
}
