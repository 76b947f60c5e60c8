//! The supervisor of a group: it writes LeaderStart when this node is elected, reports the end of the leadership, and
//! purges the log.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use nsquorum_ids::{GroupId, LogIndex, Term};
use nsquorum_storage::{LogId, SpaceState};
use openraft::Raft;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::Fatal;
use tokio::sync::{mpsc, oneshot, watch};

use super::channels::ChannelNames;
use super::leadership_hooks::LeadershipHooks;
use super::proposing::{propose, renew_lease};
use super::purging::Purging;
use crate::error::Refusal;
use crate::liveness::QuorumClock;
use crate::liveness::disk_space::DiskSpaces;
use crate::peers::reports::Led;
use crate::raft::{GroupStateMachine, RaftTypes, RoleChanges};
use crate::registry::{GroupHandle, GroupRegistry};
use crate::replicas::faults::{Condition, ReplicaFault};
use crate::replicas::locations::LeaderLocation;
use crate::replicas::membership::Membership;
use crate::replicas::replica_id::ReplicaId;

/// How long a refused LeaderStart waits before it is proposed again (a fresh leader is refused until its first quorum
/// answer).
const LEADER_START_RETRY: Duration = Duration::from_millis(5);

/// Between two looks at whether a purge can go on.
const PURGE_RETRY: Duration = Duration::from_millis(200);

/// See the module documentation.
pub(super) struct GroupSupervisor {
    pub(super) raft: Raft<RaftTypes, GroupStateMachine>,
    pub(super) registry: GroupRegistry,
    pub(super) handle: Arc<GroupHandle>,
    /// What the handle shows.
    pub(super) membership: watch::Sender<Arc<Membership>>,
    pub(super) condition: Condition,
    pub(super) hooks: Arc<dyn LeadershipHooks>,
    pub(super) channels: ChannelNames,
    pub(super) quorum: Arc<QuorumClock>,
    pub(super) spaces: Arc<DiskSpaces>,
    /// Leaderships that the other nodes are to be told of; `None` if there are none.
    pub(super) announcements: Option<mpsc::UnboundedSender<Led>>,
    pub(super) purging: Purging,
    pub(super) progress: Progress,
}

/// What the supervisor remembers of its group.
#[derive(Default)]
pub(super) struct Progress {
    /// The term that this node leads in.
    led: Option<Term>,
    /// The term whose first entry is applied.
    started: Option<Term>,
}

/// The first entry of a term, under way.
type Starting = BoxFuture<'static, (Term, Result<LogIndex, Refusal>)>;

impl GroupSupervisor {
    pub(super) async fn run(mut self, reclaimed: watch::Receiver<Option<LogId>>, mut stopped: watch::Receiver<bool>) {
        self.supervise(reclaimed, &mut stopped).await;
        // An error means that the group's handle was dropped while its core goes on.
        if !*stopped.borrow() && stopped.has_changed().is_ok() {
            self.core_ends().await;
        }
    }

    /// Nobody has stopped the core. It ends by itself if the log cannot be read, or holds what cannot be applied.
    async fn core_ends(&self) {
        let mut metrics = self.raft.metrics();
        while metrics.borrow_watched().running_state.is_ok() && metrics.changed().await.is_ok() {}
        let ended = metrics.borrow_watched().running_state.clone();
        match ended {
            Ok(()) | Err(Fatal::Stopped) => return,
            // Usually the failed read or apply has been logged with more details already.
            Err(cause) => self.condition.found(ReplicaFault::Stopped, &cause),
        }
        self.registry.close(self.handle.group);
        self.hooks.lost();
    }

