//! A group that runs on this node: its first entry, start and stop.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use bytes::BytesMut;
use nsquorum_ids::{GroupId, LogIndex, NodeId, Term};
use nsquorum_protocol::TopicName;
use nsquorum_storage::{CheckpointSlot, ENTRY_HEADER_BYTES, Entry, EntryKind, GroupLog, LogId, StorageError};
use openraft::Raft;
use tokio::sync::{mpsc, oneshot, watch};

use super::confirmation::Confirmation;
use super::context::GroupContext;
use super::events::TopicGroup;
use super::leadership_hooks::{LeadershipHooks, MetadataLeadershipHooks, TopicLeadershipHooks};
use super::leading::TopicLeading;
use super::proposing::{leading_term, prepare, propose};
use super::purging::Purging;
use super::supervisor::{GroupSupervisor, Progress};
use super::topic_log::ReplicatedTopicLog;
use super::topic_machine::TopicMachine;
use crate::error::{ConsensusError, Refusal};
use crate::liveness::{Followers, LeaderLiveness};
use crate::metadata::{MetadataMachine, TopicRecord};
use crate::raft::{
    Confirmations, GroupStateMachine, IncomingRequest, LostCommits, Machine, PeerNetworkFactory, Proposal,
    RaftAnswerSender, RaftLog, RaftMembership, RaftTypes, Replica, Serving, encode_membership,
};
use crate::registry::{GroupHandle, GroupRegistry};
use crate::replicas::faults::Condition;
use crate::replicas::group_name::GroupName;
use crate::replicas::replica_id::ReplicaNodes;
use crate::scrub::find_damage;

/// A group that runs.
pub(crate) struct RunningGroup {
    raft: Raft<RaftTypes, GroupStateMachine>,
    registry: GroupRegistry,
    handle: Arc<GroupHandle>,
    stop: watch::Sender<bool>,
}

impl RunningGroup {
    /// The leader's term, if this node leads.
    pub(crate) fn leading_term(&self) -> Option<Term> {
        leading_term(&self.raft)
    }

    /// Proposes for a term; `outcome` is called once, on any thread.
    pub(crate) async fn propose(
        &self,
        term: Term,
        proposal: Proposal,
        outcome: impl FnOnce(Result<LogIndex, Refusal>) + Send + 'static,
    ) {
        prepare(&self.handle).await;
        propose(&self.raft, term, proposal, outcome).await;
    }

    /// The group, as the rest of the node sees it.
    pub(crate) fn handle(&self) -> Arc<GroupHandle> {
        Arc::clone(&self.handle)
    }

    /// Stops the group's tasks. The data stays.
    pub(crate) async fn stop(&self) {
        self.registry.close(self.handle.group);
        self.stop.send_replace(true);
        // If it had ended before, the reason is logged already.
        drop(self.raft.shutdown().await);
    }
}

/// Opens the metadata group and starts it. If it is new, these nodes are its first members, ascending. Without any it
/// is copied from other nodes.
pub(crate) async fn open_metadata(
    context: &GroupContext,
    founders: Vec<NodeId>,
    machine: MetadataMachine,
) -> Result<RunningGroup, ConsensusError> {
    let liveness = context.liveness(GroupId::METADATA);
    let hooks = MetadataLeadershipHooks {
        me: context.identity.node,
        liveness: Arc::clone(&liveness),
        locations: context.locations.clone(),
    };
    let spec = GroupSpec {
        group: GroupId::METADATA,
        name: GroupName::METADATA,
        first_leader: founders.first().copied(),
        founders,
        liveness,
    };
    let running = match start(context, spec, Box::new(machine), Arc::new(hooks)).await {
        Ok(running) => running,
        Err(error) => {
            // openraft tells of a failed read in words only. A node has to know of damage to join as a new one.
            let store = Arc::clone(&context.store);
            let damage = context
                .environment
                .run_blocking(move || find_damage(&*store, GroupId::METADATA));
            return Err(damage.await.map_or(error, ConsensusError::from));
        }
    };
    // Every storage node has a replica of it.
    let (handle, answering) = (running.handle(), Arc::clone(&context.quorum));
    let is_quorum =
        move |counts: &dyn Fn(NodeId) -> bool| handle.is_quorum(&|node| answering.answers(node) && counts(node));
    context.spaces.know_quorum(is_quorum);
    Ok(running)
}

