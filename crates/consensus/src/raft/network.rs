//! openraft's network over the peer links.
//!
//! Entries are pipelined: the stream of requests is driven inside the poll of the stream of answers, with no task in
//! between, and up to [`APPENDS_UNDER_WAY_MAX`] requests are on their way before the first answer. Heartbeats go as
//! control frames, which never wait behind entries, because a leader's lease hangs on their answers.
//!
//! A request without entries only tells followers how far the log is committed, and the next entries tell the same. It
//! waits for them up to [`NOTICE_HELD_MAX`]: a lone publisher would otherwise cost each follower two requests a message
//! instead of one. On a [busy](crate::raft::activity) node, news of a batch of messages wait up to [`BUSY_LINGER`].
//!
//! A peer that does not have what it confirmed to this very leader has lost data. openraft checks that in debug builds
//! only: in others leader and follower would ask and refuse each other for ever. So it is noticed here, and the peer is
//! told, whose directory is of no use any more.
//!
//! A cluster of one has no peers: every call fails as unreachable, and none is ever made while a group has a single
//! voter.

use std::collections::VecDeque;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, Stream, StreamExt};
use nsquorum_environment::{Clock, Monotonic};
use nsquorum_ids::{GroupId, NodeId};
use nsquorum_links::{Class, LinkEpoch};
use nsquorum_storage::{Entry, EntryKind, SpaceState};
use nsquorum_topic::TermStarts;
use openraft::entry::RaftEntry;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::v2::RaftNetworkV2;
use openraft::network::{Backoff, RPCOption};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderError, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RaftNetworkFactory};
use tokio::sync::{Semaphore, watch};
use tokio::time::Sleep;

use super::activity::{Activity, BUSY_LINGER};
use super::calls::{Call, Calls};
use super::checkpoints::CheckpointBudget;
use super::confirmations::Confirmations;
use super::copy_budget::{Allowance, CopyBudget};
use super::copying::Copying;
use super::full_disk::is_withheld;
use super::log_entry::LogEntry;
use super::log_holds::LogHolds;
use super::lost_commits::starts_to_send;
use super::snapshots::OutgoingSnapshot;
use super::state_machine::SnapshotBytes;
use super::types::RaftTypes;
use super::wire::{AppendOutcome, NoReplica, RaftAnswer, RaftLogId, RaftRequest};
use crate::liveness::LeaderLiveness;
use crate::liveness::disk_space::DiskSpaces;
use crate::replicas::membership::Membership;
use crate::replicas::replica_id::{ReplicaId, ReplicaNodes};

type SnapshotOf = openraft::alias::SnapshotOf<RaftTypes, SnapshotBytes>;
type VoteOf = openraft::alias::VoteOf<RaftTypes>;
type AppendItem = Result<AppendResult<RaftTypes>, RPCError<RaftTypes>>;
pub(super) type AppendStream<'s> = futures_util::stream::BoxStream<'s, AppendItem>;

/// Append requests of one stream that wait for their answers. With requests of 1 MiB the lane's credit is used up
/// earlier.
const APPENDS_UNDER_WAY_MAX: usize = 64;
/// How long news of a topic's commit wait for entries to go with. Nobody waits for them: publishers are answered by the
/// leader, and a follower that becomes the leader learns what is committed by committing its own first entry.
pub(super) const NOTICE_HELD_MAX: Duration = Duration::from_micros(1_500);
/// How long a candidate waits for a vote. It is answered once it is on the voter's disk, which may take seconds.
const VOTE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a heartbeat waits for its answer. openraft sends a replica no other one meanwhile.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait before a peer is tried again that is linked, but whose replica does not answer.
const BACKOFF: Duration = Duration::from_millis(200);
/// The same for a peer whose disk is full. Each try may carry a mebibyte that it refuses.
const BACKOFF_WITHOUT_SPACE: Duration = Duration::from_secs(1);
/// How long to wait before a peer without a link is tried again. A new link ends the wait early, except the wait to
/// send a snapshot. So it must stay short; the log is not purged meanwhile either.
const BACKOFF_WITHOUT_LINK: Duration = Duration::from_secs(5);

