//! From a parsed change to its right, its effect and its audit record.

use nsquorum_api::v1::Scope;
use nsquorum_api::{Change, ChangeOptions, Effect, Error, ErrorCode, TopicChange};
use nsquorum_http::{Action, Described, Refusal, Request, Role, StatusCode, account_of};
use nsquorum_protocol::ChannelName;

use crate::admin::Admin;

pub(crate) fn status_of(code: ErrorCode) -> StatusCode {
    StatusCode::from_u16(code.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}

/// Whether the caller's rights are those of its grants, and not those of an operator.
fn is_limited(request: &Request) -> bool {
    account_of(request).is_some_and(|account| account.role < Role::Operator)
}

/// What a caller needs the right to.
struct Subject<'a> {
    scope: Scope,
    channel: Option<&'a ChannelName>,
}

impl Subject<'_> {
    const TOPIC: Self = Self {
        scope: Scope::Topic,
        channel: None,
    };

    fn in_description(&self, mut described: Described) -> Described {
        described.scope = self.scope;
        described.about.channel = self.channel.map(ToString::to_string);
        described
    }
}

impl Admin {
    /// Never empty. The audit trail files the change under the first; only a set-up has more.
    fn subjects_of<'a>(&self, change: &'a Change, request: &Request) -> Vec<Subject<'a>> {
        let of_channel = |channel| Subject {
            scope: Scope::Channel,
            channel,
        };
        let Change::Topic(topic, change) = change else {
            let scope = if matches!(change, Change::CreateTopic(_) | Change::ForceDeleteTopic(_)) {
                Scope::Topic
            } else {
                Scope::Cluster
            };
            return vec![Subject { scope, channel: None }];
        };
        let creates_topic = is_limited(request) && change.is_of_settings() && !self.broker.has_topic(topic);
        let TopicChange::SetUp(set_up) = change else {
            return vec![if creates_topic {
                Subject::TOPIC
            } else {
                of_channel(change.channel())
            }];
        };
        let mut subjects = Vec::new();
        if creates_topic || !set_up.settings.is_empty() || set_up.channels.is_empty() {
            subjects.push(Subject::TOPIC);
        }
        subjects.extend(set_up.channels.iter().map(|channel| of_channel(Some(&channel.name))));
        subjects
    }

    /// Carries a change out if the caller may. Of `described` only the words for the audit trail count.
    pub(crate) async fn change(
        &self,
        request: &Request,
        mut described: Described,
        change: &Change,
        options: ChangeOptions,
    ) -> Result<Result<Effect, Error>, Refusal> {
        let mut subjects = self.subjects_of(change, request);
        let main = subjects.remove(0);
        // The topic may go between this check and the change.
        let may_create_topic = main.scope != Scope::Channel || !is_limited(request);
        described.about.topic = change.topic().map(ToString::to_string);
        for other in subjects {
            let part = other.in_description(described.clone());
            let _unrecorded = self
                .access
                .check_described(request, Action::Administer, part, false)
                .await?;
        }
        let described = main.in_description(described);
        let permit = self
            .access
            .check_described(request, Action::Administer, described, !options.dry_run)
            .await?;
        let result = if may_create_topic {
            self.broker.change(change.clone(), options).await
        } else {
            self.broker.change_existing(change.clone(), options).await
        };
        let result = match (result, change) {
            (Err(error), Change::Topic(topic, change))
                if error.code == ErrorCode::UpgradeNotFinished
                    && !self.broker.has_dry_runs()
                    && !matches!(change, TopicChange::SetUp(_)) =>
            {
                Box::pin(self.change_during_upgrade(topic, change.clone(), options)).await
            }
            (result, _) => result,
        };
        match &result {
            Ok(effect) => permit.answered(StatusCode::OK, Some(effect.clone())).await,
            Err(error) => permit.answered(status_of(error.code), None).await,
        }
        Ok(result)
    }

    /// Records a request that could not be parsed, with its status. A caller without the right is refused instead.
    pub(crate) async fn note_malformed(
        &self,
        request: &Request,
        described: Described,
        status: StatusCode,
        is_recorded: bool,
    ) -> Result<(), Refusal> {
        let permit = self
            .access
            .check_described(request, Action::Administer, described, is_recorded)
            .await?;
        permit.answered(status, None).await;
        Ok(())
    }
}
