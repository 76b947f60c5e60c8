//! One node's links in a mesh.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

use nsquorum_ids::{ClusterId, NodeId};
use tokio::sync::watch;

use super::Shared;
use super::mesh::Process;
use crate::frame::Returned;
use crate::limits::charge;
use crate::outbox::{NotQueued, Pushed};
use crate::{
    Class, Frame, Lane, LinkEpoch, Links, PeerAddress, PeerIdentity, Peers, Receiver, SendError, Sending, Service,
};

/// One node's links in a [`MemoryMesh`](super::MemoryMesh). Every node of the mesh is its peer; [`Links::set_peers`]
/// changes nothing.
#[derive(derive_more::Debug)]
#[debug("MemoryLinks({node})")]
pub struct MemoryLinks {
    shared: Arc<Shared>,
    node: NodeId,
    /// Which of the processes that were this node: an earlier one does nothing any more.
    process: Process,
    peers: watch::Receiver<Arc<Peers>>,
}

impl MemoryLinks {
    pub(super) const fn new(
        shared: Arc<Shared>,
        node: NodeId,
        process: Process,
        peers: watch::Receiver<Arc<Peers>>,
    ) -> Self {
        Self {
            shared,
            node,
            process,
            peers,
        }
    }

    /// Makes the links to all nodes that have started.
    pub fn start(&self) {
        self.shared.change(|mesh| mesh.start(self.node, self.process));
    }

    /// Closes all links in good order; the peers see `Closed`, then `Refused`.
    pub fn stop(&self) {
        self.shared.change(|mesh| {
            if mesh.is_alive(self.node, self.process) {
                mesh.kill(self.node);
            }
        });
    }

    fn too_large(&self, frame: &Frame) -> Result<(), SendError> {
        let limit = self.shared.limits.frame_bytes_max;
        if frame.len() > limit {
            return Err(SendError::TooLarge {
                bytes: frame.len(),
                limit,
            });
        }
        Ok(())
    }
}

const fn refused(to: NodeId, refusal: NotQueued) -> SendError {
    match refusal {
        NotQueued::Down => SendError::Down(to),
        NotQueued::Full => SendError::Full(to),
    }
}

impl Links for MemoryLinks {
    fn local(&self) -> PeerIdentity {
        self.shared.mesh.lock().identity(self.node, self.process)
    }

    fn register(&self, service: Service, receiver: Arc<dyn Receiver>) {
        self.shared
            .mesh
            .lock()
            .register(self.node, self.process, service, receiver);
    }

    fn try_send(&self, to: NodeId, lane: Lane, class: Class, frame: Frame) -> Result<LinkEpoch, SendError> {
        self.too_large(&frame)?;
        self.shared.change(|mesh| {
            mesh.outbox(self.node, self.process, to, class)
                .map_or(Err(NotQueued::Down), |outbox| outbox.push(lane, frame))
                .map_err(|refusal| refused(to, refusal))
        })
    }

    fn send(&self, to: NodeId, lane: Lane, class: Class, frame: Frame) -> Sending {
        if let Err(error) = self.too_large(&frame) {
            return Box::pin(async move { Err(error) });
        }
        let pushed = self.shared.change(|mesh| {
            mesh.outbox(self.node, self.process, to, class)
                .map_or(Pushed::Down, |outbox| outbox.push_or_wait(lane, frame))
        });
        Box::pin(async move {
            match pushed {
                Pushed::Queued(epoch) => Ok(epoch),
                Pushed::Down => Err(SendError::Down(to)),
                // A dropped answer means that the mesh is gone.
                Pushed::Waits(told) => match told.await {
                    Ok(told) => told.map_err(|refusal| refused(to, refusal)),
                    Err(_) => Err(SendError::Down(to)),
                },
            }
        })
    }

    fn peers(&self) -> watch::Receiver<Arc<Peers>> {
        self.peers.clone()
    }

    fn bulk_bytes_from(&self, peer: NodeId) -> u64 {
        self.shared.mesh.lock().bulk_bytes(peer, self.node)
    }

    fn set_peers(&self, _peers: Vec<PeerAddress>) {}

    fn refuse(&self, nodes: BTreeSet<NodeId>) {
        self.shared.change(|mesh| mesh.refuse(self.node, self.process, nodes));
    }

    fn adopt(&self, cluster: ClusterId) {
        self.shared.change(|mesh| mesh.adopt(self.node, self.process, cluster));
    }
}

/// The credit of one frame that was delivered.
pub(super) struct Credit {
    shared: Weak<Shared>,
    from: NodeId,
    to: NodeId,
    lane: Lane,
    class: Class,
    epoch: LinkEpoch,
    frame_bytes: usize,
}

impl Credit {
    pub(super) const fn new(
        shared: Weak<Shared>,
        from: NodeId,
        to: NodeId,
        lane: Lane,
        class: Class,
        epoch: LinkEpoch,
        frame_bytes: usize,
    ) -> Self {
        Self {
            shared,
            from,
            to,
            lane,
            class,
            epoch,
            frame_bytes,
        }
    }
}

impl Returned for Credit {
    fn give_back(self: Box<Self>) {
        let Some(shared) = self.shared.upgrade() else { return };
        shared.change(|mesh| {
            mesh.credit(
                self.from,
                self.to,
                self.class,
                self.epoch,
                self.lane,
                charge(self.frame_bytes),
            )
        });
    }
}
