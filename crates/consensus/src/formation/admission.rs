//! What a member of a cluster says to nodes that look for theirs, and hears from other members about their addresses.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use nsquorum_environment::Spawn;
use nsquorum_ids::{FeatureLevel, NodeId};
use nsquorum_links::{Evidence, Lane, LinkEpoch, Links, PeerIdentity, Received, Receiver, Service};
use nsquorum_storage::Member;
use parking_lot::Mutex;

use super::founding::Founded;
use super::joining::Newcomer;
use super::lane::tell;
use super::message::Message;

/// Nodes that are being let in at the same time. Others ask again.
const UNDER_WAY_MAX: usize = 16;
/// Longest address that is taken from another node.
const ADDRESS_BYTES_MAX: usize = 1024;

/// What the cluster decides about its nodes.
pub(crate) trait Doorkeeper: Send + Sync + 'static {
    /// A node without a cluster listens there: it can only be answered over a link to it.
    fn add_joining_node(&self, node: NodeId, address: &str);
    /// A member says where it is.
    fn set_address(&self, node: NodeId, address: &str);
    /// Makes a node that has no cluster a member. Returns all other members, or why that is not possible now. To be
    /// called again if the answer was lost.
    fn admit(&self, node: NodeId, newcomer: Newcomer) -> BoxFuture<'static, Result<Vec<Member>, String>>;
}

/// Receives what is said about formation, for the life of a member.
pub(crate) struct Admission {
    links: Arc<dyn Links>,
    spawn: Arc<dyn Spawn>,
    doorkeeper: Arc<dyn Doorkeeper>,
    /// `None` on a node that joined later: it does not know who founded.
    founded: Option<Founded>,
    under_way: Arc<Mutex<BTreeSet<NodeId>>>,
    /// Nodes that have asked and are no founders. They ask ten times a second, and the log names each once for each
    /// link.
    strangers: Mutex<BTreeSet<NodeId>>,
}

impl Admission {
    /// Registers itself with links that have not started, of a node that has a cluster.
    pub(crate) fn register(
        links: &Arc<dyn Links>,
        spawn: Arc<dyn Spawn>,
        founded: Option<Founded>,
        doorkeeper: Arc<dyn Doorkeeper>,
    ) {
        let admission = Self {
            links: Arc::clone(links),
            spawn,
            doorkeeper,
            founded,
            under_way: Arc::default(),
            strangers: Mutex::default(),
        };
        links.register(Service::Formation, Arc::new(admission));
    }

    /// Tells a node that founds with others whether that has happened.
    fn tell_of_founding(&self, from: PeerIdentity, address: &str) {
        let Some(founded) = &self.founded else { return };
        let answer = founded.answer(from.node);
        if matches!(answer, Message::Stranger { .. }) && self.strangers.lock().insert(from.node) {
            tracing::info!(
                peer = %from,
                address,
                "a node with an empty directory looks for its cluster, and did not take part in its founding"
            );
        }
        tell(self.links.as_ref(), from.node, &answer);
    }

    fn let_in(&self, from: PeerIdentity, newcomer: Newcomer) {
        let address = &newcomer.address;
        self.doorkeeper.add_joining_node(from.node, address);
        if let Some(former) = newcomer.former
            && self.links.local().cluster != Some(former.cluster)
        {
            let why = "the node's data belong to another cluster".to_owned();
            return tell(self.links.as_ref(), from.node, &Message::Refused { why });
        }
        // Not before this node has reached it at its address: whoever was there before is taken for lost.
        let is_reached = self
            .links
            .peers()
            .borrow()
            .get(&from.node)
            .is_some_and(|peer| peer.epoch().is_some());
        if !is_reached {
            let why = format!("this member cannot reach the node at {address} yet");
            return tell(self.links.as_ref(), from.node, &Message::Refused { why });
        }
        {
            let mut under_way = self.under_way.lock();
            if under_way.len() >= UNDER_WAY_MAX || !under_way.insert(from.node) {
                return;
            }
        }
        let (links, under_way) = (Arc::clone(&self.links), Arc::clone(&self.under_way));
        let admitted = self.doorkeeper.admit(from.node, newcomer);
        self.spawn.spawn(Box::pin(async move {
            let answer = match (admitted.await, links.local().cluster) {
                (Ok(others), Some(cluster)) => Message::Joined {
                    cluster: cluster.to_string(),
                    others,
                },
                (Ok(_), None) => Message::Refused {
                    why: "the node that was asked has no cluster itself".to_owned(),
                },
                (Err(why), _) => Message::Refused { why },
            };
            tell(links.as_ref(), from.node, &answer);
            under_way.lock().remove(&from.node);
        }));
    }
}

