//! Machines, the network between them, and time.

pub(crate) mod disk;
pub(crate) mod entropy;
mod links;
pub(crate) mod node;
pub(crate) mod steady_cluster;
mod traffic;
pub(crate) mod tuning;
mod unseen_starts;

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use nsquorum_broker::Broker;
use nsquorum_consensus::ClusterNode;
use nsquorum_environment::WallTime;
use nsquorum_ids::{ClusterId, FeatureLevel, GroupId, LogIndex, NodeId};
use nsquorum_links::{MemoryMesh, MeshOptions, MeshOrder};
use nsquorum_storage::{GroupLog as _, NodeStore as _};

use self::disk::{Directory, Disk};
use self::node::{Part, RunningNode, Start, identity};
use self::tuning::Tuning;
use crate::dice::Dice;
use crate::trace;

/// Nodes take turns of this length. Shorter ones find nothing more, and take as much longer.
pub(crate) const TICK: Duration = Duration::from_millis(4);
/// No frame takes longer, unless its link is held.
const FRAME_DELAY_MAX: Duration = Duration::from_millis(100);
/// So many entries lie in one block of a disk, at most.
const ENTRIES_PER_BLOCK: u64 = 30;
/// The nodes' clocks begin at this second.
pub(crate) const WALL_START_SECONDS: u64 = 1_800_000_000;

/// A computer: its disk outlives the node's process.
pub(crate) struct Machine {
    part: Part,
    /// Where its peers reach it.
    address: String,
    pub(crate) disk: Disk,
    /// How far its wall clock is off, in nanoseconds.
    wall_error: i64,
    /// How often its node has started.
    starts: u32,
    running: Option<RunningNode>,
    /// An older copy of the node's directory.
    backup: Option<Directory>,
    /// The node's directory, while it runs on a copy.
    original: Option<Directory>,
    /// It went back to a snapshot, so its peers may miss what it had confirmed.
    is_set_back: bool,
    /// Part of its data cannot be read any more.
    is_damaged: bool,
    /// Since when the process stands still.
    paused_since: Option<Duration>,
    /// A process that wakes may serve its clients before it reads what its peers have sent: until then.
    deaf_until: Option<Duration>,
}

pub(crate) struct World {
    seed: u64,
    now: Duration,
    pub(crate) mesh: MemoryMesh,
    /// The id that forwarding nodes are told.
    pub(crate) cluster: ClusterId,
    /// The feature level that nodes announce when they start.
    pub(crate) level: FeatureLevel,
    machines: BTreeMap<NodeId, Machine>,
    /// With which the cluster begins.
    founders: BTreeSet<NodeId>,
    /// Whether nodes join the cluster.
    grows: bool,
    /// The highest number that a node had.
    next_node: u64,
    dice: Dice,
}

impl Machine {
    fn new(seed: u64, node: u64, part: Part) -> Self {
        Self {
            part,
            address: format!("node{node}:4170"),
            disk: Disk::new(Dice::new(seed, &format!("disk {node}"))),
            wall_error: 0,
            starts: 0,
            running: None,
            backup: None,
            original: None,
            is_set_back: false,
            is_damaged: false,
            paused_since: None,
            deaf_until: None,
        }
    }

    pub(crate) const fn starts(&self) -> u32 {
        self.starts
    }

    pub(crate) const fn is_paused(&self) -> bool {
        self.paused_since.is_some()
    }

    pub(crate) const fn is_damaged(&self) -> bool {
        self.is_damaged
    }

    /// Whether something that it has cannot be read.
    pub(crate) fn has_damage(&self) -> bool {
        self.disk.store().is_damaged()
    }

    pub(crate) const fn has_backup(&self) -> bool {
        self.backup.is_some()
    }

    pub(crate) const fn runs_on_copy(&self) -> bool {
        self.original.is_some()
    }
}

impl World {
    /// Computers that are switched off: those of a cluster, and those that may join it.
    pub(crate) fn new(seed: u64, founders: u64, newcomers: u64) -> Self {
        let dice = Dice::new(seed, "world");
        let order = MeshOrder::Delayed {
            seed: dice.next(),
            delay_max: FRAME_DELAY_MAX,
        };
        let machine = |number| {
            let part = if number > founders { Part::Asks } else { Part::Founder };
            Machine::new(seed, number, part)
        };
        Self {
            seed,
            now: Duration::ZERO,
            cluster: ClusterId::new(u128::from(seed).to_be_bytes()),
            level: FeatureLevel::CURRENT,
            mesh: MemoryMesh::new(MeshOptions {
                order,
                ..MeshOptions::default()
            }),
            machines: (1..=founders + newcomers)
                .map(|number| (NodeId::new(number), machine(number)))
                .collect(),
            founders: (1..=founders).map(NodeId::new).collect(),
            grows: newcomers > 0,
            next_node: founders + newcomers,
            dice,
        }
    }

