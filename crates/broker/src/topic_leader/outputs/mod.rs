//! Collects work for the shell, and numbers the frames for other nodes.
//!
//! It changes nothing but itself. [`node_association`] keeps the order of the frames to and from one node.

mod node_association;

use std::collections::BTreeMap;

use bytes::BytesMut;
use nsquorum_ids::{NodeId, Term};
use nsquorum_topic::{Seq, SessionId};
use tokio::sync::oneshot;

use self::node_association::NodeAssociation;
use super::reads::ReaderJob;
use crate::administration::operation::OperationResult;
use crate::publishing::publisher::RemotePublishers;
use crate::topic_shared::known_nodes::KnownNodes;
use crate::wire::{Framed, FromLeader, Reply};

/// What the shell has to do for a leader.
#[derive(Debug)]
pub(crate) enum LeaderOutput {
    /// Propose this payload. Proposals must be made in this order.
    Propose {
        term: Term,
        buffer: BytesMut,
        compresses: Option<bool>,
        ticket: u64,
    },
    /// Do this on a thread that may touch the disk.
    Read(ReaderJob),
    /// The topic's end was applied: metadata must learn of it.
    TopicDeleted { last_seq: Seq, request: Option<u64> },
    /// Ask which channels the topic has elsewhere, and tell the leader.
    AskForChannels { term: Term },
    /// The log cannot be read here.
    Unreadable { cause: String },
    /// Send this to the proxy of another node.
    Send { to: NodeId, frame: Framed<FromLeader> },
}

/// Why a leader cannot go on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeadershipEnd {
    /// Another node may lead.
    Lost,
    /// The topic is deleted.
    TopicDeleted,
}

/// Who waits for an answer.
#[derive(Debug)]
pub(super) enum Asker {
    Client(oneshot::Sender<OperationResult>),
    /// Another node, by the number of its question.
    Node(SessionId, u64),
}

/// The answer to another node's question.
#[derive(Debug)]
struct PendingReply {
    proxy: SessionId,
    number: u64,
    reply: Reply,
}

#[derive(Debug, Default)]
pub(super) struct Outputs {
    for_shell: Vec<LeaderOutput>,
    /// With the nodes that could be reached since the leadership began.
    associations: BTreeMap<NodeId, NodeAssociation>,
    replies: Vec<PendingReply>,
}

impl Outputs {
    pub(super) fn push(&mut self, output: LeaderOutput) {
        self.for_shell.push(output);
    }

    pub(super) fn read(&mut self, job: ReaderJob) {
        self.push(LeaderOutput::Read(job));
    }

    /// Everything that the shell has to do, in order.
    pub(super) fn take(&mut self) -> Vec<LeaderOutput> {
        std::mem::take(&mut self.for_shell)
    }

    /// Sends this to a node. Without an association it is dropped: the next one begins with a claim, which replaces it.
    pub(super) fn send(&mut self, to: NodeId, content: FromLeader) {
        if let Some(frame) = self.association(to).and_then(|association| association.frame(content)) {
            self.push(LeaderOutput::Send { to, frame });
        }
    }

    /// Sends a frame whose numbers belong to one incarnation of a node.
    pub(super) fn send_to_incarnation(&mut self, proxy: SessionId, content: FromLeader, nodes: &KnownNodes) {
        if nodes.incarnation(proxy.node) == Some(proxy.incarnation) {
            self.send(proxy.node, content);
        }
    }

    /// Answers a client at once, and another node with the next [`send_replies`](Self::send_replies).
    pub(super) fn answer(&mut self, asker: Asker, result: OperationResult) {
        match asker {
            // The client may be gone; ignore the error.
            Asker::Client(answer) => drop(answer.send(result)),
            Asker::Node(proxy, number) => {
                let reply = Reply::Operation(result);
                self.replies.push(PendingReply { proxy, number, reply });
            }
        }
    }

    pub(super) fn send_replies(&mut self, nodes: &KnownNodes) {
        for PendingReply { proxy, number, reply } in std::mem::take(&mut self.replies) {
            self.send_to_incarnation(proxy, FromLeader::Reply { number, reply }, nodes);
        }
    }

    /// Begins the next association with a node.
    pub(super) fn open_association(&mut self, to: NodeId, term: Term) {
        let frame = self.associations.entry(to).or_default().open(term);
        self.push(LeaderOutput::Send { to, frame });
    }

    /// `None` if the node was never reached in this leadership.
    pub(super) fn association(&mut self, node: NodeId) -> Option<&mut NodeAssociation> {
        self.associations.get_mut(&node)
    }

    /// The connections of a node's producers.
    pub(super) fn publishers_at(&mut self, node: NodeId) -> &mut RemotePublishers {
        &mut self.associations.entry(node).or_default().publishers
    }
}
