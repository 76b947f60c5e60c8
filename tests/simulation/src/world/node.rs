//! The process of a node, as far as the node can tell.
//!
//! It has a runtime of its own on the one thread of the simulation. Dropping it ends every task where it waits, as
//! SIGKILL does; not stepping it is a process that stands still.

use std::collections::BTreeSet;
use std::future::Future;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use nsquorum_broker::{Broker, BrokerConfig};
use nsquorum_consensus::{
    Cluster, ClusterNode, ClusterPeers, ConsensusOptions, CopyRate, Newcomer, NodeDescription, NodeIdentity, PeerPlace,
    join_cluster,
};
use nsquorum_environment::{
    Clock, Environment, Monotonic, ProcessorTimes, SeededRandom, Spawn, Task, TokioClock, WallTime,
};
use nsquorum_ids::{ClusterId, FeatureLevel, GroupId, NodeId, NodeIncarnation};
use nsquorum_links::{Links, MemoryMesh, PeerIdentity};
use nsquorum_monitor::{Monitor, Settings, Vitals};
use nsquorum_storage::{DiskActivity, MemoryStore, NodeStore as _};
use nsquorum_virtual_time::PausedRuntime;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

use super::disk::ReadDelay;
use super::links::NodeLinks;
use super::traffic::TrafficMeter;
use super::tuning::{Tuning, start_erasing};
use crate::dice::Dice;
use crate::trace;

/// As the server's default.
pub(crate) const PUBLISH_TIMEOUT: Duration = Duration::from_secs(5);

/// As the server's default.
const REPLICATION_FACTOR: u8 = 3;
const READ_STEP: Duration = Duration::from_millis(100);

/// How a node comes to be in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    /// The cluster begins with it.
    Founder,
    /// Its directory is empty: it asks to be let in.
    Asks,
    /// It was let in.
    Joined,
}

/// What a node begins with.
pub(crate) struct Start<'a> {
    pub(crate) identity: NodeIdentity,
    pub(crate) cluster: ClusterId,
    pub(crate) part: Part,
    /// Nothing listens there: nodes of a mesh find each other by themselves.
    pub(crate) address: String,
    /// With which the cluster begins.
    pub(crate) founders: BTreeSet<NodeId>,
    /// Whether others may join the cluster.
    pub(crate) grows: bool,
    /// Whether it may lack what it has confirmed.
    pub(crate) is_set_back: bool,
    pub(crate) mesh: &'a MemoryMesh,
    pub(crate) store: MemoryStore,
    pub(crate) read_delay: ReadDelay,
    /// The feature level that it announces.
    pub(crate) level: FeatureLevel,
    /// Empty for none.
    pub(crate) zone: String,
    pub(crate) wall: WallTime,
    pub(crate) dice: Dice,
    pub(crate) tuning: Tuning,
    /// Counts the frames that the node receives.
    pub(crate) meter: Option<TrafficMeter>,
}

/// A node that runs, until it is dropped.
pub(crate) struct RunningNode {
    runtime: PausedRuntime,
    clock: Arc<TokioClock>,
    broker: Arc<OnceLock<Broker>>,
    cluster: Arc<OnceLock<Arc<ClusterNode>>>,
    links: Arc<NodeLinks>,
    monitor: Option<Monitor>,
    was_let_in: Arc<AtomicBool>,
    has_lost_data: Arc<AtomicBool>,
}

/// Tokio's tasks. Work that may wait for a disk runs in one piece after a while.
pub(crate) struct NodeSpawn {
    pub(crate) runtime: Handle,
    pub(crate) dice: Dice,
    pub(crate) read_delay: ReadDelay,
    pub(crate) activity: DiskActivity,
}

impl Spawn for NodeSpawn {
    fn spawn(&self, task: Task) {
        drop(self.runtime.spawn(task));
    }

    fn spawn_blocking(&self, work: Box<dyn FnOnce() + Send>) {
        let delay = self.dice.millis(0, 4);
        let read_delay = self.read_delay.clone();
        let reading = self.activity.begin();
        drop(self.runtime.spawn(async move {
            tokio::time::sleep(delay).await;
            // In steps, because a hanging read ends when the disk recovers.
            let mut waited = Duration::ZERO;
            while waited < read_delay.get() {
                tokio::time::sleep(READ_STEP).await;
                waited += READ_STEP;
            }
            drop(reading);
            work();
        }));
    }
}

/// The process seems to use its one core all the time.
struct OverworkedClock(Arc<TokioClock>);

impl Clock for OverworkedClock {
    fn now(&self) -> Monotonic {
        self.0.now()
    }

