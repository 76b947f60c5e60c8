//! The loop.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use nsquorum_environment::{Clock, Monotonic, run_long};
use nsquorum_ids::{GroupId, NodeId, Term};
use tokio::sync::watch;

use super::plan::{Wanted, metadata_replicas, next_step};
use super::steps::{Step, Steps, is_settled};
use crate::group::GroupContext;
use crate::group::leaderless::has_leader;
use crate::health::HealthBoard;
use crate::liveness::wall_clocks::WallClocks;
use crate::liveness::{Chase, HeardLeaders, QuorumClock, silent_since};
use crate::metadata::{MetadataCommand, MetadataState, Moving};
use crate::peers::command_submission::Commands;
use crate::registry::{GroupHandle, GroupRegistry};
use crate::replicas::membership::{Membership, MembershipChange};
use crate::replicas::replica_id::ReplicaId;

/// How often it looks at the groups whose replicas are to change.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// A replica has caught up if it had all of the leader's log so recently.
const CAUGHT_UP_WITHIN: Duration = Duration::from_secs(1);
/// Topics that get other replicas at the same time, in the whole cluster: each copies a log. Those that wait for
/// something do not count.
const MOVING_MAX: usize = 8;
/// A node of which nobody has heard for so long is silent.
const HEARD_WITHIN: Duration = Duration::from_secs(3);
/// A node that is only being restarted is silent for less than this.
const RESTART_MAX: Duration = Duration::from_secs(30);
/// A node that is being removed fails `/ready` once it is empty, and serves for so long while load balancers notice.
const REMOVAL_GRACE: Duration = Duration::from_secs(10);
/// Looking at more takes milliseconds.
const MANY_TOPICS: usize = 1_000;

/// How far the replicas of a group are, as seen in one term of this node.
#[derive(Default)]
struct Watched {
    term: Term,
    replicas: BTreeMap<ReplicaId, Chase>,
}

impl Watched {
    fn look(&mut self, handle: &GroupHandle, term: Term, now: Monotonic) {
        if self.term != term {
            self.term = term;
            self.replicas.clear();
        }
        let progress = handle.replica.progress();
        let Some(last) = progress.last else { return };
        for (replica, at) in progress.matched {
            let chase = self.replicas.entry(replica).or_insert_with(|| Chase::new(now, last));
            chase.look(now, last, at);
        }
    }

    fn is_caught_up(&self, replica: ReplicaId, now: Monotonic) -> bool {
        let chase = self.replicas.get(&replica);
        chase
            .and_then(|chase| chase.behind(now))
            .is_some_and(|behind| behind < CAUGHT_UP_WITHIN)
    }
}

/// See the module documentation.
pub(crate) struct Mover {
    me: NodeId,
    registry: GroupRegistry,
    quorum: Arc<QuorumClock>,
    clocks: Arc<WallClocks>,
    health: Arc<HealthBoard>,
    leaders: Arc<HeardLeaders>,
    clock: Arc<dyn Clock>,
    metadata: watch::Receiver<Arc<MetadataState>>,
    steps: Steps,
    watched: BTreeMap<GroupId, Watched>,
    under_way: FuturesUnordered<Step>,
    /// The groups of `under_way`.
    busy: BTreeSet<GroupId>,
    /// Topics were placed while the metadata were these, with these nodes; there is nothing more to do then.
    placed: Option<(Arc<MetadataState>, BTreeSet<NodeId>)>,
    /// A node that is silent for so long is taken for lost.
    replace_after: Duration,
    /// Since when nobody has heard of these members.
    silent: BTreeMap<NodeId, Monotonic>,
    /// When that was looked at last.
    looked: Monotonic,
    /// Since when these members are empty and about to be removed.
    leaving: BTreeMap<NodeId, Monotonic>,
}

impl Mover {
    pub(crate) fn new(
        context: &GroupContext,
        commands: Commands,
        metadata: watch::Receiver<Arc<MetadataState>>,
        replace_after: Duration,
    ) -> Self {
        Self {
            me: context.identity.node,
            registry: context.registry.clone(),
            quorum: Arc::clone(&context.quorum),
            clocks: Arc::clone(&context.clocks),
            health: Arc::clone(&context.health),
            leaders: Arc::clone(&context.leaders),
            clock: Arc::clone(&context.environment.clock),
            steps: Steps {
                commands,
                metadata: metadata.clone(),
            },
            metadata,
            watched: BTreeMap::new(),
            under_way: FuturesUnordered::new(),
            busy: BTreeSet::new(),
            placed: None,
            replace_after,
            silent: BTreeMap::new(),
            looked: context.environment.clock.now(),
            leaving: BTreeMap::new(),
        }
    }

