//! GET /stats: gathers what both forms show.

use std::collections::BTreeMap;
use std::sync::Arc;

use nsquorum_access::Account;
use nsquorum_broker::{Health, SubscriptionStats, TopicStats};
use nsquorum_environment::WallTime;
use nsquorum_http::Query;
use nsquorum_protocol::{ChannelName, TopicName};
use serde::Serialize;

use super::memory::Memory;
use super::{HttpFrontend, HttpResult};
use crate::registry::ConnectionView;

/// How many replicas a topic should have, and how many have everything.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Replication {
    replication_factor: usize,
    in_sync_replicas: usize,
}

/// One moment of the node.
pub(super) struct Snapshot {
    pub(super) version: String,
    /// That of nsquorum.
    pub(super) release: String,
    pub(super) health: String,
    pub(super) started_at: WallTime,
    pub(super) now: WallTime,
    /// `None`: the topic that was asked for does not exist. nsqd answers `null` then, and an empty list for a channel
    /// that does not.
    pub(super) topics: Option<Vec<TopicStats>>,
    pub(super) memory: Option<Memory>,
    pub(super) include_clients: bool,
    /// The topic that was asked for, if one was: producers are shown with what they have published to it.
    pub(super) only: Option<TopicName>,
    /// Of each topic; only for the JSON form.
    pub(super) replication: BTreeMap<TopicName, Replication>,
    /// The connections that are shown, by remote address: state and publish counts.
    pub(super) connections: BTreeMap<String, ConnectionView>,
}

impl HttpFrontend {
    pub(super) async fn stats(&self, arguments: &Query, team: Option<Arc<Account>>) -> HttpResult {
        let include_clients = arguments.boolean("include_clients").unwrap_or(true);
        let include_memory = arguments.boolean("include_mem").unwrap_or(true);
        let health = match self.broker.health() {
            Health::Ok => "OK".to_owned(),
            Health::NotOk(cause) => format!("NOK - {cause}"),
        };
        let is_json = arguments.get("format") == Some(b"json");
        let only = arguments
            .non_empty("topic")
            .and_then(|name| TopicName::try_from(name).ok());
        let snapshot = Snapshot {
            version: self.config.features.version.clone(),
            release: self.config.release.clone(),
            health,
            started_at: self.config.started_at,
            now: self.broker.environment().clock.wall(),
            topics: self.topics(arguments).await,
            replication: if is_json {
                self.replication(only.clone()).await
            } else {
                BTreeMap::new()
            },
            memory: include_memory.then(Memory::of_process),
            include_clients,
            only,
            connections: BTreeMap::new(),
        };
        let registry = self.registry.clone();
        // Thousands of clients that say a lot about themselves make a long report.
        let report = move || {
            let mut views = Vec::new();
            if include_clients {
                views = registry.producers_and_consumers(snapshot.only.as_ref());
            }
            let connections = views.into_iter().map(|view| (view.client.remote_address.clone(), view));
            let mut snapshot = Snapshot {
                connections: connections.collect(),
                ..snapshot
            };
            if let Some(team) = team {
                snapshot.narrow(&team);
            }
            let channels = snapshot
                .topics
                .iter_mut()
                .flatten()
                .flat_map(|topic| &mut topic.channels);
            for consumer in channels.flat_map(|channel| &mut channel.clients) {
                if let Some(view) = snapshot.connections.get(&consumer.client.remote_address) {
                    consumer.ready_count = consumer.ready_count.min(view.ready);
                }
            }
            if is_json {
                snapshot.to_json()
            } else {
                Ok(snapshot.to_text())
            }
        };
        self.broker.environment().run_blocking(report).await
    }

    async fn replication(&self, only: Option<TopicName>) -> BTreeMap<TopicName, Replication> {
        let status = self.broker.cluster().status_of(only).await;
        let topics = status.into_iter().flat_map(|status| status.topics);
        topics
            .map(|(name, group)| {
                let replication = Replication {
                    replication_factor: group.replicas.len(),
                    in_sync_replicas: group.in_sync(),
                };
                (name, replication)
            })
            .collect()
    }

    async fn topics(&self, arguments: &Query) -> Option<Vec<TopicStats>> {
        let Some(name) = arguments.non_empty("topic") else {
            let channel = match arguments.non_empty("channel") {
                None => None,
                // A name that cannot exist matches nothing.
                Some(name) => match ChannelName::try_from(name) {
                    Ok(channel) => Some(channel),
                    Err(_) => return Some(Vec::new()),
                },
            };
            return Some(with_channel(
                self.broker.stats(None, channel.as_ref()).await,
                channel.as_ref(),
            ));
        };
        let topic = TopicName::try_from(name).ok()?;
        self.broker.channels(&topic).await?;
        let channel = match arguments.non_empty("channel").map(ChannelName::try_from) {
            None => None,
            Some(Ok(channel)) => Some(channel),
            Some(Err(_)) => return Some(Vec::new()),
        };
        Some(with_channel(
            self.broker.stats(Some(&topic), channel.as_ref()).await,
            channel.as_ref(),
        ))
    }
}

