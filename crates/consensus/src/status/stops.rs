//! Nodes that ask to stop at the same time take turns.
//!
//! A node first claims the stop, and *then* checks fresh reports in which no other claimant counts. So of two nodes at
//! least one sees the other's claim. In a clash the node with the higher id retreats.

use std::sync::Arc;
use std::time::Duration;

use nsquorum_ids::NodeId;
use nsquorum_links::{Class, Lane};

use super::{ClusterStatus, StatusSources};
use crate::health::{Sickness, StopStage, Verdict};
use crate::peers::reports::{StopQuestion, StopTurn};
use crate::peers::{NodeCalls, NodeFrame};

/// Longer than gathering a status takes.
const CHECK_MAX: Duration = Duration::from_secs(8);
/// For so long after an answer a node still waits, or keeps its claim. A waiting command asks again sooner.
const ASKED_AGAIN_WITHIN: Duration = Duration::from_secs(4);
/// A group with fewer replicas needs all of them.
const REPLICAS_TO_SPARE_ONE: usize = 3;

pub(crate) struct Stops {
    sources: StatusSources,
    calls: Arc<NodeCalls<StopTurn>>,
    /// Several commands may ask for this node. One of them must not end the claim of another.
    checking: tokio::sync::Mutex<()>,
}

impl Stops {
    pub(crate) fn new(sources: StatusSources) -> Arc<Self> {
        let start = u64::from(sources.identity.incarnation.start());
        Arc::new(Self {
            sources,
            calls: Arc::new(NodeCalls::new(start)),
            checking: tokio::sync::Mutex::default(),
        })
    }

    /// Where the answers of other nodes arrive.
    pub(crate) fn calls(&self) -> Arc<NodeCalls<StopTurn>> {
        Arc::clone(&self.calls)
    }

    /// Asks once for any node's turn. Without `may_claim` the node only waits.
    pub(crate) async fn ask(self: Arc<Self>, node: NodeId, may_claim: bool) -> StopTurn {
        if node == self.sources.identity.node {
            return self.ask_here(may_claim).await;
        }
        let Some(reporters) = &self.sources.reporters else {
            return StopTurn::Refused;
        };
        let link = reporters.links.peers().borrow().get(&node).copied();
        let is_linked = link.is_some_and(|link| link.epoch().is_some());
        if !is_linked || !self.sources.quorum.is_live(node) {
            // Other nodes may reach it and count on it, so it needs a mark.
            if self.sources.verdict(node).is_dependable() {
                return StopTurn::NotYet;
            }
            return self.check_without_mark(node, may_claim).await;
        }
        self.ask_peer(
            node,
            if may_claim {
                StopQuestion::Claim
            } else {
                StopQuestion::Wait
            },
        )
        .await
    }

    /// Answers a peer.
    pub(crate) async fn answer(self: Arc<Self>, from: NodeId, question: StopQuestion) -> StopTurn {
        match question {
            StopQuestion::Wait => self.ask_here(false).await,
            StopQuestion::Claim => self.ask_here(true).await,
            StopQuestion::MaySenderStop => self.check_without_mark(from, true).await,
        }
    }

    async fn check_without_mark(&self, node: NodeId, may_claim: bool) -> StopTurn {
        let status = self.sources.clone().gather(None).await;
        if may_claim && can_do_without(&status, node) {
            StopTurn::Granted
        } else {
            refusal(&status, node)
        }
    }

    async fn ask_peer(&self, node: NodeId, question: StopQuestion) -> StopTurn {
        let Some(reporters) = &self.sources.reporters else {
            return StopTurn::Refused;
        };
        let (call, answer) = self.calls.begin();
        let frame = NodeFrame::AskToStop {
            call: call.number,
            question,
        };
        if reporters
            .links
            .try_send(node, Lane::NODE, Class::Control, frame.encode())
            .is_err()
        {
            return StopTurn::NotYet;
        }
        match tokio::time::timeout(CHECK_MAX, answer).await {
            Ok(Ok(turn)) => turn,
            Ok(Err(_)) | Err(_) => StopTurn::NotYet,
        }
    }

    /// Asks once for this node's turn.
    async fn ask_here(&self, may_claim: bool) -> StopTurn {
        let Ok(_checking) = self.checking.try_lock() else {
            return StopTurn::NotYet;
        };
        let me = self.sources.identity.node;
        let health = &self.sources.health;
        if may_claim && self.sources.verdict(me) == Verdict::Out(Sickness::Link) {
            return self.let_peer_check().await;
        }
        self.mark(
            health.stop_stage().clamp(StopStage::Waiting, StopStage::Claimed),
            CHECK_MAX,
        );
        let mut status = self.sources.clone().gather(None).await;
        if may_claim && can_do_without(&status, me) {
            self.mark(StopStage::Claimed, CHECK_MAX);
            status = self.sources.clone().gather(None).await;
            if can_do_without(&status, me) && health.stop_mark().leave(self.sources.clock.now()) {
                tracing::info!("it is this node's turn to stop");
                return StopTurn::Granted;
            }
        }
        // Its own hand-over may have shown that another node is unwell. Then it is needed, and must not stay away.
        if status.nodes.iter().any(|other| other.node != me && other.is_unwell()) {
            health.stop_mark().serve_again();
        }
        let rivals = status
            .nodes
            .iter()
            .filter(|other| other.node != me && other.health.stop == StopStage::Claimed);
        let first_rival = rivals.map(|rival| rival.node).min();
        let keeps_claim = health.stop_stage() == StopStage::Claimed && first_rival.is_some_and(|rival| me < rival);
        self.mark(
            if keeps_claim {
                StopStage::Claimed
            } else {
                StopStage::Waiting
            },
            ASKED_AGAIN_WITHIN,
        );
        refusal(&status, me)
    }

    fn mark(&self, stage: StopStage, time: Duration) {
        self.sources
            .health
            .stop_mark()
            .set(stage, self.sources.clock.now(), time);
    }

    /// Reports do not pass a stuck link, so a healthy peer checks for this node. No node counts on one that is out.
    async fn let_peer_check(&self) -> StopTurn {
        let mut answering = self.sources.quorum.answering().into_iter();
        let Some(peer) = answering.find(|node| self.sources.verdict(*node).is_dependable()) else {
            return StopTurn::NotYet;
        };
        self.mark(StopStage::Waiting, CHECK_MAX);
        let turn = self.ask_peer(peer, StopQuestion::MaySenderStop).await;
        if turn == StopTurn::Granted {
            // In case its link recovers before it stops.
            self.mark(StopStage::Claimed, CHECK_MAX);
            self.sources.health.stop_mark().leave(self.sources.clock.now());
        }
        turn
    }
}

fn can_do_without(status: &ClusterStatus, node: NodeId) -> bool {
    !status.groups().any(|group| status.needs_node(group, node))
}

/// Whether waiting can help a node that must stay now.
fn refusal(status: &ClusterStatus, node: NodeId) -> StopTurn {
    let mut others = status
        .nodes
        .iter()
        .filter(|other| other.node != node && other.liveness.is_alive());
    let do_all_stop = others.all(|other| matches!(other.health.stop, StopStage::Waiting | StopStage::Leaving));
    let needing = status.groups().filter(|group| status.needs_node(group, node));
    let largest = needing.map(|group| group.replicas.len()).max();
    let are_all_too_small = largest.is_some_and(|replicas| replicas < REPLICAS_TO_SPARE_ONE);
    if do_all_stop || are_all_too_small {
        StopTurn::Refused
    } else {
        StopTurn::NotYet
    }
}
