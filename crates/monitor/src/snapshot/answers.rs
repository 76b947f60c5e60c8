//! The answers of the API that follow from a snapshot alone.

use std::collections::BTreeMap;

use nsquorum_api::v1::{
    Channel, GetChannels, GetProblems, GetTopics, Job, JobKind, List, Node, NodeState, Origin, Overview, Replica,
    ReplicaRole, Sort, Topic, Totals,
};
use nsquorum_api::{Error, ErrorCode, Problem, Timestamp};
use nsquorum_broker::{ChannelFigures, GroupStatus, ReplicaStatus, TopicFigures};
use nsquorum_display::shortened;

use super::Snapshot;
use super::headline::Headline;
use crate::lists::{fits, limit_of, page};

const OVERVIEW_PROBLEMS_MAX: usize = 20;

/// `None` if there are rows and none of them has the figure.
fn sum<T, F: std::iter::Sum + Default>(rows: &[T], figure: impl Fn(&T) -> Option<F>) -> Option<F> {
    let mut known = rows.iter().filter_map(figure).peekable();
    match known.peek() {
        Some(_) => Some(known.sum()),
        None => rows.is_empty().then(F::default),
    }
}

impl Snapshot {
    /// Who answers, and whose figures are not current.
    pub fn origin(&self) -> Origin {
        let missing = self.nodes.iter().filter(|node| !node.current);
        Origin {
            answered_by: self.name_of(self.status().asked.node),
            missing_nodes: missing.map(|node| node.node.clone()).collect(),
        }
    }

    /// The last complete backup of which any node knows.
    pub fn last_backup(&self) -> Option<Timestamp> {
        self.sources.table.last_backup
    }

    /// The same for restore points.
    pub fn last_restore_point(&self) -> Option<Timestamp> {
        self.sources.table.last_restore_point
    }

    /// The pinned settings, by their flags without dashes.
    pub fn pinned_values(&self) -> BTreeMap<String, String> {
        let pins = self.pins().pinned().iter();
        pins.map(|(flag, pin)| (flag.clone(), pin.value.clone())).collect()
    }

    /// Whether all is well.
    pub fn overview(&self) -> Overview {
        let Headline { verdict, advice } = self.headline();
        let (topics, nodes) = (&self.topics, &self.nodes);
        let totals = self.totals.get_or_init(|| Totals {
            topics: topics.len() as u64,
            topics_unknown: topics.iter().filter(|topic| !topic.current).count() as u64,
            channels: self.channels.len() as u64,
            clients: sum(nodes, |node| node.connections.filter(|_| node.current)),
            published_per_second: sum(topics, |topic| topic.published_per_second),
            finished_per_second: sum(&self.channels, |channel| channel.finished_per_second),
            waiting: sum(topics, |topic| topic.waiting.filter(|_| topic.current)),
            dead: sum(topics, |topic| topic.dead.filter(|_| topic.current)),
            publish_p99_seconds: nodes
                .iter()
                .filter(|node| node.current)
                .filter_map(|node| node.publish_p99_seconds)
                .reduce(f64::max),
        });
        Overview {
            cluster_name: self.sources.settings.cluster_name.clone(),
            time: self.sources.now.wall,
            state: self.state(),
            verdict,
            advice,
            problems: self.problems.iter().take(OVERVIEW_PROBLEMS_MAX).cloned().collect(),
            problem_count: self.problems.len() as u64,
            notes: self.advice.iter().take(OVERVIEW_PROBLEMS_MAX).cloned().collect(),
            drill: self.settings().is_drill,
            pins: if self.is_narrowed {
                BTreeMap::new()
            } else {
                self.pinned_values()
            },
            totals: totals.clone(),
            nodes: nodes.clone(),
            last_backup: self.last_backup(),
            last_restore_point: self.last_restore_point(),
            audit_topic: self.sources.settings.audit_topic.clone(),
        }
    }

    /// A page of the problems.
    pub fn problem_list(&self, query: &GetProblems) -> Result<List<Problem>, Error> {
        let start = query.after.as_deref().map_or(Ok(0), str::parse::<usize>);
        let start = start.map_err(|_| ErrorCode::InvalidRequest.because("after is not from a page before"))?;
        let items: Vec<Problem> = self
            .problems
            .iter()
            .skip(start)
            .take(limit_of(query.limit)?)
            .cloned()
            .collect();
        let next = Some(start + items.len()).filter(|next| *next < self.problems.len());
        Ok(List {
            items,
            total: self.problems.len() as u64,
            next: next.map(|next| next.to_string()),
        })
    }

    /// A page of the topics.
    pub fn topic_list(&self, query: &GetTopics) -> Result<List<Topic>, Error> {
        fn name(row: &Topic) -> [&str; 2] {
            [&row.topic, ""]
        }
        let is_wanted =
            |row: &&Topic| query.state.is_none_or(|state| state == row.state) && fits(query.q.as_deref(), &row.topic);
        let figure = |row: &Topic| match query.sort.unwrap_or(Sort::Name) {
            Sort::Name => None,
            Sort::Oldest => row.oldest_seconds,
            Sort::Waiting => row.waiting.map(|count| count as f64),
            Sort::Dead => row.dead.map(|count| count as f64),
            Sort::Rate => row.published_per_second,
            Sort::Bytes => row.bytes.map(|count| count as f64),
        };
        page(
            self.topics.iter().filter(is_wanted),
            (name, figure),
            (query.limit, query.after.as_deref()),
        )
    }

