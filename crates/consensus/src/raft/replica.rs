//! A group's replica on this node, as peers and the node's own elections see it.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use nsquorum_ids::{FeatureLevel, GroupId, NodeId, Term};
use nsquorum_links::{Class, Lane, Links, PeerIdentity, Received, SendError, Service};
use nsquorum_storage::Checkpoint;
use nsquorum_topic::TopicState;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::{AppendEntriesRequest, AppendError, TransferLeaderRequest, VoteRequest, VoteResponse};
use openraft::vote::RaftVote;
use openraft::vote::leader_id_std::LeaderId;
use openraft::{Raft, ReadPolicy, ServerState};

use super::confirmations::Confirmations;
use super::digests::{DigestAnswer, DigestRequest};
use super::membership::membership_of;
use super::membership_change::change_membership;
use super::state_machine::{GroupStateMachine, SnapshotBytes};
use super::types::RaftTypes;
use super::wire::{AppendOutcome, CallId, RaftAnswer, RaftLogId, SnapshotMeta, VoteOf};
use crate::liveness::Progress;
use crate::replicas::membership::{Membership, MembershipChange, MembershipError};
use crate::replicas::replica_id::{ReplicaId, ReplicaNodes};

/// How long an answer waits for the connection to whoever asked. A handshake takes less.
const LINK_AWAITED_MAX: Duration = Duration::from_secs(5);

/// Numbers of replicas begin at 1.
const NO_REPLICA: u64 = 0;

/// What a replica believes about the leadership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Leadership {
    /// The highest term seen.
    pub(crate) term: Term,
    /// The node that won it, if one is known to have.
    pub(crate) leader: Option<NodeId>,
    /// Whether this replica leads in `term`.
    pub(crate) leading: bool,
    /// Whether this replica waits for votes.
    pub(crate) campaigning: bool,
    /// Whether this replica may be elected: it is a voter, or was one before a change that is not committed yet.
    /// Without it such a change might never be.
    pub(crate) may_lead: bool,
}

pub(crate) struct Replica {
    raft: Raft<RaftTypes, GroupStateMachine>,
    nodes: ReplicaNodes,
    confirmations: Confirmations,
    /// Campaigns whose own vote is not on the disk yet. The core stands still until it is, and shows nothing of it.
    begun: Arc<AtomicUsize>,
}

/// Counts a campaign for as long as it lives.
struct Begun(Arc<AtomicUsize>);

impl Begun {
    fn new(count: &Arc<AtomicUsize>) -> Self {
        count.fetch_add(1, Ordering::SeqCst);
        Self(Arc::clone(count))
    }
}

impl Drop for Begun {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Replica {
    pub(crate) fn new(
        raft: Raft<RaftTypes, GroupStateMachine>,
        nodes: ReplicaNodes,
        confirmations: Confirmations,
    ) -> Self {
        let begun = Arc::default();
        Self {
            raft,
            nodes,
            confirmations,
            begun,
        }
    }

    pub(crate) fn leadership(&self) -> Leadership {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let id = metrics.vote.leader_id();
        let committed = metrics.vote.is_committed();
        let memberships = [&metrics.membership_config, &metrics.committed_membership_config];
        let mut halves = memberships
            .into_iter()
            .flat_map(|membership| membership.get_joint_config());
        Leadership {
            term: Term::new(id.term),
            leader: committed.then(|| self.nodes.node_of(ReplicaId::new(id.voted_for))),
            leading: committed && metrics.state == ServerState::Leader,
            campaigning: metrics.state == ServerState::Candidate || self.begun.load(Ordering::SeqCst) > 0,
            may_lead: halves.any(|half| half.contains(&metrics.id)),
        }
    }

    /// The membership that this replica goes by.
    pub(crate) fn membership(&self) -> Membership {
        membership_of(&self.raft.server_metrics().borrow_watched().membership_config)
    }

    /// Whether that membership is committed.
    pub(crate) fn is_membership_committed(&self) -> bool {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        metrics.membership_config.log_id() == metrics.committed_membership_config.log_id()
    }

    /// The last membership that this replica knows to be committed.
    pub(crate) fn committed_membership(&self) -> Membership {
        membership_of(&self.raft.server_metrics().borrow_watched().committed_membership_config)
    }

