//! The monitor of a node: its table, its history, and snapshots of both.

mod exchange;
mod host_reports;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::BoxFuture;
use nsquorum_access::Account;
use nsquorum_api::v1::{Channel, Event, GetClients, GetHistory, History as HistoryAnswer, Range};
use nsquorum_api::{Error, ErrorCode, Timestamp};
use nsquorum_broker::{Broker, ClusterStatus, NodeDescription};
use nsquorum_environment::Monotonic;
use nsquorum_ids::NodeId;
use nsquorum_links::Links;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use crate::history::{History, Subject};
use crate::hosts::Contacts;
use crate::pushed::PushedCounts;
use crate::settings::Settings;
use crate::snapshot::{Snapshot, Sources};
use crate::table::{Now, Table};
use crate::wire::{ClientRow, Reply, TOKENS_FLAG, TopicRow};

/// So long one snapshot answers all requests, and one status of the replicas serves all snapshots. Each takes
/// time for every topic, and nodes report their figures no more often.
const REUSED_FOR: Duration = Duration::from_secs(2);
/// With more topics than this, both are reused twice as long, so that open consoles stay cheap.
const MANY_TOPICS: usize = 1000;
/// Up to this age a status is used while the next one is gathered, which may take two seconds.
const STATUS_AGE_MAX: Duration = Duration::from_secs(6);
/// Its nodes dial once a second.
const SECOND_CLUSTER_SHOWN_FOR: Duration = Duration::from_secs(30);
/// Minutes of history that a forecast of a disk needs.
const FORECAST_MINUTES_MIN: usize = 10;
const QUEUE_SERIES: [&str; 5] = [
    "published_per_second",
    "finished_per_second",
    "returned_per_second",
    "waiting",
    "oldest_seconds",
];
const NODE_SERIES: [&str; 5] = [
    "disk_free_bytes",
    "sync_p99_seconds",
    "publish_p99_seconds",
    "connections",
    "memory_bytes",
];

/// The clients of this node that fit a query, by address, and how many fit on all pages.
pub type ClientSource = Box<dyn Fn(GetClients) -> BoxFuture<'static, (Vec<ClientRow>, u64)> + Send + Sync>;
type Closer = Box<dyn Fn(&str) -> bool + Send + Sync>;
/// What only this node knows to be wrong, each with what to do. Called on a thread that may wait.
type OwnWarnings = Box<dyn Fn(&ClusterStatus) -> Vec<(String, String)> + Send + Sync>;

#[derive(Default)]
struct Cache {
    /// With the time at which it was asked for.
    status: Option<(Monotonic, Arc<ClusterStatus>)>,
    snapshot: Option<Arc<Snapshot>>,
    /// What was asked for before this time lacks a change that was made through this node.
    changed_at: Option<Monotonic>,
}

/// Questions that wait for replies. Each belongs to a request of a client.
#[derive(Default)]
struct Calls {
    next: AtomicU64,
    open: Mutex<BTreeMap<u64, mpsc::Sender<(NodeId, Reply)>>>,
}

pub(crate) struct Shared {
    pub(crate) broker: Broker,
    pub(crate) table: Mutex<Table>,
    pub(crate) history: Mutex<History>,
    pub(crate) contacts: Mutex<Contacts>,
    /// When the cluster that this one was restored from has last asked for a member here.
    second_cluster_at: Mutex<Option<Monotonic>>,
    pub(crate) links: OnceLock<Arc<dyn Links>>,
    /// Topics of this node whose rows have changed since its last report.
    pub(crate) news: Mutex<BTreeSet<String>>,
    pub(crate) pushed: Mutex<PushedCounts>,
    pub(crate) replaced_at: OnceLock<Timestamp>,
    settings: Arc<Settings>,
    clients: OnceLock<ClientSource>,
    closer: OnceLock<Closer>,
    own_warnings: OnceLock<OwnWarnings>,
    description: OnceLock<NodeDescription>,
    calls: Calls,
    cache: Mutex<Cache>,
    gathering: Arc<tokio::sync::Mutex<()>>,
    building: tokio::sync::Mutex<()>,
}

/// See the module documentation. Clones are the same.
#[derive(Clone)]
pub struct Monitor(pub(crate) Arc<Shared>);

