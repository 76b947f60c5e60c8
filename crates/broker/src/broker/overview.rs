//! The statistics of topics and channels, and this node's health.

use std::time::Duration;

use nsquorum_consensus::{Erasure, Sickness, Verdict};
use nsquorum_ids::GroupId;
use nsquorum_protocol::{ChannelName, TopicName};
use nsquorum_storage::SpaceState;
use tokio::sync::oneshot;

use super::Broker;
use super::cluster::Health;
use super::leaders::ADMIN_TIMEOUT;
use super::routes::TaskSender;
use crate::statistics::figures::{FigureBoard, TopicFigures};
use crate::statistics::stats::TopicStats;
use crate::topic_shared::topic_input::{ClientRequest, TopicInput};

/// How long a scrape of metrics waits for a topic whose leadership moves.
const LED_STATS_TIMEOUT: Duration = Duration::from_millis(500);

impl Broker {
    /// The channels of a topic, by name; `None` if there is no such topic.
    pub async fn channels(&self, topic: &TopicName) -> Option<Vec<ChannelName>> {
        let task = self.inner.routes.existing(topic)?;
        let (answer, answered) = oneshot::channel();
        drop(task.send(TopicInput::Client(ClientRequest::Channels { answer })));
        tokio::time::timeout(ADMIN_TIMEOUT, answered).await.ok()?.ok()
    }

    /// Statistics of all topics, or of one; of all channels, or of one. By name. Whoever adds up those of all nodes
    /// counts everything once.
    pub async fn stats(&self, topic: Option<&TopicName>, channel: Option<&ChannelName>) -> Vec<TopicStats> {
        let topics = topic.map_or_else(|| self.cluster().topics(), |topic| vec![topic.clone()]);
        let tasks = topics.iter().filter_map(|topic| self.inner.routes.existing(topic));
        stats_of(tasks.collect(), channel, ADMIN_TIMEOUT).await
    }

    /// Statistics for the metrics of the topics that this node leads, by name. It wakes no idle topic, so it is no
    /// source for lists of clients or for latencies.
    pub async fn led_stats(&self) -> Vec<TopicStats> {
        let mut idle = Vec::new();
        let mut tasks = Vec::new();
        for topic in self.cluster().led_topics() {
            let group = self.cluster().group_of(&topic);
            match group.and_then(|group| self.inner.idle_stats.of(group)) {
                Some(stats) => idle.push(stats),
                None => tasks.extend(self.inner.routes.existing(&topic)),
            }
        }
        // If the leadership has just moved, another node answers, and shows the topic itself.
        let mut led = stats_of(tasks, None, LED_STATS_TIMEOUT).await;
        led.retain(|topic| topic.is_leader);
        led.append(&mut idle);
        led.sort_by(|one, other| one.name.cmp(&other.name));
        led
    }

    /// Where the leaders of this node post their figures.
    pub fn figure_board(&self) -> &FigureBoard {
        &self.inner.figures
    }

    /// The group of a topic and its figures as they are now, if this node leads it.
    pub async fn figures(&self, topic: &TopicName) -> Option<(GroupId, TopicFigures)> {
        let route = self.inner.routes.route(topic)?;
        let (group, (answer, answered)) = (route.group?, oneshot::channel());
        drop(route.task.send(TopicInput::Figures { answer }));
        Some((
            group,
            tokio::time::timeout(LED_STATS_TIMEOUT, answered).await.ok()?.ok()?,
        ))
    }

    /// How this node keeps to `--erase-within`; `None` without that flag.
    pub fn erasure(&self) -> Option<Erasure> {
        let overdue = self.inner.cluster.get().map(|cluster| cluster.overdue_erasures());
        Some(Erasure {
            within_seconds: self.inner.config.erase_within?.as_secs(),
            overdue: overdue.unwrap_or_default(),
        })
    }

    /// Whether publishes can succeed at this moment. A node whose own disk is full passes them on to nodes that have
    /// space.
    pub fn health(&self) -> Health {
        let Some(cluster) = self.inner.cluster.get() else {
            return Health::NotOk("recovering".into());
        };
        let metadata = cluster.metadata().borrow().clone();
        let is_alone = self.inner.peers.get().is_none() || metadata.nodes.is_alone(cluster.identity().node);
        let verdict = cluster.verdict(cluster.identity().node);
        if is_alone && verdict == Verdict::Sick(Sickness::Disk) {
            Health::NotOk(Verdict::DISK_HANGS.into())
        } else if is_alone && (self.inner.config.space)() != SpaceState::Ok {
            Health::NotOk("disk space is below the watermark".into())
        } else if cluster.is_restoring(GroupId::METADATA) && metadata.nodes.usual_replicas() == 1 {
            Health::NotOk("the restored node waits for the other nodes".into())
        } else if metadata.topic_count() > 0 && metadata.topics().all(|(_, topic)| cluster.is_restoring(topic.group)) {
            Health::NotOk("all topics are being restored".into())
        } else if !is_alone && cluster.space(GroupId::METADATA) != SpaceState::Ok {
            Health::NotOk("disk space is below the watermark on too many nodes".into())
        } else if verdict == Verdict::NoMajority {
            Health::NotOk(Verdict::NO_MAJORITY.into())
        } else if metadata.nodes.is_stopped(GroupId::METADATA) {
            Health::NotOk("all topics are stopped, because a leader lacks acknowledged changes".into())
        } else if cluster.is_leaderless() {
            Health::NotOk("no topic has a leader".into())
        } else {
            Health::Ok
        }
    }
}

/// Topics that are woken for their statistics before other tasks get a turn.
const ASKED_AT_ONCE: usize = 64;

/// Asks all tasks; `timeout` is for all together.
async fn stats_of(tasks: Vec<TaskSender>, channel: Option<&ChannelName>, timeout: Duration) -> Vec<TopicStats> {
    let ask = |task: &TaskSender| {
        let (answer, answered) = oneshot::channel();
        drop(task.send(TopicInput::Client(ClientRequest::Stats {
            channel: channel.cloned(),
            answer,
        })));
        answered
    };
    let mut all = Vec::with_capacity(tasks.len());
    for some in tasks.chunks(ASKED_AT_ONCE) {
        all.extend(some.iter().map(ask));
        tokio::task::yield_now().await;
    }
    let timeout = tokio::time::sleep(timeout);
    tokio::pin!(timeout);
    let mut stats = Vec::with_capacity(all.len());
    for answered in all {
        tokio::select! {
            biased;
            answer = answered => stats.extend(answer),
            // A topic without a leader does not answer. Others may have, so take what is there.
            () = &mut timeout => {}
        }
    }
    stats
}