impl Snapshot {
    fn narrow(&mut self, team: &Account) {
        self.topics
            .iter_mut()
            .for_each(|topics| topics.retain(|topic| team.sees(topic.name.as_str())));
        self.connections
            .values_mut()
            .for_each(|view| view.published.retain(|topic, _| team.sees(topic.as_str())));
    }

    /// Connections that have published to any topic, with what they consume, if they do. There are none for a topic
    /// that does not exist, or if clients are not asked for.
    pub(super) fn producing(&self) -> impl Iterator<Item = (&ConnectionView, Option<&SubscriptionStats>)> {
        let is_shown = self.include_clients && self.topics.is_some();
        let views = self.connections.values();
        let producers = views.filter(move |view| is_shown && !view.published.is_empty());
        let subscriptions = self.subscriptions();
        producers.map(move |view| {
            let address = view.client.remote_address.as_str();
            (view, subscriptions.get(address).copied())
        })
    }

    /// What a connection has published to the topics that are asked for.
    pub(super) fn published<'a>(&'a self, view: &'a ConnectionView) -> impl Iterator<Item = (&'a TopicName, u64)> {
        let counts = view.published.iter().map(|(topic, count)| (topic, *count));
        counts.filter(|(topic, _)| self.only.as_ref().is_none_or(|only| only == *topic))
    }

    /// What connections consume, by their remote addresses.
    fn subscriptions(&self) -> BTreeMap<&str, &SubscriptionStats> {
        let channels = self.topics.iter().flatten().flat_map(|topic| &topic.channels);
        let consumers = channels.flat_map(|channel| &channel.clients);
        consumers
            .map(|stats| (stats.client.remote_address.as_str(), stats))
            .collect()
    }
}

/// With a channel filter nsqd leaves out topics that do not have it.
fn with_channel(mut topics: Vec<TopicStats>, channel: Option<&ChannelName>) -> Vec<TopicStats> {
    if let Some(channel) = channel {
        for topic in &mut topics {
            topic.channels.retain(|of| of.name == *channel);
        }
        topics.retain(|topic| !topic.channels.is_empty());
    }
    topics
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::{Duration, Instant};

    use nsquorum_broker::{ChannelStats, ClientDescription, DeliveriesByNearness};
    use nsquorum_protocol::ConnectionState;

    use super::*;

    /// Each of so many clients publishes and consumes.
    fn crowd(count: usize) -> Snapshot {
        let name: TopicName = "t".parse().expect("a name");
        let client = |number| {
            Arc::new(ClientDescription {
                remote_address: format!("10.0.0.1:{number}"),
                ..ClientDescription::default()
            })
        };
        let clients: Vec<_> = (0..count).map(client).collect();
        let view = |client: &Arc<ClientDescription>| ConnectionView {
            client: Arc::clone(client),
            state: ConnectionState::Subscribed,
            tls: None,
            compression: None,
            identity: None,
            ready: 7,
            consumes: None,
            published: BTreeMap::from([(name.clone(), 1)]),
        };
        let views = clients
            .iter()
            .map(|client| (client.remote_address.clone(), view(client)));
        let connections = views.collect();
        let consumer = |client| SubscriptionStats {
            client,
            ready_count: 7,
            ..SubscriptionStats::default()
        };
        let channel = ChannelStats {
            name: "c".parse().expect("a name"),
            depth: 0,
            in_flight_count: 0,
            deferred_count: 0,
            message_count: 0,
            requeue_count: 0,
            timeout_count: 0,
            suspect_finish_count: 0,
            incarnation: 0,
            deliveries: DeliveriesByNearness::default(),
            paused: false,
            consumer_count: count as u64,
            clients: clients.into_iter().map(consumer).collect(),
            latency: None,
            blocked_count: None,
        };
        let topic = TopicStats {
            name: name.clone(),
            is_leader: true,
            depth: 0,
            message_count: 0,
            message_bytes: 0,
            paused: false,
            channels: vec![channel],
            latency: None,
            keys: None,
        };
        Snapshot {
            version: String::new(),
            release: String::new(),
            health: String::new(),
            started_at: WallTime::default(),
            now: WallTime::default(),
            topics: Some(vec![topic]),
            memory: None,
            include_clients: true,
            only: None,
            replication: BTreeMap::new(),
            connections,
        }
    }

    #[test]
    fn a_crowd_of_producers_and_consumers_is_no_product() {
        const COUNT: usize = 200_000;
        let snapshot = crowd(COUNT);
        let began = Instant::now();
        let consuming = snapshot
            .producing()
            .filter(|(_, stats)| stats.is_some_and(|stats| stats.ready_count == 7));
        assert_eq!(consuming.count(), COUNT);
        // Less than a second. A search among all consumers for each producer takes minutes.
        assert!(began.elapsed() < Duration::from_secs(30));
    }
}
