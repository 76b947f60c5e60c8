//! Which peers have answered this node lately.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use nsquorum_environment::{Clock, Monotonic};
use nsquorum_ids::NodeId;
use parking_lot::RwLock;
use tokio::sync::Notify;

use super::timing::LEADER_LEASE;
use crate::replicas::membership::Membership;
use crate::replicas::replica_id::ReplicaId;

/// A shorter round trip matters little beside a sync.
const DISTANT_FROM: Duration = Duration::from_millis(1);
/// With each heartbeat a round trip may rise by this part of itself. It doubles in half a minute, so load that delays
/// most heartbeats does not look like distance.
const RISE_SHARE: u32 = 256;

/// For each peer, when the last heartbeat that it answered was *sent*. The peer received it later, so this node's lease
/// ends before any peer campaigns.
pub(crate) struct QuorumClock {
    clock: Arc<dyn Clock>,
    me: NodeId,
    /// The peers that this node began with, and all that have answered since. A lock for writing is taken only when a
    /// peer answers for the first time.
    answered: RwLock<BTreeMap<NodeId, AtomicU64>>,
    /// For each peer, when its first answer after the last break arrived.
    live_since: RwLock<BTreeMap<NodeId, Monotonic>>,
    /// The shortest recent ones.
    round_trips: RwLock<BTreeMap<NodeId, Duration>>,
    began: Monotonic,
    revived: Notify,
}

impl QuorumClock {
    pub(crate) fn new(clock: Arc<dyn Clock>, me: NodeId, founders: impl Iterator<Item = NodeId>) -> Arc<Self> {
        let answered = founders
            .filter(|node| *node != me)
            .map(|node| (node, AtomicU64::new(0)));
        Arc::new(Self {
            began: clock.now(),
            clock,
            me,
            answered: RwLock::new(answered.collect()),
            revived: Notify::new(),
            live_since: RwLock::default(),
            round_trips: RwLock::default(),
        })
    }

    /// The peer has answered the heartbeat that was sent then.
    pub(crate) fn answered(&self, peer: NodeId, sent: Monotonic) {
        // A time in the future was not sent by this process. To believe it would make a lease that never ends.
        if sent > self.clock.now() {
            return;
        }
        let took = self.clock.now().since(sent);
        self.round_trips
            .write()
            .entry(peer)
            .and_modify(|known| *known = took.min(*known + *known / RISE_SHARE))
            .or_insert(took);
        let was_live = self.is_live(peer);
        if !was_live {
            // Before the answer counts, so that nobody sees it without its break.
            self.live_since.write().insert(peer, self.clock.now());
        }
        let is_known = self.answered.read().get(&peer).map(|answered| {
            answered.fetch_max(sent.as_nanos(), Ordering::SeqCst);
        });
        if is_known.is_none() {
            self.answered.write().insert(peer, AtomicU64::new(sent.as_nanos()));
        }
        if !was_live && self.is_live(peer) {
            self.revived.notify_one();
        }
    }

    /// The round trip within which a quorum answers, if that is distant.
    pub(crate) fn round_trip(&self, is_quorum: impl Fn(&dyn Fn(NodeId) -> bool) -> bool) -> Option<Duration> {
        let trips = self.round_trips.read();
        trips.values().find(|trip| **trip >= DISTANT_FROM)?;
        let suffices = |limit: &&Duration| is_quorum(&|node| trips.get(&node) <= Some(*limit) && self.answers(node));
        let shortest = trips.values().chain([&Duration::ZERO]).filter(suffices).min();
        shortest.copied().filter(|trip| *trip >= DISTANT_FROM)
    }

    /// The shortest recent round trip to a peer; zero if it has never answered.
    pub(crate) fn round_trip_to(&self, peer: NodeId) -> Duration {
        self.round_trips.read().get(&peer).copied().unwrap_or_default()
    }

    /// Resolves when a peer answers again.
    pub(crate) async fn revived(&self) {
        self.revived.notified().await;
    }

    /// Whether the group's replicas on this node and on those that answer it are a quorum: without one a campaign leads
    /// nowhere.
    pub(crate) fn reaches_quorum(&self, membership: &Membership, node_of: impl Fn(ReplicaId) -> NodeId) -> bool {
        membership.has_quorum(|replica| self.answers(node_of(replica)))
    }