impl Monitor {
    /// It has figures once it [runs](Self::run).
    pub fn new(broker: Broker, settings: Settings) -> Self {
        Self(Arc::new(Shared {
            broker,
            table: Mutex::default(),
            history: Mutex::default(),
            contacts: Mutex::default(),
            second_cluster_at: Mutex::default(),
            links: OnceLock::new(),
            news: Mutex::default(),
            pushed: Mutex::default(),
            replaced_at: OnceLock::new(),
            settings: Arc::new(settings),
            clients: OnceLock::new(),
            closer: OnceLock::new(),
            own_warnings: OnceLock::new(),
            description: OnceLock::new(),
            calls: Calls::default(),
            cache: Mutex::default(),
            gathering: Arc::default(),
            building: tokio::sync::Mutex::default(),
        }))
    }

    /// Says where this node's clients are listed. A second call changes nothing.
    pub fn know_clients(&self, clients: ClientSource) {
        drop(self.0.clients.set(clients));
    }

    /// Says how the connection from an address is closed, if there is one. A second call changes nothing.
    pub fn know_closer(&self, close: impl Fn(&str) -> bool + Send + Sync + 'static) {
        drop(self.0.closer.set(Box::new(close)));
    }

    /// What a team sees of a snapshot. May take long.
    pub fn seen_by(&self, team: Option<&Account>, all: Arc<Snapshot>) -> Arc<Snapshot> {
        team.map(|team| Arc::new(all.narrowed(team, |group| self.0.broker.cluster().local_channels(group))))
            .unwrap_or(all)
    }

    /// Adds what only this node knows to be wrong: what follows its name in a sentence, and what to do. Called on a
    /// thread that may wait. A second call changes nothing.
    pub fn know_warnings(&self, of: impl Fn(&ClusterStatus) -> Vec<(String, String)> + Send + Sync + 'static) {
        drop(self.0.own_warnings.set(Box::new(of)));
    }

    /// The fingerprints of the cluster secrets of each node that has reported them lately, this one included.
    pub fn secrets_of_nodes(&self) -> Vec<Vec<u64>> {
        let now = self.now();
        let table = self.0.table.lock();
        table
            .current_vitals(now)
            .filter_map(|(_, vitals)| vitals.secrets.clone())
            .collect()
    }

    /// Whether the nodes that have reported lately have different tokens files.
    pub fn tokens_differ(&self) -> bool {
        self.0.table.lock().differing_since.contains_key(TOKENS_FLAG)
    }

    /// The sign-ons of the nodes that have reported lately, this one included.
    pub fn sign_ons_of_nodes(&self) -> std::collections::BTreeMap<NodeId, crate::SignOnFlags> {
        let now = self.now();
        let table = self.0.table.lock();
        let vitals = table.current_vitals(now);
        vitals
            .filter_map(|(node, vitals)| Some((node, vitals.sign_on.clone()?)))
            .collect()
    }

    /// Says how this node is reached: one that is alone does not announce it. A second call changes nothing.
    pub fn know_description(&self, description: NodeDescription) {
        drop(self.0.description.set(description));
    }

    /// What it was told.
    pub fn settings(&self) -> &Settings {
        &self.0.settings
    }

    pub(crate) fn now(&self) -> Now {
        let at = self.0.broker.environment().clock.now();
        Now {
            at,
            wall: Timestamp(self.0.broker.cluster().wall_time().as_nanos()),
        }
    }

    /// This node has just joined as a new one, because its data could not be used.
    pub fn note_replacement(&self) {
        _ = self.0.replaced_at.set(self.now().wall);
    }

    /// The cluster that this one was restored from runs, and has just asked for a member here.
    pub fn note_second_cluster(&self) {
        *self.0.second_cluster_at.lock() = Some(self.now().at);
    }

    /// A whole backup of that time, or of now, is on stable storage; with it perhaps a restore point.
    pub fn note_backup(&self, backup: Option<Timestamp>, point: Option<Timestamp>) {
        let (now, mut table) = (Some(self.now().wall), self.0.table.lock());
        table.last_backup = table.last_backup.max(backup.or(now)).min(now);
        table.last_restore_point = table.last_restore_point.max(point).min(now);
        self.note_change();
    }

    /// Something was changed through this node: the next snapshot shows it.
    pub fn note_change(&self) {
        self.0.cache.lock().changed_at = Some(self.now().at);
    }

    /// A recent snapshot if there is one in time, else the last one. The next call then finds the recent one.
    pub async fn snapshot_within(&self, time_max: Duration) -> Option<Arc<Snapshot>> {
        let (this, (made, is_made)) = (self.clone(), tokio::sync::oneshot::channel());
        self.0
            .broker
            .environment()
            .spawn
            .spawn(Box::pin(async move { drop(made.send(this.snapshot().await)) }));
        drop(tokio::time::timeout(time_max, is_made).await);
        self.last_snapshot()
    }