    /// Another cluster at the same addresses and the same time. Of its three nodes, which are off, one is the founder.
    pub(crate) fn successor(&self, founder: NodeId) -> Self {
        let seed = self.dice.next();
        let mut next = Self {
            now: self.now,
            grows: true,
            next_node: self.next_node + 2,
            founders: BTreeSet::from([founder]),
            ..Self::new(seed, 0, 0)
        };
        next.machines
            .insert(founder, Machine::new(seed, founder.get(), Part::Founder));
        for number in [next.next_node - 1, next.next_node] {
            next.machines
                .insert(NodeId::new(number), Machine::new(seed, number, Part::Asks));
        }
        next
    }

    pub(crate) const fn now(&self) -> Duration {
        self.now
    }

    pub(crate) fn nodes(&self) -> Vec<NodeId> {
        self.machines.keys().copied().collect()
    }

    /// Those with which the cluster begins.
    pub(crate) fn founders(&self) -> BTreeSet<NodeId> {
        self.founders.clone()
    }

    /// Those that ask to be let in, once they are started.
    pub(crate) fn newcomers(&self) -> Vec<NodeId> {
        let newcomers = self.machines.iter().filter(|(_, machine)| machine.part == Part::Asks);
        newcomers.map(|(node, _)| *node).collect()
    }

    /// Whether nodes join the cluster.
    pub(crate) const fn grows(&self) -> bool {
        self.grows
    }

    /// What the nodes know that run.
    pub(crate) fn clusters(&self) -> impl Iterator<Item = &Arc<ClusterNode>> {
        self.machines
            .values()
            .filter_map(|machine| machine.running.as_ref()?.cluster())
    }

    /// A node's disk is lost. A new one takes its place, and asks to be let into the cluster. Returns the new
    /// node and the lost machine.
    pub(crate) fn replace(&mut self, node: NodeId) -> (NodeId, Machine) {
        self.kill(node);
        let lost = self.machines.remove(&node).expect("a machine for every node");
        self.next_node += 1;
        let new = self.next_node;
        trace::line(format_args!("the disk of {node} is lost, and {new} takes its place"));
        let machine = Machine {
            address: lost.address.clone(),
            ..Machine::new(self.seed, new, Part::Asks)
        };
        self.machines.insert(NodeId::new(new), machine);
        self.start(NodeId::new(new));
        (NodeId::new(new), lost)
    }

    /// A disk that was taken for lost is there again.
    pub(crate) fn bring_back(&mut self, node: NodeId, machine: Machine) {
        self.machines.insert(node, machine);
        self.start(node);
    }

    /// A machine that is off goes back to a snapshot.
    pub(crate) fn set_back(&mut self, node: NodeId, snapshot: Directory) {
        let machine = self.machine(node);
        machine.disk.exchange(snapshot);
        machine.is_set_back = true;
    }

    /// All machines but one are lost, and as many new ones are there to join it. All are switched off.
    pub(crate) fn lose_all_but(&mut self, survivor: NodeId) {
        self.founders = BTreeSet::from([survivor]);
        self.machine(survivor).part = Part::Founder;
        for node in self.nodes().into_iter().filter(|node| *node != survivor) {
            self.take_away(node);
            self.next_node += 1;
            let machine = Machine::new(self.seed, self.next_node, Part::Asks);
            self.machines.insert(NodeId::new(self.next_node), machine);
        }
    }

    /// What a clock shows that is right.
    pub(crate) fn wall_time(&self) -> WallTime {
        let wall = Duration::from_secs(WALL_START_SECONDS) + self.now;
        WallTime::from_nanos(u64::try_from(wall.as_nanos()).expect("a time of this century"))
    }

    /// The node is switched off for good.
    pub(crate) fn take_away(&mut self, node: NodeId) {
        trace::line(format_args!("{node} is taken away"));
        self.kill(node);
        self.machines.remove(&node);
    }

    /// Whether there still is such a node.
    pub(crate) fn has(&self, node: NodeId) -> bool {
        self.machines.contains_key(&node)
    }

