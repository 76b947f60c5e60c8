//! What all tasks of a node's links share.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use metrics::{counter, gauge};
use nsquorum_environment::Environment;
use nsquorum_ids::{ClusterId, NodeId};
use parking_lot::{Mutex, RwLock};
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

use super::incoming::Incoming;
use super::keep_alive::KeepAlive;
use super::options::GrpcOptions;
use super::pipe::Pipe;
use super::tls::LinkTls;
use crate::receivers::Receivers;
use crate::{Class, Evidence, LinkEpoch, PeerIdentity, PeerState, Peers, Rejection};

/// Both classes of the link to a peer.
pub(super) struct Pipes {
    control: Arc<Pipe>,
    bulk: Arc<Pipe>,
    /// Whether a connection uses them.
    taken: AtomicBool,
}

impl Pipes {
    pub(super) const fn class(&self, class: Class) -> &Arc<Pipe> {
        match class {
            Class::Control => &self.control,
            Class::Bulk => &self.bulk,
        }
    }

    /// One connection at a time: two addresses may lead to the same node.
    fn open(&self, epoch: LinkEpoch) -> Result<(), Rejection> {
        if self.taken.swap(true, Ordering::SeqCst) {
            return Err(Rejection::SecondAddress);
        }
        Class::ALL.into_iter().for_each(|class| self.class(class).open(epoch));
        Ok(())
    }

    pub(super) fn close(&self) {
        Class::ALL.into_iter().for_each(|class| self.class(class).close());
        self.taken.store(false, Ordering::SeqCst);
    }
}

/// Who this node is, and the token that ends whatever was begun under that name.
#[derive(Clone)]
pub(super) struct Name {
    pub(super) identity: PeerIdentity,
    pub(super) valid: CancellationToken,
}

/// Shared by the handle, the diallers and the answering side.
pub(super) struct Core {
    pub(super) options: GrpcOptions,
    pub(super) tls: LinkTls,
    pub(super) environment: Environment,
    pub(super) receivers: Receivers,
    pub(super) stop: CancellationToken,
    /// A connection of another node was admitted.
    pub(super) peer_arrived: Notify,
    name: Mutex<Name>,
    peers: watch::Sender<Arc<Peers>>,
    pipes: RwLock<BTreeMap<NodeId, Arc<Pipes>>>,
    incoming: Mutex<BTreeMap<NodeId, Arc<Incoming>>>,
    /// Nodes that have left the cluster.
    removed: RwLock<BTreeSet<NodeId>>,
    /// From where each member was linked last.
    members_at: Mutex<BTreeMap<NodeId, IpAddr>>,
    /// The peer that has shown that this node runs on an older copy of its directory.
    outdated_by: watch::Sender<Option<PeerIdentity>>,
    /// A peer that has said that this node does not belong to the cluster any more.
    removed_by: watch::Sender<Option<PeerIdentity>>,
    /// A node of another cluster that looks for a peer at this one's address.
    sought_by: watch::Sender<Option<PeerIdentity>>,
    /// The lineage of this node's cluster, while that has a majority.
    pub(super) serving_lineage: OnceLock<Box<dyn Fn() -> Option<ClusterId> + Send + Sync>>,
    /// The lineage of the last other cluster that has a majority and expects a member here.
    pub(super) expected_by: watch::Sender<Option<ClusterId>>,
    /// The peer address of the last node that has dialled this one for a member of its cluster.
    pub(super) invited_by: watch::Sender<Option<String>>,
    epochs: AtomicU64,
    /// Nodes that are linked, or being linked, from here.
    permitted: Mutex<BTreeSet<NodeId>>,
}

/// The right to link with a node, from the moment its name is known until the link has ended. Two addresses that lead
/// to one node would otherwise shake hands at the same time, and the peer would take each for the better one in turn.
pub(super) struct LinkPermit {
    core: Arc<Core>,
    node: NodeId,
}

impl LinkPermit {
    /// [`Rejection::SecondAddress`] if the node is linked or being linked.
    pub(super) fn new(core: &Arc<Core>, node: NodeId) -> Result<Self, Rejection> {
        if !core.permitted.lock().insert(node) {
            return Err(Rejection::SecondAddress);
        }
        let core = Arc::clone(core);
        Ok(Self { core, node })
    }

    pub(super) const fn node(&self) -> NodeId {
        self.node
    }
}

impl Drop for LinkPermit {
    fn drop(&mut self) {
        self.core.permitted.lock().remove(&self.node);
    }
}

impl Core {
    pub(super) fn new(identity: PeerIdentity, options: GrpcOptions, environment: Environment) -> Self {
        let stop = CancellationToken::new();
        Self {
            tls: LinkTls::new(options.secret.as_ref()),
            options,
            environment,
            receivers: Receivers::default(),
            name: Mutex::new(Name {
                identity,
                valid: stop.child_token(),
            }),
            stop,
            peers: watch::channel(Arc::new(Peers::new())).0,
            pipes: RwLock::default(),
            incoming: Mutex::default(),
            removed: RwLock::default(),
            members_at: Mutex::default(),
            outdated_by: watch::channel(None).0,
            removed_by: watch::channel(None).0,
            peer_arrived: Notify::new(),
            sought_by: watch::channel(None).0,
            serving_lineage: OnceLock::new(),
            expected_by: watch::Sender::new(None),
            invited_by: watch::Sender::new(None),
            epochs: AtomicU64::new(0),
            permitted: Mutex::default(),
        }
    }