    pub(crate) async fn run(mut self, mut stop: watch::Receiver<bool>) {
        loop {
            tokio::select! {
                () = tokio::time::sleep(LOOK_EVERY) => self.look(),
                Some(group) = self.under_way.next(), if !self.under_way.is_empty() => {
                    self.busy.remove(&group);
                }
                _ = stop.wait_for(|stop| *stop) => return,
            }
        }
    }

    fn look(&mut self) {
        let metadata = Arc::clone(&self.metadata.borrow());
        // The cluster has just begun, and no node has announced its address yet.
        if metadata.nodes.addresses().next().is_none() {
            return;
        }
        self.follow_silence(&metadata);
        self.follow_leaving(&metadata);
        let leads_metadata = self.follow_metadata(&metadata);
        let moving: Vec<Moving> = metadata.replicas.moving_groups().collect();
        let is_moving = |group: &GroupId| moving.iter().any(|moving| moving.group == *group);
        self.watched
            .retain(|group, _| *group == GroupId::METADATA || is_moving(group));
        // A move could delete the last copy of a stopped topic's entries.
        for moving in moving.iter().filter(|moving| !metadata.nodes.is_stopped(moving.group)) {
            self.follow_topic(moving);
        }
        let going_on = moving.iter().filter(|moving| self.goes_on(&metadata, moving));
        let room = MOVING_MAX.saturating_sub(going_on.count());
        self.report_damage(&metadata, room);
        if leads_metadata {
            self.place(&metadata, room);
        }
    }

    /// Tells the metadata which of this node's replicas are damaged, and asks for at most `room` new ones.
    fn report_damage(&mut self, metadata: &MetadataState, room: usize) {
        let faults = self.registry.faults();
        let is_all_well = !metadata.replicas.has_damage() && faults.damaged().is_empty();
        if is_all_well || self.busy.contains(&REPORTING) {
            return;
        }
        let news = metadata.news_of_damage(self.me, |group| faults.integrity(group), room);
        if !news.is_empty() {
            let step = self.steps.submit(REPORTING, news);
            self.begin(REPORTING, step);
        }
    }

    /// Notes since when no node has heard of others.
    fn follow_silence(&mut self, metadata: &MetadataState) {
        let now = self.clock.now();
        // This process may have been stopped itself.
        if now.since(std::mem::replace(&mut self.looked, now)) >= HEARD_WITHIN {
            self.silent.clear();
        }
        let is_silent =
            |node: &NodeId| !self.quorum.answers(*node) && !self.clocks.is_heard_within(*node, HEARD_WITHIN);
        let silent = metadata.members().filter(is_silent);
        self.silent = silent_since(&self.silent, silent.map(|node| (node, now)));
    }

    fn follow_leaving(&mut self, metadata: &MetadataState) {
        let empty = metadata.removable_nodes();
        self.leaving.retain(|node, _| empty.contains(node));
        for node in empty {
            self.leaving.entry(node).or_insert(self.clock.now());
        }
    }

    /// Whether load balancers may still send clients to a node that could be forgotten.
    fn may_have_clients(&self, node: NodeId) -> bool {
        let since = self.leaving.get(&node);
        self.quorum.answers(node) && since.is_some_and(|since| self.clock.now().since(*since) < REMOVAL_GRACE)
    }

    /// The member that has been silent for `replace_after`, if enough of the `usable` ones can take its topics over. If
    /// several are silent the network or the power may have failed: then a person has to decide.
    fn lost_node(&self, metadata: &MetadataState, usable: &BTreeSet<NodeId>) -> Option<NodeId> {
        let staying = usable.iter().filter(|node| !metadata.nodes.is_draining(**node));
        if self.replace_after.is_zero() || staying.count() < metadata.nodes.usual_replicas() || self.silent.len() != 1 {
            return None;
        }
        let (node, _) = self.silent.first_key_value()?;
        let is_lost = self.silent_for(*node) >= self.replace_after && !metadata.nodes.is_leaving(*node);
        // Removing a node with the last copy of entries gives them up.
        (is_lost && metadata.nodes.lost_commits_at(*node).is_empty()).then_some(*node)
    }

