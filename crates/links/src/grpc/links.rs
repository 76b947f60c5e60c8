//! The handle.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::stream;
use nsquorum_environment::Environment;
use nsquorum_ids::{ClusterId, NodeId};
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::transport::Server;
use tracing::warn;

use super::answer::PeerService;
use super::core::Core;
use super::dial::dial;
use super::dialler::Dialler;
use super::listening::Listening;
use super::options::GrpcOptions;
use super::wire::peer_server::PeerServer;
use super::{HTTP_FRAME_BYTES, HTTP_WINDOW_BYTES, MESSAGE_BYTES_MAX};
use crate::{
    Class, Frame, Lane, LinkEpoch, Links, PeerAddress, PeerIdentity, PeerState, Peers, Receiver, SendError, Sending,
    Service,
};

struct Dialled {
    expected: Option<NodeId>,
    stop: CancellationToken,
}

/// This node's links to other processes. Dropping it ends them.
#[derive(derive_more::Debug)]
#[debug("GrpcLinks")]
pub struct GrpcLinks {
    core: Arc<Core>,
    started: AtomicBool,
    /// Tasks that dial, by address. Before the start: what is to be dialled.
    dialled: Mutex<BTreeMap<String, Dialled>>,
}

impl GrpcLinks {
    /// Links that have not started.
    pub fn new(identity: PeerIdentity, options: GrpcOptions, environment: Environment) -> Arc<Self> {
        Arc::new(Self {
            core: Arc::new(Core::new(identity, options, environment)),
            started: AtomicBool::new(false),
            dialled: Mutex::default(),
        })
    }

    /// Answers peers at this listener, and dials those that were set ([`Links::set_peers`]).
    ///
    /// # Panics
    /// When called twice.
    pub fn start(&self, listener: TcpListener) {
        let mut dialled = self.dialled.lock();
        assert!(!self.started.swap(true, Ordering::SeqCst), "the links have started");
        let serving = serve(Arc::clone(&self.core), listener);
        self.core.environment.spawn.spawn(Box::pin(serving));
        for (address, dialled) in dialled.iter_mut() {
            self.dial(address, dialled);
        }
    }

    /// Ends all links in good order, and stops listening. They do not come back.
    pub fn stop(&self) {
        self.core.stop.cancel();
    }

    /// Who answers at an address. The links need not have started.
    pub async fn who_is_at(&self, address: &str) -> Option<PeerIdentity> {
        Box::pin(dial(&self.core, address, None))
            .await
            .ok()
            .map(|link| link.peer)
    }

    /// Resolves when a peer has proved that it knows a later incarnation of this node: the directory is an older copy,
    /// and the node must not vote nor serve with it.
    pub async fn outdated(&self) -> PeerIdentity {
        named(self.core.watch_outdated()).await
    }

    /// Resolves when a peer has said that this node was removed from the cluster: it did not run then, or was cut off,
    /// so its own metadata do not say so.
    pub async fn removed(&self) -> PeerIdentity {
        named(self.core.watch_removed()).await
    }

    /// Resolves when a node of another cluster has linked to this one's address, or was found at that of a peer: it
    /// expects a node of its own cluster here.
    pub async fn sought(&self) -> PeerIdentity {
        named(self.core.watch_sought()).await
    }

    /// Resolves with the peer address of a node that expects a member of its cluster at this one's address.
    pub async fn invited(&self) -> String {
        named(self.core.invited_by.subscribe()).await
    }

    /// `lineage` names this node's cluster while that has a majority. Whoever has a member's address is told. A second
    /// call changes nothing.
    pub fn tell_serving(&self, lineage: impl Fn() -> Option<ClusterId> + Send + Sync + 'static) {
        drop(self.core.serving_lineage.set(Box::new(lineage)));
    }

    /// Changes whenever another cluster that has a majority expects a member here, and names that cluster's lineage.
    pub fn expected_by(&self) -> watch::Receiver<Option<ClusterId>> {
        self.core.expected_by.subscribe()
    }

    /// Whether another member of the cluster has been linked from this address since the start, or else is dialled
    /// there: its machine, or one that stands before it.
    pub fn is_member_at(&self, address: IpAddr) -> bool {
        self.core.is_member_at(address)
    }

    fn dial(&self, address: &str, dialled: &Dialled) {
        let core = Arc::clone(&self.core);
        let dialler = Dialler::new(core, address.to_owned(), dialled.expected, dialled.stop.clone());
        self.core.environment.spawn.spawn(Box::pin(dialler.run()));
    }