    pub(super) fn name(&self) -> Name {
        self.name.lock().clone()
    }

    pub(super) fn adopt(&self, cluster: ClusterId) {
        let mut name = self.name.lock();
        match name.identity.cluster {
            Some(own) if own == cluster => return,
            Some(own) => panic!("a node of cluster {own} was to adopt cluster {cluster}"),
            None => name.identity.cluster = Some(cluster),
        }
        std::mem::replace(&mut name.valid, self.stop.child_token()).cancel();
    }

    /// What tells an end of a new stream when it has been silent too long.
    pub(super) fn keep_alive(&self) -> KeepAlive {
        KeepAlive::new(Arc::clone(&self.environment.clock), self.options.keep_alive())
    }

    pub(super) fn next_epoch(&self) -> LinkEpoch {
        LinkEpoch::new(self.epochs.fetch_add(1, Ordering::SeqCst) + 1)
    }

    pub(super) fn watch(&self) -> watch::Receiver<Arc<Peers>> {
        self.peers.subscribe()
    }

    /// Whether a peer may be linked with as far as names and incarnations go; its incarnation is known from then on.
    pub(super) async fn admit(&self, own: PeerIdentity, peer: PeerIdentity) -> Result<(), Rejection> {
        // Before anything is said of starts: after a recovery two clusters have a node of the same number, and neither
        // may take the other's directory for an older copy.
        if peer.is_foreign_to(own) {
            self.sought_by.send_replace(Some(peer));
            return Err(Rejection::OtherCluster);
        }
        if peer.node == own.node {
            // The same incarnation is this very process; another one is a second process with a copy of the directory.
            return Err(if peer.incarnation == own.incarnation {
                Rejection::Myself
            } else {
                Rejection::OldIncarnation
            });
        }
        let known = &self.options.incarnations;
        match (own.cluster, peer.cluster) {
            (Some(_), Some(_)) if self.has_removed(peer.node) => Err(Rejection::Removed),
            (Some(_), Some(_)) if !self.may_be_member(peer.node) => Err(Rejection::NotAMember),
            (Some(_), Some(_)) if self.still_runs_elsewhere(peer).await => Err(Rejection::OldIncarnation),
            (_, Some(_)) => known.admit(peer).await,
            // A node that had a cluster never looks for one again.
            (Some(_), None) if known.has_seen(peer.node) => Err(Rejection::OldIncarnation),
            // It has promised nothing to anybody yet, and is only told which cluster there is.
            (_, None) => Ok(()),
        }
    }

    /// Whether an earlier incarnation of the peer stays linked for longer than a dead process can. The peer then runs
    /// on a copy of a running node's disk. Counting short waits keeps a pause of this process out of that time.
    async fn still_runs_elsewhere(&self, peer: PeerIdentity) -> bool {
        const LOOKS_PER_SILENCE: u32 = 20;
        let incoming = self.incoming.lock().get(&peer.node).cloned();
        for _ in 0..LOOKS_PER_SILENCE * 3 / 2 {
            let linked = incoming.as_ref().and_then(|incoming| incoming.linked());
            if linked.is_none_or(|linked| linked >= peer.incarnation) {
                return false;
            }
            tokio::time::sleep(self.options.silence_max / LOOKS_PER_SILENCE).await;
        }
        true
    }

    pub(super) fn has_removed(&self, node: NodeId) -> bool {
        self.removed.read().contains(&node)
    }

    fn may_be_member(&self, node: NodeId) -> bool {
        let members = self.options.members.as_ref();
        members.is_none_or(|members| members.contains(&node))
    }

    /// These nodes have left the cluster. Their links end, so that they dial again and are told.
    pub(super) fn refuse(&self, nodes: BTreeSet<NodeId>) {
        *self.removed.write() = nodes.clone();
        let incoming = self.incoming.lock();
        let removed: Vec<_> = nodes.iter().filter_map(|node| incoming.get(node).cloned()).collect();
        drop(incoming);
        for connection in removed {
            connection.cut(&self.receivers, Evidence::Rejected(Rejection::Removed));
        }
    }

    /// A member of this node's cluster was linked from this address.
    pub(super) fn note_address(&self, peer: PeerIdentity, address: IpAddr) {
        if peer.cluster.is_some() {
            self.members_at.lock().insert(peer.node, address.to_canonical());
        }
    }

    /// A member that is down is expected there. The clients on its machine need the other nodes most.
    pub(super) fn note_expected_address(&self, node: NodeId, address: IpAddr) {
        self.members_at.lock().entry(node).or_insert(address.to_canonical());
    }

    pub(super) fn is_member_at(&self, address: IpAddr) -> bool {
        self.members_at.lock().values().any(|at| *at == address.to_canonical())
    }

