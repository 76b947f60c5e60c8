//! Which replicas have confirmed their logs to this leader since they were last linked.
//!
//! openraft remembers how far a replica's log goes for a whole term. Between two links the replica's machine may have
//! been set back, so that knowledge counts again only when the replica has accepted an append over the new link.

use std::collections::BTreeMap;
use std::sync::Arc;

use nsquorum_ids::NodeId;
use nsquorum_links::LinkEpoch;
use parking_lot::Mutex;

use super::calls::Calls;

/// The confirmations of one group. A clone refers to the same.
#[derive(Clone)]
pub(crate) struct Confirmations {
    /// `None` on a node without links.
    calls: Option<Arc<Calls>>,
    /// The link over which each node's replica last accepted an append.
    links: Arc<Mutex<BTreeMap<NodeId, LinkEpoch>>>,
}

impl Confirmations {
    pub(crate) fn new(calls: Option<Arc<Calls>>) -> Self {
        let links = Arc::default();
        Self { calls, links }
    }

    /// The link to the node at this moment.
    pub(super) fn link(&self, node: NodeId) -> Option<LinkEpoch> {
        self.calls.as_ref()?.link(node)
    }

    /// The node's replica has accepted an append that was sent while this was its link.
    pub(super) fn confirm(&self, node: NodeId, link: LinkEpoch) {
        self.links.lock().insert(node, link);
    }

    /// Whether the node is linked, and its replica has accepted nothing over that link yet.
    pub(super) fn is_linked_and_unconfirmed(&self, node: NodeId) -> bool {
        self.link(node).is_some() && self.is_unconfirmed(node)
    }

    /// Whether the node's replica has accepted nothing over its latest link, even if that link has ended.
    pub(super) fn is_unconfirmed(&self, node: NodeId) -> bool {
        let latest = self.calls.as_ref().and_then(|calls| calls.latest_link(node));
        latest.is_some_and(|link| self.links.lock().get(&node) != Some(&link))
    }
}
