//! Accounts: a role on all topics, and rights on single ones.

use nsquorum_api::v1::{Me, Role};

use crate::grant::shown_name;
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
        let topic = match need.target().topic {
            Some(topic) if !topic.is_empty() => topic,
            _ if matches!(need, Need::NameList(_)) => return Ok(()),
            _ if matches!(need, Need::Search(_)) && self.readable_topics().next().is_some() => return Ok(()),
            _ if need == Need::Report && self.grants.iter().any(|grant| grant.right == Right::Publish) => return Ok(()),
            _ => return Err(Refusal::Role(need.role())),
        };
        if need.shows_names() {
            return self.check_visibility(topic);
        }
        let Some(missing) = self.missing_for(need, topic) else {
            return Err(Refusal::Role(need.role()));
        };
        if missing.is_empty() {
            Ok(())
        } else if self.grants.is_empty() && !need.is_client_operation() {
            Err(Refusal::RoleOrRight(need.role(), missing))
        } else {
            Err(Refusal::Right(missing))
        }
    }

    /// The rights that a request with several needs lacks, so that one refusal can name them all.
    pub fn missing_for_all(&self, needs: &[Need<'_>]) -> MissingRight {
        let mut all = MissingRight::default();
        for need in needs {
            if let Err(Refusal::Right(missing)) = self.check(*need) {
                all.extend(missing);
            }
        }
        all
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

    /// Whether it has a right that limits a client only where that needs an account.
    pub fn has_rights_of_client(&self) -> bool {
        let mut rights = self.grants.iter().map(|grant| grant.right);
        rights.any(|right| matches!(right, Right::Publish | Right::Consume | Right::Create))
    }

    /// The patterns of the topics that its rights let it read.
    pub fn readable_topics(&self) -> impl Iterator<Item = &str> {
        let reading = self.grants.iter().filter(|grant| grant.right == Right::Read);
        reading.map(|grant| grant.topic.as_str())
    }

    fn check_visibility(&self, topic: &str) -> Result<(), Refusal> {
        if self.sees(topic) {
            Ok(())
        } else if self.grants.is_empty() {
            Err(Refusal::Role(Role::Viewer))
        } else {
            Err(Refusal::NoRightOnTopic(shown_name(topic)))
        }
    }

    /// The rights on `topic` that this need takes and the account lacks. `None` if no right is enough.
    fn missing_for(&self, need: Need<'_>, topic: &str) -> Option<MissingRight> {
        let channel = need.target().channel;
        let mut missing = MissingRight::default();
        let mut require = |right: Right, channel: Option<&str>| {
            let mut grants = self.grants_on(topic);
            let has_it = grants.any(|grant| grant.right == right && grant.covers_channel(channel));
            if !has_it {
                missing.add(right, topic, channel);
            }
            has_it
        };
        match need {
            Need::Bodies(_) | Need::Search(_) => _ = require(Right::Read, None),
            Need::Publish(_) => _ = require(Right::Publish, None),
            Need::Create(_) => _ = require(Right::Create, channel),
            Need::Operate(_) => _ = require(Right::Operate, channel),
            Need::Insert(_) => {
                require(Right::Publish, None);
                require(Right::Operate, channel);
            }
            Need::Consume(_) => {
                let may_consume = require(Right::Consume, channel);
                // An ephemeral channel is created by its consumer, so that would be the next refusal.
                if !may_consume && channel.is_some_and(|name| name.ends_with("#ephemeral")) {
                    require(Right::Create, channel);
                }
            }
            _ => return None,
        }
        Some(missing)
    }

    fn grants_on(&self, topic: &str) -> impl Iterator<Item = &Grant> {
        let is_audit_topic = self.audit_topic.as_deref() == Some(topic);
        self.grants
            .iter()
            .filter(move |grant| grant.covers_topic(topic, is_audit_topic))
    }
}
