//! The set-up that a topic is created with. Its first leader applies it before any message.

use std::collections::BTreeMap;

use nsquorum_ids::NodeId;
use nsquorum_topic::{ChannelSetUp, RequestMark, SetUp, Setting};
use serde::{Deserialize, Serialize};

type Values = BTreeMap<String, String>;

/// A set-up as the metadata keep it, with the request that asks for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FirstSetUp {
    request: u64,
    node: u64,
    settings: Values,
    channels: BTreeMap<String, Values>,
    /// Whether it has the topic with all its channels, as from `apply`, so that no further requests are expected.
    #[serde(default, rename = "whole", skip_serializing_if = "std::ops::Not::not")]
    pub is_whole: bool,
    /// Whether it is of the audit topic. From feature level 18 on.
    #[serde(default, rename = "audit", skip_serializing_if = "std::ops::Not::not")]
    pub is_audit: bool,
}

impl FirstSetUp {
    /// For the request with this id, which was sent to `node`.
    pub fn new(set_up: &SetUp, request: u64, node: NodeId) -> Self {
        let channels = set_up.channels.iter();
        Self {
            request,
            node: node.get(),
            settings: values_of(&set_up.changes),
            channels: channels
                .map(|channel| (channel.name.to_string(), values_of(&channel.changes)))
                .collect(),
            is_whole: false,
            is_audit: false,
        }
    }

    /// What the topic's log notes of the request.
    pub fn mark(&self) -> RequestMark {
        RequestMark {
            id: self.request,
            node: NodeId::new(self.node),
            is_complete: true,
            click: Box::default(),
        }
    }

    /// `None` if a name or a value is invalid. The metadata accept no such set-up.
    pub fn set_up(&self) -> Option<SetUp> {
        let mut channels = Vec::new();
        for (name, values) in &self.channels {
            channels.push(ChannelSetUp {
                name: name.parse().ok()?,
                changes: settings_of(values)?,
            });
        }
        Some(SetUp {
            changes: settings_of(&self.settings)?,
            channels,
            force: false,
        })
    }
}

fn values_of(settings: &[Setting]) -> Values {
    let pair = |setting: &Setting| (setting.name().to_owned(), setting.value().unwrap_or_default());
    settings.iter().map(pair).collect()
}

fn settings_of(values: &Values) -> Option<Vec<Setting>> {
    let settings = values.iter().map(|(name, value)| Setting::parse(name, value).ok());
    settings.collect()
}