    fn pipe(&self, to: NodeId, class: Class, frame: &Frame) -> Result<Arc<super::pipe::Pipe>, SendError> {
        let limit = self.core.options.limits.frame_bytes_max;
        if frame.len() > limit {
            return Err(SendError::TooLarge {
                bytes: frame.len(),
                limit,
            });
        }
        let pipes = self.core.pipes(to).ok_or(SendError::Down(to))?;
        Ok(Arc::clone(pipes.class(class)))
    }
}

impl Drop for GrpcLinks {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Waits until somebody is named.
async fn named<T: Clone>(mut by: watch::Receiver<Option<T>>) -> T {
    let by = by.wait_for(Option::is_some).await;
    by.ok()
        .and_then(|by| by.clone())
        .expect("the links hold the sender, and it was waited for")
}

impl Links for GrpcLinks {
    fn local(&self) -> PeerIdentity {
        self.core.name().identity
    }

    fn register(&self, service: Service, receiver: Arc<dyn Receiver>) {
        assert!(!self.started.load(Ordering::SeqCst), "the links have started");
        self.core.receivers.register(service, receiver);
    }

    fn try_send(&self, to: NodeId, lane: Lane, class: Class, frame: Frame) -> Result<LinkEpoch, SendError> {
        self.pipe(to, class, &frame)?.try_send(lane, frame)
    }

    fn send(&self, to: NodeId, lane: Lane, class: Class, frame: Frame) -> Sending {
        match self.pipe(to, class, &frame) {
            Ok(pipe) => pipe.send(lane, frame),
            Err(error) => Box::pin(std::future::ready(Err(error))),
        }
    }

    fn peers(&self) -> watch::Receiver<Arc<Peers>> {
        self.core.watch()
    }

    fn bulk_bytes_from(&self, peer: NodeId) -> u64 {
        self.core.incoming(peer).bulk_bytes()
    }

    fn set_peers(&self, peers: Vec<PeerAddress>) {
        let wanted: BTreeMap<_, _> = peers.into_iter().map(|peer| (peer.address, peer.node)).collect();
        let present = self.core.watch().borrow().clone();
        let mut dialled = self.dialled.lock();
        dialled.retain(|address, dialled| {
            let stays = wanted.get(address).is_some_and(|node| {
                // A link is not broken only because metadata now says who is at a seed's address. If somebody else is
                // there after all, the node at its true address is linked as well; this address then finds it linked
                // already, or fails.
                *node == dialled.expected || (dialled.expected.is_none() && node.is_some_and(|node| up(&present, node)))
            });
            if !stays {
                dialled.stop.cancel();
            }
            stays
        });
        for (address, expected) in wanted {
            if dialled.contains_key(&address) {
                continue;
            }
            let stop = self.core.stop.child_token();
            let new = Dialled { expected, stop };
            if self.started.load(Ordering::SeqCst) {
                self.dial(&address, &new);
            }
            dialled.insert(address, new);
        }
    }

    fn refuse(&self, nodes: BTreeSet<NodeId>) {
        self.core.refuse(nodes);
    }

    fn adopt(&self, cluster: ClusterId) {
        self.core.adopt(cluster);
    }
}

fn up(peers: &Peers, node: NodeId) -> bool {
    matches!(peers.get(&node), Some(PeerState::Up { .. }))
}

/// Answers peers until the links stop.
async fn serve(core: Arc<Core>, listener: TcpListener) {
    let listening = Listening::new(Arc::clone(&core), listener);
    let sockets = stream::unfold(listening, async |mut listening| {
        let socket = listening.next().await;
        Some((Ok::<_, std::io::Error>(socket), listening))
    });
    let service = PeerServer::new(PeerService {
        core: Arc::clone(&core),
    })
    .max_decoding_message_size(MESSAGE_BYTES_MAX)
    .max_encoding_message_size(MESSAGE_BYTES_MAX);
    let serving = Server::builder()
        .initial_stream_window_size(HTTP_WINDOW_BYTES)
        .initial_connection_window_size(HTTP_WINDOW_BYTES)
        .max_frame_size(HTTP_FRAME_BYTES)
        .max_concurrent_streams(1)
        .serve_with_incoming(service, sockets);
    tokio::select! {
        served = serving => {
            if let Err(error) = served {
                warn!("peers are not answered any more: {error}");
            }
        }
        () = core.stop.cancelled() => {}
    }
}