    fn silent_for(&self, node: NodeId) -> Duration {
        let since = self.silent.get(&node);
        since.map_or(Duration::ZERO, |since| self.clock.now().since(*since))
    }

    /// Whether a move can end: the group has a leader, and all nodes that it is to be on can take it.
    fn goes_on(&self, metadata: &MetadataState, moving: &Moving) -> bool {
        let replicas = moving.replicas.iter();
        let mut nodes = replicas.map(|replica| metadata.replicas.node_of(moving.group, *replica));
        has_leader(&self.registry, &self.leaders, moving.group, self.clock.now())
            && nodes.all(|node| self.health.takes_replicas(node))
    }

    /// Takes the next step of the metadata group, if there is one. Returns whether this node leads it.
    fn follow_metadata(&mut self, metadata: &MetadataState) -> bool {
        let Some((handle, watched)) = self.leading(GroupId::METADATA) else {
            return false;
        };
        if !self.busy.contains(&GroupId::METADATA) {
            // Its replicas have the numbers of their nodes.
            let replica = |node: NodeId| ReplicaId::new(node.get());
            let all = metadata.members().map(replica).collect();
            let unwanted = metadata.members().filter(|node| metadata.nodes.is_draining(*node));
            let change = {
                let (membership, is_caught_up) = (handle.membership(), self.caught_up(&handle, &watched));
                let unwanted = unwanted.map(replica).collect();
                let wanted = metadata_replicas(&membership.voters(), &all, &unwanted, &is_caught_up);
                next_step(&membership, &wanted, &is_caught_up)
                    .or_else(|| self.voter_swap(metadata, &membership, &is_caught_up))
            };
            if let Some(change) = change {
                let step = self.steps.change(&handle, None, change);
                self.begin(GroupId::METADATA, step);
            }
        }
        self.watched.insert(GroupId::METADATA, watched);
        true
    }

    /// The change that spreads the metadata's voters better over the zones, while nothing else is to change.
    fn voter_swap(
        &self,
        metadata: &MetadataState,
        membership: &Membership,
        is_caught_up: impl Fn(ReplicaId) -> bool,
    ) -> Option<MembershipChange> {
        let is_usable = |node: NodeId| self.health.takes_replicas(node) && is_caught_up(ReplicaId::new(node.get()));
        if membership.learners.is_empty() || !metadata.nodes.may_swap_for_zones(is_usable) {
            return None;
        }
        let voters: BTreeSet<u64> = membership.voters().iter().map(|voter| voter.get()).collect();
        let staying: BTreeSet<u64> = metadata
            .members()
            .filter(|node| !metadata.nodes.is_draining(*node))
            .map(NodeId::get)
            .collect();
        if !voters.is_subset(&staying) {
            return None;
        }
        // The leader keeps its vote, so that the swap costs no election.
        let swap = metadata
            .nodes
            .zone_swap(&voters, &staying, |node| usize::from(node != self.me.get()))?;
        Some(MembershipChange::To(
            swap.applied_to(&voters).into_iter().map(ReplicaId::new).collect(),
        ))
    }

    /// Takes the next step of a topic's group, if this node leads it and there is one.
    fn follow_topic(&mut self, moving: &Moving) {
        let group = moving.group;
        let Some((handle, watched)) = self.leading(group) else {
            return;
        };
        if !self.busy.contains(&group) {
            let wanted = Wanted {
                voters: moving.replicas.clone(),
                learners: BTreeSet::new(),
            };
            let step = next_step(&handle.membership(), &wanted, self.caught_up(&handle, &watched));
            // A leader that is to leave hands over.
            let stays = moving.replicas.contains(&handle.me);
            match step {
                Some(change) => {
                    let step = self.steps.change(&handle, Some(moving.version), change);
                    self.begin(group, step);
                }
                None if stays && is_settled(&handle, moving) => {
                    let step = self.steps.settle(&handle, moving.clone());
                    self.begin(group, step);
                }
                None => {}
            }
        }
        self.watched.insert(group, watched);
    }

    fn begin(&mut self, group: GroupId, step: Step) {
        self.busy.insert(group);
        self.under_way.push(step);
    }

    /// The group, and how far its replicas are, if this node leads it.
    fn leading(&mut self, group: GroupId) -> Option<(Arc<GroupHandle>, Watched)> {
        let watched = self.watched.remove(&group);
        let handle = self.registry.get(group)?;
        let leadership = handle.replica.leadership();
        if !leadership.leading || handle.liveness.is_yielding() {
            return None;
        }
        let mut watched = watched.unwrap_or_default();
        watched.look(&handle, leadership.term, self.clock.now());
        Some((handle, watched))
    }

