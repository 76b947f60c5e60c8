//! The routes that show names and numbers.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use nsquorum_api::v1::{
    Channel, ChannelDetail, Client, Finding, Get, GetChannel, GetChannels, GetChecks, GetClients, GetHistory, GetHosts,
    GetJobs, GetNode, GetNodes, GetOverview, GetProblems, GetTopic, GetTopics, History, Host, Job, List, Node, Origin,
    Overview, Sort, Topic, TopicDetail, parse,
};
use nsquorum_api::{Error, ErrorCode, Problem, TopicSettings};
use nsquorum_display::shortened;
use nsquorum_http::{Request, team_of};
use nsquorum_ids::NodeId;
use nsquorum_monitor::{Monitor, Snapshot, why_forwarding_node_must_stay};

use super::answer;
use crate::admin::Admin;

/// Channels, and consumers, in the answer about one topic.
const DETAILS_MAX: u64 = 200;
/// A topic without a leader has no settings to show. Its page must not wait for them.
const SETTINGS_WITHIN: Duration = Duration::from_millis(500);

fn whole<T>(items: Vec<T>) -> List<T> {
    List {
        total: items.len() as u64,
        items,
        next: None,
    }
}

/// The origin of an answer for which all nodes were asked.
fn origin_with(snapshot: &Snapshot, without_reply: &[NodeId]) -> Origin {
    Origin {
        missing_nodes: without_reply.iter().map(|node| snapshot.name_of(*node)).collect(),
        ..snapshot.origin()
    }
}

pub(super) fn no_channel(topic: &str, channel: &str) -> Error {
    ErrorCode::ChannelNotFound.because(format!("{topic} has no channel {}", shortened(channel, 64)))
}

pub(super) fn overview(_: &Monitor, snapshot: &Snapshot, _: &GetOverview) -> Result<Overview, Error> {
    Ok(snapshot.overview())
}

pub(super) fn problems(_: &Monitor, snapshot: &Snapshot, query: &GetProblems) -> Result<List<Problem>, Error> {
    snapshot.problem_list(query)
}

pub(super) fn checks(_: &Monitor, snapshot: &Snapshot, _: &GetChecks) -> Result<List<Finding>, Error> {
    Ok(whole(snapshot.checks()))
}

pub(super) fn topics(_: &Monitor, snapshot: &Snapshot, query: &GetTopics) -> Result<List<Topic>, Error> {
    snapshot.topic_list(query)
}

pub(super) fn channels(monitor: &Monitor, snapshot: &Snapshot, query: &GetChannels) -> Result<List<Channel>, Error> {
    if let Some(topic) = &query.topic {
        snapshot.topic(topic)?;
    }
    let mut list = snapshot.channel_list(query)?;
    if query.trend == Some(true) {
        monitor.add_trends(&mut list.items);
    }
    Ok(list)
}

pub(super) fn nodes(_: &Monitor, snapshot: &Snapshot, _: &GetNodes) -> Result<List<Node>, Error> {
    Ok(whole(snapshot.nodes.clone()))
}

pub(super) fn hosts(monitor: &Monitor, _: &Snapshot, _: &GetHosts) -> Result<List<Host>, Error> {
    Ok(whole(monitor.hosts()))
}

pub(super) fn node(_: &Monitor, snapshot: &Snapshot, query: &GetNode) -> Result<Node, Error> {
    snapshot.node(&query.node).cloned()
}

pub(super) fn history(monitor: &Monitor, snapshot: &Snapshot, query: &GetHistory) -> Result<History, Error> {
    monitor.history(snapshot, query)
}

pub(super) fn jobs(_: &Monitor, snapshot: &Snapshot, _: &GetJobs) -> Result<List<Job>, Error> {
    Ok(whole(snapshot.jobs()))
}

impl Admin {
    /// Whether a forwarding node may be retired is asked of its topics now: a snapshot may lack the latest messages.
    pub(super) async fn forwarding_node(&self, query: GetNode) -> Result<Bytes, Error> {
        let snapshot = self.monitor.snapshot().await?;
        let mut node = snapshot.node(&query.node)?.clone();
        node.must_stay = why_forwarding_node_must_stay(self.broker.only_here().await);
        Ok(answer(snapshot.origin(), node))
    }

