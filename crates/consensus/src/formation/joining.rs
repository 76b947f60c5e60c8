//! A node with an empty directory asks its way into a cluster that exists.

use std::sync::Arc;

use nsquorum_ids::{ClusterId, FeatureLevel};
use nsquorum_links::{Links, PeerIdentity, PeerState, Peers, Service};
use nsquorum_storage::Member;
use tokio::sync::mpsc;

use super::lane::{ANNOUNCE_EVERY, COMPLAIN_EVERY, FormationReceiver, HEARD_MAX, tell};
use super::message::{FormerNode, Message};
use crate::metadata::NodeGuards;

/// What a node sends when it asks to join.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Newcomer {
    /// Where peers reach it.
    pub address: String,
    /// The feature level that it announces, unless the cluster has passed it.
    pub level: FeatureLevel,
    /// Up to which feature level it can apply entries.
    pub level_max: FeatureLevel,
    /// Its previous identity, if its data are damaged or old. The cluster admits it only if it needs none of them.
    pub former: Option<FormerNode>,
    /// The cluster does not admit a node that is weaker than its pins.
    pub guards: NodeGuards,
}

impl Newcomer {
    /// A node with an empty directory.
    pub fn new(address: String, level: FeatureLevel) -> Self {
        Self {
            address,
            level,
            level_max: level,
            former: None,
            guards: NodeGuards::default(),
        }
    }
}

/// The cluster that has let a node in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinedCluster {
    /// The cluster.
    pub cluster: ClusterId,
    /// Its other nodes.
    pub others: Vec<Member>,
}

/// Why nobody has answered yet, for the log.
fn obstacle(peers: &Peers) -> &'static str {
    if peers.values().all(|peer| peer.epoch().is_none()) {
        "no link to any of them"
    } else if !peers.values().any(PeerState::has_cluster) {
        "they belong to no cluster yet"
    } else {
        "no answer yet"
    }
}

/// What a node without a cluster has heard.
pub(super) enum Heard {
    /// It is in.
    Joined(JoinedCluster),
    Nothing,
    /// Something that has nothing to do with joining.
    Other(Message),
}

/// A node's wish to join, and what it was answered.
pub(super) struct JoinRequest {
    message: Message,
    refused: Option<String>,
}

impl JoinRequest {
    pub(super) fn new(newcomer: Newcomer) -> Self {
        Self {
            message: Message::Join {
                address: newcomer.address,
                level: newcomer.level.get(),
                level_max: newcomer.level_max.get(),
                former: newcomer.former,
                guards: newcomer.guards,
            },
            refused: None,
        }
    }

    /// Asks all that can answer.
    pub(super) fn send(&self, links: &dyn Links) {
        let peers = links.peers().borrow().clone();
        for (node, peer) in peers.iter() {
            if peer.has_cluster() {
                tell(links, *node, &self.message);
            }
        }
    }

    pub(super) fn hear(&mut self, from: PeerIdentity, message: Message) -> Heard {
        match message {
            Message::Joined { cluster, others } => {
                let cluster = ClusterId::parse(&cluster).filter(|cluster| from.cluster == Some(*cluster));
                cluster.map_or(Heard::Nothing, |cluster| {
                    Heard::Joined(JoinedCluster { cluster, others })
                })
            }
            Message::Refused { why } => {
                self.refused = Some(why);
                Heard::Nothing
            }
            other => Heard::Other(other),
        }
    }

    /// Says in the log for what this node waits.
    pub(super) fn log_waiting(&self, peers: &Peers) {
        match self.refused.as_deref() {
            Some(why) => tracing::warn!(why, "waiting to be let into the cluster"),
            None => tracing::info!(why = obstacle(peers), "waiting to be let into the cluster"),
        }
    }
}

/// Asks the peers of `links` until one of them has let this node into its cluster. `links` have not started; `start`
/// starts them. The caller writes the result down before it says to anybody that it belongs to the cluster.
pub async fn join_cluster(links: Arc<dyn Links>, start: impl FnOnce(), newcomer: Newcomer) -> JoinedCluster {
    let (sender, mut heard) = mpsc::channel(HEARD_MAX);
    links.register(Service::Formation, Arc::new(FormationReceiver(sender)));
    start();
    let mut request = JoinRequest::new(newcomer);
    let mut ask = tokio::time::interval(ANNOUNCE_EVERY);
    let mut log_waiting = tokio::time::interval(COMPLAIN_EVERY);
    loop {
        tokio::select! {
            _ = ask.tick() => request.send(links.as_ref()),
            _ = log_waiting.tick() => request.log_waiting(&links.peers().borrow()),
            message = heard.recv() => {
                let (from, message) = message.expect("the links hold the sender");
                if let Heard::Joined(joined) = request.hear(from, message) {
                    return joined;
                }
            }
        }
    }
}