    fn reused_for(&self) -> Duration {
        match self.0.broker.cluster().topic_count() > MANY_TOPICS {
            true => 2 * REUSED_FOR,
            false => REUSED_FOR,
        }
    }

    fn last_snapshot(&self) -> Option<Arc<Snapshot>> {
        self.0.cache.lock().snapshot.clone()
    }

    /// A recent snapshot. It waits for other nodes only if nobody has asked for some seconds, or after a change.
    pub async fn snapshot(&self) -> Result<Arc<Snapshot>, Error> {
        let status = self.status().await?;
        let _building = self.0.building.lock().await;
        let is_recent = |snapshot: &Arc<Snapshot>| {
            Arc::ptr_eq(&snapshot.sources.status, &status)
                && self.now().at.since(snapshot.sources.now.at) < self.reused_for()
        };
        if let Some(snapshot) = self.last_snapshot().filter(is_recent) {
            return Ok(snapshot);
        }
        let snapshot = self.snapshot_of(status).await;
        self.0.cache.lock().snapshot = Some(Arc::clone(&snapshot));
        Ok(snapshot)
    }

    /// A snapshot with this status, and the figures as they are known now.
    pub async fn snapshot_of(&self, status: Arc<ClusterStatus>) -> Arc<Snapshot> {
        self.snapshot_with(status, Vec::new(), Vec::new()).await
    }

    /// A snapshot after a question to all nodes, with the rows of their replies. The node's own table does not change.
    async fn snapshot_with(
        &self,
        status: Arc<ClusterStatus>,
        rows: Vec<(NodeId, TopicRow)>,
        without_reply: Vec<NodeId>,
    ) -> Arc<Snapshot> {
        let this = self.clone();
        let make = move || {
            let (shared, now) = (&this.0, this.now());
            let disk_use = status
                .nodes
                .iter()
                .filter_map(|node| Some((node.node, this.disk_use(node.node, now)?)));
            let disk_use = disk_use.collect();
            let metadata = shared.broker.cluster().metadata().unwrap_or_default();
            let mut table = shared.table.lock().clone();
            rows.into_iter().for_each(|(from, row)| table.take_row(from, row, now));
            // Such a node sends no reports, and its last one describes settings that it no longer has.
            table
                .nodes
                .retain(|node, _| metadata.pins().refusal_of(*node).is_none());
            let rival = shared.contacts.lock().rival(now.at);
            let sources = Sources {
                pins: metadata.pins().clone(),
                lost_topics: metadata.lost_topics().iter().cloned().collect(),
                health: shared.broker.health(),
                table,
                without_reply,
                hosts: this.known_hosts(),
                host_warnings: shared.broker.host_warnings(),
                rival,
                has_second_cluster: shared
                    .second_cluster_at
                    .lock()
                    .is_some_and(|at| now.at.since(at) < SECOND_CLUSTER_SHOWN_FOR),
                own_warnings: shared.own_warnings.get().map(|of| of(&status)).unwrap_or_default(),
                disk_use,
                settings: Arc::clone(&shared.settings),
                status,
                now,
            };
            Arc::new(Snapshot::of(sources, |group| {
                shared.broker.cluster().local_channels(group)
            }))
        };
        self.0.broker.environment().run_blocking(make).await
    }

    /// A recent status of nodes and replicas.
    pub async fn status(&self) -> Result<Arc<ClusterStatus>, Error> {
        if let Some(status) = self.status_within(self.reused_for()) {
            return Ok(status);
        }
        let Some(older) = self.status_within(STATUS_AGE_MAX) else {
            let _gathering = self.0.gathering.lock().await;
            return match self.status_within(STATUS_AGE_MAX) {
                Some(status) => Ok(status),
                None => self.gather().await,
            };
        };
        if let Ok(gathering) = Arc::clone(&self.0.gathering).try_lock_owned() {
            let this = self.clone();
            self.0
                .broker
                .environment()
                .spawn
                .spawn(Box::pin(async move { drop((this.gather().await, gathering)) }));
        }
        Ok(older)
    }

    fn status_within(&self, age_max: Duration) -> Option<Arc<ClusterStatus>> {
        let cluster = self.0.broker.cluster();
        let now = self.now().at;
        let topics = cluster.topic_count();
        let cache = self.0.cache.lock();
        let (asked, status) = cache.status.as_ref()?;
        let has_new_verdict =
            |node: &nsquorum_broker::NodeStatus| cluster.verdict(node.node) != Some(node.health.verdict);
        let is_outdated = Some(*asked) <= cache.changed_at
            || status.nodes.iter().any(has_new_verdict)
            || status.topics.len() != topics;
        (now.since(*asked) < age_max && !is_outdated).then(|| Arc::clone(status))
    }

