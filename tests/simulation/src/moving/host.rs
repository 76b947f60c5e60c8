//! A forwarding node: a real broker with its outbox and forwarder, on a disk that loses what was not synced.
//!
//! Its power is cut now and then, and its disk may be copied. Two hosts may begin with the same run, as the clones of
//! a running machine do.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use nsquorum_broker::{Broker, HostSettings, forward_topics};
use nsquorum_consensus::{Cluster, ClusterNode, ConsensusOptions};
use nsquorum_environment::{Environment, Random, TokioClock};
use nsquorum_ids::{ClusterId, FeatureLevel, NodeId};
use nsquorum_storage::NodeStore as _;
use nsquorum_virtual_time::PausedRuntime;
use parking_lot::Mutex;

use super::producer::{Ledger, Producer};
use super::uplink::{SimulatedDestination, Uplink};
use crate::dice::Dice;
use crate::trace;
use crate::world::disk::Disk;
use crate::world::node::{NodeSpawn, broker, environment, identity};
use crate::world::tuning::{Tuning, start_erasing};
use crate::world::{TICK, World};

/// The node number of host 0, above those of the cluster.
const FIRST_NODE: u64 = 100;
const SHARED_RUN: u64 = 77;
const KEEP_FOR: Duration = Duration::from_secs(3600);
/// A power cut comes once in so many ticks, on average.
const TICKS_PER_POWER_CUT: u64 = 1000;

/// The broker's randomness, from which a run gets its id.
struct RunIds {
    draws_shared_run: Arc<AtomicBool>,
    others: Arc<dyn Random>,
}

impl Random for RunIds {
    fn next(&self) -> u64 {
        if self.draws_shared_run.load(Ordering::Relaxed) {
            SHARED_RUN
        } else {
            self.others.next()
        }
    }
}

pub(super) struct Host {
    id: u64,
    dice: Dice,
    disk: Disk,
    /// Dropping it ends the node's tasks where they wait.
    process: Option<PausedRuntime>,
    starts_at: Duration,
    draws_shared_run: Arc<AtomicBool>,
    pub(super) uplink: Uplink,
    /// Whether it has `--forward-keep`.
    pub(super) keeps: bool,
    pub(super) ledger: Arc<Mutex<Ledger>>,
    pub(super) power_cuts: usize,
    /// How many publishes it had had when its disk was copied.
    pub(super) copied_after: Option<usize>,
}

impl Host {
    pub(super) fn new(id: u64, seed: u64, shares_run: bool) -> Self {
        Self {
            id,
            dice: Dice::new(seed, "host"),
            disk: Disk::new(Dice::new(seed, "disk")),
            process: None,
            keeps: Dice::new(seed, "keeps").percent(50),
            starts_at: Duration::ZERO,
            draws_shared_run: Arc::new(AtomicBool::new(shares_run)),
            uplink: Uplink::new(id, Dice::new(seed, "uplink")),
            ledger: Arc::default(),
            power_cuts: 0,
            copied_after: None,
        }
    }

    /// Another machine with a copy of the disk, including the messages that wait there.
    pub(super) fn copy(&mut self, id: u64) -> Self {
        self.copied_after = Some(self.ledger.lock().published.len());
        let mut copy = Self::new(id, self.dice.next(), false);
        copy.disk.exchange(self.disk.copy());
        copy
    }

    const fn node(&self) -> NodeId {
        NodeId::new(FIRST_NODE + self.id)
    }

    pub(super) fn cut_power_now_and_then(&mut self, now: Duration) {
        if self.process.is_none() || self.dice.below(TICKS_PER_POWER_CUT) > 0 {
            return;
        }
        trace::line(format_args!("moving: host {} loses its power", self.id));
        self.process = None;
        self.disk.crash();
        self.draws_shared_run.store(false, Ordering::Relaxed);
        self.starts_at = now + self.dice.millis(0, 500);
        self.power_cuts += 1;
    }

    /// Lets the host work for one tick.
    pub(super) fn work(&mut self, world: &World) {
        trace::place(world.now(), Some(self.node()));
        if self.process.is_none() && world.now() >= self.starts_at {
            self.process = Some(self.start(world));
        }
        if let Some(process) = &self.process {
            let _entered = process.handle().enter();
            self.disk.work(world.now());
            process.run_for(TICK);
        }
        trace::place(world.now(), None);
        self.uplink.carry(world);
        if self.uplink.was_used() {
            self.draws_shared_run.store(false, Ordering::Relaxed);
        }
    }

    fn start(&mut self, world: &World) -> PausedRuntime {
        let runtime = PausedRuntime::new();
        let entered = runtime.handle().enter();
        let store = self.disk.store();
        let spawn = NodeSpawn {
            runtime: runtime.handle().clone(),
            dice: Dice::new(self.dice.next(), "process"),
            read_delay: self.disk.read_delay(),
            activity: store.disk_activity(),
        };
        let environment = environment(&Arc::new(TokioClock::new(world.wall_time())), spawn);
        // A copy of the disk has the same identity, so all hosts do.
        let identity = identity(NodeId::new(FIRST_NODE), self.disk.begin(), &self.dice);
        let tuning = Tuning::for_faults(identity.incarnation);
        let with_run_ids = Environment {
            random: Arc::new(RunIds {
                draws_shared_run: Arc::clone(&self.draws_shared_run),
                others: Arc::clone(&environment.random),
            }),
            ..environment.clone()
        };
        let broker = broker(with_run_ids, store.clone(), tuning);
        let options = ConsensusOptions {
            store: Arc::new(store),
            environment,
            identity,
            checkpoint_bytes: tuning.checkpoint_bytes,
            busy_from_topics: tuning.busy_from_topics,
            replace_after: Duration::ZERO,
        };
        let producer = Producer {
            host: self.id,
            dice: Dice::new(self.dice.next(), "producer"),
            ledger: Arc::clone(&self.ledger),
        };
        let settings = HostSettings {
            directory: ClusterId::new([0; 16]),
            name: format!("host{}", self.id),
            keep_for: self.keeps.then_some(KEEP_FOR),
            keep_bytes: u64::MAX,
        };
        let serving = serve(options, tuning, settings, broker, self.uplink.destination(), producer);
        drop(runtime.handle().spawn(async {
            if let Err(error) = serving.await {
                trace::fail(format_args!("moving: a host does not start: {error}"));
            }
        }));
        drop(entered);
        runtime
    }
}

async fn serve(
    options: ConsensusOptions,
    tuning: Tuning,
    settings: HostSettings,
    broker: Broker,
    destination: SimulatedDestination,
    producer: Producer,
) -> anyhow::Result<()> {
    let cluster = Arc::new(ClusterNode::start(options, Arc::new(broker.clone())).await?);
    start_erasing(&cluster, tuning);
    broker.connect(Arc::clone(&cluster) as Arc<dyn Cluster>);
    cluster.announce_level(FeatureLevel::CURRENT).await?;
    let host = broker.become_forwarding_node(settings);
    tokio::join!(forward_topics(broker.clone(), host, destination), producer.run(broker));
    Ok(())
}