    fn wall(&self) -> WallTime {
        self.0.wall()
    }

    fn processor_times(&self) -> Option<ProcessorTimes> {
        Some(ProcessorTimes {
            used: self.now().since(Monotonic::START),
            waited: Duration::ZERO,
            cores: 1.0,
        })
    }
}

pub(crate) fn environment(clock: &Arc<TokioClock>, spawn: NodeSpawn) -> Environment {
    Environment {
        clock: Arc::clone(clock) as Arc<dyn Clock>,
        random: Arc::new(SeededRandom::new(spawn.dice.next())),
        spawn: Arc::new(spawn),
    }
}

fn tuned_environment(clock: &Arc<TokioClock>, spawn: NodeSpawn, tuning: Tuning) -> Environment {
    let mut environment = environment(clock, spawn);
    if tuning.is_overworked {
        environment.clock = Arc::new(OverworkedClock(Arc::clone(clock)));
    }
    environment
}

pub(crate) fn broker(environment: Environment, store: MemoryStore, tuning: Tuning) -> Broker {
    Broker::new(BrokerConfig {
        new_topics_per_client: 0,
        replicas_max: usize::MAX,
        set_aside_max: 1_000_000,
        retain_bytes_min: tuning.retain_bytes_min,
        erase_within: tuning.erase_within,
        environment,
        publish_bytes_max: 1 << 20,
        window_bytes_max: tuning.window_bytes_max,
        space: Arc::new(move || store.space()),
        latency: None,
        ephemeral_depth_max: 10_000,
        known_channels: None,
    })
}

/// To be called in the node's runtime, before the links start.
fn start_monitor(broker: &Broker, links: &Arc<dyn Links>) -> Monitor {
    let monitor = Monitor::new(broker.clone(), Settings::default());
    monitor.link(Arc::clone(links));
    drop(tokio::spawn(monitor.clone().run(|| async { Vitals::default() })));
    monitor
}

/// What a node does when a peer misses entries that it had confirmed.
fn on_loss(is_expected: bool, is_told: Arc<AtomicBool>) -> impl Fn(NodeId, GroupId) {
    move |by, group| {
        is_told.store(true, Ordering::Relaxed);
        if !is_expected {
            trace::fail(format_args!("node {by} misses confirmed entries of group {group}"));
        }
    }
}

impl RunningNode {
    pub(crate) fn start(start: Start<'_>) -> Self {
        let runtime = PausedRuntime::new();
        let entered = runtime.handle().enter();
        let clock = Arc::new(TokioClock::new(start.wall));
        let spawn = NodeSpawn {
            runtime: runtime.handle().clone(),
            dice: start.dice,
            read_delay: start.read_delay,
            activity: start.store.disk_activity(),
        };
        let environment = tuned_environment(&clock, spawn, start.tuning);
        let broker = broker(environment.clone(), start.store.clone(), start.tuning);
        let links = start.mesh.join(PeerIdentity {
            cluster: (start.part != Part::Asks).then_some(start.cluster),
            node: start.identity.node,
            incarnation: start.identity.incarnation,
        });
        let node_links = Arc::new(NodeLinks {
            links: Arc::clone(&links),
            runtime: runtime.handle().clone(),
            meter: start.meter,
        });
        let shared = Arc::clone(&node_links) as Arc<dyn Links>;
        let (node, address, tuning) = (start.identity.node, start.address, start.tuning);
        let monitor = tuning.has_monitor.then(|| start_monitor(&broker, &shared));
        let options = ConsensusOptions {
            store: Arc::new(start.store),
            environment,
            identity: start.identity,
            checkpoint_bytes: tuning.checkpoint_bytes,
            busy_from_topics: tuning.busy_from_topics,
            replace_after: Duration::ZERO,
        };
        let (served, joined) = (Arc::new(OnceLock::new()), Arc::new(OnceLock::new()));
        let serving = (Arc::clone(&served), Arc::clone(&joined));
        let was_let_in = Arc::new(AtomicBool::new(false));
        let (is_in, part, grows) = (Arc::clone(&was_let_in), start.part, start.grows);
        let members = Some(start.founders).filter(|_| part == Part::Founder);
        let has_lost_data = Arc::new(AtomicBool::new(false));
        let data_lost = on_loss(start.is_set_back, Arc::clone(&has_lost_data));
        drop(entered);
        drop(runtime.handle().spawn(async move {
            if part == Part::Asks {
                let newcomer = Newcomer::new(address, FeatureLevel::CURRENT);
                join_cluster(shared, || links.start(), newcomer).await;
                return is_in.store(true, Ordering::Relaxed);
            }
            broker.link(Arc::clone(&shared), PUBLISH_TIMEOUT);
            let peers = ClusterPeers {
                close_consumers_after: Duration::ZERO,
                names_others: true,
                links: shared,
                members: members.unwrap_or_default(),
                copy_rate: CopyRate::UNLIMITED,
                data_lost: Arc::new(data_lost),
            };
            match ClusterNode::join(options, peers, Arc::new(broker.clone())).await {
                Ok(cluster) => {
                    let cluster = Arc::new(cluster);
                    if grows {
                        cluster.scrub(tuning.scrub_interval);
                        start_erasing(&cluster, tuning);
                        cluster.meet_peers(PeerPlace {
                            address: address.clone(),
                            known: Vec::new(),
                            named: BTreeSet::new(),
                            founded: None,
                        });
                    }
                    broker.connect(Arc::clone(&cluster) as Arc<dyn Cluster>);
                    links.start();
                    trace::line(format_args!("runs"));
                    _ = serving.1.set(Arc::clone(&cluster));
                    // Unlike a real node, it takes clients before it has heard from a majority.
                    let serve = async {
                        if cluster.wait_for_serving_level().await.is_ok() {
                            _ = serving.0.set(broker);
                        }
                    };
                    if let ((), Err(error)) = tokio::join!(serve, cluster.announce_level(start.level)) {
                        trace::line(format_args!("does not announce its feature level: {error}"));
                    }
                    if grows {
                        announce(&cluster, node, address, start.zone).await;
                    }
                }
                Err(error) => trace::line(format_args!("does not start: {error}")),
            }
        }));
        Self {
            runtime,
            clock,
            broker: served,
            cluster: joined,
            links: node_links,
            monitor,
            was_let_in,
            has_lost_data,
        }
    }