    /// Answers from the snapshot as the caller may see it.
    pub(super) async fn of_snapshot<Query: Get + 'static>(
        &self,
        query: &str,
        request: &Request,
        show: fn(&Monitor, &Snapshot, &Query) -> Result<Query::Answer, Error>,
    ) -> Result<Bytes, Error> {
        let team = team_of(request);
        let snapshot = self.monitor.snapshot().await?;
        let monitor = self.monitor.clone();
        let query = query.to_owned();
        let showing = move || {
            let snapshot = monitor.seen_by(team.as_deref(), snapshot);
            let content = show(&monitor, &snapshot, &parse(&query)?)?;
            Ok(answer(snapshot.origin(), content))
        };
        self.broker.environment().run_blocking(showing).await
    }

    /// A team sees the consumers of a topic that it names, and otherwise its own connections.
    async fn fetch(
        &self,
        mut query: GetClients,
        request: &Request,
    ) -> Result<(Arc<Snapshot>, List<Client>, Vec<NodeId>), Error> {
        let (team, topic) = (team_of(request), query.topic.clone());
        if let (Some(team), None) = (&team, &topic) {
            query.identity = Some(team.name.clone());
        }
        let mut fetched = self.monitor.fetch(topic.as_deref(), Some(query)).await?;
        if let Some(team) = team {
            fetched
                .1
                .items
                .iter_mut()
                .for_each(|client| client.publishes_to.retain(|topic| team.sees(topic)));
        }
        Ok(fetched)
    }

    pub(super) async fn client_list(&self, query: GetClients, request: &Request) -> Result<Bytes, Error> {
        let (snapshot, clients, without_reply) = self.fetch(query, request).await?;
        Ok(answer(origin_with(&snapshot, &without_reply), clients))
    }

    pub(super) async fn settings_of(&self, topic: &str) -> Option<TopicSettings> {
        let topic = topic.parse().ok()?;
        tokio::time::timeout(SETTINGS_WITHIN, self.broker.leaders().settings(&topic))
            .await
            .ok()?
            .ok()
    }

    async fn detail(
        &self,
        name: &str,
        channel: Option<String>,
        request: &Request,
    ) -> Result<(Origin, TopicDetail), Error> {
        let (topic, limit) = (Some(name.to_owned()), Some(DETAILS_MAX));
        let clients = GetClients {
            topic: topic.clone(),
            channel: channel.clone(),
            limit,
            ..GetClients::default()
        };
        let (fetched, settings) = tokio::join!(self.fetch(clients, request), self.settings_of(name));
        let (snapshot, consumers, without_reply) = fetched?;
        let (row, group) = snapshot.topic(name)?;
        let mut channels = match &channel {
            Some(channel) => snapshot
                .channels
                .iter()
                .filter(|row| row.channel == *channel)
                .cloned()
                .collect(),
            None => {
                snapshot
                    .channel_list(&GetChannels {
                        topic,
                        limit,
                        sort: Some(Sort::Oldest),
                        ..GetChannels::default()
                    })?
                    .items
            }
        };
        self.monitor.add_trends(&mut channels);
        let problems = snapshot
            .problems
            .iter()
            .filter(|problem| problem.subject.topic.as_deref() == Some(name));
        let problems = problems.filter(|problem| channel.is_none() || problem.subject.channel == channel);
        let (settings, channel_settings) = settings.map(|shown| (shown.settings, shown.channels)).unzip();
        let effective = settings
            .as_ref()
            .map(nsquorum_topic::Settings::of_values)
            .unwrap_or_default();
        let mut erased_within = None;
        if settings.is_some() {
            let kept_max = nsquorum_topic::longest_stay(effective.span().unwrap_or_default());
            erased_within = snapshot.erase_within().map(|within| within + kept_max);
        }
        let detail = TopicDetail {
            erased_within_seconds: erased_within.map(|time| time.as_secs()),
            topic: row.clone(),
            kept_seconds: effective.span().map(|span| span.as_secs()),
            dedup_window_seconds: effective.dedup_key().map(|_| effective.dedup_window().as_secs()),
            settings,
            channel_settings: channel_settings.unwrap_or_default(),
            channels,
            consumers: consumers.items,
            replicas: snapshot.replicas(group),
            duplicates: snapshot.figures(name).and_then(|figures| figures.duplicates),
            problems: problems.take(DETAILS_MAX as usize).cloned().collect(),
        };
        Ok((origin_with(&snapshot, &without_reply), detail))
    }

    pub(super) async fn topic_detail(&self, query: GetTopic, request: &Request) -> Result<Bytes, Error> {
        let (origin, detail) = self.detail(&query.topic, None, request).await?;
        Ok(answer(origin, detail))
    }

    pub(super) async fn channel_detail(
        &self,
        GetChannel { topic, channel }: GetChannel,
        request: &Request,
    ) -> Result<Bytes, Error> {
        let (origin, mut detail) = self.detail(&topic, Some(channel.clone()), request).await?;
        // Only a confirmed leader gives the settings. They omit ephemeral channels, so its figures are needed too.
        let has_leader_denied = detail.settings.is_some() && !detail.channel_settings.contains_key(&channel);
        let missing = || match detail.topic.current && has_leader_denied {
            true => no_channel(&topic, &channel),
            false => ErrorCode::Unavailable.because(format!("no leader of {topic} says which channels it has")),
        };
        let detail = ChannelDetail {
            channel: detail.channels.pop().ok_or_else(missing)?,
            protected: detail.topic.protected,
            settings: detail.channel_settings.remove(&channel),
            consumers: detail.consumers,
            problems: detail.problems,
        };
        Ok(answer(origin, detail))
    }
}
