//! The actions that carry a plan out: one for a topic, or one for each part where the nodes cannot take them together.

use std::collections::BTreeMap;

use nsquorum_api::v1::{Action, ActionKind};
use nsquorum_protocol::TopicName;
use nsquorum_topic::{ChannelSetUp, SetUp, Setting};

use crate::commands::changing::{on_channel, on_topic};

fn values(settings: &[Setting]) -> BTreeMap<String, String> {
    let pair = |setting: &Setting| (setting.name().to_owned(), setting.value().unwrap_or_default());
    settings.iter().map(pair).collect()
}

fn of_topic(topic: &TopicName, settings: &[Setting]) -> Action {
    Action {
        settings: values(settings),
        ..on_topic(ActionKind::ConfigureTopic, topic)
    }
}

pub(super) fn in_one_step(topic: &TopicName, set_up: &SetUp) -> Action {
    let channels = set_up.channels.iter();
    Action {
        channels: channels
            .map(|channel| (channel.name.to_string(), values(&channel.changes)))
            .collect(),
        ..of_topic(topic, &set_up.changes)
    }
}

/// The `unchanged` settings of channels go first, so that these never follow the topic's change. Protection goes last.
pub(super) fn in_parts(topic: &TopicName, set_up: &SetUp, unchanged: &[ChannelSetUp], is_new: bool) -> Vec<Action> {
    let of_channel = |channel: &ChannelSetUp| {
        let kind = if channel.changes.is_empty() && !is_new {
            ActionKind::CreateChannel
        } else {
            ActionKind::ConfigureChannel
        };
        Action {
            settings: values(&channel.changes),
            ..on_channel(kind, topic, &channel.name)
        }
    };
    let changes = set_up.changes.iter().cloned();
    let (protection, others): (Vec<Setting>, Vec<Setting>) =
        changes.partition(|change| *change == Setting::Protect(Some(true)));
    let mut actions: Vec<Action> = unchanged.iter().map(of_channel).collect();
    if is_new || !others.is_empty() {
        actions.push(of_topic(topic, &others));
    }
    actions.extend(set_up.channels.iter().map(of_channel));
    if !protection.is_empty() {
        actions.push(of_topic(topic, &protection));
    }
    actions
}
