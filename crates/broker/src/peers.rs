//! The links to the other nodes, as the topics of this node use them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use nsquorum_consensus::Cluster;
use nsquorum_environment::Task;
use nsquorum_ids::{GroupId, NodeId};
use nsquorum_links::{
    Class, Evidence, Frame, Lane, LinkEpoch, Links, PeerIdentity, PeerState, Received, Receiver, Rejection, SendError,
    Service,
};
use nsquorum_topic::SessionId;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use crate::known_nodes::PeerLink;
use crate::topic_input::TopicInput;

/// How often this node checks whether it is cut off from leaders. Short compared with the time after which that has
/// consequences.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// What is known of a peer's link; a new connection is a new state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Seen {
    link: PeerLink,
    epoch: Option<LinkEpoch>,
}

impl Seen {
    fn of(state: &PeerState) -> Self {
        let link = match state {
            PeerState::Up { identity, .. } => PeerLink::Up(identity.incarnation),
            // Nobody listens where the node did, or it was restarted on an old copy of its data. In both cases the
            // process is gone. Anything else may be the network's fault.
            PeerState::Down {
                evidence: Evidence::Refused | Evidence::Rejected(Rejection::OldIncarnation),
                ..
            } => PeerLink::Gone,
            PeerState::Down { .. } | PeerState::Connecting => PeerLink::Lost,
        };
        Self {
            link,
            epoch: state.epoch(),
        }
    }
}

#[derive(Debug, Default)]
struct State {
    /// The topics that are told about the other nodes.
    topics: BTreeMap<GroupId, mpsc::UnboundedSender<TopicInput>>,
    /// Those that were told that they may have a leader that this node cannot reach.
    told_cut_off: BTreeSet<GroupId>,
    seen: BTreeMap<NodeId, Seen>,
}

/// The other nodes.
pub(crate) struct Peers {
    links: Arc<dyn Links>,
    publish_timeout: Duration,
    /// One lock for both, so that a topic hears of every change after the state that it began with.
    state: Mutex<State>,
}

impl Peers {
    pub(crate) fn new(links: Arc<dyn Links>, publish_timeout: Duration) -> Self {
        Self {
            links,
            publish_timeout,
            state: Mutex::default(),
        }
    }

    pub(crate) const fn publish_timeout(&self) -> Duration {
        self.publish_timeout
    }

    /// From now on tells the topic about the other nodes.
    pub(crate) fn add(&self, group: GroupId, topic: mpsc::UnboundedSender<TopicInput>) {
        let mut state = self.state.lock();
        for (node, seen) in &state.seen {
            // The topic's task may have ended; ignore the error, here and below.
            drop(topic.send(TopicInput::Peer {
                node: *node,
                link: seen.link,
            }));
        }
        state.told_cut_off.remove(&group);
        state.topics.insert(group, topic);
    }

    /// The topic was deleted. Ends what clients of this node have there: the leader told them, but perhaps this node
    /// was out of reach, or they came later.
    pub(crate) fn remove(&self, group: GroupId) {
        let mut state = self.state.lock();
        state.told_cut_off.remove(&group);
        if let Some(topic) = state.topics.remove(&group) {
            drop(topic.send(TopicInput::Deleted));
        }
    }

    /// Tells all topics of every change of the links.
    pub(crate) async fn watch(self: Arc<Self>) {
        let mut peers = self.links.peers();
        loop {
            let now = Arc::clone(&peers.borrow_and_update());
            self.follow(&now);
            if peers.changed().await.is_err() {
                return;
            }
        }
    }

    /// Tells each topic when it may have a leader that this node cannot reach, and when that is over. Ends with the
    /// cluster.
    pub(crate) async fn watch_leaders(self: Arc<Self>, cluster: Weak<dyn Cluster>) {
        loop {
            tokio::time::sleep(LOOK_EVERY).await;
            let Some(cluster) = cluster.upgrade() else { return };
            self.follow_cuts(&cluster.cut_off_groups());
        }
    }

    fn follow_cuts(&self, cut_off: &BTreeSet<GroupId>) {
        let mut state = self.state.lock();
        let State {
            topics, told_cut_off, ..
        } = &mut *state;
        let changed: Vec<GroupId> = told_cut_off.symmetric_difference(cut_off).copied().collect();
        for group in changed {
            let is_cut_off = cut_off.contains(&group);
            if let Some(topic) = topics.get(&group) {
                drop(topic.send(TopicInput::CutOff { is_cut_off }));
                match is_cut_off {
                    true => told_cut_off.insert(group),
                    false => told_cut_off.remove(&group),
                };
            }
        }
    }

    fn follow(&self, peers: &nsquorum_links::Peers) {
        let mut state = self.state.lock();
        let State { topics, seen, .. } = &mut *state;
        let mut changes: Vec<(NodeId, PeerLink)> = Vec::new();
        for (node, peer) in peers {
            let now = Seen::of(peer);
            if seen.insert(*node, now) != Some(now) {
                changes.push((*node, now.link));
            }
        }
        for (node, _) in seen.extract_if(.., |node, _| !peers.contains_key(node)) {
            changes.push((node, PeerLink::Gone));
        }
        for (node, link) in changes {
            for topic in topics.values() {
                drop(topic.send(TopicInput::Peer { node, link }));
            }
        }
    }

    /// Sends a frame about a topic's group. If the lane is full, the returned task sends it, in its order. A frame that
    /// cannot be sent is lost, as on a broken link: the next association repeats everything that matters.
    pub(crate) fn send(&self, to: NodeId, group: GroupId, class: Class, frame: Frame) -> Option<Task> {
        let lane = Lane::new(Service::Broker, group);
        match self.links.try_send(to, lane, class, frame.clone()) {
            Ok(_) | Err(SendError::Down(_)) => None,
            Err(SendError::Full(_)) => {
                let sending = self.links.send(to, lane, class, frame);
                Some(Box::pin(async move { _ = sending.await }))
            }
            Err(error @ SendError::TooLarge { .. }) => {
                tracing::error!(to = to.get(), group = group.get(), %error, "a frame to another node is too large");
                metrics::counter!("nsquorum_broker_frames_too_large_total").increment(1);
                None
            }
        }
    }
}

impl Receiver for Peers {
    /// The other node's direction of the link. Gaps in it are found by the frames' numbers.
    fn up(&self, _: PeerIdentity, _: LinkEpoch) {}

    fn frame(&self, from: PeerIdentity, _: LinkEpoch, lane: Lane, frame: Received) {
        let state = self.state.lock();
        // A topic that does not run here yet asks for its leader when it does.
        if let Some(topic) = state.topics.get(&lane.group) {
            let from = session(&from);
            drop(topic.send(TopicInput::Frame { from, frame }));
        }
    }

    fn down(&self, _: NodeId, _: LinkEpoch, _: Evidence) {}
}

fn session(identity: &PeerIdentity) -> SessionId {
    SessionId {
        node: identity.node,
        incarnation: identity.incarnation,
    }
}
