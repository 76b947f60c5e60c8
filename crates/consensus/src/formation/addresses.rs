//! Where the other nodes are.
//!
//! The metadata say so, but a node may have been off when they changed. Then it may not know where the leader is that
//! could tell it. So each member tells its address to every other one that it links with, and a node that is dialled by
//! an unknown one dials back.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use nsquorum_environment::{Clock, Monotonic};
use nsquorum_ids::NodeId;
use nsquorum_links::{LinkEpoch, Links, PeerAddress};
use nsquorum_storage::Member;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::lane::tell;
use super::message::Message;
use crate::metadata::MetadataState;

/// How long a node without a cluster is dialled after it was last heard.
const GUEST_FOR: Duration = Duration::from_secs(30);
/// Other nodes, and nodes without a cluster, whose addresses are remembered.
const NODES_MAX: usize = 256;

struct JoiningNode {
    address: String,
    heard: Monotonic,
}

#[derive(Default)]
struct Known {
    /// What the directory said when the node began. May be out of date.
    hints: BTreeMap<NodeId, String>,
    /// What the members have said themselves.
    told: BTreeMap<NodeId, String>,
    /// Nodes that want to join.
    guests: BTreeMap<NodeId, JoiningNode>,
}

/// The addresses of the other nodes.
pub(crate) struct Addresses {
    links: Arc<dyn Links>,
    clock: Arc<dyn Clock>,
    /// This node's own.
    own: String,
    /// Where the command line says that members are.
    named: BTreeSet<String>,
    known: Mutex<Known>,
    news: Notify,
}

impl Addresses {
    /// `own` is where peers reach this node, `hints` where others were once.
    pub(crate) fn new(
        links: Arc<dyn Links>,
        clock: Arc<dyn Clock>,
        own: String,
        hints: &[Member],
        named: BTreeSet<String>,
    ) -> Arc<Self> {
        let hints = hints
            .iter()
            .map(|member| (NodeId::new(member.node), member.address.clone()));
        let known = Known {
            hints: hints.collect(),
            ..Known::default()
        };
        Arc::new(Self {
            links,
            clock,
            own,
            named,
            known: Mutex::new(known),
            news: Notify::new(),
        })
    }

    /// A member has said where it is.
    pub(crate) fn set_address(&self, node: NodeId, address: &str) {
        let mut known = self.known.lock();
        let has_room = known.told.len() < NODES_MAX || known.told.contains_key(&node);
        if has_room && known.told.get(&node).is_none_or(|told| told != address) {
            known.told.insert(node, address.to_owned());
            self.news.notify_one();
        }
    }

    /// A node without a cluster has said where it is.
    pub(crate) fn add_joining_node(&self, node: NodeId, address: &str) {
        let heard = self.clock.now();
        let mut known = self.known.lock();
        if known.guests.len() >= NODES_MAX && !known.guests.contains_key(&node) {
            return;
        }
        let address = address.to_owned();
        let is_new = known.guests.insert(node, JoiningNode { address, heard }).is_none();
        if is_new {
            self.news.notify_one();
        }
    }

    /// Everybody whom this node should be linked with.
    fn peers(&self, metadata: &MetadataState) -> Vec<PeerAddress> {
        let now = self.clock.now();
        let me = self.links.local().node;
        let links = self.links.peers().borrow().clone();
        let answers = |node: NodeId| links.get(&node).is_some_and(|peer| peer.epoch().is_some());
        let mut known = self.known.lock();
        known.guests.retain(|_, guest| now.since(guest.heard) < GUEST_FOR);
        let mut nodes = known.hints.clone();
        let stored = metadata.nodes.addresses();
        nodes.extend(stored.map(|(node, address)| (node, address.to_owned())));
        nodes.extend(known.told.clone());
        nodes.retain(|node, _| *node != me && !metadata.nodes.is_removed(*node));
        let may_have_moved = nodes.keys().any(|node| !known.told.contains_key(node));
        let mut at: BTreeMap<String, Option<NodeId>> = BTreeMap::new();
        for (node, address) in nodes {
            // A node whose disk was lost may have come back as another one: then whoever answers is the peer.
            at.entry(address)
                .and_modify(|expected| *expected = None)
                .or_insert(Some(node));
        }
        for address in self.named.iter().filter(|_| may_have_moved) {
            at.entry(address.clone()).or_insert(None);
        }
        for (node, guest) in &known.guests {
            // Either whoever was there before has lost its disk, or the guest was started with a wrong address. A link
            // that is up shows the latter; else whoever answers is the peer.
            let is_there = |present: &mut Option<NodeId>| {
                if !present.is_some_and(answers) {
                    *present = None;
                }
            };
            at.entry(guest.address.clone())
                .and_modify(is_there)
                .or_insert(Some(*node));
        }
        at.into_iter()
            .map(|(address, node)| PeerAddress { address, node })
            .collect()
    }

