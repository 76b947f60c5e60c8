//! What a group does when this node begins to lead it or stops.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use nsquorum_ids::{GroupId, NodeId, Term};
use nsquorum_storage::{ENTRY_HEADER_BYTES, EntryKind};
use nsquorum_topic::{LeaderStart, MedianTime};
use tokio::sync::watch;

use super::events::TopicEvent;
use super::leading::TopicLeading;
use crate::liveness::LeaderLiveness;
use crate::liveness::identity::NodeIdentity;
use crate::liveness::wall_clocks::{LEADER_START_MARGIN_MS, WallClocks};
use crate::metadata::MetadataState;
use crate::raft::Proposal;
use crate::replicas::locations::{LeaderLocation, LeaderLocations};

/// How long a new leader waits for the clocks of a majority.
const CLOCKS_WAITED_FOR: Duration = Duration::from_millis(500);

/// Called by the group's supervisor.
pub(super) trait LeadershipHooks: Send + Sync + 'static {
    /// The entry with which a leader of the term begins, if its group has such entries. It may have to wait for
    /// something, but not for long.
    fn leader_start(&self, term: Term) -> Option<BoxFuture<'static, Proposal>>;
    /// A leader is known.
    fn leader_seen(&self, leader: LeaderLocation);
    /// This node's leaderships up to this term have ended.
    fn over(&self, term: Term);
    /// Whether this node's leadership of the term has ended, whatever openraft says.
    fn is_over(&self, term: Term) -> bool;
    /// The group's core has ended because the replica is damaged.
    fn lost(&self);
}

/// The metadata group: whoever leads serves at once, because its commands carry their own conditions.
pub(super) struct MetadataLeadershipHooks {
    pub(super) me: NodeId,
    pub(super) liveness: Arc<LeaderLiveness>,
    pub(super) locations: LeaderLocations,
}

impl LeadershipHooks for MetadataLeadershipHooks {
    fn leader_start(&self, _term: Term) -> Option<BoxFuture<'static, Proposal>> {
        None
    }

    fn leader_seen(&self, leader: LeaderLocation) {
        self.locations.learn(GroupId::METADATA, leader);
        if leader.node == self.me {
            self.liveness.set_serving(Some(leader.term));
        }
    }

    fn over(&self, _term: Term) {
        self.liveness.set_serving(None);
    }

    fn is_over(&self, _term: Term) -> bool {
        false
    }

    /// Nothing to do: what was applied stays known.
    fn lost(&self) {
        self.liveness.set_serving(None);
    }
}

pub(super) struct TopicLeadershipHooks {
    pub(super) me: NodeIdentity,
    pub(super) clocks: Arc<WallClocks>,
    pub(super) metadata: watch::Receiver<Arc<MetadataState>>,
    pub(super) liveness: Arc<LeaderLiveness>,
    pub(super) leading: Arc<TopicLeading>,
}

impl LeadershipHooks for TopicLeadershipHooks {
    fn leader_start(&self, term: Term) -> Option<BoxFuture<'static, Proposal>> {
        let (me, clocks, liveness) = (self.me, Arc::clone(&self.clocks), Arc::clone(&self.liveness));
        let metadata = self.metadata.clone();
        Some(Box::pin(async move {
            let voters = metadata.borrow().nodes.voters();
            // They are usually known already, because every heartbeat carries the clocks of all nodes.
            drop(tokio::time::timeout(CLOCKS_WAITED_FOR, clocks.known(&voters)).await);
            liveness.clocks_read();
            let start = LeaderStart {
                node: me.node,
                incarnation: me.incarnation,
                term,
                median: MedianTime::new(clocks.now(&voters).as_nanos()),
                margin_ms: LEADER_START_MARGIN_MS,
            };
            Proposal {
                compresses: false,
                kind: EntryKind::LeaderStart,
                buffer: start.encode(ENTRY_HEADER_BYTES),
            }
        }))
    }

    /// A topic's leader is where its LeaderStart says, once that is applied.
    fn leader_seen(&self, _leader: LeaderLocation) {}

    fn over(&self, term: Term) {
        self.leading.end(term);
    }

    fn is_over(&self, term: Term) -> bool {
        self.leading.is_over(term)
    }

    fn lost(&self) {
        self.leading.end_any();
        self.leading.tell(TopicEvent::Quarantined);
    }
}

#[cfg(test)]
mod tests {
    use nsquorum_environment::{Clock, ManualClock, Monotonic, WallTime};
    use nsquorum_ids::NodeIncarnation;
    use nsquorum_links::PeerIdentity;

    use super::*;
    use crate::liveness::HeardLeaders;
    use crate::liveness::wall_clocks::NodeClock;

    const TRUE_TIME: WallTime = WallTime::from_nanos(1_000_000_000_000);
    const WRONG_TIME: WallTime = WallTime::from_nanos(1_600_000_000_000);

    #[tokio::test]
    async fn a_leader_with_a_wrong_clock_begins_at_the_time_of_the_metadatas_voters() {
        let incarnation = NodeIncarnation::new(1);
        let node = NodeId::new(4);
        let clock: Arc<dyn Clock> = Arc::new(ManualClock::new(WRONG_TIME));
        let clocks = WallClocks::new(Arc::clone(&clock), node);
        for voter in [1, 2].map(NodeId::new) {
            let from = PeerIdentity {
                cluster: None,
                node: voter,
                incarnation,
            };
            let shown = NodeClock {
                node: voter,
                wall: TRUE_TIME,
                age: Duration::ZERO,
            };
            clocks.hear_heartbeat(from, Monotonic::START, &[shown]);
        }
        let mut metadata = MetadataState::default();
        metadata.set_members([1, 2, 3].into());
        let liveness = LeaderLiveness::new(GroupId::new(7), Arc::clone(&clock), HeardLeaders::new(clock));
        let hooks = TopicLeadershipHooks {
            me: NodeIdentity { node, incarnation },
            clocks,
            metadata: watch::channel(Arc::new(metadata)).1,
            leading: TopicLeading::new(tokio::sync::mpsc::unbounded_channel().0, Arc::clone(&liveness)),
            liveness,
        };
        let proposal = hooks.leader_start(Term::new(1)).expect("a topic has one").await;
        let start = LeaderStart::decode(&proposal.buffer[ENTRY_HEADER_BYTES..]).expect("it is one");
        assert_eq!(start.median, MedianTime::new(TRUE_TIME.as_nanos()));
    }
}
