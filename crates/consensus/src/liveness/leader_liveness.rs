//! What this node hears of one group's leader, and what others may hear of this node's leadership.
//!
//! One object per group. Frames from peers, proposals and the group's core write it, and the loop that decides about
//! elections reads it. Each field is independent, so they need no common lock.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use nsquorum_environment::{Clock, Monotonic};
use nsquorum_ids::{GroupId, NodeId, Term};
use parking_lot::Mutex;

use super::heard_leaders::{HeardLeader, HeardLeaders};
use super::timing::{CORE_SILENCE_MAX, LEADER_LEASE};

/// One group's signs of life on this node.
pub(crate) struct LeaderLiveness {
    group: GroupId,
    clock: Arc<dyn Clock>,
    leaders: Arc<HeardLeaders>,
    /// The candidate that this replica has voted for last, and when.
    voted: Mutex<Option<(NodeId, Monotonic)>>,
    /// The term that this node leads and serves in; 0 for none.
    serves: AtomicU64,
    /// When the wall clocks were read for this node's last LeaderStart.
    clocks_read: AtomicU64,
    /// This node leads, but another may take over: no majority has answered within the lease, or the leadership was
    /// given up.
    yielding: AtomicBool,
    /// This node is sick, and leaves the group to the other replicas.
    withdrawn: AtomicBool,
    /// Since when the group's core has not answered; 0: it has.
    core_asked: AtomicU64,
    /// When the core last answered after a silence during which heartbeats have not named the group.
    core_returned: AtomicU64,
    proposed: AtomicU64,
    /// Nothing is proposed, and the elections do not look at this leadership until something is.
    rests: AtomicBool,
}

impl LeaderLiveness {
    pub(crate) fn new(group: GroupId, clock: Arc<dyn Clock>, leaders: Arc<HeardLeaders>) -> Arc<Self> {
        Arc::new(Self {
            group,
            clock,
            leaders,
            voted: Mutex::new(None),
            serves: AtomicU64::new(0),
            clocks_read: AtomicU64::new(0),
            yielding: AtomicBool::new(false),
            withdrawn: AtomicBool::new(false),
            core_asked: AtomicU64::new(0),
            core_returned: AtomicU64::new(0),
            proposed: AtomicU64::new(0),
            rests: AtomicBool::new(false),
        })
    }

    /// The leader that was heard last, however long ago.
    pub(crate) fn heard(&self) -> Option<HeardLeader> {
        self.leaders.of(self.group)
    }

    /// The leader that was heard is gone, by this node's own evidence.
    pub(crate) fn forget(&self, leader: NodeId) {
        self.leaders.forget(self.group, leader);
        let mut voted = self.voted.lock();
        if voted.is_some_and(|(candidate, _)| candidate == leader) {
            *voted = None;
        }
    }

    /// A candidate has got, or may have got, this replica's vote.
    pub(crate) fn vote_for(&self, candidate: NodeId) {
        *self.voted.lock() = Some((candidate, self.clock.now()));
    }

    /// The candidate that this replica voted for within a lease, and when. It has probably won and may not have sent a
    /// heartbeat yet.
    pub(crate) fn voted(&self) -> Option<(NodeId, Monotonic)> {
        let now = self.clock.now();
        self.voted.lock().filter(|(_, at)| now.since(*at) < LEADER_LEASE)
    }

    /// Whether this replica leaves the leadership to another than this candidate: to a leader that it hears, or to one
    /// that is just being elected.
    pub(crate) fn prefers_other_than(&self, candidate: NodeId) -> bool {
        self.hears_other_than(candidate) || self.voted().is_some_and(|(voted, _)| voted != candidate)
    }

    /// The leader that was heard within the lease.
    pub(crate) fn hears(&self) -> Option<NodeId> {
        let now = self.clock.now();
        let heard = self.heard().filter(|heard| now.since(heard.at) < LEADER_LEASE)?;
        Some(heard.leader.node)
    }

    /// Whether a leader other than this candidate was heard within the lease.
    pub(crate) fn hears_other_than(&self, candidate: NodeId) -> bool {
        self.hears().is_some_and(|leader| leader != candidate)
    }

    /// This node serves as the leader of a term; `None`: it does not lead, or not yet.
    pub(crate) fn set_serving(&self, term: Option<Term>) {
        self.serves.store(term.map_or(0, Term::get), Ordering::SeqCst);
    }