    /// Keeps the links to all of them, and tells each where this node is. Runs until the node stops.
    pub(crate) async fn follow(self: Arc<Self>, mut metadata: watch::Receiver<Arc<MetadataState>>) {
        let mut links = self.links.peers();
        let (mut dialled, mut told, mut refused) = (Vec::new(), BTreeMap::new(), BTreeSet::new());
        loop {
            let state = Arc::clone(&metadata.borrow_and_update());
            let removed: BTreeSet<NodeId> = state.nodes.removed_nodes().collect();
            if removed != refused {
                self.links.refuse(removed.clone());
                refused = removed;
            }
            let peers = self.peers(&state);
            if peers != dialled {
                self.links.set_peers(peers.clone());
                dialled = peers;
            }
            // Whoever changes the links may hold what sending needs: nothing is sent while they are borrowed.
            let linked = links.borrow_and_update().clone();
            self.tell_own(&mut told, &linked);
            tokio::select! {
                changed = metadata.changed() => if changed.is_err() { return },
                changed = links.changed() => if changed.is_err() { return },
                () = self.news.notified() => {}
                // Guests may have gone.
                () = tokio::time::sleep(GUEST_FOR) => {}
            }
        }
    }

    /// Tells this node's address over each connection that is new.
    fn tell_own(&self, told: &mut BTreeMap<NodeId, LinkEpoch>, links: &nsquorum_links::Peers) {
        for (node, state) in links {
            let Some(epoch) = state.epoch() else { continue };
            if state.has_cluster() && told.insert(*node, epoch) != Some(epoch) {
                let address = self.own.clone();
                tell(self.links.as_ref(), *node, &Message::At { address });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use nsquorum_environment::{ManualClock, WallTime};
    use nsquorum_ids::NodeIncarnation;
    use nsquorum_links::{MemoryMesh, MeshOptions, PeerIdentity};

    use super::*;
    use crate::metadata::MetadataCommand;

    fn member(node: u64, address: &str) -> Member {
        let address = address.to_owned();
        Member { node, address }
    }

    fn metadata(members: &[(u64, &str)]) -> MetadataState {
        let mut state = MetadataState::default();
        for (node, address) in members {
            let (node, address, level) = (*node, (*address).to_owned(), 4);
            let command = MetadataCommand::admit(node, address, level);
            state.apply(&command).expect("valid");
        }
        state
    }

    #[test]
    fn what_a_node_says_itself_counts_more_than_what_others_remember() {
        let mesh = MemoryMesh::new(MeshOptions::default());
        let links = mesh.join(PeerIdentity {
            cluster: None,
            node: NodeId::new(1),
            incarnation: NodeIncarnation::new(1),
        });
        let clock = Arc::new(ManualClock::new(WallTime::from_nanos(0)));
        let shared = Arc::clone(&clock) as Arc<dyn Clock>;
        let hints = [member(1, "a"), member(2, "b"), member(3, "c")];
        let addresses = Addresses::new(links, shared, "a".into(), &hints, BTreeSet::new());
        let at = |node: u64, address: &str| PeerAddress::of(NodeId::new(node), address);
        assert_eq!(addresses.peers(&metadata(&[])), [at(2, "b"), at(3, "c")]);
        let state = metadata(&[(2, "b2"), (4, "d")]);
        assert_eq!(addresses.peers(&state), [at(2, "b2"), at(3, "c"), at(4, "d")]);
        addresses.set_address(NodeId::new(2), "b3");
        addresses.add_joining_node(NodeId::new(9), "c");
        let whoever = PeerAddress::seed("c");
        assert_eq!(addresses.peers(&state), [at(2, "b3"), whoever.clone(), at(4, "d")]);
        clock.advance(GUEST_FOR);
        assert_eq!(addresses.peers(&state), [at(2, "b3"), at(3, "c"), at(4, "d")]);
        let state = metadata(&[(2, "b2"), (4, "d"), (9, "c")]);
        assert_eq!(addresses.peers(&state), [at(2, "b3"), whoever, at(4, "d")]);
    }
}
