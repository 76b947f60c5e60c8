//! What a node reads from its cluster's metadata, and asks of the cluster as a whole. No topic's leader takes part.

mod hosts;
mod nodes;
mod placement;
mod topics;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use nsquorum_api::Error;
use nsquorum_consensus::{Cluster, Cuts, MetadataState};
use nsquorum_environment::{Environment, WallTime};
use nsquorum_ids::NodeId;

use crate::administration::refusals::unavailable;

pub use nodes::{Health, OtherNode};

/// The broker's cluster. While the node starts there is none, and it knows no topic and no node.
pub struct ClusterHandle {
    cluster: OnceLock<Arc<dyn Cluster>>,
    environment: Environment,
}

impl ClusterHandle {
    pub(super) const fn new(environment: Environment) -> Self {
        let cluster = OnceLock::new();
        Self { cluster, environment }
    }

    pub(super) fn connect(&self, cluster: Arc<dyn Cluster>) {
        assert!(self.cluster.set(cluster).is_ok(), "a broker belongs to one cluster");
    }

    pub(super) fn get(&self) -> Option<&Arc<dyn Cluster>> {
        self.cluster.get()
    }

    pub(super) fn started(&self) -> Result<&Arc<dyn Cluster>, Error> {
        self.get().ok_or_else(|| unavailable("the node is starting"))
    }

    /// The metadata as applied here; `None` while the node starts.
    pub fn metadata(&self) -> Option<Arc<MetadataState>> {
        let metadata = self.get()?.metadata();
        Some(Arc::clone(&metadata.borrow()))
    }

    /// Resolves when this node knows all that was created, deleted and tombstoned through the others before.
    pub async fn catch_up(&self) -> Result<(), Error> {
        self.started()?.catch_up().await.map_err(unavailable)
    }

    /// The median of the nodes' wall clocks.
    pub fn wall_time(&self) -> WallTime {
        self.get()
            .map_or_else(|| self.environment.clock.wall(), |cluster| cluster.wall_time())
    }

    /// The key with which receipts are signed, once the cluster has one.
    pub fn receipt_key(&self) -> Option<nsquorum_consensus::ReceiptKey> {
        self.get()?.metadata().borrow().receipt_key().cloned()
    }

    /// `None` until the broker has its cluster.
    pub fn cuts(&self) -> Option<&Cuts> {
        Some(self.get()?.cuts())
    }

    /// See [`Cuts::make`].
    pub async fn cut(&self, sources: &BTreeMap<NodeId, u64>) -> Result<u64, Error> {
        let cluster = self.started()?;
        // A cut counts as complete.
        if !cluster.metadata().borrow().nodes.lost_commits().is_empty() {
            return Err(unavailable(
                "a topic's leader lacks acknowledged messages; see `nsquorum status`",
            ));
        }
        cluster.cuts().make(sources).await.map_err(unavailable)
    }
}