/// Opens a topic's group and starts it. `begins` tells whether this replica is one of those with which the group began;
/// any other one copies the log.
pub(crate) async fn open_topic(
    context: &GroupContext,
    name: TopicName,
    record: TopicRecord,
    begins: bool,
) -> Result<(RunningGroup, TopicGroup), ConsensusError> {
    let (sender, events) = mpsc::unbounded_channel();
    let me = (context.identity.node, context.identity.incarnation);
    let liveness = context.liveness(record.group);
    let leading = TopicLeading::new(sender.clone(), Arc::clone(&liveness));
    let (locations, channels) = (context.locations.clone(), context.channels.clone());
    let machine = TopicMachine::new(&record, me, Arc::clone(&leading), locations, channels);
    let hooks = TopicLeadershipHooks {
        me: context.identity,
        clocks: Arc::clone(&context.clocks),
        metadata: context.metadata.clone(),
        liveness: Arc::clone(&liveness),
        leading,
    };
    let group = record.group;
    let spec = GroupSpec {
        group,
        name: name.clone().into(),
        founders: if begins { record.replicas } else { Vec::new() },
        first_leader: begins.then_some(record.first_leader),
        liveness,
    };
    let running = start(context, spec, Box::new(machine), Arc::new(hooks)).await?;
    let store = context.store.clone();
    let log = context
        .environment
        .run_blocking(move || store.open_group(group))
        .await?;
    let log = Arc::new(ReplicatedTopicLog {
        activity: Arc::clone(&context.activity),
        raft: running.raft.clone(),
        leases: Arc::clone(&context.leases),
        condition: Condition::new(context.registry.faults().clone(), group, name.clone().into()),
        handle: Arc::clone(&running.handle),
        quorum: Arc::clone(&context.quorum),
        confirmation: Confirmation::new(
            Arc::clone(&running.handle),
            Arc::clone(&context.quorum),
            context.environment.clone(),
        ),
        log,
        events: sender,
    });
    Ok((
        running,
        TopicGroup {
            name,
            group,
            log,
            events,
        },
    ))
}

/// What a group begins with.
struct GroupSpec {
    group: GroupId,
    name: GroupName,
    /// The nodes whose replicas vote when the group begins; none if this one joins it later.
    founders: Vec<NodeId>,
    first_leader: Option<NodeId>,
    liveness: Arc<LeaderLiveness>,
}

/// What ends this node's leadership of a term.
fn depose(hooks: Arc<dyn LeadershipHooks>) -> Box<dyn Fn(Term) + Send + Sync> {
    Box::new(move |term| hooks.over(term))
}

async fn start(
    context: &GroupContext,
    spec: GroupSpec,
    machine: Box<dyn Machine>,
    hooks: Arc<dyn LeadershipHooks>,
) -> Result<RunningGroup, ConsensusError> {
    let GroupSpec {
        group,
        name,
        founders,
        first_leader,
        liveness,
    } = spec;
    let nodes = ReplicaNodes::new(group, Arc::clone(&context.placement));
    let me = nodes.replica_on(context.identity.node);
    let (reclaim, reclaimed) = watch::channel(None);
    let condition = Condition::new(context.registry.faults().clone(), group, name.clone());
    let (log, machine) = recover(context, group, condition.clone(), machine, reclaim).await?;
    let purging = Purging::new(machine.applied_bytes(), context);
    let is_new = begin_if_empty(&*log, &founders).await?;
    let (membership, known_membership) = watch::channel(Arc::default());
    let peers = context.peers.as_ref().map(|peers| peers.network.clone());
    let confirmations = Confirmations::new(peers.as_ref().map(|peers| Arc::clone(&peers.calls)));
    let network = PeerNetworkFactory {
        activity: Arc::clone(&context.activity),
        checkpoints: context.checkpoints.clone(),
        group,
        nodes: nodes.clone(),
        membership: known_membership.clone(),
        peers,
        confirmations: confirmations.clone(),
        holds: purging.holds(),
        liveness: Arc::clone(&liveness),
        applied_bytes: machine.applied_bytes(),
        applied_terms: machine.applied_terms(),
    };
    let last_copies = context.registry.faults().last_copies();
    let lost_commits = LostCommits::new(Arc::clone(&log), machine.applied_terms(), last_copies);
    let stored = Arc::clone(&log);
    let log = RaftLog::new(log, context.environment.clone(), condition.clone());
    let raft = Raft::build(me.get(), Arc::clone(&context.config), network, log, machine)
        .await
        .map_err(|error| quarantined(group, &error))?;
    raft.run();
    // Once the core answers, it shows the membership in its log. One that has ended has nothing to show, and its
    // supervisor says why.
    drop(raft.with_raft_state(|_| ()).await);
    let replica = Arc::new(Replica::new(raft.clone(), nodes.clone(), confirmations));
    membership.send_replace(Arc::new(replica.membership()));
    let (inbox, asked) = mpsc::unbounded_channel();
    let handle = Arc::new(GroupHandle {
        group,
        name,
        me,
        membership: known_membership,
        nodes,
        log: stored,
        campaigns_first: is_new && first_leader == Some(context.identity.node),
        replica,
        liveness,
        followers: Followers::default(),
        inbox,
        attention: context.registry.attention().clone(),
        depose: depose(Arc::clone(&hooks)),
    });
    serve_peers(context, &handle, condition.clone(), lost_commits, asked);
    context.registry.open(Arc::clone(&handle));
    let (stop, stopped) = watch::channel(false);
    let supervisor = GroupSupervisor {
        raft: raft.clone(),
        registry: context.registry.clone(),
        handle: Arc::clone(&handle),
        membership,
        condition,
        hooks,
        channels: context.channels.clone(),
        quorum: Arc::clone(&context.quorum),
        spaces: Arc::clone(&context.spaces),
        announcements: context.peers.as_ref().map(|peers| peers.announcements.clone()),
        purging,
        progress: Progress::default(),
    };
    context
        .environment
        .spawn
        .spawn(Box::pin(supervisor.run(reclaimed, stopped)));
    Ok(RunningGroup {
        raft,
        registry: context.registry.clone(),
        handle,
        stop,
    })
}

