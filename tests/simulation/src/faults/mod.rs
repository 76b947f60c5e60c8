//! What goes wrong, and when it ends. Each run has some kinds of faults and not others: a fault that always comes with
//! all the rest hides what it does alone.

pub(crate) mod growth;
pub(crate) mod lost_majority;
pub(crate) mod sickness;

use std::collections::BTreeMap;
use std::time::Duration;

use nsquorum_ids::NodeId;

use crate::dice::Dice;
use crate::trace;
use crate::world::World;

/// A link on which nothing was heard for this long is given up.
const SILENCE_MAX: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// A process is killed, and what was not synced is lost.
    Kill,
    /// All of them at once.
    PowerCut,
    /// Nothing passes between two nodes.
    Cut,
    /// Nothing passes in one direction.
    CutOneWay,
    /// A living node refuses connections of another.
    Refuse,
    /// A connection breaks, with what was under way.
    Break,
    /// A process stands still.
    Pause,
    /// A wall clock jumps.
    ClockJump,
    /// A disk does not answer for a while.
    DiskStall,
    /// A disk refuses to write; the node ends itself.
    DiskError,
    /// A node is started on an older copy of its directory, for a while.
    OlderCopy,
    /// Part of a topic's log cannot be read any more on one node.
    Damage,
    /// A machine stands still until the others have elected new leaders. It wakes up with a disk that still hangs, and
    /// without its link to one peer.
    Freeze,
}

impl Fault {
    pub(crate) const ALL: [Self; 13] = [
        Self::Kill,
        Self::PowerCut,
        Self::Cut,
        Self::CutOneWay,
        Self::Refuse,
        Self::Break,
        Self::Pause,
        Self::ClockJump,
        Self::DiskStall,
        Self::DiskError,
        Self::OlderCopy,
        Self::Damage,
        Self::Freeze,
    ];
}

/// What happens later because of a fault.
#[derive(Clone, Copy, Debug)]
enum Consequence {
    Start(NodeId),
    /// The node has noticed that its disk is broken.
    End(NodeId),
    /// Silence is noticed on these links.
    GiveUp(NodeId, NodeId),
    Heal(NodeId, NodeId),
    /// Nothing passes in this direction for a while.
    Silence(NodeId, NodeId),
    Resume(NodeId),
    /// The node gets its own directory back.
    PutBack(NodeId),
}

pub(crate) struct Faults {
    dice: Dice,
    kinds: Vec<Fault>,
    next: Duration,
    consequences: BTreeMap<(Duration, u64), Consequence>,
    count: u64,
}

impl Faults {
    /// Only these kinds, or some that the seed chooses; in any case without `spared`.
    pub(crate) fn new(seed: u64, only: Option<Vec<Fault>>, spared: &[Fault]) -> Self {
        let dice = Dice::new(seed, "faults");
        let mut kinds = only.unwrap_or_else(|| Fault::ALL.into_iter().filter(|_| dice.percent(40)).collect());
        kinds.retain(|kind| !spared.contains(kind));
        trace::line(format_args!("faults: {kinds:?}"));
        Self {
            dice,
            kinds,
            next: Duration::ZERO,
            consequences: BTreeMap::new(),
            count: 0,
        }
    }

    pub(crate) fn act(&mut self, world: &mut World) {
        while let Some(first) = self.consequences.first_entry()
            && first.key().0 <= world.now()
        {
            let consequence = first.remove();
            self.follow(world, consequence);
        }
        if world.now() >= self.next {
            if !self.kinds.is_empty() && self.next > Duration::ZERO {
                let fault = *self.dice.pick(&self.kinds);
                self.begin(world, fault);
            }
            self.next = world.now() + self.dice.millis(10, 2000);
        }
    }

    /// Ends all faults. Nodes that are down start again.
    pub(crate) fn stop(&mut self, world: &mut World) {
        trace::line(format_args!("faults end"));
        for consequence in std::mem::take(&mut self.consequences).into_values() {
            self.follow(world, consequence);
        }
        world.mesh.heal_all();
        // Of the starts that ends of other faults have planned.
        for consequence in std::mem::take(&mut self.consequences).into_values() {
            self.follow(world, consequence);
        }
    }

    fn plan(&mut self, at: Duration, consequence: Consequence) {
        self.count += 1;
        self.consequences.insert((at, self.count), consequence);
    }