    /// Runs until the group is stopped, or its core has ended.
    async fn supervise(&mut self, mut reclaimed: watch::Receiver<Option<LogId>>, stopped: &mut watch::Receiver<bool>) {
        // A single voter has nobody to wait for. With several the node's elections decide who campaigns.
        if self.handle.decides_alone() {
            self.handle.replica.campaign().await;
        }
        if self.handle.membership().generation > LogIndex::default() {
            // Before the group ran, only its first membership was known.
            self.channels.replicas_changed();
        }
        let mut roles = RoleChanges::new(&self.raft);
        let mut starting: Option<Starting> = None;
        loop {
            self.follow_membership();
            self.follow_leadership();
            if starting.is_none() {
                starting = self.begin_term();
            }
            if self.purge_if_possible().await.is_err() {
                return;
            }
            let waiting = self.purging.is_waiting();
            tokio::select! {
                goes_on = roles.next() => if !goes_on { return },
                changed = reclaimed.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    if let Some(up_to) = *reclaimed.borrow_and_update() {
                        self.purging.allow(up_to.index);
                    }
                }
                (term, outcome) = async { starting.as_mut().expect("guarded").await }, if starting.is_some() => {
                    starting = None;
                    match outcome {
                        Ok(_) => {
                            self.progress.started = Some(term);
                            self.tell(term);
                        }
                        Err(Refusal::LeaseExpired) => tokio::time::sleep(LEADER_START_RETRY).await,
                        // The term has ended, and openraft's metrics will say so soon.
                        Err(Refusal::NotLeader) => self.progress.started = Some(term),
                        Err(Refusal::Stopped) => return,
                    }
                }
                () = tokio::time::sleep(PURGE_RETRY), if waiting => {}
                _ = stopped.changed() => return,
            }
        }
    }

    fn follow_membership(&self) {
        let now = self.handle.replica.membership();
        let has_changed = self.membership.send_if_modified(|known| {
            let has_changed = **known != now;
            if has_changed {
                *known = Arc::new(now);
            }
            has_changed
        });
        if has_changed {
            let (topic, group) = (&self.handle.name, self.handle.group.get());
            tracing::info!(group, %topic, membership = ?self.handle.membership(), "the group's replicas have changed");
            self.registry.attention().call(self.handle.group);
            self.channels.replicas_changed();
        }
        if self.handle.group == GroupId::METADATA {
            metrics::gauge!("nsquorum_metadata_voters").set(self.handle.voting_nodes().len() as f64);
        }
    }

    fn follow_leadership(&mut self) {
        let leadership = self.handle.replica.leadership();
        let leading = leadership.leading.then_some(leadership.term);
        if let Some(led) = self.progress.led
            && leading != Some(led)
        {
            self.progress.led = None;
            let (topic, group) = (&self.handle.name, self.handle.group.get());
            tracing::info!(group, term = led.get(), %topic, "this node leads no more");
            self.hooks.over(led);
            self.registry.attention().call(self.handle.group);
        }
        if let Some(leader) = leadership.leader {
            self.hooks.leader_seen(LeaderLocation {
                term: leadership.term,
                node: leader,
            });
        }
        if let Some(term) = leading
            && self.progress.led.is_none()
        {
            self.progress.led = Some(term);
            let (topic, group) = (&self.handle.name, self.handle.group.get());
            tracing::info!(group, term = term.get(), %topic, "this node was elected");
            metrics::counter!("nsquorum_elections_won_total").increment(1);
            self.registry.attention().call(self.handle.group);
            self.tell(term);
        }
    }

    /// Tells the other nodes that this one leads. The next heartbeat says so, too.
    fn tell(&self, term: Term) {
        if let Some(announcements) = &self.announcements {
            let led = Led {
                group: self.handle.group,
                term,
                serves: self.handle.liveness.serving() == Some(term),
            };
            _ = announcements.send(led);
        }
    }

    /// Proposes the first entry of this node's term. Not awaited in place: openraft does not answer on a leader that
    /// was cut off.
    fn begin_term(&self) -> Option<Starting> {
        let term = self.progress.led?;
        if self.progress.started == Some(term) || self.hooks.is_over(term) {
            return None;
        }
        let proposal = self.hooks.leader_start(term)?;
        let (raft, handle) = (self.raft.clone(), Arc::clone(&self.handle));
        Some(Box::pin(async move {
            renew_lease(&handle).await;
            let proposal = proposal.await;
            let (sender, receiver) = oneshot::channel();
            propose(&raft, term, proposal, move |result| _ = sender.send(result)).await;
            (term, receiver.await.unwrap_or(Err(Refusal::Stopped)))
        }))
    }

    /// Purges the log up to a durable checkpoint, unless a live replica still copies that part. One whose disk is full
    /// copies nothing: only a snapshot lets it drop what was consumed meanwhile.
    async fn purge_if_possible(&mut self) -> Result<(), ()> {
        let lacking = |up_to: LogIndex| {
            let lags = |(replica, matched): (ReplicaId, Option<u64>)| {
                let node = self.handle.nodes.node_of(replica);
                let copies = self.quorum.is_live(node) && self.spaces.of(node) != SpaceState::RefuseAll;
                (copies && matched.is_none_or(|matched| matched < up_to.get())).then_some(replica)
            };
            self.handle
                .replica
                .progress()
                .matched
                .into_iter()
                .filter_map(lags)
                .collect()
        };
        let purged = self.handle.log.state().last_purged.map(|purged| purged.index);
        let Some(up_to) = self.purging.next(purged, lacking) else {
            return Ok(());
        };
        tracing::debug!(group = self.handle.group.get(), %up_to, "purging");
        self.raft.trigger().snapshot().await.map_err(|_| ())
    }
}