    /// The term that this node serves in.
    pub(crate) fn serving(&self) -> Option<Term> {
        match self.serves.load(Ordering::SeqCst) {
            0 => None,
            term => Some(Term::new(term)),
        }
    }

    /// The wall clocks have just been read for a LeaderStart of this node.
    pub(crate) fn clocks_read(&self) {
        self.clocks_read.store(self.clock.now().as_nanos(), Ordering::SeqCst);
    }

    pub(crate) fn clocks_read_at(&self) -> Monotonic {
        Monotonic::from_nanos(self.clocks_read.load(Ordering::SeqCst))
    }

    pub(crate) fn set_yielding(&self, yielding: bool) {
        self.yielding.store(yielding, Ordering::SeqCst);
    }

    /// Whether another may take this leadership over.
    pub(crate) fn is_yielding(&self) -> bool {
        self.yielding.load(Ordering::SeqCst)
    }

    pub(crate) fn set_withdrawn(&self, withdrawn: bool) {
        self.withdrawn.store(withdrawn, Ordering::SeqCst);
    }

    /// Whether this replica must neither campaign, nor take the leadership over, nor send appends.
    pub(crate) fn is_withdrawn(&self) -> bool {
        self.withdrawn.load(Ordering::SeqCst)
    }

    /// The group's core is asked whether it goes on.
    pub(crate) fn ask_core(&self, now: Monotonic) {
        // If an earlier question has no answer yet, the silence began there.
        _ = self
            .core_asked
            .compare_exchange(0, now.as_nanos(), Ordering::Relaxed, Ordering::Relaxed);
    }

    pub(crate) fn core_answered(&self) {
        let now = self.clock.now();
        if self.core_silent_for(now) >= CORE_SILENCE_MAX {
            self.core_returned.store(now.as_nanos(), Ordering::SeqCst);
        }
        self.core_asked.store(0, Ordering::SeqCst);
    }

    /// Whether no silence of the core has kept this node's heartbeats from naming the group since then.
    pub(crate) fn is_in_heartbeats_since(&self, since: Monotonic, now: Monotonic) -> bool {
        self.core_silent_for(now) < CORE_SILENCE_MAX && self.core_returned.load(Ordering::SeqCst) <= since.as_nanos()
    }

    /// How long the group's core has not answered; nothing if it has.
    pub(crate) fn core_silent_for(&self, now: Monotonic) -> Duration {
        match self.core_asked.load(Ordering::SeqCst) {
            0 => Duration::ZERO,
            asked => now.since(Monotonic::from_nanos(asked)),
        }
    }

    /// Something is proposed. Returns whether the group was at rest until now: then the elections have to look at it.
    pub(crate) fn proposed(&self) -> bool {
        self.proposed.store(self.clock.now().as_nanos(), Ordering::SeqCst);
        self.rests.load(Ordering::SeqCst) && self.rests.swap(false, Ordering::SeqCst)
    }

    /// Lets the group rest until something is proposed, unless something was proposed within this time. Returns whether
    /// it rests.
    pub(crate) fn rest(&self, now: Monotonic, within: Duration) -> bool {
        // In this order a proposal at the same moment finds the group at rest, or is found here.
        self.rests.store(true, Ordering::SeqCst);
        let proposed = self.proposed.load(Ordering::SeqCst);
        let rests = proposed == 0 || now.since(Monotonic::from_nanos(proposed)) >= within;
        self.rests.store(rests, Ordering::SeqCst);
        rests
    }
}

#[cfg(test)]
mod tests {
    use nsquorum_environment::{ManualClock, WallTime};
    use nsquorum_ids::NodeIncarnation;
    use nsquorum_links::PeerIdentity;

    use super::super::heard_leaders::Said;
    use super::*;

    const GROUP: GroupId = GroupId::new(7);

    fn liveness(clock: &Arc<ManualClock>) -> Arc<LeaderLiveness> {
        let clock = Arc::clone(clock) as Arc<dyn Clock>;
        LeaderLiveness::new(GROUP, Arc::clone(&clock), HeardLeaders::new(clock))
    }

    fn hear(liveness: &LeaderLiveness, node: u64, term: u64) {
        let leader = PeerIdentity {
            cluster: None,
            node: NodeId::new(node),
            incarnation: NodeIncarnation::new(1),
        };
        let leads = std::iter::once((GROUP, Term::new(term)));
        liveness.leaders.hear(leader, leads, Said::Changes(&[]));
    }

