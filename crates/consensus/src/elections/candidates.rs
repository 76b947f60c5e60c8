//! Groups that this node does not lead: when it campaigns for them.

use std::sync::Arc;
use std::time::Duration;

use nsquorum_environment::Monotonic;
use nsquorum_ids::{GroupId, NodeId};
use nsquorum_links::{PeerState, Peers};

use super::campaigns::Urgency;
use super::candidacy::{Candidacy, CandidacyStep, CandidateView};
use super::state::{Elections, WatchedGroup};
use crate::liveness::LEADER_LEASE;
use crate::raft::Leadership;
use crate::registry::GroupHandle;

/// Each rank waits at least this much longer than the one before it; an election takes a few milliseconds, so the
/// replica of the second rank seldom has to campaign.
const STAGGER: Duration = Duration::from_millis(150);

/// A leader that was not heard for this long is replaced, even if this node has paused meanwhile.
const HEARD_MAX: Duration = Duration::from_secs(3);

impl Elections {
    /// Looks at a group that this node does not lead. Returns when to look again; `None`: when its leader falls silent.
    pub(super) fn follow(
        &mut self,
        watched: &mut WatchedGroup,
        leadership: Leadership,
        peers: &Peers,
        now: Monotonic,
    ) -> Option<Monotonic> {
        let handle = Arc::clone(&watched.handle);
        if handle.liveness.is_withdrawn() {
            // All groups are looked at when that changes.
            watched.candidacy = Candidacy::waiting(now);
            return None;
        }
        if !leadership.may_lead {
            return self.wait_for_silence(&handle, now + LEADER_LEASE, now);
        }
        if leadership.campaigning && handle.decides_alone() {
            // It waits for its own disk only, also when its vote is there: then it writes that it leads. To ask again
            // would be to begin anew.
            watched.candidacy = Candidacy::waiting(now);
            return Some(now + STAGGER);
        }
        let gone = self.gone_leader(&handle, leadership, peers);
        let view = self.view(&handle, leadership, gone, peers, now);
        match watched.candidacy.look(view) {
            CandidacyStep::Wait(until) => self.wait_for_silence(&handle, until, now),
            CandidacyStep::Release => {
                if let Some(leader) = gone {
                    let (topic, group) = (&handle.name, handle.group.get());
                    tracing::info!(%topic, group, leader = leader.get(), "the leader's process is gone");
                    handle.liveness.forget(leader);
                    self.environment.spawn.spawn(handle.replica.release_lease());
                }
                Some(now)
            }
            CandidacyStep::Campaign if self.may_have_missed(&handle, now) => Some(self.silence_counts_from),
            CandidacyStep::Campaign => {
                // A replica that cannot be read never leads; where no quorum answers nobody can be elected.
                if self.registry.faults().of(handle.group).is_none() {
                    if handle.reaches_quorum(&self.quorum) {
                        let rank = watched.candidacy.rank(view.rank);
                        self.campaigns.queue(handle.group, self.urgency(handle.group, rank));
                    } else {
                        self.unreachable.insert(handle.group);
                    }
                }
                Some(now + LEADER_LEASE)
            }
        }
    }

    /// If the group has a leader, there is nothing to do until that one falls silent, or says that it is over.
    /// Otherwise the group is looked at again at `until`.
    fn wait_for_silence(&mut self, handle: &GroupHandle, until: Monotonic, now: Monotonic) -> Option<Monotonic> {
        let Some(heard) = handle
            .liveness
            .heard()
            .filter(|heard| now.since(heard.at) < LEADER_LEASE)
        else {
            return Some(until);
        };
        self.settled(handle.group, now);
        (!heard.goes_on).then_some(until)
    }