    pub(crate) fn machine(&mut self, node: NodeId) -> &mut Machine {
        self.machines.get_mut(&node).expect("a machine for every node")
    }

    pub(crate) fn running(&self, node: NodeId) -> Option<&RunningNode> {
        self.machines.get(&node)?.running.as_ref()
    }

    pub(crate) fn machines(&self) -> impl Iterator<Item = (NodeId, &Machine)> {
        self.machines.iter().map(|(node, machine)| (*node, machine))
    }

    /// Starts a node that does not run.
    pub(crate) fn start(&mut self, node: NodeId) {
        trace::place(self.now, Some(node));
        let (founders, grows, wall) = (self.founders(), self.grows(), self.wall_time().as_nanos());
        let machine = self.machines.get_mut(&node).expect("a machine for every node");
        assert!(machine.running.is_none(), "node {node} runs");
        machine.starts += 1;
        // Its clocks begin now. Catching up on the earlier part of a pause would put them ahead.
        machine.paused_since = machine.paused_since.map(|_| self.now);
        let dice = Dice::new(self.seed, &format!("start {} of node {node}", machine.starts));
        trace::line(format_args!("starts"));
        let identity = identity(node, machine.disk.begin(), &dice);
        machine.running = Some(RunningNode::start(Start {
            identity,
            tuning: Tuning::for_faults(identity.incarnation),
            meter: None,
            cluster: self.cluster,
            part: machine.part,
            address: machine.address.clone(),
            founders,
            grows,
            is_set_back: machine.is_set_back,
            mesh: &self.mesh,
            store: machine.disk.store(),
            read_delay: machine.disk.read_delay(),
            level: self.level,
            zone: zone(self.seed, node),
            wall: WallTime::from_nanos(wall.saturating_add_signed(machine.wall_error)),
            dice,
        }));
    }

    /// The node's process is gone, and what was not synced with it.
    pub(crate) fn kill(&mut self, node: NodeId) {
        trace::place(self.now, Some(node));
        self.mesh.kill(node);
        let machine = self.machine(node);
        if machine.running.take().is_some() {
            machine.paused_since = None;
            machine.disk.crash();
            trace::line(format_args!("is killed"));
        }
    }

    /// Somebody copies the directory of a node that is off.
    pub(crate) fn back_up(&mut self, node: NodeId) {
        let machine = self.machine(node);
        machine.backup = Some(machine.disk.copy());
    }

    /// Somebody puts the older copy in the place of the directory, and starts it alone more often than the node has
    /// ever started. The node is off.
    pub(crate) fn restore(&mut self, node: NodeId) {
        let machine = self.machine(node);
        if let Some(backup) = machine.backup.take() {
            machine.original = Some(machine.disk.exchange(backup));
            machine.disk.start_unseen(machine.starts);
        }
    }

    /// The mistake is found, and the right directory comes back. The node is off.
    pub(crate) fn put_back(&mut self, node: NodeId) {
        let machine = self.machine(node);
        if let Some(original) = machine.original.take() {
            machine.disk.exchange(original);
        }
    }

    /// A damaged block of this node's disk: some entries of a topic in a row cannot be read from now on.
    pub(crate) fn damage(&mut self, node: NodeId) {
        let store = self.machine(node).disk.store();
        let topics: Vec<_> = store.groups().unwrap_or_default();
        let topics: Vec<_> = topics.into_iter().filter(|group| *group != GroupId::METADATA).collect();
        if topics.is_empty() {
            return;
        }
        let group = *self.dice.pick(&topics);
        let Ok(log) = store.open_group(group) else { return };
        let state = log.state();
        let first = state.last_purged.map_or(0, |purged| purged.index.get() + 1);
        let last = state.last.map_or(0, |last| last.index.get());
        if last > first {
            let first = first + self.dice.below(last - first);
            let last = (last - 1).min(first + self.dice.below(ENTRIES_PER_BLOCK));
            trace::line(format_args!(
                "node {node} cannot read entries {first} to {last} of group {group}"
            ));
            for index in first..=last {
                store.damage(group, LogIndex::new(index));
            }
            // A cluster that grows replaces the replica.
            let stays = !self.grows;
            self.machine(node).is_damaged = stays;
        }
    }

    /// Whether most nodes run, which remember the clocks of the others, or all clocks are right.
    pub(crate) fn knows_the_time(&self) -> bool {
        let running = self
            .machines
            .values()
            .filter(|machine| machine.running.is_some() && !machine.runs_on_copy());
        running.count() * 2 > self.machines.len() || self.machines.values().all(|machine| machine.wall_error == 0)
    }