/// The peers of this node's groups.
#[derive(Clone)]
pub(crate) struct Peers {
    pub(crate) calls: Arc<Calls>,
    /// Snapshots under way, over all groups: a node that comes back would otherwise be sent one for every topic at
    /// once.
    pub(crate) snapshots: Arc<Semaphore>,
    pub(crate) copy_budget: CopyBudget,
    /// Told of a peer that has lost entries of a group that it had confirmed.
    pub(crate) data_lost: Arc<dyn Fn(NodeId, GroupId) + Send + Sync>,
    pub(crate) spaces: Arc<DiskSpaces>,
    pub(crate) clock: Arc<dyn Clock>,
}

/// Makes openraft's clients for one group.
pub(crate) struct PeerNetworkFactory {
    pub(crate) group: GroupId,
    pub(crate) nodes: ReplicaNodes,
    /// Who votes in the group.
    pub(crate) membership: watch::Receiver<Arc<Membership>>,
    pub(crate) peers: Option<Peers>,
    pub(crate) confirmations: Confirmations,
    pub(crate) holds: LogHolds,
    pub(crate) liveness: Arc<LeaderLiveness>,
    pub(crate) activity: Arc<Activity>,
    /// Shows whether the node has work.
    pub(crate) checkpoints: CheckpointBudget,
    /// Bytes of entries that this replica has applied: how fast the log grows.
    pub(crate) applied_bytes: Arc<AtomicU64>,
    pub(crate) applied_terms: watch::Receiver<TermStarts>,
}

impl PeerNetworkFactory {
    fn client(&self, target: u64, append_class: Class) -> PeerNetwork {
        PeerNetwork {
            group: self.group,
            target: ReplicaId::new(target),
            nodes: self.nodes.clone(),
            membership: self.membership.clone(),
            append_class,
            peers: self.peers.clone(),
            confirmed: None,
            confirmations: self.confirmations.clone(),
            copying: Copying::default(),
            allowance: Allowance::default(),
            holds: self.holds.clone(),
            liveness: Arc::clone(&self.liveness),
            activity: Arc::clone(&self.activity),
            checkpoints: self.checkpoints.clone(),
            applied_bytes: Arc::clone(&self.applied_bytes),
            applied_terms: self.applied_terms.clone(),
        }
    }
}

impl RaftNetworkFactory<RaftTypes> for PeerNetworkFactory {
    type Network = PeerNetwork;

    async fn new_client(&mut self, target: u64, _node: &()) -> PeerNetwork {
        self.client(target, Class::Bulk)
    }

    async fn new_heartbeat_client(&mut self, target: u64, _node: &()) -> PeerNetwork {
        self.client(target, Class::Control)
    }
}

/// One group's way to one other replica.
pub(crate) struct PeerNetwork {
    group: GroupId,
    target: ReplicaId,
    nodes: ReplicaNodes,
    membership: watch::Receiver<Arc<Membership>>,
    append_class: Class,
    peers: Option<Peers>,
    /// The last entry that the peer has confirmed to this leader. openraft makes a new client for each term in which
    /// this node leads.
    confirmed: Option<RaftLogId>,
    confirmations: Confirmations,
    copying: Copying,
    allowance: Allowance,
    holds: LogHolds,
    liveness: Arc<LeaderLiveness>,
    activity: Arc<Activity>,
    checkpoints: CheckpointBudget,
    applied_bytes: Arc<AtomicU64>,
    applied_terms: watch::Receiver<TermStarts>,
}