    /// A page of the channels, without trends.
    pub fn channel_list(&self, query: &GetChannels) -> Result<List<Channel>, Error> {
        fn name(row: &Channel) -> [&str; 2] {
            [&row.topic, &row.channel]
        }
        let q = query.q.as_deref();
        let is_wanted = |row: &&Channel| {
            query.topic.as_ref().is_none_or(|topic| *topic == row.topic)
                && query.state.is_none_or(|state| state == row.state)
                && (query.dead != Some(true) || row.dead > Some(0))
                && (query.given_up != Some(true) || row.given_up > Some(0))
                && (fits(q, &row.topic) || fits(q, &row.channel) || fits(q, &name(row).join("/")))
        };
        let figure = |row: &Channel| match query.sort.unwrap_or(Sort::Name) {
            Sort::Name => None,
            Sort::Oldest => row.oldest_seconds,
            Sort::Waiting | Sort::Bytes => row.waiting.map(|count| count as f64),
            Sort::Dead => row.dead.map(|count| count as f64),
            Sort::Rate => row.finished_per_second,
        };
        page(
            self.channels.iter().filter(is_wanted),
            (name, figure),
            (query.limit, query.after.as_deref()),
        )
    }

    /// The node with this id, name or host name.
    pub fn node(&self, wanted: &str) -> Result<&Node, Error> {
        let hosts = self
            .status()
            .nodes
            .iter()
            .filter(|node| node.description.as_ref().is_some_and(|it| it.hostname == wanted));
        let by_host: Vec<String> = hosts.map(|node| node.node.to_string()).collect();
        let is_it = |row: &&Node| row.node.id == wanted || row.node.name == wanted || by_host == [row.node.id.as_str()];
        let why = || {
            ErrorCode::NodeNotFound.because(format!(
                "the cluster has no node {}, or several of that name",
                shortened(wanted, 64)
            ))
        };
        self.nodes.iter().find(is_it).ok_or_else(why)
    }

    /// A topic's row and its group.
    pub fn topic(&self, name: &str) -> Result<(&Topic, &GroupStatus), Error> {
        let place = self.topics.binary_search_by(|row| row.topic.as_str().cmp(name));
        let place = place
            .map_err(|_| ErrorCode::TopicNotFound.because(format!("there is no topic {}", shortened(name, 64))))?;
        Ok((&self.topics[place], &self.status().topics[place].1))
    }

    /// The figures from which a topic's row was made.
    pub fn figures(&self, name: &str) -> Option<&TopicFigures> {
        let (entry, (_, group)) = self.sources.table.topics.get(name).zip(self.topic(name).ok())?;
        (entry.row.group == group.group.get()).then_some(&entry.row.figures)
    }

    /// A channel's row, and the figures from which it was made.
    pub fn channel(&self, topic: &str, channel: &str) -> Option<(&Channel, &ChannelFigures)> {
        let row = self
            .channels
            .binary_search_by(|row| (row.topic.as_str(), row.channel.as_str()).cmp(&(topic, channel)));
        let all = &self.figures(topic)?.channels;
        Some((
            &self.channels[row.ok()?],
            &all[all
                .binary_search_by(|figures| figures.name.as_str().cmp(channel))
                .ok()?],
        ))
    }

    /// The replicas of a group.
    pub fn replicas(&self, group: &GroupStatus) -> Vec<Replica> {
        let row = |replica: &ReplicaStatus, role| {
            let node = self.node(&replica.node.to_string()).ok();
            let leads = group.leader.is_some_and(|leader| leader.node == replica.node);
            Replica {
                node: self.name_of(replica.node),
                zone: node.and_then(|node| node.zone.clone()),
                role: if leads { ReplicaRole::Leader } else { role },
                node_up: node.is_some_and(|node| node.state == NodeState::Up),
                in_sync: replica.progress.map(|progress| progress.in_sync),
                lag_entries: replica.progress.and_then(|progress| progress.lag_entries),
                damaged: replica.fault.is_some(),
            }
        };
        let voters = group.replicas.iter().map(|replica| row(replica, ReplicaRole::Follower));
        let mut rows: Vec<Replica> = voters
            .chain(group.learners.iter().map(|replica| row(replica, ReplicaRole::Learner)))
            .collect();
        rows.sort_by(|one, other| (one.role, &one.node.name).cmp(&(other.role, &other.node.name)));
        rows
    }

    /// Drains, and then copies.
    pub fn jobs(&self) -> Vec<Job> {
        let (status, mut jobs) = (self.status(), Vec::new());
        for node in status
            .nodes
            .iter()
            .filter(|node| node.is_leaving || node.topics_left > Some(0))
        {
            let kept = self
                .topics
                .iter()
                .filter(|topic| topic.nodes.contains(&node.node.to_string()));
            jobs.push(Job {
                kind: if node.is_leaving {
                    JobKind::Remove
                } else {
                    JobKind::Drain
                },
                node: self.name_of(node.node),
                topic: None,
                topics_left: node.topics_left.map(|count| count as u64),
                bytes_left: kept.map(|topic| topic.bytes).sum(),
                bytes: None,
            });
        }
        for (name, group) in status.topics.iter().filter(|(_, group)| !group.learners.is_empty()) {
            let figures = self.figures(name.as_str());
            jobs.extend(group.learners.iter().map(|learner| {
                let lag = learner
                    .progress
                    .and_then(|progress| progress.lag_entries)
                    .unwrap_or(u64::MAX);
                let share = |figures: &TopicFigures| (lag as f64 / figures.entries.max(1) as f64).min(1.0);
                Job {
                    kind: JobKind::Copy,
                    node: self.name_of(learner.node),
                    topic: Some(name.to_string()),
                    topics_left: None,
                    bytes_left: figures.map(|figures| (figures.bytes as f64 * share(figures)) as u64),
                    bytes: figures.map(|figures| figures.bytes),
                }
            }));
        }
        jobs
    }
}