    /// Whether the peer has answered within the lease.
    pub(crate) fn is_live(&self, peer: NodeId) -> bool {
        let now = self.clock.now();
        self.answered.read().get(&peer).is_some_and(|answered| {
            let sent = answered.load(Ordering::SeqCst);
            sent > 0 && now.since(Monotonic::from_nanos(sent)) < LEADER_LEASE
        })
    }

    /// Whether the node is this one, or a live peer.
    pub(crate) fn answers(&self, node: NodeId) -> bool {
        self.is_me(node) || self.is_live(node)
    }

    /// Whether the node is this one, or a peer that has been live without a break since then.
    pub(crate) fn has_answered_since(&self, node: NodeId, since: Monotonic) -> bool {
        let is_unbroken = || self.live_since.read().get(&node).is_some_and(|live| *live <= since);
        self.is_me(node) || self.is_live(node) && is_unbroken()
    }

    /// This node and its live peers.
    pub(crate) fn answering(&self) -> Vec<NodeId> {
        let mut nodes: Vec<NodeId> = self.answered.read().keys().copied().chain([self.me]).collect();
        nodes.retain(|node| self.answers(*node));
        nodes
    }

    /// Whether this is the node itself.
    pub(crate) fn is_me(&self, node: NodeId) -> bool {
        node == self.me
    }

    /// How long the peer has answered nothing; since this node began, if it never did. Nothing for this node itself.
    pub(crate) fn silent_for(&self, node: NodeId) -> Duration {
        if node == self.me {
            return Duration::ZERO;
        }
        let sent = self
            .answered
            .read()
            .get(&node)
            .map(|answered| answered.load(Ordering::SeqCst));
        sent.map_or(Duration::MAX, |sent| {
            self.clock.now().since(Monotonic::from_nanos(sent).max(self.began))
        })
    }

    /// Whether a quorum stands behind a leader here that was elected at `elected`: its voters have answered then, and
    /// heartbeats since.
    pub(crate) fn holds(
        &self,
        membership: &Membership,
        node_of: impl Fn(ReplicaId) -> NodeId,
        elected: Monotonic,
    ) -> bool {
        self.clock.now().since(elected) < LEADER_LEASE || self.reaches_quorum(membership, node_of)
    }
}

#[cfg(test)]
mod tests {
    use nsquorum_environment::{ManualClock, WallTime};

    use super::*;
    use crate::replicas::membership::Voters;

    const REPLICAS: [NodeId; 3] = [NodeId::new(1), NodeId::new(2), NodeId::new(3)];

    /// Whether a leader holds whose group has these replicas, one on each node.
    fn holds(quorum: &QuorumClock, replicas: &[NodeId], elected: Monotonic) -> bool {
        let voters = replicas.iter().map(|node| ReplicaId::new(node.get())).collect();
        let membership = Membership {
            voters: Voters::Uniform(voters),
            ..Membership::default()
        };
        quorum.holds(&membership, |replica| NodeId::new(replica.get()), elected)
    }

    #[test]
    fn a_leader_holds_for_a_lease_after_its_election_and_after_each_answer() {
        let clock = Arc::new(ManualClock::new(WallTime::from_nanos(0)));
        clock.advance(LEADER_LEASE * 10);
        let quorum = QuorumClock::new(Arc::clone(&clock) as Arc<dyn Clock>, REPLICAS[0], REPLICAS.into_iter());
        let elected = clock.now();
        assert!(holds(&quorum, &REPLICAS, elected));
        clock.advance(LEADER_LEASE);
        assert!(!holds(&quorum, &REPLICAS, elected));
        let sent = clock.now();
        clock.advance(LEADER_LEASE / 2);
        quorum.answered(REPLICAS[2], sent);
        assert!(holds(&quorum, &REPLICAS, elected));
        clock.advance(LEADER_LEASE / 2);
        assert!(!holds(&quorum, &REPLICAS, elected), "the lease counts from the sending");
        assert!(holds(&quorum, &REPLICAS[..1], elected), "a lone voter needs nobody");
    }