/// Answers what peers ask of the group's replica, if the node has any.
fn serve_peers(
    context: &GroupContext,
    handle: &GroupHandle,
    condition: Condition,
    lost_commits: LostCommits,
    asked: mpsc::UnboundedReceiver<IncomingRequest>,
) {
    let Some(peers) = &context.peers else { return };
    let serving = Serving {
        log: Arc::clone(&handle.log),
        group: handle.group,
        me: handle.me,
        nodes: handle.nodes.clone(),
        replica: Arc::clone(&handle.replica),
        answers: RaftAnswerSender {
            links: Arc::clone(&peers.links),
            group: handle.group,
        },
        liveness: Arc::clone(&handle.liveness),
        condition,
        spaces: Arc::clone(&context.spaces),
        lost_commits,
    };
    context.environment.spawn.spawn(Box::pin(serving.run(asked)));
}

/// Opens a group's log, and the machine as far as its last checkpoint goes.
async fn recover(
    context: &GroupContext,
    group: GroupId,
    condition: Condition,
    machine: Box<dyn Machine>,
    reclaim: watch::Sender<Option<LogId>>,
) -> Result<(Arc<dyn GroupLog>, GroupStateMachine), ConsensusError> {
    let (store, checkpoints) = (context.store.clone(), context.checkpoints.clone());
    let environment = context.environment.clone();
    let opening = move || {
        let log = store.open_group(group)?;
        let machine = GroupStateMachine::open(log.clone(), environment, condition, machine, &checkpoints, reclaim);
        Ok((log, machine.map_err(|error| quarantined(group, &error))?))
    };
    let (log, machine) = context
        .environment
        .run_blocking::<Result<_, ConsensusError>>(opening)
        .await?;
    purge_below_snapshot(&*log).await?;
    Ok((log, machine))
}

/// A crash can come between the installing of a snapshot and the purge of the log. openraft completes that at its start
/// only if the log ends in no later term than the snapshot, and otherwise appends behind a hole.
async fn purge_below_snapshot(log: &dyn GroupLog) -> Result<(), StorageError> {
    let snapshot = log.checkpoint_position(CheckpointSlot::Purge);
    let is_beyond_log = |snapshot: &LogId| log.state().last.is_some_and(|last| last.index < snapshot.index);
    let Some(snapshot) = snapshot.filter(is_beyond_log) else {
        return Ok(());
    };
    let (sender, receiver) = oneshot::channel();
    log.purge(snapshot, Box::new(move |result| drop(sender.send(result))));
    receiver.await.unwrap_or(Err(StorageError::Closed))
}

fn quarantined(group: GroupId, cause: &dyn fmt::Display) -> ConsensusError {
    ConsensusError::Quarantined {
        group: group.get(),
        what: cause.to_string(),
    }
}

/// Gives an empty log its first entry, unless it is to be copied. Returns whether it was empty.
async fn begin_if_empty(log: &dyn GroupLog, founders: &[NodeId]) -> Result<bool, StorageError> {
    let state = log.state();
    let is_empty = state.last.is_none() && state.last_purged.is_none();
    if is_empty && !founders.is_empty() {
        write_genesis(log, founders).await?;
    }
    Ok(is_empty)
}

/// The same first entry on every replica: the membership at index 0. `Raft::initialize` would start an election on
/// every caller.
async fn write_genesis(log: &dyn GroupLog, founders: &[NodeId]) -> Result<(), StorageError> {
    // Each replica gets the number of its node.
    let voters: BTreeSet<u64> = founders.iter().map(|node| node.get()).collect();
    let membership = RaftMembership::new_with_defaults(vec![voters], []);
    let mut buffer = BytesMut::zeroed(ENTRY_HEADER_BYTES);
    encode_membership(&membership, &mut buffer);
    let entry = Entry::seal(
        buffer,
        EntryKind::Membership,
        log.group(),
        Term::new(0),
        LogIndex::new(0),
    );
    let (sender, receiver) = oneshot::channel();
    log.append(vec![entry], Box::new(move |result| drop(sender.send(result))));
    receiver.await.unwrap_or(Err(StorageError::Closed))
}