    /// A peer has proved that it knows a later incarnation of this node.
    pub(super) fn outdate(&self, by: PeerIdentity) {
        self.outdated_by.send_replace(Some(by));
    }

    /// A peer has said that this node was removed from the cluster.
    pub(super) fn note_removed_by(&self, by: PeerIdentity) {
        self.removed_by.send_replace(Some(by));
    }

    pub(super) fn watch_removed(&self) -> watch::Receiver<Option<PeerIdentity>> {
        self.removed_by.subscribe()
    }

    pub(super) fn watch_sought(&self) -> watch::Receiver<Option<PeerIdentity>> {
        self.sought_by.subscribe()
    }

    pub(super) fn watch_outdated(&self) -> watch::Receiver<Option<PeerIdentity>> {
        self.outdated_by.subscribe()
    }

    /// A node came that runs on an older copy of its directory. It ends when it hears that, and what redialling shows
    /// then would say less.
    pub(super) fn show_outdated(&self, node: NodeId) {
        if self.peers.borrow().contains_key(&node) {
            self.show_down(node, None, Evidence::Rejected(Rejection::OldIncarnation));
        }
    }

    pub(super) fn pipes(&self, node: NodeId) -> Option<Arc<Pipes>> {
        self.pipes.read().get(&node).cloned()
    }

    /// A node that is known from now on: callers that send to it find its pipes.
    fn know<'a>(&self, all: &'a mut BTreeMap<NodeId, Arc<Pipes>>, node: NodeId) -> &'a Arc<Pipes> {
        all.entry(node).or_insert_with(|| {
            let pipe = |class| Arc::new(Pipe::new(node, class, &self.options.limits));
            Arc::new(Pipes {
                control: pipe(Class::Control),
                bulk: pipe(Class::Bulk),
                taken: AtomicBool::new(false),
            })
        })
    }

    /// Opens the pipes of a node for a connection. Under the lock that [`Core::forget`] takes: it must not forget them
    /// in between.
    pub(super) fn open(&self, node: NodeId, epoch: LinkEpoch) -> Result<Arc<Pipes>, Rejection> {
        let mut all = self.pipes.write();
        let pipes = self.know(&mut all, node);
        pipes.open(epoch)?;
        Ok(Arc::clone(pipes))
    }

    pub(super) fn incoming(&self, node: NodeId) -> Arc<Incoming> {
        let mut incoming = self.incoming.lock();
        let entry = incoming.entry(node).or_insert_with(|| Arc::new(Incoming::new(node)));
        Arc::clone(entry)
    }

    pub(super) fn show_connecting(&self, node: NodeId) {
        self.know(&mut self.pipes.write(), node);
        self.peers.send_if_modified(|peers| {
            if peers.contains_key(&node) {
                return false;
            }
            Arc::make_mut(peers).insert(node, PeerState::Connecting);
            true
        });
    }

    pub(super) fn show_up(&self, identity: PeerIdentity, epoch: LinkEpoch, version: u32) {
        gauge!("nsquorum_link_up", "peer" => identity.node.to_string()).set(1.0);
        counter!("nsquorum_link_connections_total", "peer" => identity.node.to_string()).increment(1);
        self.peers.send_modify(|peers| {
            let up = PeerState::Up {
                identity,
                epoch,
                version,
            };
            Arc::make_mut(peers).insert(identity.node, up);
        });
    }

    /// Tells what became of a link, or of an attempt at one; `ended` names the link. A link that another address made
    /// stands.
    pub(super) fn show_down(&self, node: NodeId, ended: Option<LinkEpoch>, evidence: Evidence) {
        if ended.is_some() {
            let labels = [("peer", node.to_string()), ("evidence", evidence.as_ref().to_owned())];
            counter!("nsquorum_link_ended_total", &labels).increment(1);
        }
        let modified = self.peers.send_if_modified(|peers| {
            let before = peers.get(&node).copied();
            let last = match before {
                Some(PeerState::Up { epoch, .. }) if Some(epoch) != ended => return false,
                Some(PeerState::Up { identity, .. }) => Some(identity),
                Some(PeerState::Down { last, .. }) => last,
                Some(PeerState::Connecting) | None => None,
            };
            let evidence = match before {
                Some(PeerState::Down {
                    evidence: outdated @ Evidence::Rejected(Rejection::OldIncarnation),
                    ..
                }) => outdated,
                _ => evidence,
            };
            let after = PeerState::Down { evidence, last };
            if before == Some(after) {
                return false;
            }
            Arc::make_mut(peers).insert(node, after);
            true
        });
        if modified {
            gauge!("nsquorum_link_up", "peer" => node.to_string()).set(0.0);
        }
    }

    /// An address does not lead to this node any more. It stays known while another one does.
    pub(super) fn forget(&self, node: NodeId) {
        let mut all = self.pipes.write();
        if all.get(&node).is_some_and(|pipes| !pipes.taken.load(Ordering::SeqCst)) {
            all.remove(&node);
            self.peers
                .send_if_modified(|peers| Arc::make_mut(peers).remove(&node).is_some());
        }
    }
}
