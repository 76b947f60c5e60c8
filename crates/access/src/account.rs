//! Accounts: a role on all topics, and rights on single ones.

use nsquorum_api::v1::{Me, Role};

use crate::{Grant, MissingRight, Need, Refusal, Right};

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

impl Account {
    /// The caller whom `/api/v1/me` has described, for a page that hides what would be refused.
    pub fn of_me(me: &Me, audit_topic: Option<String>) -> Self {
        Self {
            name: me.name.clone().unwrap_or_default(),
            role: me.role,
            grants: me.rights.iter().filter_map(|right| right.parse().ok()).collect(),
            audit_topic,
        }
    }

    /// The part of [`decide`](crate::decide) that looks at the account alone. It filters the answer to an allowed
    /// request, and judges what such a request would create.
    pub fn check(&self, need: Need<'_>) -> Result<(), Refusal> {
        if self.role >= need.role() {
            return Ok(());
        }
        let role_too_low = Err(Refusal::Role(need.role()));
        let channel = need.target().channel;
        let topic = match need.target().topic {
            Some(topic) if !topic.is_empty() => topic,
            _ if matches!(need, Need::NameList(_)) => return Ok(()),
            _ if matches!(need, Need::Search(_)) && self.readable_topics().next().is_some() => return Ok(()),
            _ => return role_too_low,
        };
        if self.grants.is_empty() && !need.is_of_client() {
            return role_too_low;
        }
        match need {
            Need::Names(_) | Need::NameList(_) if self.grants_on(topic).next().is_some() => Ok(()),
            Need::Names(_) | Need::NameList(_) | Need::Bodies(_) | Need::Search(_) => {
                self.require(Right::Read, topic, None)
            }
            Need::Publish(_) => self.require(Right::Publish, topic, None),
            Need::Consume(_) => self.require(Right::Consume, topic, channel),
            Need::Create(_) => self.require(Right::Create, topic, channel),
            Need::Operate(_) => self.require(Right::Operate, topic, channel),
            Need::Insert(_) => {
                self.require(Right::Publish, topic, None)?;
                self.require(Right::Operate, topic, channel)
            }
            Need::Public | Need::OwnPage | Need::AllNames | Need::AllBodies | Need::Cluster | Need::Register => {
                role_too_low
            }
        }
    }

    /// Whether [`check`](Self::check) allows this.
    pub fn allows(&self, need: Need<'_>) -> bool {
        self.check(need).is_ok()
    }

    /// Whether it may see the topic's settings, figures, channels and consumers.
    pub fn sees(&self, topic: &str) -> bool {
        self.role >= Role::Viewer || self.grants_on(topic).next().is_some()
    }

    /// Whether it changes only what its rights name, unlike an operator.
    pub fn is_limited(&self) -> bool {
        !self.allows(Need::Cluster)
    }

    /// The patterns of the topics that its rights let it read.
    pub fn readable_topics(&self) -> impl Iterator<Item = &str> {
        let reading = self.grants.iter().filter(|grant| grant.right == Right::Read);
        reading.map(|grant| grant.topic.as_str())
    }

    fn require(&self, right: Right, topic: &str, channel: Option<&str>) -> Result<(), Refusal> {
        let mut grants = self.grants_on(topic);
        if grants.any(|grant| grant.right == right && grant.covers_channel(channel)) {
            return Ok(());
        }
        Err(MissingRight::new(right, topic, channel).into())
    }

    fn grants_on(&self, topic: &str) -> impl Iterator<Item = &Grant> {
        let is_audit_topic = self.audit_topic.as_deref() == Some(topic);
        self.grants
            .iter()
            .filter(move |grant| grant.covers_topic(topic, is_audit_topic))
    }
}