    /// Whether the clocks of most nodes stay right if this one's becomes wrong.
    pub(crate) fn may_be_wrong(&self, node: NodeId) -> bool {
        let others = self
            .machines
            .iter()
            .filter(|(of, machine)| **of != node && machine.wall_error != 0);
        (others.count() + 1) * 2 < self.machines.len()
    }

    /// Whether all nodes run and are linked with each other.
    pub(crate) fn is_whole(&self) -> bool {
        let others = self.machines.len() - 1;
        let reaches_all = |machine: &Machine| machine.running.as_ref().is_some_and(|node| node.reaches(others));
        self.machines.values().all(reaches_all)
    }

    /// The node's process stands still.
    pub(crate) fn pause(&mut self, node: NodeId) {
        let now = self.now;
        self.machine(node).paused_since.get_or_insert(now);
    }

    pub(crate) fn is_paused(&self, node: NodeId) -> bool {
        self.machines[&node].paused_since.is_some()
    }

    pub(crate) fn resume(&mut self, node: NodeId) {
        let (now, deaf_for) = (self.now, self.dice.millis(0, 20));
        let machine = self.machine(node);
        if let (Some(since), Some(running)) = (machine.paused_since.take(), &machine.running) {
            running.runtime().wake_after(now.saturating_sub(since));
        }
        machine.deaf_until = Some(now + deaf_for);
    }

    /// A paused node's clocks stand still here, so a frame would seem to arrive before it was sent. The end of another
    /// fault may release the frames, so they are held anew at every tick.
    fn hold_frames_for_paused(&mut self) {
        let now = self.now;
        for node in self.nodes() {
            if self.machine(node).deaf_until.take_if(|until| *until <= now).is_some() {
                self.machines
                    .keys()
                    .for_each(|peer| self.mesh.release(*peer, node, None));
            }
        }
        for (node, _) in self
            .machines()
            .filter(|(_, machine)| machine.paused_since.or(machine.deaf_until).is_some())
        {
            for peer in self.machines.keys().filter(|peer| **peer != node) {
                self.mesh.hold(*peer, node, None);
            }
        }
    }

    /// The node's wall clock jumps.
    pub(crate) fn jump_wall(&mut self, node: NodeId, nanos: i64) {
        let machine = self.machine(node);
        machine.wall_error += nanos;
        if let Some(running) = &machine.running {
            running.jump_wall(nanos);
        }
    }

    /// A moment passes. Nodes take their turns in any order.
    pub(crate) fn tick(&mut self) {
        self.now += TICK;
        trace::place(self.now, None);
        self.hold_frames_for_paused();
        self.mesh.advance(TICK);
        while self.mesh.step() {}
        let mut order: Vec<_> = self.machines.keys().map(|node| (self.dice.next(), *node)).collect();
        order.sort_unstable();
        for (_, node) in order {
            let now = self.now;
            trace::place(now, Some(node));
            let machine = self.machine(node);
            if let (Some(running), None) = (&machine.running, machine.paused_since) {
                running.enter(|| machine.disk.work(now));
                running.runtime().run_for(TICK);
            }
        }
        trace::place(self.now, None);
        let asking = self.machines.iter().filter(|(_, machine)| machine.part == Part::Asks);
        let has_answer = |machine: &Machine| machine.running.as_ref().is_some_and(RunningNode::was_let_in);
        let let_in: Vec<_> = asking
            .filter(|(_, machine)| has_answer(machine))
            .map(|(node, _)| *node)
            .collect();
        for node in let_in {
            self.kill(node);
            self.machine(node).part = Part::Joined;
            self.start(node);
        }
    }

    /// Lets a node do something for a client, which hears of it later; `None` if the node does not run.
    pub(crate) fn ask<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
        &self,
        node: NodeId,
        ask: impl FnOnce(Broker) -> F,
    ) -> Option<Receiver<T>> {
        let running = self.running(node)?;
        let asked = ask(running.broker()?.clone());
        let (answer, answered) = channel();
        drop(running.spawn(async move { drop(answer.send(asked.await)) }));
        Some(answered)
    }
}

/// In half of the runs each node is in one of three zones, so replicas also move to spread over those.
fn zone(seed: u64, node: NodeId) -> String {
    if Dice::new(seed, "zones").percent(50) {
        format!("zone{}", Dice::new(seed, &format!("zone of {node}")).below(3))
    } else {
        String::new()
    }
}
