//! The links to the other nodes, as the topics of this node use them.

mod link_news;
mod withdrawn_peers;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use nsquorum_consensus::{Cluster, ServedTopics};
use nsquorum_environment::Task;
use nsquorum_ids::{GroupId, NodeId};
use nsquorum_links::{
    Class, Evidence, Frame, Lane, LinkEpoch, Links, PeerIdentity, Received, Receiver, SendError, Service,
};
use nsquorum_protocol::TopicName;
use nsquorum_topic::SessionId;
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};

use self::link_news::LinkNews;
use self::withdrawn_peers::{Withdrawal, WithdrawnPeers};
use crate::topic_shared::topic_input::TopicInput;

/// How often this node checks whether it is cut off from leaders. Short compared with the time after which that has
/// consequences.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// Between two turns of topics that are told of a change of a link.
const TURN_EVERY: Duration = Duration::from_millis(10);

#[derive(Debug, Default)]
struct State {
    news: LinkNews,
    /// The topics that were told that they may have a leader that this node cannot reach.
    told_cut_off: BTreeSet<GroupId>,
    /// The topics that were told to close their consumers.
    told_out: BTreeSet<GroupId>,
}

/// The other nodes.
pub(crate) struct Peers {
    links: Arc<dyn Links>,
    publish_timeout: Duration,
    state: Mutex<State>,
    /// Whether topics wait for their turn. Spares each step of a topic the lock.
    has_news: AtomicBool,
    served: watch::Sender<ServedTopics>,
}

impl Peers {
    pub(crate) fn new(links: Arc<dyn Links>, publish_timeout: Duration) -> Self {
        Self {
            links,
            publish_timeout,
            state: Mutex::default(),
            has_news: AtomicBool::new(false),
            served: watch::Sender::default(),
        }
    }

    pub(crate) const fn publish_timeout(&self) -> Duration {
        self.publish_timeout
    }

    /// From now on tells the topic about the other nodes.
    pub(crate) fn add(&self, group: GroupId, topic: mpsc::UnboundedSender<TopicInput>) {
        let mut state = self.state.lock();
        state.told_cut_off.remove(&group);
        state.told_out.remove(&group);
        state.news.add(group, topic);
    }

    /// The topic was deleted. Ends what clients of this node have there: the leader told them, but perhaps this node
    /// was out of reach, or they came later.
    pub(crate) fn remove(&self, group: GroupId) {
        let mut state = self.state.lock();
        state.told_cut_off.remove(&group);
        state.told_out.remove(&group);
        if let Some(topic) = state.news.remove(group) {
            // The topic's task may have ended; ignore the error, here and below.
            drop(topic.send(TopicInput::Deleted));
        }
    }

    /// Tells all topics of the changes of the links.
    pub(crate) async fn watch(self: Arc<Self>) {
        let mut peers = self.links.peers();
        loop {
            let now = Arc::clone(&peers.borrow_and_update());
            if self.take_turn(&now) {
                tokio::time::sleep(TURN_EVERY).await;
            } else if peers.changed().await.is_err() {
                return;
            }
        }
    }

    /// Returns whether more topics wait.
    fn take_turn(&self, peers: &nsquorum_links::Peers) -> bool {
        let mut state = self.state.lock();
        state.news.follow(peers);
        let has_news = state.news.take_turn();
        self.has_news.store(has_news, Ordering::Relaxed);
        has_news
    }

    /// The topic is about to act. Puts what it has not been told yet into its inbox.
    pub(crate) fn inform(&self, group: GroupId) {
        if self.has_news.load(Ordering::Relaxed) {
            self.state.lock().news.informed(group);
        }
    }

    /// Tells each topic when it may have a leader that this node cannot reach, when its consumers must leave this node,
    /// and when either is over. Also tells it when a peer has closed its consumers. Ends with the cluster.
    pub(crate) async fn watch_leaders(self: Arc<Self>, cluster: Weak<dyn Cluster>) {
        let mut withdrawn = WithdrawnPeers::default();
        loop {
            tokio::time::sleep(LOOK_EVERY).await;
            let Some(cluster) = cluster.upgrade() else { return };
            self.follow_cuts(&cluster.cut_off_groups());
            self.follow_served(&*cluster);
            for Withdrawal { node, group } in withdrawn.look(&*cluster) {
                if let Some(topic) = self.state.lock().news.informed(group) {
                    drop(topic.send(TopicInput::PeerOut { node }));
                }
            }
        }
    }

    /// Whether the topic's consumers must leave this node.
    pub(crate) fn is_out_for(&self, topic: &TopicName, cluster: &dyn Cluster) -> bool {
        if self.served.borrow().contains(topic) {
            return false;
        }
        // A node that passes `/ready` again must take consumers at once, and not only after the next look.
        if cluster.verdict(cluster.identity().node).why_not_ready().is_none() {
            self.follow_served(cluster);
        }
        !self.served.borrow().contains(topic)
    }

    /// Resolves when the topic's consumers must leave this node.
    pub(crate) async fn out_for(&self, topic: &TopicName) {
        // The sender lives as long as `self`.
        drop(self.served.subscribe().wait_for(|served| !served.contains(topic)).await);
    }

    fn follow_served(&self, cluster: &dyn Cluster) {
        let served = cluster.served_topics();
        let mut out = BTreeSet::new();
        if served != ServedTopics::All {
            let metadata = Arc::clone(&cluster.metadata().borrow());
            let unserved = metadata.topics().filter(|(name, _)| !served.contains(name));
            out.extend(unserved.map(|(_, record)| record.group));
        }
        let mut state = self.state.lock();
        let State { news, told_out, .. } = &mut *state;
        tell_changes(news, told_out, &out, |is_out| TopicInput::Out { is_out });
        if *self.served.borrow() != served {
            self.served.send_replace(served);
        }
    }

    fn follow_cuts(&self, cut_off: &BTreeSet<GroupId>) {
        let mut state = self.state.lock();
        let State { news, told_cut_off, .. } = &mut *state;
        tell_changes(news, told_cut_off, cut_off, |is_cut_off| TopicInput::CutOff {
            is_cut_off,
        });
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
        let mut state = self.state.lock();
        // A topic that does not run here yet asks for its leader when it does.
        if let Some(topic) = state.news.informed(lane.group) {
            let from = session(&from);
            drop(topic.send(TopicInput::Frame { from, frame }));
        }
    }

    fn down(&self, _: NodeId, _: LinkEpoch, _: Evidence) {}
}

/// Tells the topics that have entered or left a set of groups. `told` has those that know that they are in the set.
fn tell_changes(
    news: &mut LinkNews,
    told: &mut BTreeSet<GroupId>,
    groups: &BTreeSet<GroupId>,
    input: impl Fn(bool) -> TopicInput,
) {
    let changed: Vec<GroupId> = told.symmetric_difference(groups).copied().collect();
    for group in changed {
        let Some(topic) = news.informed(group) else { continue };
        let has_entered = groups.contains(&group);
        drop(topic.send(input(has_entered)));
        if has_entered {
            told.insert(group);
        } else {
            told.remove(&group);
        }
    }
}

fn session(identity: &PeerIdentity) -> SessionId {
    SessionId {
        node: identity.node,
        incarnation: identity.incarnation,
    }
}