    /// Changes the group's replicas, if this one leads.
    pub(crate) fn change_membership(
        &self,
        change: MembershipChange,
    ) -> BoxFuture<'static, Result<(), MembershipError>> {
        Box::pin(change_membership(self.raft.clone(), change))
    }

    /// Asks a quorum whether this replica still leads.
    pub(crate) fn is_confirmed(&self) -> BoxFuture<'static, bool> {
        let raft = self.raft.clone();
        Box::pin(async move { raft.get_read_log_id(ReadPolicy::ReadIndex).await.is_ok() })
    }

    /// How far each replica has the leader's log, if this one leads. Nothing is known of a replica that has not
    /// confirmed its log since it was last linked.
    pub(crate) fn progress(&self) -> Progress {
        let mut progress = self.remembered_progress();
        for (replica, matched) in &mut progress.matched {
            if self.confirmations.is_unconfirmed(self.nodes.node_of(*replica)) {
                *matched = None;
            }
        }
        progress
    }

    /// Whether a replica has yet to confirm the log that it had before it was linked again. Only a heartbeat asks it
    /// while nothing is written.
    pub(crate) fn awaits_confirmation(&self) -> bool {
        let mut matched = self.remembered_progress().matched.into_iter();
        matched
            .any(|(replica, matched)| matched.is_some() && self.is_linked_and_unconfirmed(self.nodes.node_of(replica)))
    }

    /// Whether the node is linked, and its replica has accepted nothing over that link yet.
    pub(crate) fn is_linked_and_unconfirmed(&self, node: NodeId) -> bool {
        self.confirmations.is_linked_and_unconfirmed(node)
    }

    fn remembered_progress(&self) -> Progress {
        let metrics = self.raft.data_metrics();
        let metrics = metrics.borrow_watched();
        let matched = metrics.replication.iter().flatten();
        Progress {
            last: metrics.last_log.as_ref().map(RaftLogId::index),
            matched: matched
                .map(|(replica, matched): (&u64, &Option<RaftLogId>)| {
                    (ReplicaId::new(*replica), matched.as_ref().map(RaftLogId::index))
                })
                .collect(),
        }
    }

    /// If it succeeds, it is answered only when the entry `awaited` is applied.
    pub(crate) fn append(
        &self,
        request: AppendEntriesRequest<RaftTypes>,
        awaited: Option<u64>,
    ) -> BoxFuture<'static, Option<AppendOutcome>> {
        let raft = self.raft.clone();
        Box::pin(async move {
            match raft.append_entries(request).await.ok()? {
                Ok(_) => {}
                Err(AppendError::Conflict { .. }) => return Some(AppendOutcome::Conflict),
                Err(AppendError::HigherVote(vote)) => return Some(AppendOutcome::HigherVote(vote)),
            }
            let mut metrics = raft.data_metrics();
            while metrics.borrow_and_update().last_applied.as_ref().map(RaftLogId::index) < awaited {
                metrics.changed().await.ok()?;
            }
            Some(AppendOutcome::Success)
        })
    }

    pub(crate) fn vote(
        &self,
        mut request: VoteRequest<RaftTypes>,
    ) -> BoxFuture<'static, Option<VoteResponse<RaftTypes>>> {
        // A hand-over ends the lease of the term just before the candidate's, and no other.
        let own = self.current_vote();
        let follows_own = own.leader_id().term + 1 == request.vote.leader_id().term;
        let is_hand_over = request.leadership_transfer_from.is_some() && follows_own;
        request.leadership_transfer_from = is_hand_over.then_some(own);
        let raft = self.raft.clone();
        Box::pin(async move { raft.vote(request).await.ok() })
    }

    pub(crate) fn pre_vote(
        &self,
        request: VoteRequest<RaftTypes>,
    ) -> BoxFuture<'static, Option<VoteResponse<RaftTypes>>> {
        let raft = self.raft.clone();
        Box::pin(async move { raft.pre_vote(request).await.ok() })
    }

    /// The answer to a pre-vote of a candidate whose leader this node still hears.
    pub(crate) fn refuse_vote(&self) -> VoteResponse<RaftTypes> {
        VoteResponse::new(self.current_vote(), None, false)
    }

    pub(crate) fn transfer(&self, request: TransferLeaderRequest<RaftTypes>) -> BoxFuture<'static, Option<bool>> {
        let raft = self.raft.clone();
        Box::pin(async move {
            let expected = request.last_log_id().copied();
            let again = TransferLeaderRequest::new(*request.from_leader(), *request.to_node_id(), None);
            if raft.handle_transfer_leader(request).await.ok()?.is_ok() {
                return Some(true);
            }
            let metrics = raft.data_metrics();
            let last = metrics.borrow_watched().last_log;
            if last < expected {
                return Some(false);
            }
            // Openraft waits until everything is flushed, and counts only what was flushed since the process started: a
            // replica that has just started has flushed nothing, and would refuse for ever where nothing new is
            // written. What it has, it may campaign with.
            Some(raft.handle_transfer_leader(again).await.ok()?.is_ok())
        })
    }

    pub(crate) fn install(
        &self,
        vote: VoteOf,
        meta: SnapshotMeta,
        state: SnapshotBytes,
    ) -> BoxFuture<'static, Option<VoteOf>> {
        let raft = self.raft.clone();
        Box::pin(async move {
            let snapshot = openraft::alias::SnapshotOf::<RaftTypes, SnapshotBytes> { meta, snapshot: state };
            raft.install_full_snapshot(vote, snapshot)
                .await
                .ok()
                .map(|answer| answer.vote)
        })
    }

    pub(crate) fn digest(&self, request: DigestRequest) -> BoxFuture<'static, Option<DigestAnswer>> {
        let raft = self.raft.clone();
        Box::pin(async move {
            if request.level != FeatureLevel::CURRENT {
                return Some(DigestAnswer::Unknown);
            }
            let pending =
                raft.with_state_machine(move |machine| Box::pin(std::future::ready(machine.digest(request.at))));
            Some(pending.await.ok()?.wait().await)
        })
    }

    /// `None` if the replica has stopped.
    async fn with_machine<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut GroupStateMachine) -> T + Send + 'static,
    ) -> Option<T> {
        self.raft
            .with_state_machine(move |machine| Box::pin(std::future::ready(work(machine))))
            .await
            .ok()
    }

    /// Looks at a topic's applied state.
    pub(crate) async fn read_topic<T: Send + 'static>(
        &self,
        read: impl FnOnce(&TopicState) -> T + Send + 'static,
    ) -> Option<T> {
        self.with_machine(|machine| machine.topic().map(read)).await?
    }

    /// See [`GroupStateMachine::purge_up_to`].
    pub(crate) async fn purge_up_to(&self, checkpoint: Checkpoint) {
        self.with_machine(|machine| machine.purge_up_to(checkpoint)).await;
    }

    /// Purges up to the purge point, also if other replicas lack those entries.
    pub(crate) async fn hurry_purge(&self) {
        self.with_machine(|machine| machine.repeat_purge()).await;
        // openraft purges only after a new snapshot, and a restart may have come between the two. It goes no further
        // than its snapshot.
        drop(self.raft.trigger().purge_log(u64::MAX - 1).await);
    }

    pub(crate) fn current_vote(&self) -> VoteOf {
        self.raft.server_metrics().borrow_watched().vote
    }

    /// Asks for votes, if a majority would give them.
    pub(crate) fn campaign(&self) -> BoxFuture<'static, ()> {
        let (raft, begun) = (self.raft.clone(), Begun::new(&self.begun));
        // openraft begins no pre-vote within a lease of its start, and an only voter has nobody to ask.
        let id = raft.server_metrics().borrow_watched().id;
        let has_pre_vote = self.membership().voters().iter().any(|voter| voter.get() != id);
        Box::pin(async move {
            if raft.trigger().elect(has_pre_vote).await.is_ok() {
                // Answered behind the vote.
                drop(raft.with_raft_state(|_| ()).await);
            }
            drop(begun);
        })
    }

    /// The leader's process is gone, by this node's own evidence. Its lease does not hold for this replica any more.
    pub(crate) fn release_lease(&self) -> BoxFuture<'static, ()> {
        let raft = self.raft.clone();
        let vote = self.current_vote();
        Box::pin(async move {
            if !vote.is_committed() {
                return;
            }
            // To the dead leader itself: naming this node would send votes that override the lease on *other* nodes,
            // and nobody gives up a lease on another node's word.
            let request = TransferLeaderRequest::new(vote, vote.leader_id().voted_for, None);
            drop(raft.handle_transfer_leader(request).await);
        })
    }

    /// Hands the leadership to another replica.
    pub(crate) fn hand_over(&self, to: ReplicaId) -> BoxFuture<'static, ()> {
        let raft = self.raft.clone();
        Box::pin(async move { drop(raft.trigger().transfer_leader(to.get()).await) })
    }

    /// Ends this replica's leadership of `term` without a successor. It may be elected again. Changes nothing if a
    /// later term has begun.
    pub(crate) fn step_down(&self, term: Term) -> BoxFuture<'static, ()> {
        // A vote in the next term, for no replica: openraft goes on leading after a vote for this one. It counts as
        // part of a hand-over, because a leader refuses any other while its lease holds.
        let next = LeaderId {
            term: term.get() + 1,
            voted_for: NO_REPLICA,
        };
        let last = self.raft.data_metrics().borrow_watched().last_log;
        let mut request = VoteRequest::new(VoteOf::from_leader_id(next, false), last);
        request.leadership_transfer_from = Some(self.current_vote());
        let voted = self.vote(request);
        Box::pin(async move { _ = voted.await })
    }

    /// Ends the leadership of a replica that has left the group, even if no other one leads yet. Changes nothing for a
    /// member.
    pub(crate) fn leave(&self) -> BoxFuture<'static, ()> {
        let raft = self.raft.clone();
        // Nothing changes for a replica that is in the group, or as long as the change is not committed.
        Box::pin(async move { drop(raft.trigger().refresh_server_state(None, None).await) })
    }

    /// How long ago a majority last answered this leader.
    pub(crate) fn lease_age(&self) -> Option<Duration> {
        Some(openraft::Instant::elapsed(
            &self.raft.as_leader().ok()?.last_quorum_acked()?,
        ))
    }

    /// How long ago a majority last answered this replica as the leader of that term.
    pub(crate) fn lease_age_in(&self, term: Term) -> Option<Duration> {
        let leader = self
            .raft
            .as_leader()
            .ok()
            .filter(|leader| leader.term() == term.get())?;
        Some(openraft::Instant::elapsed(&leader.last_quorum_acked()?))
    }

    /// One heartbeat to every other replica.
    pub(crate) fn heartbeat(&self) -> BoxFuture<'static, ()> {
        let raft = self.raft.clone();
        Box::pin(async move { drop(raft.trigger().heartbeat().await) })
    }

    /// A peer's link is up again. Retries replication to the peer at once and tells it what is committed.
    pub(crate) fn peer_is_back(&self, peer: NodeId) -> BoxFuture<'static, ()> {
        let raft = self.raft.clone();
        let replica = self.nodes.replica_on(peer);
        Box::pin(async move {
            drop(raft.trigger().reset_backoff([replica.get()]).await);
            // The peer may have started again, or news of the last commit was lost with the link. Where nothing new is
            // written nobody else tells it.
            drop(raft.trigger().heartbeat().await);
        })
    }

    /// Calls `answered` from the Raft core's task. This shows that the task is not stuck.
    pub(crate) fn probe(&self, answered: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
        let raft = self.raft.clone();
        Box::pin(async move { drop(raft.external_request(move |_| answered()).await) })
    }
}

