//! The leader's side towards the other nodes: it opens an association with every node that it can reach, and begins a
//! new one at the first gap. [`claims`](super::claims) has what a node says when it joins one.
//!
//! If nobody listens where a node did, its process seems to be gone, and its consumers' messages return at once. If a
//! node cannot be reached, its consumers keep theirs for [`GRACE`](crate::known_nodes::GRACE), because they may be at
//! work. Both are guesses, and a wrong one costs a second delivery. A publish session ends only when a later
//! incarnation of its node is known, because a node that is alive publishes on.

use std::time::Duration;

use nsquorum_environment::Monotonic;
use nsquorum_ids::{NodeId, NodeIncarnation};
use nsquorum_topic::SessionId;

use super::consumers::count_redeliveries;
use super::delivery::{ChannelConsumers, ConsumerId};
use super::leader::{Attaching, AwaitedClaims, LeaderOutput, TopicLeader};
use super::pipeline::EventsMark;
use crate::known_nodes::PeerLink;
use crate::topic_input::BodyRoom;
use crate::wire::{FrameOrder, Framed, FromLeader, ToLeader};

/// How long a new leader waits for the claims of nodes that may be alive.
const AWAIT_CLAIMS: Duration = Duration::from_secs(2);

// === links ===

impl TopicLeader {
    /// The link to another node has changed.
    pub(crate) fn peer(&mut self, id: NodeId, link: PeerLink, now: Monotonic) {
        self.context.nodes.link(id, link, now);
        self.break_off(id);
        match link {
            PeerLink::Up(incarnation) => {
                self.is_at_start(id, incarnation);
                self.open(id);
            }
            PeerLink::Lost => self.suspend(id),
            PeerLink::Gone => self.give_up(id, "node_gone"),
        }
    }

    fn break_off(&mut self, id: NodeId) {
        if let Some(association) = self.associations.get_mut(&id) {
            association.break_off();
        }
    }

    /// A node has this incarnation now: earlier ones have ended.
    fn is_at_start(&mut self, id: NodeId, incarnation: NodeIncarnation) {
        let before = self.context.nodes.started(id, incarnation);
        if before.is_some_and(|before| before < incarnation) {
            self.give_up(id, "node_gone");
        }
        self.may_end_sessions = true;
    }

    /// Delivers nothing to a node's consumers for now. They keep what they hold.
    fn suspend(&mut self, node: NodeId) {
        for (_, served) in self.topic.channels.iter_mut() {
            served.consumers.suspend(node);
        }
    }

    /// Drops a node's consumers. What they held returns, and the attempt does not count, because it is not known
    /// whether they saw the messages.
    fn give_up(&mut self, node: NodeId, cause: &'static str) {
        self.remove_consumers(node);
        for (_, served) in self.topic.channels.iter_mut() {
            let count = served.take_back(|_, held| held.consumer.node == Some(node));
            count_redeliveries(cause, count);
        }
        self.has_claimed(node);
        self.delete_unused_ephemeral_channels();
        self.dispatch_all();
    }

    pub(super) fn remove_consumers(&mut self, node: NodeId) {
        for id in self.topic.channels.consumers_at(node) {
            self.topic.channels.detach(id);
        }
        for waiting in self.attaching.values_mut() {
            waiting.retain(|attaching| !matches!(attaching, Attaching::Node(of, _) if *of == node));
        }
    }

    /// Gives up nodes that could not be reached for long enough, and stops waiting for claims that are late.
    pub(super) fn expire_nodes(&mut self, now: Monotonic) {
        for node in self.context.nodes.give_up(now) {
            self.give_up(node, "link_lost");
        }
        if let Some(awaited) = self.awaited.take_if(|awaited| awaited.until <= now) {
            tracing::warn!(
                topic = %self.context.settings.name,
                missing = ?awaited.nodes,
                "delivering without the claims of all nodes"
            );
            metrics::counter!("nsquorum_claims_missing_total").increment(awaited.nodes.len() as u64);
            self.begin_to_deliver();
        }
    }
}

// === associations ===

impl TopicLeader {
    /// The leadership begins: asks all nodes what their consumers hold.
    pub(super) fn open_all(&mut self, now: Monotonic) {
        self.context.nodes.give_up(now);
        self.awaited = Some(AwaitedClaims {
            nodes: self.context.nodes.not_given_up().collect(),
            until: now + AWAIT_CLAIMS,
        });
        for id in self.context.nodes.ids() {
            self.open(id);
        }
    }

