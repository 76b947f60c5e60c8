//! A cluster with a steady network and steady disks: a frame takes one step, and so does a sync.
//!
//! The world of the runs with faults is too slow for counting. Under load its disks sync at every tick, whatever the
//! nodes write.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use nsquorum_broker::Broker;
use nsquorum_consensus::{Cluster as _, MetadataState};
use nsquorum_environment::WallTime;
use nsquorum_ids::{GroupId, NodeId};
use nsquorum_links::{MemoryMesh, MeshOptions, MeshOrder};
use nsquorum_storage::{Durability, GroupLog as _, MemoryStore, NodeStore as _};
use tokio::task::JoinHandle;

use super::disk::Disk;
use super::node::{Part, RunningNode, Start, identity};
use super::traffic::TrafficMeter;
use super::tuning::Tuning;
use super::{TICK, WALL_START_SECONDS};
use crate::dice::Dice;
use crate::trace;

pub(crate) const STEP: Duration = Duration::from_micros(250);
const WAIT_MAX: Duration = Duration::from_secs(30);

pub(crate) struct Node {
    id: NodeId,
    pub(crate) running: RunningNode,
    store: MemoryStore,
    /// Replaces the steady disk.
    disk: Option<Disk>,
}

impl Node {
    pub(crate) fn limit_disk(&mut self, seed: u64, bytes_a_second: u32) -> &mut Disk {
        let dice = Dice::new(seed, &format!("disk {}", self.id));
        self.disk
            .insert(Disk::limited(self.store.clone(), dice, bytes_a_second))
    }

    /// An error of the client fails the run.
    pub(crate) fn spawn_client(&self, client: impl Future<Output = Result<()>> + Send + 'static) -> JoinHandle<()> {
        self.running.spawn(async move {
            if let Err(error) = client.await {
                trace::fail(format_args!("a client has failed: {error:#}"));
            }
        })
    }

    pub(crate) fn broker(&self) -> Broker {
        self.running.broker().expect("the node has started").clone()
    }
}

pub(crate) struct SteadyCluster {
    mesh: MemoryMesh,
    now: Duration,
    pub(crate) nodes: Vec<Node>,
    pub(crate) meter: TrafficMeter,
    /// Of all nodes. Only those that write entries or checkpoints count: a real disk is not synced for a commit mark.
    pub(crate) syncs: u64,
    pub(crate) sync_every: Duration,
    next_sync: Duration,
}

impl SteadyCluster {
    /// Returns when every node can take replicas.
    pub(crate) fn start(seed: u64, count: u8, tuning: Tuning, order: MeshOrder) -> Result<Self> {
        let (mesh, meter) = (
            MemoryMesh::new(MeshOptions {
                order,
                ..MeshOptions::default()
            }),
            TrafficMeter::default(),
        );
        let ids = || (1..=u64::from(count)).map(NodeId::new);
        let start = |id| {
            let dice = Dice::new(seed, &format!("node {id}"));
            let store = MemoryStore::new(Durability::Stepped);
            let running = RunningNode::start(Start {
                identity: identity(id, 1, &dice),
                cluster: nsquorum_ids::ClusterId::new([7; 16]),
                part: Part::Founder,
                address: format!("node{id}:4170"),
                founders: ids().collect(),
                grows: true,
                is_set_back: false,
                mesh: &mesh,
                store: store.clone(),
                read_delay: crate::world::disk::ReadDelay::default(),
                level: nsquorum_ids::FeatureLevel::CURRENT,
                zone: String::new(),
                wall: WallTime::from_nanos(WALL_START_SECONDS * 1_000_000_000),
                dice,
                tuning,
                meter: Some(meter.clone()),
            });
            Node {
                id,
                running,
                store,
                disk: None,
            }
        };
        let nodes = ids().map(start).collect();
        let mut cluster = Self {
            mesh,
            now: Duration::ZERO,
            nodes,
            meter,
            syncs: 0,
            sync_every: Duration::ZERO,
            next_sync: Duration::ZERO,
        };
        cluster.until("all nodes have announced themselves", |cluster| {
            let metadata = cluster.metadata();
            ids().all(|id| metadata.nodes.address_of(id).is_some())
        })?;
        Ok(cluster)
    }

    pub(crate) const fn now(&self) -> Duration {
        self.now
    }

    pub(crate) fn step(&mut self) {
        self.advance(STEP);
    }

    fn advance(&mut self, time: Duration) {
        // Tokio's timers know only whole milliseconds, so the nodes' clocks do not move at every step.
        let millis = (self.now + time).as_millis() - self.now.as_millis();
        self.now += time;
        self.mesh.advance(time);
        while self.mesh.step() {}
        let is_sync_due = self.now >= self.next_sync;
        if is_sync_due {
            self.next_sync = self.now + self.sync_every;
        }
        for node in &mut self.nodes {
            trace::place(self.now, Some(node.id));
            if let Some(disk) = &mut node.disk {
                node.running.enter(|| disk.work(self.now));
            } else if is_sync_due {
                self.syncs += u64::from(node.store.pending_bytes() > 0);
                for _ in 0..node.store.waiting() {
                    node.running.enter(|| node.store.step());
                }
            }
            if millis > 0 {
                node.running.runtime().run_for(Duration::from_millis(millis as u64));
            } else {
                node.running.runtime().run_ready();
            }
        }
    }

    /// For a cluster without load: longer steps make the run faster.
    pub(crate) fn pass(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.advance(TICK);
        }
    }

    pub(crate) fn until(&mut self, what: &str, holds: impl Fn(&Self) -> bool) -> Result<()> {
        let end = self.now + WAIT_MAX;
        while !holds(self) {
            ensure!(self.now < end && !trace::has_failed(), "not reached: {what}");
            self.step();
        }
        Ok(())
    }

    /// As the first node knows it.
    pub(crate) fn metadata(&self) -> Arc<MetadataState> {
        let cluster = self.nodes[0].running.cluster();
        cluster.map_or_else(Arc::default, |cluster| Arc::clone(&cluster.metadata().borrow()))
    }

    /// The leader of each topic, as the first node knows it.
    pub(crate) fn leaders(&self) -> Vec<NodeId> {
        let cluster = self.nodes[0].running.cluster().expect("the node has started");
        let leader = |group| cluster.leader(group).borrow().map(|leader| leader.node);
        self.metadata()
            .topics()
            .filter_map(|(_, topic)| leader(topic.group))
            .collect()
    }

    /// How many entries the groups have written. An entry counts once, not at each replica.
    pub(crate) fn entries(&self) -> Result<u64> {
        let mut lengths: BTreeMap<GroupId, u64> = BTreeMap::new();
        for node in &self.nodes {
            for group in node.store.groups()? {
                let last = node.store.open_group(group)?.state().last;
                let length = lengths.entry(group).or_default();
                *length = last.map_or(0, |last| last.index.get() + 1).max(*length);
            }
        }
        Ok(lengths.values().sum())
    }

    /// The connections from the first node to the others break, and are made anew.
    pub(crate) fn break_links(&self) {
        for other in &self.nodes[1..] {
            self.mesh.break_link(self.nodes[0].id, other.id);
        }
    }

    pub(crate) fn kill(&mut self, id: NodeId) {
        self.mesh.kill(id);
        self.nodes.retain(|node| node.id != id);
    }
}