impl Receiver for Admission {
    fn up(&self, _peer: PeerIdentity, _epoch: LinkEpoch) {}

    fn frame(&self, from: PeerIdentity, _epoch: LinkEpoch, _lane: Lane, frame: Received) {
        let is_guest = from.cluster.is_none();
        match Message::decode(&frame) {
            Some(Message::Here { address, .. }) => self.tell_of_founding(from, &address),
            Some(Message::Join {
                address,
                level,
                level_max,
                former,
                guards,
            }) if is_guest && address.len() <= ADDRESS_BYTES_MAX => {
                let newcomer = Newcomer {
                    address,
                    level: FeatureLevel::new(level),
                    level_max: FeatureLevel::new(level_max),
                    former,
                    guards,
                };
                self.let_in(from, newcomer);
            }
            Some(Message::At { address }) if !is_guest && address.len() <= ADDRESS_BYTES_MAX => {
                self.doorkeeper.set_address(from.node, &address);
            }
            _ => {}
        }
    }

    fn down(&self, node: NodeId, _epoch: LinkEpoch, _evidence: Evidence) {
        self.strangers.lock().remove(&node);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use nsquorum_environment::Environment;
    use nsquorum_ids::{ClusterId, NodeIncarnation};
    use nsquorum_links::{MemoryMesh, MeshOptions};

    use super::super::joining::join_cluster;
    use super::*;

    const MEMBER: NodeId = NodeId::new(1);

    /// Refuses twice, as a cluster without a leader does.
    #[derive(Default)]
    struct Reluctant(AtomicUsize);

    impl Doorkeeper for Reluctant {
        fn add_joining_node(&self, _node: NodeId, _address: &str) {}

        fn set_address(&self, _node: NodeId, _address: &str) {}

        fn admit(&self, _node: NodeId, _newcomer: Newcomer) -> BoxFuture<'static, Result<Vec<Member>, String>> {
            let refuses = self.0.fetch_add(1, Ordering::SeqCst) < 2;
            let member = Member {
                node: MEMBER.get(),
                address: "a:4170".into(),
            };
            let answer = if refuses {
                Err("not now".into())
            } else {
                Ok(vec![member])
            };
            Box::pin(std::future::ready(answer))
        }
    }

    #[tokio::test]
    async fn a_node_asks_until_it_is_let_in() {
        let environment = Environment::system();
        let mesh = MemoryMesh::new(MeshOptions::default());
        mesh.run(&environment);
        let identity = |node, cluster| PeerIdentity {
            cluster,
            node,
            incarnation: NodeIncarnation::new(1),
        };
        let cluster = ClusterId::new([7; 16]);
        let member = mesh.join(identity(MEMBER, Some(cluster)));
        let links = Arc::clone(&member) as Arc<dyn Links>;
        let doorkeeper = Arc::new(Reluctant::default());
        let spawn = Arc::clone(&environment.spawn);
        Admission::register(&links, spawn, None, Arc::clone(&doorkeeper) as Arc<dyn Doorkeeper>);
        member.start();
        let newcomer = mesh.join(identity(NodeId::new(9), None));
        let links = Arc::clone(&newcomer) as Arc<dyn Links>;
        let request = Newcomer::new("b:4170".into(), FeatureLevel::new(1));
        let joined = join_cluster(links, || newcomer.start(), request).await;
        assert_eq!((joined.cluster, joined.others.len()), (cluster, 1));
        assert_eq!(doorkeeper.0.load(Ordering::SeqCst), 3);
    }
}
