//! From a parsed change to its right, its effect and its audit record.

use futures_util::future::{join_all, try_join_all};
use nsquorum_api::v1::Scope;
use nsquorum_api::{Change, ChangeOptions, Effect, Error, ErrorCode, SettingValues, TopicChange};
use nsquorum_display::shortened;
use nsquorum_http::{Action, Described, Permit, Refusal, Request, Role, StatusCode, account_of};
use nsquorum_protocol::ChannelName;

use crate::admin::Admin;

/// So much of a set-up's command is repeated in the audit record of each further channel.
const REPEATED_CHARS_MAX: usize = 200;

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

    /// What the audit trail keeps of a set-up's effect. A channel's values have the names of `channel set`.
    fn part_of(&self, effect: &Effect) -> Effect {
        let Some(channel) = self.channel else {
            return effect.clone();
        };
        let prefix = format!("{channel}/");
        let own = |values: &SettingValues| {
            let values = values.iter();
            let own = values.filter_map(|(name, value)| Some((name.strip_prefix(&prefix)?.to_owned(), value.clone())));
            own.collect()
        };
        let mut part = effect.clone();
        part.values = own(&effect.values);
        part.previous = own(&effect.previous);
        part.channels.retain(|name| name == channel.as_str());
        part
    }
}

impl Admin {
    /// Never empty. The audit trail files the change under each; only a set-up has several.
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
        let subjects = self.subjects_of(change, request);
        // The topic may go between this check and the change.
        let may_create_topic = subjects[0].scope != Scope::Channel || !is_limited(request);
        described.about.topic = change.topic().map(ToString::to_string);
        let permits = self.permits(request, described, &subjects, !options.dry_run).await?;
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
        let is_set_up = matches!(change, Change::Topic(_, TopicChange::SetUp(_)));
        let records = permits
            .into_iter()
            .zip(&subjects)
            .map(|(permit, subject)| match &result {
                Ok(effect) if is_set_up => permit.answered(StatusCode::OK, Some(subject.part_of(effect))),
                Ok(effect) => permit.answered(StatusCode::OK, Some(effect.clone())),
                Err(error) => permit.answered(status_of(error.code), None),
            });
        join_all(records).await;
        Ok(result)
    }

    /// One for each subject. No change is recorded unless the caller has the right to all.
    async fn permits(
        &self,
        request: &Request,
        mut described: Described,
        subjects: &[Subject<'_>],
        is_recorded: bool,
    ) -> Result<Vec<Permit>, Refusal> {
        let check = |subject: &Subject<'_>, described: &Described, is_recorded| {
            let part = subject.in_description(described.clone());
            self.access
                .check_described(request, Action::Administer, part, is_recorded)
        };
        for other in &subjects[1..] {
            let _unrecorded = check(other, &described, false).await?;
        }
        let mut permits = vec![check(&subjects[0], &described, is_recorded).await?];
        described.what = described
            .what
            .map(|what| shortened(&what, REPEATED_CHARS_MAX).into_owned());
        let others = subjects[1..].iter().map(|other| check(other, &described, is_recorded));
        permits.extend(try_join_all(others).await?);
        Ok(permits)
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
