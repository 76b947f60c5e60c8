//! Nodes that a test starts, kills and cuts off.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use nsquorum_consensus::{
    Cluster as _, ClusterNode, ClusterPeers, ConsensusOptions, CopyRate, FormerNode, LeaderLocation, Newcomer,
    NodeIdentity, PeerPlace, TopicRecord, join_cluster,
};
use nsquorum_ids::{ClusterId, FeatureLevel, GroupId, LogIndex, NodeId, NodeIncarnation};
use nsquorum_links::{MemoryLinks, MemoryMesh, MeshOptions, PeerIdentity};
use nsquorum_protocol::TopicName;
use nsquorum_storage::{CheckpointSlot, GroupLog as _, LogId, NodeStore as _, SpaceState};
use nsquorum_topic::{Event, Seq};
use nsquorum_virtual_time::{Process, environment};
use tokio::sync::oneshot;

use crate::disk::{Disk, MemoryDisk};
use crate::writer::{Host, Topic, Write, Written};

/// A hang is a failure; anything below this is not.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

pub(crate) async fn within<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(PATIENCE, future).await.expect("in time")
}

/// Waits until a condition holds.
pub(crate) async fn until<T>(what: &str, mut holds: impl FnMut() -> Option<T>) -> T {
    let waiting = async {
        loop {
            if let Some(found) = holds() {
                return found;
            }
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    match tokio::time::timeout(PATIENCE, waiting).await {
        Ok(found) => found,
        Err(_) => panic!("never: {what}"),
    }
}

pub(crate) fn name(topic: &str) -> TopicName {
    TopicName::try_from(topic).unwrap()
}

/// A node that runs, until it is dropped.
struct RunningNode {
    process: Process,
    node: Arc<ClusterNode>,
    host: Host,
    links: Arc<MemoryLinks>,
}

struct Slot<D: Disk> {
    /// Whether it came when there was a cluster already.
    has_joined: bool,
    disk: D,
    incarnation: u32,
    running: Option<RunningNode>,
    store: Option<D::Store>,
}

impl TestCluster<MemoryDisk> {
    /// The last entry of a node's log of the group cannot be read any more.
    pub(crate) fn damage(&self, id: NodeId, group: GroupId) {
        let last = self.progress(id, group).0.unwrap();
        self.nodes[&id].store.as_ref().unwrap().damage(group, last);
    }

    pub(crate) fn mend(&self, id: NodeId) {
        self.nodes[&id].store.as_ref().unwrap().mend();
    }

    /// What this node's disk has left from now on.
    pub(crate) fn set_space(&self, id: NodeId, space: SpaceState) {
        self.nodes[&id].store.as_ref().unwrap().set_space(space);
    }

    pub(crate) fn disk(&mut self, id: NodeId) -> &mut MemoryDisk {
        &mut self.nodes.get_mut(&id).unwrap().disk
    }

    /// From now on each sync of this node takes so long.
    pub(crate) fn slow_down_disk(&self, id: NodeId, sync_ms: u64) {
        self.nodes[&id].disk.sync_ms.store(sync_ms, Ordering::Relaxed);
    }

    /// From now on nothing becomes durable on this node, or everything that waits does.
    pub(crate) fn stall_disk(&self, id: NodeId, stalled: bool) {
        self.nodes[&id].disk.stalled.store(stalled, Ordering::Relaxed);
    }
}

/// A cluster over disks of one kind.
pub(crate) struct TestCluster<D: Disk> {
    pub(crate) mesh: MemoryMesh,
    checkpoint_bytes: u64,
    /// When a silent node is given up, from its next start on; zero: never.
    pub(crate) replace_after: Duration,
    /// Nodes that were told that they lack entries which they had confirmed. Without it that fails the test.
    pub(crate) told_of_loss: Option<Arc<parking_lot::Mutex<BTreeSet<NodeId>>>>,
    nodes: BTreeMap<NodeId, Slot<D>>,
}

const CLUSTER: ClusterId = ClusterId::new([7; 16]);

/// Nothing listens there: nodes of a mesh find each other by themselves.
fn address(id: NodeId) -> String {
    format!("node{id}:4170")
}

pub(crate) const fn node(id: u64) -> NodeId {
    NodeId::new(id)
}

impl<D: Disk> TestCluster<D> {
    pub(crate) async fn start(count: u64) -> Self {
        Self::start_with(count, 1 << 20).await
    }

    pub(crate) async fn start_with(count: u64, checkpoint_bytes: u64) -> Self {
        let cluster = Self::start_unannounced(count, checkpoint_bytes).await;
        cluster.announce_levels().await;
        cluster
    }

    /// The topic is created at the first feature level, so it is on all nodes, however many they are.
    pub(crate) async fn start_with_topic_everywhere(count: u64, checkpoint_bytes: u64, topic: &str) -> Self {
        let cluster = Self::start_unannounced(count, checkpoint_bytes).await;
        within(cluster.cluster(node(1)).ready()).await.unwrap();
        within(cluster.cluster(node(1)).create_topic(name(topic)))
            .await
            .unwrap();
        cluster.announce_levels().await;
        cluster
    }

    async fn announce_levels(&self) {
        for id in self.ids() {
            within(self.cluster(id).announce_level(FeatureLevel::CURRENT))
                .await
                .unwrap();
        }
        for id in self.ids() {
            within(self.cluster(id).wait_for_serving_level()).await.unwrap();
        }
    }

    /// No node has announced a feature level, so the cluster does not serve.
    pub(crate) async fn start_unannounced(count: u64, checkpoint_bytes: u64) -> Self {
        // With RUST_LOG set a failure can be followed; several tests at once cannot be told apart.
        drop(
            tracing_subscriber::fmt()
                .with_env_filter(tracing_subscriber::EnvFilter::from_default_env())
                .with_test_writer()
                .try_init(),
        );
        let mesh = MemoryMesh::new(MeshOptions::default());
        mesh.run(&environment());
        let slot = || Slot {
            has_joined: false,
            disk: D::new(),
            incarnation: 0,
            running: None,
            store: None,
        };
        let mut cluster = Self {
            mesh,
            checkpoint_bytes,
            replace_after: Duration::ZERO,
            told_of_loss: None,
            nodes: (1..=count).map(|id| (node(id), slot())).collect(),
        };
        for id in cluster.ids() {
            cluster.boot(id).await;
        }
        cluster
    }

    pub(crate) fn ids(&self) -> Vec<NodeId> {
        self.nodes.keys().copied().collect()
    }

    pub(crate) fn alive(&self) -> Vec<NodeId> {
        let alive = self.nodes.iter().filter(|(_, slot)| slot.running.is_some());
        alive.map(|(id, _)| *id).collect()
    }

    /// A node with an empty disk asks to be let into the cluster, and starts.
    pub(crate) async fn join(&mut self, id: NodeId) {
        within(self.ask_to_join(id, None)).await;
        let slot = Slot {
            has_joined: true,
            disk: D::new(),
            incarnation: 1,
            running: None,
            store: None,
        };
        self.nodes.insert(id, slot);
        self.boot(id).await;
    }

    /// Resolves when the cluster has let the node in, which may have the directory of another one.
    pub(crate) async fn ask_to_join(&self, id: NodeId, instead_of: Option<NodeId>) {
        let links = self.mesh.join(PeerIdentity {
            cluster: None,
            node: id,
            incarnation: NodeIncarnation::of_start(1, 0),
        });
        let shared = Arc::clone(&links) as Arc<dyn nsquorum_links::Links>;
        let former = instead_of.map(|node| FormerNode { cluster: CLUSTER, node });
        let newcomer = Newcomer {
            former,
            ..Newcomer::new(address(instead_of.unwrap_or(id)), FeatureLevel::CURRENT)
        };
        let joined = join_cluster(shared, || links.start(), newcomer).await;
        assert_eq!(joined.cluster, CLUSTER);
    }

    /// Starts a node that does not run.
    pub(crate) async fn boot(&mut self, id: NodeId) {
        let founders = self.nodes.iter().filter(|(_, slot)| !slot.has_joined);
        let founders: BTreeSet<NodeId> = founders.map(|(id, _)| *id).collect();
        let slot = self.nodes.get_mut(&id).unwrap();
        let members = if slot.has_joined { BTreeSet::new() } else { founders };
        assert!(slot.running.is_none(), "node {id} runs");
        slot.incarnation += 1;
        let identity = NodeIdentity {
            node: id,
            incarnation: NodeIncarnation::of_start(slot.incarnation, 0),
        };
        let links = self.mesh.join(PeerIdentity {
            cluster: Some(CLUSTER),
            node: id,
            incarnation: identity.incarnation,
        });
        let process = Process::start();
        let host = Host::default();
        let store = slot.disk.open();
        slot.store = Some(store.clone());
        let options = ConsensusOptions {
            store: Arc::new(store),
            environment: environment(),
            identity,
            checkpoint_bytes: self.checkpoint_bytes,
            replace_after: self.replace_after,
            busy_from_topics: nsquorum_consensus::BUSY_FROM_TOPICS,
        };
        let told_of_loss = self.told_of_loss.clone();
        let peers = ClusterPeers {
            close_consumers_after: Duration::from_secs(1),
            names_others: true,
            links: Arc::clone(&links) as Arc<dyn nsquorum_links::Links>,
            members,
            copy_rate: CopyRate::UNLIMITED,
            data_lost: Arc::new(move |by, group| match &told_of_loss {
                Some(told) => _ = told.lock().insert(id),
                None => panic!("node {by} misses confirmed entries of group {group}"),
            }),
        };
        let shared = Arc::new(host.clone());
        let started = process.spawn(async move {
            let node = ClusterNode::join(options, peers, shared).await.expect("a node starts");
            node.meet_peers(PeerPlace {
                address: address(id),
                known: Vec::new(),
                named: BTreeSet::new(),
                founded: None,
            });
            node
        });
        let node = Arc::new(within(started).await.unwrap());
        links.start();
        slot.running = Some(RunningNode {
            process,
            node,
            host,
            links,
        });
    }

    /// Where a replica's log ends, and how far it is known to be committed.
    pub(crate) fn progress(&self, id: NodeId, group: GroupId) -> (Option<LogIndex>, Option<LogIndex>) {
        let log = self.nodes[&id].store.as_ref().unwrap().open_group(group).unwrap();
        let index = |log_id: LogId| log_id.index;
        (log.state().last.map(index), log.committed().map(index))
    }

    /// The end of a node's log of the group; `None` if it has none. Does not make one.
    pub(crate) fn progress_of(&self, id: NodeId, group: GroupId) -> Option<LogIndex> {
        let has_it = self.nodes[&id]
            .store
            .as_ref()
            .unwrap()
            .groups()
            .unwrap()
            .contains(&group);
        has_it.then(|| self.progress(id, group).0).flatten()
    }

    /// The entry of a node's newest checkpoint.
    pub(crate) fn checkpoint(&self, id: NodeId, group: GroupId) -> Option<LogId> {
        let log = self.nodes[&id].store.as_ref().unwrap().open_group(group).unwrap();
        log.checkpoint(CheckpointSlot::Newest).unwrap()?.log_id
    }

    pub(crate) fn purged(&self, id: NodeId, group: GroupId) -> Option<LogIndex> {
        let log = self.nodes[&id].store.as_ref().unwrap().open_group(group).unwrap();
        log.state().last_purged.map(|purged| purged.index)
    }

    /// Ends all nodes where they are, with everything that they wrote on their disks.
    pub(crate) async fn freeze(&mut self, group: GroupId) {
        let ids = self.ids();
        loop {
            let agreed = async {
                while !self.agree(group) {
                    tokio::time::sleep(Duration::from_millis(2)).await;
                }
            };
            if tokio::time::timeout(PATIENCE, agreed).await.is_err() {
                let ends: Vec<_> = ids
                    .into_iter()
                    .map(|id| (id, self.progress(id, group), self.location(id, group)))
                    .collect();
                panic!("the replicas never agree: {ends:?}");
            }
            for id in &ids {
                self.mesh.isolate(*id);
            }
            // A leader may have begun a term in between.
            if self.agree(group) {
                break;
            }
            self.mesh.heal_all();
        }
        for id in ids {
            let store = self.nodes[&id].store.clone().unwrap();
            until("the disk is quiet", || (store.pending_bytes() == 0).then_some(())).await;
            drop(store);
            self.kill(id);
        }
    }

    fn agree(&self, group: GroupId) -> bool {
        let ends: BTreeSet<_> = self.ids().into_iter().map(|id| self.progress(id, group)).collect();
        ends.len() == 1 && ends.iter().all(|(last, committed)| last.is_some() && last == committed)
    }

    /// The process is gone, and what was not synced with it.
    pub(crate) fn kill(&mut self, id: NodeId) {
        self.mesh.kill(id);
        let slot = self.nodes.get_mut(&id).unwrap();
        drop(slot.running.take().expect("runs"));
        slot.store = None;
        slot.disk.cut_power();
    }

    /// The node is gone for good, with its disk.
    pub(crate) fn remove(&mut self, id: NodeId) {
        if self.nodes[&id].running.is_some() {
            self.kill(id);
        }
        self.nodes.remove(&id);
    }

    /// The node stops in good order.
    pub(crate) async fn stop(&mut self, id: NodeId) {
        let slot = self.nodes.get_mut(&id).unwrap();
        let running = slot.running.take().expect("runs");
        let node = Arc::clone(&running.node);
        let stopping = running.process.spawn(async move { node.stop().await });
        within(stopping).await.unwrap();
        running.links.stop();
        drop(running);
        slot.store = None;
        slot.disk.cut_power();
    }

    fn running(&self, id: NodeId) -> &RunningNode {
        self.nodes[&id].running.as_ref().expect("runs")
    }

    pub(crate) fn cluster(&self, id: NodeId) -> Arc<ClusterNode> {
        Arc::clone(&self.running(id).node)
    }

    pub(crate) fn host(&self, id: NodeId) -> &Host {
        &self.running(id).host
    }

    pub(crate) fn topic(&self, id: NodeId, group: GroupId) -> Option<Topic> {
        self.running(id).host.topic(group)
    }

    /// Opens a store for reading; the node must not run.
    pub(crate) fn store(&mut self, id: NodeId) -> D::Store {
        let slot = self.nodes.get_mut(&id).unwrap();
        assert!(slot.running.is_none(), "node {id} runs");
        slot.disk.open()
    }

    /// Creates a topic through one node, and waits until all nodes that run have its group.
    pub(crate) async fn create(&self, through: NodeId, topic: &str) -> TopicRecord {
        within(async {
            while let Err(error) = self.cluster(through).create_topic(name(topic)).await {
                assert!(error.is_retryable(), "{error}");
            }
        })
        .await;
        let record = self.cluster(through).metadata().borrow().topic(&name(topic));
        let record = record.expect("a topic that was created is known where it was created");
        for id in self.alive() {
            until("the group runs everywhere", || self.topic(id, record.group)).await;
        }
        record
    }

    /// The node that leads as its own task sees it.
    pub(crate) async fn leader(&self, group: GroupId) -> NodeId {
        until("somebody leads", || self.leader_among(group, &self.alive())).await
    }

    pub(crate) fn leader_among(&self, group: GroupId, nodes: &[NodeId]) -> Option<NodeId> {
        let mut leading: Vec<_> = nodes
            .iter()
            .filter_map(|id| Some((self.topic(*id, group)?.seen.lock().leading?, *id)))
            .collect();
        leading.sort_unstable();
        leading.last().map(|(_, id)| *id)
    }

    pub(crate) fn location(&self, id: NodeId, group: GroupId) -> Option<LeaderLocation> {
        *self.cluster(id).leader(group).borrow()
    }

    /// Gives a write to a node.
    pub(crate) fn submit(
        &self,
        id: NodeId,
        group: GroupId,
        body: Option<&str>,
        events: Vec<Event>,
    ) -> oneshot::Receiver<Written> {
        let (written, outcome) = oneshot::channel();
        if let Some(topic) = self.topic(id, group) {
            let body = body.map(|body| Bytes::copy_from_slice(body.as_bytes()));
            drop(topic.writes.send(Write { body, events, written }));
        }
        outcome
    }

    /// Writes where the topic is led among these nodes, however often the leader changes. The body must be new each
    /// time: an outcome may be unknown.
    pub(crate) async fn write_among(
        &self,
        nodes: &[NodeId],
        group: GroupId,
        mut body: impl FnMut() -> String,
        ledger: &mut crate::ledger::Ledger,
    ) -> Seq {
        within(async {
            loop {
                let leader = until("somebody leads", || self.leader_among(group, nodes)).await;
                let body = body();
                ledger.sent(&body);
                let outcome = self.submit(leader, group, Some(&body), Vec::new());
                match tokio::time::timeout(Duration::from_secs(2), outcome).await {
                    Ok(Ok(Written::Ok(seq))) => {
                        ledger.acknowledged(seq, &body);
                        return seq;
                    }
                    _ => tokio::time::sleep(Duration::from_millis(2)).await,
                }
            }
        })
        .await
    }

    pub(crate) async fn write(&self, group: GroupId, body: &str, ledger: &mut crate::ledger::Ledger) -> Seq {
        let mut tries = 0;
        let bodies = || {
            tries += 1;
            format!("{body} (try {tries})")
        };
        self.write_among(&self.alive(), group, bodies, ledger).await
    }
}