    /// Whether the cluster has answered. The node starts again then, as a member.
    pub(crate) fn was_let_in(&self) -> bool {
        self.was_let_in.load(Ordering::Relaxed)
    }

    /// Whether a peer has told it so. A real node ends then.
    pub(crate) fn has_lost_data(&self) -> bool {
        self.has_lost_data.load(Ordering::Relaxed)
    }

    /// The runtime, with which the world lets the node work.
    pub(crate) const fn runtime(&self) -> &PausedRuntime {
        &self.runtime
    }

    /// Calls something as the node.
    pub(crate) fn enter<T>(&self, call: impl FnOnce() -> T) -> T {
        let _node = self.runtime.handle().enter();
        call()
    }

    pub(crate) fn spawn<T: Send + 'static>(&self, task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
        self.runtime.handle().spawn(task)
    }

    /// The broker, once the node runs.
    pub(crate) fn broker(&self) -> Option<&Broker> {
        self.broker.get()
    }

    pub(crate) fn cluster(&self) -> Option<&Arc<ClusterNode>> {
        self.cluster.get()
    }

    pub(crate) const fn monitor(&self) -> Option<&Monitor> {
        self.monitor.as_ref()
    }

    pub(crate) fn task_count(&self) -> usize {
        self.runtime.handle().metrics().num_alive_tasks()
    }

    pub(crate) fn link_count(&self) -> usize {
        self.links.count()
    }

    /// Whether the node runs and is linked to so many peers.
    pub(crate) fn reaches(&self, count: usize) -> bool {
        self.cluster.get().is_some() && self.link_count() == count
    }

    pub(crate) fn jump_wall(&self, nanos: i64) {
        self.clock.jump_wall(nanos);
    }
}

/// Says what other nodes need to know of this one before topics can be put there, as the server does.
async fn announce(cluster: &ClusterNode, node: NodeId, address: String, zone: String) {
    let description = NodeDescription {
        hostname: format!("node{node}"),
        broadcast_address: format!("node{node}"),
        tcp_port: 4150,
        http_port: 4151,
        version: "1.3.0".into(),
        topology_zone: zone,
        topology_region: String::new(),
        release: String::new(),
    };
    // They fail when the node stops.
    drop(cluster.announce(description).await);
    let announced = cluster.announce_address(address, FeatureLevel::CURRENT, REPLICATION_FACTOR);
    drop(announced.await);
}

/// The identity of a node's start, counted from 1.
pub(crate) fn identity(node: NodeId, start: u32, dice: &Dice) -> NodeIdentity {
    let random = u32::try_from(dice.below(1 << 32)).expect("below 2^32");
    NodeIdentity {
        node,
        incarnation: NodeIncarnation::of_start(start, random),
    }
}