    /// The status of nodes and replicas as it is now.
    pub async fn gather(&self) -> Result<Arc<ClusterStatus>, Error> {
        let asked = self.now().at;
        let status = self.0.broker.cluster().cluster_status().await;
        let mut status = status.ok_or_else(|| ErrorCode::Recovering.because("the node is starting"))?;
        let me = status.asked.node;
        if let Some(here) = status
            .nodes
            .iter_mut()
            .find(|node| node.node == me && node.description.is_none())
        {
            here.description = self.0.description.get().cloned();
        }
        let status = Arc::new(status);
        self.0.cache.lock().status = Some((asked, Arc::clone(&status)));
        Ok(status)
    }

    /// By how many bytes a second a node's free space has fallen in the last hour.
    fn disk_use(&self, node: NodeId, now: Now) -> Option<f64> {
        let (_, step, values) = self
            .0
            .history
            .lock()
            .read(&Subject::Node(node), Range::Hour, seconds(now.wall));
        let mut known = values
            .iter()
            .map(|values| values[0])
            .enumerate()
            .filter(|(_, free)| !free.is_nan());
        let ((first, before), (last, after)) = (known.next()?, known.next_back()?);
        (last - first >= FORECAST_MINUTES_MIN)
            .then(|| f64::from(before - after) / ((last - first) as u64 * step) as f64)
    }

    /// Gives channels their trends.
    pub fn add_trends(&self, channels: &mut [Channel]) {
        let now = seconds(self.now().wall);
        for row in channels {
            let subject = Subject::Queue(row.topic.clone(), Some(row.channel.clone()));
            let (_, _, values) = self.0.history.lock().read(&subject, Range::Hour, now);
            let highest = |pair: &[[f32; 5]]| pair.iter().map(|values| values[3]).fold(f32::NAN, f32::max);
            let trend = values.chunks(2).map(highest);
            row.trend = trend
                .map(|waiting| (!waiting.is_nan()).then_some(waiting as u64))
                .collect();
        }
    }

    /// The history of what the query names.
    pub fn history(&self, snapshot: &Snapshot, query: &GetHistory) -> Result<HistoryAnswer, Error> {
        let (subject, names) = match (&query.node, &query.topic, &query.channel) {
            (None, None, None) => (Subject::Cluster, QUEUE_SERIES),
            (Some(node), None, None) => {
                let id = snapshot.node(node)?.node.id.parse().unwrap_or_default();
                (Subject::Node(NodeId::new(id)), NODE_SERIES)
            }
            (None, Some(topic), channel) => (
                Subject::Queue(snapshot.topic(topic)?.0.topic.clone(), channel.clone()),
                QUEUE_SERIES,
            ),
            _ => return Err(ErrorCode::InvalidRequest.because("name a node, a topic, or a topic and a channel")),
        };
        let (now, history) = (seconds(self.now().wall), self.0.history.lock());
        let range = query.range.unwrap_or(Range::TenMinutes);
        let (start, step_seconds, mut values) = history.read(&subject, range, now);
        if subject == Subject::Cluster && snapshot.is_narrowed {
            history.sum_into(
                &mut values,
                snapshot
                    .topics
                    .iter()
                    .map(|row| Subject::Queue(row.topic.clone(), None)),
                range,
                now,
            );
        }
        let series: BTreeMap<_, _> = names
            .iter()
            .enumerate()
            .map(|(place, name)| {
                let known = values
                    .iter()
                    .map(|values| Some(values[place]).filter(|value| value.is_finite()));
                ((*name).to_owned(), known.collect())
            })
            .collect();
        let events = history
            .events
            .iter()
            .filter(|(time, ..)| seconds(*time) >= start)
            .map(|(time, node, is_up)| Event {
                time: *time,
                text: format!(
                    "{} {}",
                    snapshot.name_of(*node).name,
                    if *is_up { "back" } else { "down" }
                ),
            });
        Ok(HistoryAnswer {
            start: Timestamp(start * 1_000_000_000),
            step_seconds,
            series,
            events: events.collect(),
        })
    }
}

pub(crate) const fn seconds(time: Timestamp) -> u64 {
    time.0 / 1_000_000_000
}