    fn begin(&mut self, world: &mut World, fault: Fault) {
        let (now, nodes) = (world.now(), world.nodes());
        let node = *self.dice.pick(&nodes);
        let other = *self.dice.pick(&nodes);
        trace::line(format_args!("{fault:?} {node} {other}"));
        match fault {
            Fault::Kill => self.kill(world, node),
            Fault::PowerCut => nodes.into_iter().for_each(|node| self.kill(world, node)),
            Fault::Cut => {
                self.silence(world, node, other);
                self.silence(world, other, node);
            }
            Fault::CutOneWay => self.silence(world, node, other),
            Fault::Refuse => {
                world.mesh.refuse(node, other);
                self.plan(now + self.dice.millis(1, 3000), Consequence::Heal(node, other));
            }
            Fault::Break => world.mesh.break_link(node, other),
            Fault::Pause => self.pause(world, node, now + self.dice.millis(1, 4000)),
            Fault::Freeze => {
                let end = now + self.dice.millis(2500, 4000);
                self.pause(world, node, end);
                self.plan(end, Consequence::Silence(other, node));
                world.machine(node).disk.stall(end + self.dice.millis(0, 2000));
            }
            // Nothing helps if most clocks are wrong.
            Fault::ClockJump if !world.may_be_wrong(node) => {}
            Fault::ClockJump => {
                let nanos = i64::try_from(self.dice.below(20_000_000_000)).expect("20 seconds") - 10_000_000_000;
                world.jump_wall(node, nanos);
            }
            Fault::DiskStall => {
                let end = now + self.dice.millis(10, 5000);
                world.machine(node).disk.stall(end);
            }
            Fault::DiskError if world.running(node).is_none() => {}
            Fault::DiskError => {
                world.machine(node).disk.fail();
                self.plan(now + self.dice.millis(0, 10), Consequence::End(node));
            }
            Fault::OlderCopy => self.start_on_copy(world, node),
            // No more than one: the others have to serve.
            Fault::Damage if world.machines().any(|(_, machine)| machine.is_damaged()) => {}
            Fault::Damage => world.damage(node),
        }
    }

    fn pause(&mut self, world: &mut World, node: NodeId, end: Duration) {
        world.pause(node);
        for peer in world.nodes().into_iter().filter(|peer| *peer != node) {
            self.plan(world.now() + SILENCE_MAX, Consequence::GiveUp(peer, node));
            self.plan(end, Consequence::Heal(peer, node));
        }
        self.plan(end, Consequence::Resume(node));
    }

    /// Frames are under way for ever, until somebody gives the link up or the network is well again.
    fn silence(&mut self, world: &World, from: NodeId, to: NodeId) {
        if from != to {
            world.mesh.hold(from, to, None);
            self.plan(world.now() + SILENCE_MAX, Consequence::GiveUp(from, to));
            let end = world.now() + self.dice.millis(1, 6000);
            self.plan(end, Consequence::Heal(from, to));
        }
    }

    /// Others refuse a node that runs on an older copy if they have seen a later incarnation of it. That is all they
    /// can do, so all of them have seen it.
    fn start_on_copy(&mut self, world: &mut World, node: NodeId) {
        if world.machine(node).runs_on_copy() || !world.is_whole() {
            return;
        }
        let has_backup = world.machine(node).has_backup();
        self.kill(world, node);
        if has_backup {
            world.restore(node);
            self.plan(world.now() + self.dice.millis(3000, 6000), Consequence::PutBack(node));
        } else {
            world.back_up(node);
        }
    }

    fn kill(&mut self, world: &mut World, node: NodeId) {
        if world.running(node).is_some() {
            world.kill(node);
            // One that runs on an older copy is refused, and does not start on it again.
            world.put_back(node);
            let start = world.now() + self.dice.millis(1, 3000);
            self.plan(start, Consequence::Start(node));
        }
    }

    fn follow(&mut self, world: &mut World, consequence: Consequence) {
        trace::line(format_args!("{consequence:?}"));
        match consequence {
            Consequence::Start(node)
            | Consequence::PutBack(node)
            | Consequence::End(node)
            | Consequence::Resume(node)
                if !world.has(node) => {}
            Consequence::Start(node) if world.running(node).is_none() => world.start(node),
            Consequence::Start(_) => {}
            Consequence::PutBack(node) if world.machine(node).runs_on_copy() => self.kill(world, node),
            Consequence::PutBack(_) => {}
            Consequence::End(node) => self.kill(world, node),
            Consequence::GiveUp(from, to) => {
                if world.mesh.is_held(from, to) {
                    world.mesh.release(from, to, None);
                    world.mesh.cut_one_way(from, to);
                }
            }
            Consequence::Heal(from, to) => {
                world.mesh.release(from, to, None);
                world.mesh.heal_one_way(from, to);
            }
            Consequence::Silence(from, to) => self.silence(world, from, to),
            Consequence::Resume(node) => world.resume(node),
        }
    }
}