    #[test]
    fn a_leader_is_heard_for_one_lease() {
        let clock = Arc::new(ManualClock::new(WallTime::from_nanos(0)));
        let liveness = liveness(&clock);
        assert!(!liveness.hears_other_than(NodeId::new(2)));
        hear(&liveness, 1, 4);
        assert!(liveness.hears_other_than(NodeId::new(2)));
        assert!(
            !liveness.hears_other_than(NodeId::new(1)),
            "a leader may be a candidate again"
        );
        clock.advance(LEADER_LEASE);
        assert!(!liveness.hears_other_than(NodeId::new(2)));
    }

    #[test]
    fn a_candidate_that_was_voted_for_gets_time_to_win() {
        let clock = Arc::new(ManualClock::new(WallTime::from_nanos(0)));
        let liveness = liveness(&clock);
        liveness.vote_for(NodeId::new(1));
        assert!(liveness.prefers_other_than(NodeId::new(2)));
        assert!(!liveness.prefers_other_than(NodeId::new(1)));
        liveness.forget(NodeId::new(1));
        assert!(!liveness.prefers_other_than(NodeId::new(2)), "it is gone");
        liveness.vote_for(NodeId::new(1));
        clock.advance(LEADER_LEASE);
        assert!(!liveness.prefers_other_than(NodeId::new(2)), "it had its time");
    }

    #[test]
    fn a_late_word_of_an_earlier_term_does_not_renew() {
        let clock = Arc::new(ManualClock::new(WallTime::from_nanos(0)));
        let liveness = liveness(&clock);
        hear(&liveness, 1, 4);
        clock.advance(LEADER_LEASE);
        hear(&liveness, 2, 3);
        assert!(!liveness.hears_other_than(NodeId::new(3)));
    }

    #[test]
    fn only_the_leader_that_is_gone_is_forgotten() {
        let clock = Arc::new(ManualClock::new(WallTime::from_nanos(0)));
        let liveness = liveness(&clock);
        hear(&liveness, 1, 4);
        liveness.forget(NodeId::new(2));
        assert!(liveness.heard().is_some());
        liveness.forget(NodeId::new(1));
        assert!(liveness.heard().is_none());
    }

    #[test]
    fn a_group_rests_until_something_is_proposed() {
        let clock = Arc::new(ManualClock::new(WallTime::from_nanos(0)));
        clock.advance(LEADER_LEASE);
        let liveness = liveness(&clock);
        assert!(!liveness.proposed(), "nobody has let it rest");
        assert!(!liveness.rest(clock.now(), LEADER_LEASE), "it was used a moment ago");
        assert!(!liveness.proposed());
        clock.advance(LEADER_LEASE);
        assert!(liveness.rest(clock.now(), LEADER_LEASE));
        assert!(liveness.proposed());
        assert!(!liveness.proposed(), "told once");
    }

    #[test]
    fn a_long_silence_of_the_core_breaks_the_heartbeats_of_its_group() {
        let clock = Arc::new(ManualClock::new(WallTime::from_nanos(0)));
        clock.advance(LEADER_LEASE);
        let liveness = liveness(&clock);
        let before = clock.now();
        for (silence, is_unbroken) in [(CORE_SILENCE_MAX / 2, true), (CORE_SILENCE_MAX, false)] {
            liveness.ask_core(clock.now());
            clock.advance(silence);
            assert_eq!(liveness.is_in_heartbeats_since(before, clock.now()), is_unbroken);
            liveness.core_answered();
            assert_eq!(liveness.is_in_heartbeats_since(before, clock.now()), is_unbroken);
        }
        assert!(liveness.is_in_heartbeats_since(clock.now(), clock.now()));
    }

    #[test]
    fn a_core_is_silent_since_the_first_question_without_an_answer() {
        let clock = Arc::new(ManualClock::new(WallTime::from_nanos(0)));
        clock.advance(LEADER_LEASE);
        let liveness = liveness(&clock);
        assert_eq!(liveness.core_silent_for(clock.now()), Duration::ZERO);
        liveness.ask_core(clock.now());
        clock.advance(LEADER_LEASE);
        liveness.ask_core(clock.now());
        assert_eq!(liveness.core_silent_for(clock.now()), LEADER_LEASE);
        liveness.core_answered();
        assert_eq!(liveness.core_silent_for(clock.now()), Duration::ZERO);
    }
}
