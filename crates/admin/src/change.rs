//! From a parsed change to its right, its effect and its audit record.

use futures_util::future::{join_all, try_join_all};
use nsquorum_access::{Need, Refusal, Target};
use nsquorum_api::{Change, ChangeOptions, Effect, Error, ErrorCode, SettingValues, TopicChange};
use nsquorum_http::{AuditEntry, Permit, Recording, Request, StatusCode, account_of};

use crate::admin::Admin;

pub(crate) fn status_of(code: ErrorCode) -> StatusCode {
    StatusCode::from_u16(code.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}

/// What the audit trail files under one channel of a set-up's effect. Its values have the names of `channel set`.
fn part_of(effect: &Effect, channel: Option<&str>) -> Effect {
    let Some(channel) = channel else {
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
    part.channels.retain(|name| name == channel);
    part
}

impl Admin {
    /// Never empty. The audit trail files the change under each; only a set-up has several. A limited account that
    /// would create the topic needs the right to the whole topic.
    fn needs_of<'a>(&self, change: &'a Change, is_limited: bool) -> Vec<Need<'a>> {
        let (topic, change) = match change {
            Change::Topic(topic, change) => (topic, change),
            Change::CreateTopic(topic) | Change::ForceDeleteTopic(topic) => {
                return vec![Need::Operate(Target::new(topic.as_str(), None))];
            }
            _ => return vec![Need::Cluster],
        };
        let operate = |channel: Option<&'a str>| Need::Operate(Target::new(topic.as_str(), channel));
        let creates_topic = is_limited && change.is_of_settings() && !self.broker.cluster().has_topic(topic);
        let TopicChange::SetUp(set_up) = change else {
            let channel = if creates_topic { None } else { change.channel() };
            return vec![operate(channel.map(|name| name.as_str()))];
        };
        let mut needs = Vec::new();
        if creates_topic || !set_up.settings.is_empty() || set_up.channels.is_empty() {
            needs.push(operate(None));
        }
        needs.extend(
            set_up
                .channels
                .iter()
                .map(|channel| operate(Some(channel.name.as_str()))),
        );
        needs
    }

    /// Carries a change out if the caller may. `describe` gives the audit record of each of its needs.
    pub(crate) async fn change(
        &self,
        request: &Request,
        describe: impl Fn(Need<'_>) -> AuditEntry + Sync,
        change: &Change,
        options: ChangeOptions,
    ) -> Result<Result<Effect, Error>, Refusal> {
        let is_limited = account_of(request).is_some_and(|account| account.is_limited());
        let needs = self.needs_of(change, is_limited);
        // The topic may go between this check and the change.
        let may_create_topic = !is_limited || needs[0].target().channel.is_none();
        let describe = |need: Need<'_>| {
            let mut entry = describe(need);
            entry.about.topic = change.topic().map(ToString::to_string);
            entry.about.channel = need.target().channel.map(str::to_owned);
            entry
        };
        let permits = self.permits(request, &describe, &needs, Recording::of_change(options.dry_run));
        let permits = permits.await.map_err(|refusal| match (refusal, account_of(request)) {
            (Refusal::Right(_), Some(account)) => Refusal::Right(account.missing_for_all(&needs)),
            (refusal, _) => refusal,
        })?;
        let result = if may_create_topic {
            self.broker.change(change.clone(), options).await
        } else {
            self.broker.change_existing(change.clone(), options).await
        };
        let is_set_up = matches!(change, Change::Topic(_, TopicChange::SetUp(_)));
        let records = permits.into_iter().zip(&needs).map(|(permit, need)| match &result {
            Ok(effect) if is_set_up => permit.answered(StatusCode::OK, Some(part_of(effect, need.target().channel))),
            Ok(effect) => permit.answered(StatusCode::OK, Some(effect.clone())),
            Err(error) => permit.answered(status_of(error.code), None),
        });
        join_all(records).await;
        Ok(result)
    }

    /// One for each need. No change is recorded unless the caller has the right to all.
    async fn permits(
        &self,
        request: &Request,
        describe: &(impl Fn(Need<'_>) -> AuditEntry + Sync),
        needs: &[Need<'_>],
        recording: Recording,
    ) -> Result<Vec<Permit>, Refusal> {
        let permit = |index: usize, recording: Recording| {
            let need = needs[index];
            self.access.permit(request, need, recording, move || describe(need))
        };
        for index in 1..needs.len() {
            let _unrecorded = permit(index, Recording::OnlyRefusal).await?;
        }
        let mut permits = vec![permit(0, recording).await?];
        let others = (1..needs.len()).map(|index| permit(index, recording));
        permits.extend(try_join_all(others).await?);
        Ok(permits)
    }

    /// Records a request that could not be parsed, with its status. A caller without the right is refused instead.
    pub(crate) async fn note_malformed(
        &self,
        request: &Request,
        need: Need<'_>,
        entry: AuditEntry,
        status: StatusCode,
        recording: Recording,
    ) -> Result<(), Refusal> {
        let permit = self.access.permit(request, need, recording, || entry).await?;
        permit.answered(status, None).await;
        Ok(())
    }
}
