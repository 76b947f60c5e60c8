//! Requests to peers that wait for their answers.
//!
//! A request leaves over this node's own connection, and its answer comes over the peer's. Links never repeat anything.
//! So when either connection ends, the request fails at once, and openraft decides what to send again.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};

use nsquorum_ids::{GroupId, NodeId};
use nsquorum_links::{Class, Lane, LinkEpoch, Links, SendError, Sending, Service};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::wire::{CallId, NoReplica, RaftAnswer, RaftRequest};
use crate::replicas::replica_id::ReplicaId;

/// Calls of one incarnation of a node; far more than it can make.
const CALLS_PER_START_BITS: u32 = 44;

/// Why a request has no answer. Another try may help in every case.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CallError {
    /// No link, or it ended before the answer.
    #[error("no link to the peer")]
    LinkDown,
    /// A frame that is larger than any link takes. It would fail again, so it is logged as an error.
    #[error("the request is larger than a frame may be")]
    TooLarge,
    /// The peer answered that it cannot.
    #[error(transparent)]
    Refused(#[from] NoReplica),
}

struct PendingCall {
    to: NodeId,
    /// In which it was asked.
    term: u64,
    /// The connection that the request was queued for, once it is.
    epoch: Option<LinkEpoch>,
    answer: oneshot::Sender<RaftAnswer>,
}

/// All calls of this node.
pub(crate) struct Calls {
    links: Arc<dyn Links>,
    next: AtomicU64,
    waiting: Mutex<BTreeMap<CallId, PendingCall>>,
    /// Outlasts a link, so that a replica which confirmed nothing over it stays unconfirmed when the link ends.
    latest_links: Mutex<BTreeMap<NodeId, LinkEpoch>>,
}

impl Calls {
    pub(crate) fn new(links: Arc<dyn Links>) -> Arc<Self> {
        let start = u64::from(links.local().incarnation.start());
        Arc::new(Self {
            links,
            next: AtomicU64::new(start << CALLS_PER_START_BITS),
            waiting: Mutex::default(),
            latest_links: Mutex::default(),
        })
    }

    /// Whether requests can be sent to the peer at this moment.
    pub(crate) fn is_linked(&self, to: NodeId) -> bool {
        self.link(to).is_some()
    }

    pub(super) fn link(&self, to: NodeId) -> Option<LinkEpoch> {
        self.links.peers().borrow().get(&to).and_then(|peer| peer.epoch())
    }

    /// The present link to the peer, or else the last one that has ended.
    pub(super) fn latest_link(&self, to: NodeId) -> Option<LinkEpoch> {
        self.link(to).or_else(|| self.latest_links.lock().get(&to).copied())
    }

    /// Sends a request to a node's replica of a group. Its place among the requests of its group and class is that of
    /// this call.
    pub(crate) fn call(
        self: &Arc<Self>,
        (to, replica): (NodeId, ReplicaId),
        group: GroupId,
        class: Class,
        request: RaftRequest,
    ) -> Call {
        let id = CallId(self.next.fetch_add(1, Ordering::Relaxed));
        let (sender, answer) = oneshot::channel();
        self.waiting.lock().insert(
            id,
            PendingCall {
                to,
                term: request.term(),
                epoch: None,
                answer: sender,
            },
        );
        let replica = (replica.get() != to.get()).then_some(replica);
        let frame = request.encode_to(replica, id, group);
        let sending = self.links.send(to, Lane::new(Service::Raft, group), class, frame);
        Call {
            calls: Arc::clone(self),
            id,
            to,
            stage: Stage::Sending(sending),
            answer,
        }
    }

    /// A request that the peer is known to refuse: it is not sent.
    pub(crate) fn refused(self: &Arc<Self>, to: NodeId, why: NoReplica) -> Call {
        Call {
            calls: Arc::clone(self),
            id: CallId(self.next.fetch_add(1, Ordering::Relaxed)),
            to,
            stage: Stage::Failed(why.into()),
            answer: oneshot::channel().1,
        }
    }

    /// An answer has arrived. Ignored if the call has failed or was dropped.
    pub(crate) fn answered(&self, from: NodeId, id: CallId, answer: RaftAnswer) {
        let waiting = {
            let mut calls = self.waiting.lock();
            match calls.get(&id) {
                Some(waiting) if waiting.to == from => calls.remove(&id),
                _ => None,
            }
        };
        if let Some(waiting) = waiting {
            let answer = answer.check(waiting.term).map_or_else(
                |error| {
                    tracing::error!(%from, %error, "a peer's answer makes no sense");
                    RaftAnswer::Refused(NoReplica::Unreadable)
                },
                |()| answer,
            );
            drop(waiting.answer.send(answer));
        }
    }

    /// The peer's connection has ended or is a new one: answers on the one before may be lost.
    pub(crate) fn answers_lost(&self, from: NodeId) {
        self.waiting.lock().retain(|_, waiting| waiting.to != from);
    }

    /// The own connection to a peer has ended or was made anew: what was queued for an earlier one is lost.
    /// `now` is the present link, if there is one.
    pub(crate) fn link_changed(&self, to: NodeId, now: Option<LinkEpoch>) {
        if let Some(link) = now {
            self.latest_links.lock().insert(to, link);
        }
        self.waiting
            .lock()
            .retain(|_, waiting| waiting.to != to || waiting.epoch.is_none() || waiting.epoch == now);
    }

    fn sent(&self, id: CallId, to: NodeId, epoch: LinkEpoch) {
        if let Some(waiting) = self.waiting.lock().get_mut(&id) {
            waiting.epoch = Some(epoch);
        }
        // The connection may have ended before this call was registered; then nobody else will fail it.
        if self.link(to) != Some(epoch) {
            self.waiting.lock().remove(&id);
        }
    }
}

/// A request under way. Dropping it gives the answer up; the request may still arrive.
pub(crate) struct Call {
    calls: Arc<Calls>,
    id: CallId,
    to: NodeId,
    stage: Stage,
    answer: oneshot::Receiver<RaftAnswer>,
}

enum Stage {
    Sending(Sending),
    Sent,
    /// It was never sent; the call's outcome is this error.
    Failed(CallError),
}

impl Call {
    /// Ready when the request is queued, or can never be. The call's own outcome tells which.
    pub(crate) fn poll_sent(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Stage::Sending(sending) = &mut self.stage else {
            return Poll::Ready(());
        };
        let Poll::Ready(sent) = sending.as_mut().poll(cx) else {
            return Poll::Pending;
        };
        self.stage = match sent {
            Ok(epoch) => {
                self.calls.sent(self.id, self.to, epoch);
                Stage::Sent
            }
            Err(SendError::TooLarge { bytes, limit }) => {
                tracing::error!(bytes, limit, "a request to a peer is larger than any frame");
                Stage::Failed(CallError::TooLarge)
            }
            Err(SendError::Down(_) | SendError::Full(_)) => Stage::Failed(CallError::LinkDown),
        };
        Poll::Ready(())
    }
}

impl Future for Call {
    type Output = Result<RaftAnswer, CallError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        if self.poll_sent(cx).is_pending() {
            return Poll::Pending;
        }
        if let Stage::Failed(error) = self.stage {
            return Poll::Ready(Err(error));
        }
        Pin::new(&mut self.answer).poll(cx).map(|answer| match answer {
            Ok(RaftAnswer::Refused(why)) => Err(why.into()),
            Ok(answer) => Ok(answer),
            Err(_) => Err(CallError::LinkDown),
        })
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.calls.waiting.lock().remove(&self.id);
    }
}
