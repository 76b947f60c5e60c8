//! Rights on topics and channels.

use std::fmt;
use std::str::FromStr;

use nsquorum_api::{as_word, is_like};
use nsquorum_display::{shortened, visible};
use nsquorum_protocol::{MAX_NAME_LENGTH, TopicName, redacted_name};
use serde::{Deserialize, Serialize};

/// A set-up may have thousands of channels. A refusal names so many missing rights, and counts the rest.
const NAMED_MAX: usize = 10;

/// What an account may do to a topic or a channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Right {
    /// Publish to a topic.
    Publish,
    /// Subscribe to a channel, or receive from it over HTTP.
    Consume,
    /// See a topic's bodies, keys and dead letters.
    Read,
    /// Change it.
    Operate,
    /// Create it by first use.
    Create,
}
as_word!(Right);

/// `RIGHT=TOPIC` or `RIGHT=TOPIC/CHANNEL`, where `*` stands for anything. A topic includes its channels.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Grant {
    pub(crate) right: Right,
    pub(crate) topic: String,
    channel: Option<String>,
}

/// How a refusal quotes a name, which may be invalid. Refusals are logged.
pub(crate) fn shown_name(name: &str) -> String {
    visible(&shortened(&redacted_name(name), MAX_NAME_LENGTH)).into_owned()
}

/// The grants that an account lacks, and that together would be enough.
#[derive(Clone, Debug, Default, PartialEq, Eq, derive_more::Display)]
#[display("the account lacks {}", self.in_words())]
pub struct MissingRight(Vec<Grant>);

impl MissingRight {
    /// Tools make up another ephemeral name for each connection, so the pattern of all such names is asked for.
    pub(crate) fn add(&mut self, right: Right, topic: &str, channel: Option<&str>) {
        let channel = match channel {
            Some(name) if right != Right::Operate && name.ends_with("#ephemeral") => Some("*#ephemeral"),
            other => other,
        };
        self.0.push(Grant {
            right,
            topic: shown_name(topic),
            channel: channel.map(shown_name),
        });
    }

    pub(crate) fn extend(&mut self, more: Self) {
        self.0.extend(more.0);
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Such as `the rights publish=a and operate=a`.
    pub(crate) fn in_words(&self) -> String {
        let named: Vec<String> = self.0.iter().take(NAMED_MAX).map(ToString::to_string).collect();
        let noun = if named.len() == 1 { "right" } else { "rights" };
        match self.0.len() - named.len() {
            0 => format!("the {noun} {}", named.join(" and ")),
            more => format!("the {noun} {} and {more} more", named.join(" and ")),
        }
    }
}

impl Grant {
    /// Whether it is about this topic. No `*` stands for the audit topic.
    pub(crate) fn covers_topic(&self, topic: &str, is_audit_topic: bool) -> bool {
        self.topic == topic || (!is_audit_topic && is_like(&self.topic, topic))
    }

    /// Whether it is about this channel of its topic, or without one about the whole topic. No `*` stands for a channel
    /// of dead letters.
    pub(crate) fn covers_channel(&self, channel: Option<&str>) -> bool {
        let Some(name) = channel else {
            return self.channel.is_none();
        };
        let pattern = self.channel.as_deref().unwrap_or("*");
        pattern == name || (!name.ends_with(".dead") && is_like(pattern, name))
    }
}

impl FromStr for Grant {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (right, names) = text.split_once('=').ok_or("a right is written like publish=invoices")?;
        let right = right
            .parse()
            .map_err(|_| "the rights are publish, consume, read, operate and create")?;
        let (topic, channel) = names
            .split_once('/')
            .map_or((names, None), |(topic, channel)| (topic, Some(channel)));
        let is_pattern = |name: &str| name.replace('*', "x").parse::<TopicName>().is_ok();
        match (right, channel) {
            _ if !is_pattern(topic) || !channel.is_none_or(is_pattern) => {
                Err("a right has one name, of letters, digits and . _ - *")
            }
            (Right::Publish | Right::Read, Some(_)) => Err("publish and read take a topic without a channel"),
            (Right::Consume, None) => Err("consume takes TOPIC/CHANNEL, or TOPIC/*"),
            (_, Some(name)) if name.contains('*') && name.ends_with(".dead") => {
                Err("a channel of dead letters needs its whole name")
            }
            _ => Ok(Self {
                right,
                topic: topic.to_owned(),
                channel: channel.map(str::to_owned),
            }),
        }
    }
}

impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.right, self.topic)?;
        self.channel.iter().try_for_each(|channel| write!(f, "/{channel}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_right_that_could_never_match_is_refused() {
        for wrong in [
            "publish",
            "write=a",
            "publish=",
            "publish=a,b",
            "read=a/b",
            "consume=a",
            "consume=a/*.dead",
            "operate=a/",
        ] {
            assert!(wrong.parse::<Grant>().is_err(), "{wrong}");
        }
    }
}
