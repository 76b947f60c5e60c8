//! Accounts, and their rights on topics and channels. [`Account::check`] decides for every port.

use std::fmt;
use std::str::FromStr;

use nsquorum_api::v1::Role;
use nsquorum_api::{as_word, is_like};
use nsquorum_display::{shortened, visible};
use nsquorum_protocol::TopicName;
use serde::{Deserialize, Serialize};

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
    right: Right,
    topic: String,
    channel: Option<String>,
}

/// A line of the tokens file, without its hash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Account {
    /// Who it is.
    pub name: String,
    /// What it may do everywhere.
    pub role: Role,
    /// What it may do beside that.
    pub grants: Vec<Grant>,
    /// No `*` stands for this topic.
    pub audit_topic: Option<String>,
}

/// The grant that a request would need.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the account lacks the right {0}")]
pub struct MissingRight(Grant);

impl Account {
    /// Whether it has this right on a topic, or on one channel of it.
    pub fn check(&self, right: Right, topic: &str, channel: Option<&str>) -> Result<(), MissingRight> {
        let channel = channel.filter(|_| !matches!(right, Right::Publish | Right::Read));
        let by_role = self.role
            >= if right == Right::Read {
                Role::Reader
            } else {
                Role::Operator
            };
        if by_role
            || self
                .grants_on(topic)
                .any(|grant| grant.right == right && grant.covers(channel))
        {
            return Ok(());
        }
        let shown = |name| visible(&shortened(name, 64)).into_owned();
        Err(MissingRight(Grant {
            right,
            topic: shown(topic),
            channel: channel.map(shown),
        }))
    }

    /// Whether it may see the topic's settings, figures, channels and consumers.
    pub fn sees(&self, topic: &str) -> bool {
        self.role >= Role::Viewer || self.grants_on(topic).next().is_some()
    }

    /// The patterns of the topics on which its grants give this right.
    pub fn topics_with(&self, right: Right) -> Vec<&str> {
        self.grants
            .iter()
            .filter(|grant| grant.right == right)
            .map(|grant| grant.topic.as_str())
            .collect()
    }

    fn grants_on(&self, topic: &str) -> impl Iterator<Item = &Grant> {
        let is_audit = self.audit_topic.as_deref() == Some(topic);
        self.grants
            .iter()
            .filter(move |grant| grant.topic == topic || !is_audit && is_like(&grant.topic, topic))
    }
}

impl Grant {
    fn covers(&self, channel: Option<&str>) -> bool {
        let pattern = self.channel.as_deref().unwrap_or("*");
        channel.map_or(self.channel.is_none(), |name| {
            pattern == name || !name.ends_with(".dead") && is_like(pattern, name)
        })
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
    fn globs_are_anchored_and_cover_neither_dead_letters_nor_the_audit_topic() {
        for (grant, allowed, refused) in [
            ("publish=pay", "pay", "pay2 repay"),
            ("publish=pay.*", "pay.de", "pay payXde"),
            ("read=*", "pay pay/c.dead", "audit"),
            ("read=audit", "audit", "pay"),
            ("consume=*/*", "pay/c pay/c#ephemeral", "pay pay/c.dead audit/c"),
            ("consume=pay/c*", "pay/c pay/c2", "pay/c.dead pay/d"),
            ("consume=pay/c.dead", "pay/c.dead", "pay/c"),
            ("operate=pay", "pay pay/c", "pay/c.dead"),
            ("operate=pay/*", "pay/c", "pay"),
        ] {
            let grant: Grant = grant.parse().unwrap();
            let account = Account {
                name: "a".into(),
                role: Role::Team,
                grants: vec![grant.clone()],
                audit_topic: Some("audit".into()),
            };
            let may = |right, names: &str| {
                let mut names = names.split('/');
                account.check(right, names.next().unwrap(), names.next()).is_ok()
            };
            assert!(
                allowed
                    .split(' ')
                    .all(|names| may(grant.right, names) && !may(Right::Create, names)),
                "{grant}"
            );
            assert!(!refused.split(' ').any(|names| may(grant.right, names)), "{grant}");
        }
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
