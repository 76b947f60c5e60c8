//! What a node reads from its cluster's metadata, and asks of the cluster as a whole. No topic's leader takes part.

mod hosts;
mod nodes;
mod placement;
mod topics;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use nsquorum_api::{Error, ErrorCode};
use nsquorum_consensus::{Cluster, Cuts, MetadataState};
use nsquorum_environment::{Environment, WallTime};
use nsquorum_ids::{FeatureLevel, NodeId};

use crate::administration::refusals::unavailable;

pub use nodes::{Health, OtherNode};

/// A cluster that has just started reaches its feature level within this time.
const LEVEL_AWAITED_MAX: Duration = Duration::from_secs(3);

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

    /// The highest that every node knows.
    pub fn feature_level(&self) -> FeatureLevel {
        let cluster = self.get();
        cluster.map_or(FeatureLevel::FIRST, |cluster| {
            cluster.metadata().borrow().feature_level()
        })
    }

    /// Whether every node knows this feature level.
    pub(crate) fn has_level(&self, level: FeatureLevel) -> bool {
        self.feature_level() >= level
    }

    pub(super) async fn await_level(&self, level: FeatureLevel) -> Result<(), Error> {
        let mut metadata = self.started()?.metadata();
        let reached = metadata.wait_for(|state| state.feature_level() >= level);
        if tokio::time::timeout(LEVEL_AWAITED_MAX, reached)
            .await
            .is_ok_and(|reached| reached.is_ok())
        {
            return Ok(());
        }
        // A node that is cut off cannot tell.
        self.catch_up().await?;
        let why = "some node runs an earlier release, or has not started since: upgrade or remove it. To finish an \
                   upgrade, restart all nodes without --hold-feature-level";
        if self.has_level(level) {
            Ok(())
        } else {
            Err(ErrorCode::UpgradeNotFinished.because(why))
        }
    }

    /// Whether every leader can make a dry run of every change.
    pub fn has_dry_runs(&self) -> bool {
        self.has_level(FeatureLevel::REQUESTS)
    }

    /// Whether every leader can search for a text.
    pub fn can_sift(&self) -> bool {
        self.has_level(FeatureLevel::KEYS)
    }

    /// Whether every leader knows `SearchPlace::Numbers` and `SearchPlace::Similar`.
    pub fn can_sift_loosely(&self) -> bool {
        self.has_level(FeatureLevel::MOVING_IN)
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
        self.await_level(FeatureLevel::BACKUPS).await?;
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