/// A request from a peer for one group.
pub(crate) struct IncomingRequest {
    pub(crate) from: PeerIdentity,
    pub(crate) frame: Received,
}

/// Sends answers. They are small and their class waits for nothing; one that finds no room waits without holding up
/// others.
#[derive(Clone)]
pub(crate) struct RaftAnswerSender {
    pub(crate) links: Arc<dyn Links>,
    pub(crate) group: GroupId,
}

impl RaftAnswerSender {
    /// If the link ended meanwhile, the call has failed at the other node already. But that one knows of a new
    /// connection a moment before this node does, and may ask at once. Then the answer waits for the connection:
    /// nothing else would ever end the call.
    pub(crate) async fn send(&self, to: NodeId, call: CallId, answer: &RaftAnswer) {
        let send = || {
            let lane = Lane::new(Service::Raft, self.group);
            self.links.send(to, lane, Class::Control, answer.encode(call))
        };
        if !matches!(send().await, Err(SendError::Down(_))) {
            return;
        }
        let mut peers = self.links.peers();
        let linked = peers.wait_for(|peers| peers.get(&to).is_some_and(|peer| peer.epoch().is_some()));
        let is_linked = tokio::time::timeout(LINK_AWAITED_MAX, linked).await;
        if is_linked.is_ok_and(|linked| linked.is_ok()) {
            _ = send().await;
        }
    }
}