    /// The group's turn to be elected has come. Returns when to look again.
    pub(super) fn campaign(
        &mut self,
        watched: &mut WatchedGroup,
        urgency: Urgency,
        peers: &Peers,
        now: Monotonic,
    ) -> Monotonic {
        let handle = Arc::clone(&watched.handle);
        let leadership = handle.replica.leadership();
        let gone = self.gone_leader(&handle, leadership, peers);
        let view = self.view(&handle, leadership, gone, peers, now);
        // It may have got a leader while it waited.
        let campaigns = !leadership.leading && !handle.liveness.is_withdrawn() && !self.may_have_missed(&handle, now);
        if !campaigns || watched.candidacy.look(view) != CandidacyStep::Campaign {
            return now;
        }
        let jitter = Duration::from_nanos(self.environment.random.below(STAGGER.as_nanos() as u64));
        let next = watched.candidacy.campaigned(&view, jitter);
        self.campaigns.begun(urgency, handle.group, now);
        let why = if gone.is_some() { "gone" } else { "silent" };
        metrics::counter!("nsquorum_campaigns_total", "why" => why).increment(1);
        // The lease was released already, but perhaps a moment ago, by another task.
        let released = gone.map(|_| handle.replica.release_lease());
        let campaign = handle.replica.campaign();
        self.environment.spawn.spawn(Box::pin(async move {
            if let Some(released) = released {
                released.await;
            }
            campaign.await;
        }));
        next
    }

    /// The group has a leader.
    pub(super) fn settled(&mut self, group: GroupId, now: Monotonic) {
        self.campaigns.settled(group, now);
        self.unreachable.remove(&group);
        self.registry.wanted().satisfied(group);
    }

    /// Whether a heartbeat of the leader may have arrived while this node was paused, and is not processed yet.
    fn may_have_missed(&self, handle: &GroupHandle, now: Monotonic) -> bool {
        let heard = handle.liveness.heard();
        now < self.silence_counts_from && heard.is_some_and(|heard| now.since(heard.at) < HEARD_MAX)
    }

    /// Without metadata no topic can be created, and a node that starts waits for them.
    fn urgency(&self, group: GroupId, rank: u32) -> Urgency {
        if group == GroupId::METADATA {
            return Urgency::Wanted(Monotonic::START);
        }
        match self.registry.wanted().since(group) {
            Some(since) => Urgency::Wanted(since),
            None => Urgency::NobodyWaits { rank },
        }
    }

    /// The leader that this replica follows, if its process is known to be gone.
    fn gone_leader(&self, handle: &GroupHandle, leadership: Leadership, peers: &Peers) -> Option<NodeId> {
        let leader = leadership.leader.filter(|leader| *leader != self.me)?;
        let is_gone = match peers.get(&leader) {
            Some(peer) if peer.is_gone() => true,
            Some(PeerState::Up { identity, .. }) => handle
                .liveness
                .heard()
                .is_some_and(|heard| heard.leader.node == leader && heard.leader.incarnation < identity.incarnation),
            _ => false,
        };
        is_gone.then_some(leader)
    }

    fn view(
        &self,
        handle: &GroupHandle,
        leadership: Leadership,
        gone: Option<NodeId>,
        peers: &Peers,
        now: Monotonic,
    ) -> CandidateView {
        CandidateView {
            now,
            heard: handle.liveness.heard().map(|heard| heard.at),
            leader_gone: gone.map(|_| leadership.term),
            rank: self.rank(handle, leadership.leader, peers),
            stagger: (self.campaigns.pace() * 2).clamp(STAGGER, LEADER_LEASE),
            answer_delay: self.campaigns.answer_delay(),
            campaigning: leadership.campaigning,
            voted: handle.liveness.voted().map(|(_, at)| at),
        }
    }

    /// This node's place among those that may campaign. All nodes that see the same links compute the same order; it
    /// differs between groups, so that one dead node's leaderships are spread over the others. Last come the replicas
    /// that should lead only if no other can.
    fn rank(&self, handle: &GroupHandle, leader: Option<NodeId>, peers: &Peers) -> u32 {
        let mut in_turn = handle.voting_nodes();
        if !in_turn.is_empty() {
            let start = handle.group.get() % in_turn.len() as u64;
            in_turn.rotate_left(usize::try_from(start).unwrap_or(0));
        }
        let last = self.last_to_lead(handle);
        in_turn.sort_by_key(|node| last.contains(node));
        let before_me = in_turn
            .iter()
            .take_while(|node| **node != self.me)
            .filter(|node| Some(**node) != leader && matches!(peers.get(node), Some(PeerState::Up { .. })));
        u32::try_from(before_me.count()).unwrap_or(u32::MAX)
    }
}