fn unreachable(error: &(impl std::error::Error + 'static)) -> Unreachable<RaftTypes> {
    Unreachable::new(error)
}

fn alone() -> Unreachable<RaftTypes> {
    unreachable(&io::Error::new(
        io::ErrorKind::NotConnected,
        "this node is a cluster of one",
    ))
}

fn mismatch() -> Unreachable<RaftTypes> {
    unreachable(&io::Error::new(
        io::ErrorKind::InvalidData,
        "the peer answered something else",
    ))
}

fn too_late() -> Unreachable<RaftTypes> {
    unreachable(&io::Error::new(
        io::ErrorKind::TimedOut,
        "the peer did not answer in time",
    ))
}

impl PeerNetwork {
    /// Takes in what the peer confirms, and notices if it refuses what it had. That is an error: openraft takes it for
    /// impossible, and must not see it.
    fn compare_with_confirmed(
        &mut self,
        result: &AppendResult<RaftTypes>,
        link: Option<LinkEpoch>,
    ) -> Result<(), RPCError<RaftTypes>> {
        // A heartbeat names the last entry that the peer has confirmed to any client of this leader.
        let is_heartbeat = self.append_class == Class::Control;
        match result {
            Ok(matching) => {
                self.confirmed = self.confirmed.max(*matching);
                if let Some(link) = link {
                    self.confirmations.confirm(self.nodes.node_of(self.target), link);
                }
            }
            Err(AppendError::Conflict { log_id: missing, .. }) if is_heartbeat || self.confirmed >= Some(*missing) => {
                if let Some(peers) = &self.peers {
                    (peers.data_lost)(self.nodes.node_of(self.target), self.group);
                }
                return Err(unreachable(&io::Error::other("the peer has lost entries")).into());
            }
            Err(AppendError::Conflict { .. } | AppendError::HigherVote(_)) => {}
        }
        Ok(())
    }

    fn now(&self) -> Monotonic {
        self.peers.as_ref().map_or(Monotonic::START, |peers| peers.clock.now())
    }

    fn applied_bytes(&self) -> u64 {
        self.applied_bytes.load(Ordering::Relaxed)
    }

    fn target_is_voter(&self) -> bool {
        self.membership.borrow().is_voter(self.target)
    }

    /// The copy budget, if it applies. Publishers wait for a voter, and a joining node waits for the metadata. Without
    /// a link nothing is sent.
    fn copy_budget(&self) -> Option<&CopyBudget> {
        let peers = self.peers.as_ref()?;
        let applies = self.group != GroupId::METADATA
            && !self.target_is_voter()
            && peers.calls.is_linked(self.nodes.node_of(self.target));
        applies.then_some(&peers.copy_budget)
    }

    /// Takes the request's bytes from the copy budget, or returns after how long to try again.
    fn pay_for(&mut self, request: &AppendEntriesRequest<RaftTypes>) -> Result<(), Duration> {
        let Some(budget) = self.copy_budget().cloned() else {
            return Ok(());
        };
        if self.must_not_send(request) {
            return Ok(());
        }
        let (bytes, applied, now) = (
            LogEntry::bytes_of(&request.entries) as u64,
            self.applied_bytes(),
            self.now(),
        );
        self.allowance.take(bytes, applied, &budget, now)
    }

    /// True if this leader has withdrawn, because an append would renew the lease that keeps the follower from voting.
    /// Also true if the follower's disk is full, because it would refuse the append again and again.
    fn must_not_send(&self, request: &AppendEntriesRequest<RaftTypes>) -> bool {
        if self.liveness.is_withdrawn() {
            return true;
        }
        let node = self.nodes.node_of(self.target);
        self.peers
            .as_ref()
            .is_some_and(|peers| is_withheld(&peers.spaces, node, request))
    }

    fn call(&self, class: Class, request: RaftRequest) -> Result<Call, Unreachable<RaftTypes>> {
        let peers = self.peers.as_ref().ok_or_else(alone)?;
        let node = self.nodes.node_of(self.target);
        let must_not_send = matches!(&request, RaftRequest::Append { request, .. } if self.must_not_send(request));
        Ok(if must_not_send {
            peers.calls.refused(node, NoReplica::Stopped)
        } else {
            peers.calls.call((node, self.target), self.group, class, request)
        })
    }

    async fn ask(&self, request: RaftRequest, timeout: Duration) -> Result<RaftAnswer, RPCError<RaftTypes>> {
        let call = self.call(Class::Control, request)?;
        match tokio::time::timeout(timeout, call).await {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(error)) => Err(unreachable(&error).into()),
            Err(_) => Err(too_late().into()),
        }
    }

    async fn send_snapshot(
        &self,
        vote: VoteOf,
        snapshot: SnapshotOf,
    ) -> Result<SnapshotResponse<RaftTypes>, StreamingError<RaftTypes>> {
        let peers = self.peers.as_ref().ok_or_else(alone)?;
        let state: Bytes = snapshot.snapshot.0;
        metrics::counter!("nsquorum_snapshots_sent_total").increment(1);
        metrics::counter!("nsquorum_snapshot_bytes_sent_total").increment(state.len() as u64);
        let to = (self.nodes.node_of(self.target), self.target);
        let call = |part| {
            peers
                .calls
                .call(to, self.group, Class::Bulk, RaftRequest::Snapshot(part))
        };
        let outgoing = OutgoingSnapshot {
            vote,
            meta: snapshot.meta,
            state,
            term_starts: self.applied_terms.borrow().clone(),
        };
        let mut allowance = Allowance::default();
        allowance.restart(self.applied_bytes());
        let pay = |bytes| match self.copy_budget() {
            Some(budget) => allowance.take(bytes as u64, self.applied_bytes(), budget, self.now()),
            None => Ok(()),
        };
        match outgoing
            .send(&*peers.clock, &self.holds, &peers.snapshots, pay, call)
            .await
        {
            Ok(RaftAnswer::Snapshot(vote)) => Ok(SnapshotResponse::new(vote)),
            Ok(_) => Err(mismatch().into()),
            Err(error) => Err(unreachable(&error).into()),
        }
    }
}

