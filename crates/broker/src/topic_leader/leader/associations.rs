//! The leader's side towards the other nodes: it opens an association with every node that it can reach, and begins a
//! new one at the first gap. `consumers::claims` handles what a node reports when it joins one.
//!
//! If nobody listens where a node did, its process seems to be gone, and its consumers' messages return at once. If a
//! node cannot be reached, its consumers keep theirs for [`GRACE`](crate::topic_shared::known_nodes::GRACE), because
//! they may be at work. Both are guesses, and a wrong one costs a second delivery. A publish session ends only when a
//! later incarnation of its node is known, because a node that is alive publishes on.

use std::time::Duration;

use nsquorum_environment::Monotonic;
use nsquorum_ids::{NodeId, NodeIncarnation};
use nsquorum_topic::SessionId;

use super::TopicLeader;
use crate::topic_shared::known_nodes::PeerLink;
use crate::topic_shared::topic_input::BodyRoom;
use crate::wire::{FrameOrder, Framed, ToLeader};

/// How long a new leader waits for the claims of nodes that may be alive.
const AWAIT_CLAIMS: Duration = Duration::from_secs(2);

// === links ===

impl TopicLeader {
    /// The link to another node has changed.
    pub(crate) fn peer(&mut self, id: NodeId, link: PeerLink, now: Monotonic) {
        self.common.context.nodes.link(id, link, now);
        self.break_off(id);
        match link {
            PeerLink::Up(incarnation) => {
                self.note_incarnation(id, incarnation);
                self.open(id);
            }
            PeerLink::Lost => self.dispatcher.suspend(id),
            PeerLink::Gone => self
                .consumers
                .give_up(id, "node_gone", &mut self.dispatcher, &mut self.common.lend()),
        }
    }

    /// Another node is out of service. What its consumers held returns now, because its own word may be stuck.
    pub(crate) fn peer_out(&mut self, id: NodeId) {
        if !self.dispatcher.is_used_at(id) {
            return;
        }
        // In a new association the node claims whatever it still has.
        self.open(id);
        self.consumers
            .give_up_unreachable(id, &mut self.dispatcher, &mut self.common.lend());
    }

    fn break_off(&mut self, id: NodeId) {
        if let Some(association) = self.common.outputs.association(id) {
            association.break_off();
        }
    }

    /// A node has this incarnation now: earlier ones have ended.
    fn note_incarnation(&mut self, id: NodeId, incarnation: NodeIncarnation) {
        let before = self.common.context.nodes.started(id, incarnation);
        if before.is_some_and(|before| before < incarnation) {
            self.consumers
                .give_up(id, "node_gone", &mut self.dispatcher, &mut self.common.lend());
        }
        self.publishing.note_restart();
    }
}

// === associations ===

impl TopicLeader {
    /// The leadership begins: asks all nodes what their consumers hold.
    pub(super) fn open_all(&mut self, now: Monotonic) {
        self.common.context.nodes.give_up(now);
        let nodes = self.common.context.nodes.not_given_up().collect();
        self.dispatcher.await_claims(nodes, now + AWAIT_CLAIMS);
        for id in self.common.context.nodes.ids() {
            self.open(id);
        }
    }

    /// Begins an association with a node, if it can be reached.
    fn open(&mut self, id: NodeId) {
        if !self.common.context.nodes.is_up(id) {
            return;
        }
        // Also wait for a node that was dead when the leadership began. An earlier leader that does not know of its end
        // may have delivered to it meanwhile.
        self.dispatcher.await_claim_of(id);
        self.common.outputs.open_association(id, self.common.topic.term);
        metrics::counter!("nsquorum_associations_total").increment(1);
        self.dispatcher.suspend(id);
    }

    /// Takes a frame of another node's proxy. `room` is what its bytes take up.
    pub(crate) fn frame(&mut self, from: SessionId, frame: Framed<ToLeader>, room: BodyRoom, now: Monotonic) {
        if !self.common.context.nodes.knows(from.node) {
            return;
        }
        match self.common.context.nodes.incarnation(from.node) {
            Some(known) if from.incarnation < known => return,
            Some(known) if from.incarnation == known => {}
            _ => {
                self.break_off(from.node);
                self.note_incarnation(from.node, from.incarnation);
                return self.open(from.node);
            }
        }
        let Framed { header, content } = frame;
        if matches!(content, ToLeader::Ask) {
            return self.open(from.node);
        }
        if matches!(content, ToLeader::Overdue(_)) {
            return self.request_of(from, content, room, now);
        }
        let association = self.common.outputs.association(from.node);
        match association.and_then(|association| association.receive(header, &content)) {
            None | Some(FrameOrder::Foreign) => return,
            Some(FrameOrder::Gap) => return self.open(from.node),
            Some(FrameOrder::Next) => {}
        }
        self.request_of(from, content, room, now);
    }
}