    #[test]
    fn an_answer_after_a_break_does_not_reach_back_before_it() {
        let clock = Arc::new(ManualClock::new(WallTime::from_nanos(0)));
        clock.advance(LEADER_LEASE);
        let quorum = QuorumClock::new(Arc::clone(&clock) as Arc<dyn Clock>, REPLICAS[0], REPLICAS.into_iter());
        let peer = REPLICAS[1];
        let first = clock.now();
        for _ in 0..4 {
            quorum.answered(peer, clock.now());
            clock.advance(LEADER_LEASE / 2);
            assert!(quorum.has_answered_since(peer, first));
        }
        clock.advance(LEADER_LEASE / 2);
        quorum.answered(peer, clock.now());
        assert!(quorum.is_live(peer) && !quorum.has_answered_since(peer, first));
        assert!(quorum.has_answered_since(peer, clock.now()));
    }

    #[test]
    fn only_the_nearest_live_quorum_and_the_fastest_heartbeats_make_a_distance() {
        let (clock, ms) = (
            Arc::new(ManualClock::new(WallTime::from_nanos(0))),
            Duration::from_millis,
        );
        clock.advance(LEADER_LEASE);
        let quorum = QuorumClock::new(Arc::clone(&clock) as Arc<dyn Clock>, REPLICAS[0], REPLICAS.into_iter());
        let after = |peer: usize, took| {
            let sent = clock.now();
            clock.advance(took);
            quorum.answered(REPLICAS[peer], sent);
            quorum.round_trip(|counts| REPLICAS.into_iter().filter(|node| counts(*node)).count() > 1)
        };
        assert_eq!(
            [after(2, ms(10)), after(1, ms(1) / 5), after(1, ms(30))],
            [Some(ms(10)), None, None]
        );
        clock.advance(LEADER_LEASE);
        assert_eq!(after(2, ms(10)), Some(ms(10)));
    }

    #[test]
    fn silence_counts_from_the_last_answered_heartbeat_or_from_the_beginning() {
        let clock = Arc::new(ManualClock::new(WallTime::from_nanos(0)));
        clock.advance(LEADER_LEASE);
        let quorum = QuorumClock::new(Arc::clone(&clock) as Arc<dyn Clock>, REPLICAS[0], REPLICAS.into_iter());
        clock.advance(LEADER_LEASE);
        assert_eq!(quorum.silent_for(REPLICAS[0]), Duration::ZERO, "this node");
        assert_eq!(quorum.silent_for(REPLICAS[1]), LEADER_LEASE);
        assert_eq!(
            quorum.silent_for(NodeId::new(9)),
            Duration::MAX,
            "nobody of this cluster"
        );
        let sent = clock.now();
        clock.advance(LEADER_LEASE * 3);
        quorum.answered(REPLICAS[1], sent);
        assert_eq!(quorum.silent_for(REPLICAS[1]), LEADER_LEASE * 3);
        assert_eq!(quorum.silent_for(REPLICAS[2]), LEADER_LEASE * 4);
    }

    #[test]
    fn a_node_that_joins_counts_from_its_first_answer() {
        let clock = Arc::new(ManualClock::new(WallTime::from_nanos(0)));
        clock.advance(LEADER_LEASE);
        let quorum = QuorumClock::new(Arc::clone(&clock) as Arc<dyn Clock>, REPLICAS[0], REPLICAS.into_iter());
        let joined = NodeId::new(4);
        assert!(!quorum.is_live(joined));
        quorum.answered(joined, clock.now());
        assert!(quorum.is_live(joined));
        clock.advance(LEADER_LEASE);
        assert_eq!(
            (quorum.is_live(joined), quorum.silent_for(joined)),
            (false, LEADER_LEASE)
        );
    }

    #[test]
    fn an_answer_from_the_future_counts_for_nothing() {
        let clock = Arc::new(ManualClock::new(WallTime::from_nanos(0)));
        let quorum = QuorumClock::new(Arc::clone(&clock) as Arc<dyn Clock>, REPLICAS[0], REPLICAS.into_iter());
        quorum.answered(REPLICAS[1], Monotonic::from_nanos(u64::MAX));
        assert!(!quorum.is_live(REPLICAS[1]));
    }
}