    /// Whether a replica has the leader's log but for what is on its way, on a node that works and stays.
    fn caught_up<'a>(&'a self, handle: &'a GroupHandle, watched: &'a Watched) -> impl Fn(ReplicaId) -> bool + 'a {
        let now = self.clock.now();
        move |replica| {
            let node = handle.nodes.node_of(replica);
            let is_level = replica == handle.me || self.quorum.is_live(node) && watched.is_caught_up(replica, now);
            is_level && self.health.verdict(node).is_dependable()
        }
    }

    /// Has topics moved that lack replicas, or have some where they should not be; removes nodes whose place another
    /// one has taken, or that have been silent for `replace_after`; and forgets nodes that are empty.
    fn place(&mut self, metadata: &Arc<MetadataState>, count: usize) {
        // Nothing is known of a node that has just begun.
        let is_usable = |node: &NodeId| metadata.nodes.node(*node).is_some() && self.health.takes_replicas(*node);
        let usable: BTreeSet<NodeId> = metadata.members().filter(is_usable).collect();
        let is_done =
            |(state, nodes): &(Arc<MetadataState>, BTreeSet<NodeId>)| Arc::ptr_eq(state, metadata) && *nodes == usable;
        let answers = |node: NodeId| self.quorum.answers(node);
        // One that was just let in has not been heard of yet.
        let is_silent = |node: NodeId| self.silent_for(node) >= HEARD_WITHIN;
        let displaced = metadata.nodes.displaced_nodes(answers, is_silent);
        let lost = self.lost_node(metadata, &usable);
        // A new node at an old node's address is the only sign that the old one has lost its disk. So a new node that
        // is leaving stays until the old one is leaving too, unless it is dead itself.
        let awaits_predecessor = |node: NodeId| {
            metadata.nodes.is_leaving(node)
                && metadata.nodes.has_silent_predecessor(node, answers)
                && self.silent_for(node) < RESTART_MAX
        };
        let must_stay = |node: NodeId| awaits_predecessor(node) || self.may_have_clients(node);
        let is_waiting = metadata.members().any(must_stay);
        let is_complete = displaced.is_empty() && lost.is_none();
        if self.busy.contains(&PLACING) || is_complete && self.placed.as_ref().is_some_and(is_done) {
            return;
        }
        for node in &displaced {
            let node = node.get();
            tracing::info!(node, "removing a node at whose address another one answers");
        }
        if let Some(node) = lost {
            tracing::warn!(node = node.get(), after = ?self.replace_after, "removing a node that does not answer");
        }
        let keep = |node: NodeId| {
            tracing::info!(
                node = node.get(),
                "a node that was being replaced is back at its address: it stays"
            );
            MetadataCommand::DrainNode {
                node: node.get(),
                drains: false,
            }
        };
        let returned = metadata.returned_nodes(answers, &displaced).into_iter().map(keep);
        let remove = |node: NodeId| MetadataCommand::RemoveNode { node: node.get() };
        let forget = |node: NodeId| {
            tracing::info!(
                node = node.get(),
                "nothing is kept on the node any more: it leaves the cluster"
            );
            MetadataCommand::ForgetNode { node: node.get() }
        };
        let gone = displaced.into_iter().chain(lost).map(remove);
        let left = metadata
            .removable_nodes()
            .into_iter()
            .filter(|node| !must_stay(*node))
            .map(forget);
        let has_many = metadata.topic_count() > MANY_TOPICS;
        let misplaced = run_long(has_many, || metadata.misplaced_topics(&usable, count));
        let misplaced = misplaced.into_iter().map(|place| metadata.command_for(place));
        let commands: Vec<MetadataCommand> = returned.chain(gone).chain(left).chain(misplaced).collect();
        if !commands.is_empty() {
            let step = self.steps.submit(PLACING, commands);
            self.begin(PLACING, step);
        } else if count > 0 && !is_waiting {
            self.placed = Some((Arc::clone(metadata), usable));
        }
    }
}

/// Stands for the placement of topics among the groups that are busy; no group has this number.
const PLACING: GroupId = GroupId::new(u64::MAX);
/// Stands for reports of damage.
const REPORTING: GroupId = GroupId::new(u64::MAX - 1);