impl RaftNetworkV2<RaftTypes> for PeerNetwork {
    type SnapshotData = SnapshotBytes;

    async fn append_entries(&mut self, rpc: AppendEntriesRequest<RaftTypes>, option: RPCOption) -> AppendItem {
        let mut answers = self.stream_append(futures_util::stream::iter([rpc]), option).await?;
        answers.next().await.unwrap_or_else(|| Err(too_late().into()))
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Result<AppendStream<'s>, RPCError<RaftTypes>>>
    where
        S: Stream<Item = AppendEntriesRequest<RaftTypes>> + OptionalSend + Unpin + 'static,
    {
        async move {
            if self.peers.is_none() {
                return Err(alone().into());
            }
            self.allowance.restart(self.applied_bytes());
            let give_up = if self.append_class == Class::Bulk {
                self.holds.add_stream(self.target).map(drop).boxed()
            } else {
                tokio::time::sleep(HEARTBEAT_TIMEOUT).boxed()
            };
            let stream = Appends {
                give_up: Some(give_up),
                network: self,
                input: Some(input),
                under_way: VecDeque::new(),
                agreed: false,
                last_entries_were_batches: false,
                held: None,
                unpaid: None,
            };
            Ok(stream.boxed())
        }
        .boxed()
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<RaftTypes>,
        _option: RPCOption,
    ) -> Result<VoteResponse<RaftTypes>, RPCError<RaftTypes>> {
        match self.ask(RaftRequest::Vote(rpc), VOTE_TIMEOUT).await? {
            RaftAnswer::Vote(answer) => Ok(answer),
            _ => Err(mismatch().into()),
        }
    }

    /// openraft's default grants; granting for a peer that nobody asked would elect on nobody's word.
    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<RaftTypes>,
        option: RPCOption,
    ) -> Result<VoteResponse<RaftTypes>, RPCError<RaftTypes>> {
        match self.ask(RaftRequest::PreVote(rpc), option.hard_ttl()).await? {
            RaftAnswer::Vote(answer) => Ok(answer),
            _ => Err(mismatch().into()),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf,
        snapshot: SnapshotOf,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<RaftTypes>, StreamingError<RaftTypes>> {
        tokio::select! {
            sent = self.send_snapshot(vote, snapshot) => sent,
            closed = cancel => Err(closed.into()),
        }
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<RaftTypes>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<RaftTypes>, RPCError<RaftTypes>> {
        match self.ask(RaftRequest::Transfer(req), option.hard_ttl()).await? {
            RaftAnswer::Transfer { accepted: true } => Ok(Ok(())),
            RaftAnswer::Transfer { accepted: false } => Ok(Err(TransferLeaderError::LogNotFlushed {
                expected: None,
                actual: None,
            })),
            _ => Err(mismatch().into()),
        }
    }

    fn backoff(&self) -> Option<Backoff> {
        let node = self.nodes.node_of(self.target);
        let pause = match self.peers.as_ref().filter(|peers| peers.calls.is_linked(node)) {
            Some(peers) if peers.spaces.of(node) == SpaceState::RefuseAll => BACKOFF_WITHOUT_SPACE,
            Some(_) => BACKOFF,
            None => BACKOFF_WITHOUT_LINK,
        };
        Some(Backoff::new(std::iter::repeat(pause)))
    }
}

/// An append under way, with what its answer means.
struct UnderWay {
    call: Call,
    previous: Option<RaftLogId>,
    last: Option<RaftLogId>,
    /// The link to the peer just before the call.
    link: Option<LinkEpoch>,
}

impl UnderWay {
    fn result_of(&self, outcome: AppendOutcome) -> AppendItem {
        match outcome {
            AppendOutcome::Success => Ok(Ok(self.last)),
            AppendOutcome::Conflict => {
                // Nothing conflicts with the beginning of the log.
                let log_id = self.previous.ok_or_else(mismatch)?;
                Ok(Err(AppendError::Conflict { log_id, hint: None }))
            }
            AppendOutcome::HigherVote(vote) => Ok(Err(AppendError::HigherVote(vote))),
        }
    }
}

/// The answers to a stream of appends. Polling it drives the requests.
struct Appends<'s, S> {
    network: &'s mut PeerNetwork,
    /// `None` when it has ended, or after an answer with which the stream ends.
    input: Option<S>,
    under_way: VecDeque<UnderWay>,
    /// Whether the peer has accepted a request of this stream: before that an empty request is a question, not a
    /// notice.
    agreed: bool,
    /// Whether the last entries were batches of a topic, and neither a membership nor the start of a term.
    last_entries_were_batches: bool,
    /// News of a commit that wait for entries.
    held: Option<HeldRequest>,
    /// Entries that wait for the copy budget.
    unpaid: Option<HeldRequest>,
    /// Resolves when entries that the peer lacks are to be purged, or when a heartbeat has waited long enough.
    give_up: Option<BoxFuture<'static, ()>>,
}

/// A request that is not sent yet.
struct HeldRequest {
    request: AppendEntriesRequest<RaftTypes>,
    until: Pin<Box<Sleep>>,
}

impl<S> Appends<'_, S>
where
    S: Stream<Item = AppendEntriesRequest<RaftTypes>> + Unpin,
{
    /// Sends what there is, as long as the last request found room.
    fn drive(&mut self, cx: &mut Context<'_>) {
        loop {
            if let Some(last) = self.under_way.back_mut() {
                // A failure comes up when this call's turn to be answered comes.
                if last.call.poll_sent(cx).is_pending() {
                    return;
                }
            }
            if let Some(unpaid) = self.unpaid.take_if(|unpaid| unpaid.until.as_mut().poll(cx).is_ready()) {
                self.send(unpaid.request);
                continue;
            }
            if self.unpaid.is_some() {
                return;
            }
            let copying = &mut self.network.copying;
            let has_room =
                self.under_way.is_empty() || self.under_way.len() < APPENDS_UNDER_WAY_MAX && !copying.has_sent_enough();
            if !has_room || copying.poll_pause(cx).is_pending() {
                return;
            }
            let polled = match &mut self.input {
                Some(input) => input.poll_next_unpin(cx),
                None => Poll::Ready(None),
            };
            match polled {
                Poll::Ready(Some(request)) if self.may_wait(&request) => {
                    let until = self.held.take().map_or_else(
                        || Box::pin(tokio::time::sleep(self.notice_held_max())),
                        |earlier| earlier.until,
                    );
                    self.held = Some(HeldRequest { request, until });
                }
                Poll::Ready(Some(request)) => {
                    // It tells of every commit that the held one does.
                    self.held = None;
                    self.send(request);
                }
                Poll::Ready(None) => {
                    self.input = None;
                    match self.held.take() {
                        Some(held) => self.send(held.request),
                        None => return,
                    }
                }
                Poll::Pending => {
                    if let Some(held) = &mut self.held
                        && held.until.as_mut().poll(cx).is_pending()
                    {
                        return;
                    }
                    match self.held.take() {
                        Some(held) => self.send(held.request),
                        None => return,
                    }
                }
            }
        }
    }

    fn end(&mut self) {
        self.input = None;
        self.held = None;
        self.unpaid = None;
        self.under_way.clear();
    }

    /// Whether a request only tells of a commit that nobody waits for. What is decided in the metadata group every node
    /// acts upon.
    fn may_wait(&self, request: &AppendEntriesRequest<RaftTypes>) -> bool {
        self.agreed && request.entries.is_empty() && self.network.group != GroupId::METADATA
    }

    fn notice_held_max(&self) -> Duration {
        match self.last_entries_were_batches && self.network.activity.load().is_busy {
            true => BUSY_LINGER,
            false => NOTICE_HELD_MAX,
        }
    }

    fn send(&mut self, request: AppendEntriesRequest<RaftTypes>) {
        if let Err(wait) = self.network.pay_for(&request) {
            let until = Box::pin(tokio::time::sleep(wait));
            self.unpaid = Some(HeldRequest { request, until });
            return;
        }
        if !request.entries.is_empty() {
            let is_batch = |entry: &Entry| entry.header().kind == EntryKind::TopicBatch;
            self.last_entries_were_batches = request
                .entries
                .iter()
                .all(|entry| entry.as_stored().is_some_and(is_batch));
        }
        let previous = request.prev_log_id;
        let last = request.entries.last().map(RaftEntry::log_id).or(previous);
        let class = self.network.append_class;
        if self.network.target_is_voter() || last >= request.leader_commit {
            self.network.copying.hurry();
        } else if !request.entries.is_empty() {
            let (applied, now) = (self.network.applied_bytes(), self.network.now());
            let work_mark = self.network.checkpoints.work_mark();
            let bytes = LogEntry::bytes_of(&request.entries);
            self.network.copying.send(bytes, applied, work_mark, now);
        }
        let link = self
            .network
            .confirmations
            .link(self.network.nodes.node_of(self.network.target));
        // A heartbeat names only what the peer has confirmed.
        let term_starts = if self.agreed || class == Class::Control {
            TermStarts::default()
        } else {
            starts_to_send(&self.network.applied_terms.borrow(), &request)
        };
        match self.network.call(class, RaftRequest::Append { request, term_starts }) {
            Ok(call) => self.under_way.push_back(UnderWay {
                call,
                previous,
                last,
                link,
            }),
            Err(_) => self.input = None,
        }
    }
}

impl<S> Stream for Appends<'_, S>
where
    S: Stream<Item = AppendEntriesRequest<RaftTypes>> + Unpin,
{
    type Item = AppendItem;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<AppendItem>> {
        let this = self.get_mut();
        this.drive(cx);
        if this
            .give_up
            .take_if(|signal| signal.poll_unpin(cx).is_ready())
            .is_some()
        {
            this.end();
            return Poll::Ready(Some(Err(too_late().into())));
        }
        let Some(first) = this.under_way.front_mut() else {
            return match this.input {
                None => Poll::Ready(None),
                Some(_) => Poll::Pending,
            };
        };
        let Poll::Ready(answer) = first.call.poll_unpin(cx) else {
            return Poll::Pending;
        };
        let under_way = this.under_way.pop_front().expect("looked at above");
        if this.under_way.is_empty() {
            let now = this.network.now();
            this.network.copying.answered(this.network.checkpoints.work_mark(), now);
        }
        let item = match answer {
            Ok(RaftAnswer::Append(outcome)) => under_way.result_of(outcome).and_then(|result| {
                this.network.compare_with_confirmed(&result, under_way.link)?;
                Ok(result)
            }),
            Ok(_) => Err(mismatch().into()),
            Err(error) => Err(unreachable(&error).into()),
        };
        if matches!(item, Ok(Ok(_))) {
            this.agreed = true;
        } else {
            // What follows was sent on the assumption that this one succeeds.
            this.end();
        }
        Poll::Ready(Some(item))
    }
}