    /// Begins an association with a node, if it can be reached.
    fn open(&mut self, id: NodeId) {
        if !self.context.nodes.is_up(id) {
            return;
        }
        // Also wait for a node that was dead when the leadership began. An earlier leader that does not know of its end
        // may have delivered to it meanwhile.
        if let Some(awaited) = &mut self.awaited {
            awaited.nodes.insert(id);
        }
        let frame = self.associations.entry(id).or_default().open(self.topic.term);
        self.outputs.push(LeaderOutput::Send { to: id, frame });
        metrics::counter!("nsquorum_associations_total").increment(1);
        self.suspend(id);
    }

    /// Sends this to a node. Without an association it is dropped: the next one begins with a claim, which replaces it.
    pub(super) fn send(&mut self, to: NodeId, content: FromLeader) {
        let frame = self
            .associations
            .get_mut(&to)
            .and_then(|association| association.frame(content));
        self.outputs.extend(frame.map(|frame| LeaderOutput::Send { to, frame }));
    }

    /// Sends a frame whose numbers belong to one incarnation of a node.
    pub(super) fn send_to_incarnation(&mut self, proxy: SessionId, content: FromLeader) {
        if self.context.nodes.incarnation(proxy.node) == Some(proxy.incarnation) {
            self.send(proxy.node, content);
        }
    }

    /// Takes a frame of another node's proxy. `room` is what its bytes take up.
    pub(crate) fn frame(&mut self, from: SessionId, frame: Framed<ToLeader>, room: BodyRoom, now: Monotonic) {
        if !self.context.nodes.knows(from.node) {
            return;
        }
        match self.context.nodes.incarnation(from.node) {
            Some(known) if from.incarnation < known => return,
            Some(known) if from.incarnation == known => {}
            _ => {
                self.break_off(from.node);
                self.is_at_start(from.node, from.incarnation);
                return self.open(from.node);
            }
        }
        let Framed { header, content } = frame;
        if matches!(content, ToLeader::Ask) {
            return self.open(from.node);
        }
        let association = self.associations.get_mut(&from.node);
        match association.and_then(|association| association.receive(header, &content)) {
            None | Some(FrameOrder::Foreign) => return,
            Some(FrameOrder::Gap) => return self.open(from.node),
            Some(FrameOrder::Next) => {}
        }
        self.content(from, content, room, now);
    }

    fn content(&mut self, from: SessionId, content: ToLeader, room: BodyRoom, now: Monotonic) {
        let id = |subscription| ConsumerId::at(from.node, subscription);
        match content {
            ToLeader::Ask => {}
            ToLeader::Claim(claim) => self.claim(from, claim, now),
            ToLeader::Publish(publish) => self.publish_of(from, publish, room),
            ToLeader::Subscribe(subscriber) => self.subscribe(Attaching::Node(from.node, subscriber), now),
            ToLeader::Ready { subscription, count } => self.ready(id(subscription), count),
            ToLeader::Written {
                subscription, bytes, ..
            } => self.written(id(subscription), bytes),
            ToLeader::Unsubscribe { subscription } => self.unsubscribe(id(subscription), now),
            ToLeader::Events { last, events } => {
                self.lease_events(&events, now);
                self.mark(EventsMark { proxy: from, last });
            }
            ToLeader::Question(question) => self.question(from, question, now),
        }
    }

    /// The topic has ended: tells its consumers on other nodes.
    pub(super) fn end_all_consumers(&mut self) {
        let ids = self.topic.channels.consumers_elsewhere();
        self.end_consumers(ids);
    }

    /// A channel was deleted: tells its consumers on other nodes.
    pub(super) fn end_consumers_of(&mut self, consumers: &ChannelConsumers) {
        self.end_consumers(consumers.iter().map(|(id, _)| id));
    }

    fn end_consumers(&mut self, ids: impl IntoIterator<Item = ConsumerId>) {
        for id in ids {
            if let Some(node) = id.node {
                let subscription = id.subscription;
                self.send(node, FromLeader::Ended { subscription });
            }
        }
    }
}
