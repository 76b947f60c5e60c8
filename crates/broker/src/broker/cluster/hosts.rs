//! Who this cluster is to forwarding nodes, and what its metadata say of them.

use std::time::Duration;

use nsquorum_api::{Error, ErrorCode};
use nsquorum_consensus::HostsChange;
use nsquorum_ids::{ClusterId, ClusterIdentity};
use nsquorum_protocol::TopicName;

use super::ClusterHandle;
use crate::administration::refusals::unavailable;

/// For so long after a restore or `hosts adopt --resend`, resent messages keep their timestamps.
const RESENDS_EXPECTED_FOR: Duration = Duration::from_secs(30 * 86_400);

impl ClusterHandle {
    /// Changes with each start of this node.
    pub(crate) fn process(&self) -> Option<u64> {
        Some(self.get()?.identity().incarnation.get())
    }

    /// Who this cluster is. `id` is that of the node's directory.
    pub fn cluster_identity(&self, id: ClusterId) -> ClusterIdentity {
        let lineage = self.metadata().map_or(id, |metadata| metadata.lineage(id));
        ClusterIdentity { id, lineage }
    }

    /// Returns when [`cluster_identity`](Self::cluster_identity) is final. A node that has just joined may still have
    /// metadata from before a restore, which do not name that node.
    pub async fn learn_identity(&self) -> Result<(), Error> {
        let cluster = self.started()?;
        let is_named = cluster
            .metadata()
            .borrow()
            .nodes
            .node(cluster.identity().node)
            .is_some();
        if is_named { Ok(()) } else { self.catch_up().await }
    }

    /// At a forwarding node: its cluster, once that has named itself.
    pub(crate) fn followed_cluster(&self) -> Option<ClusterIdentity> {
        self.metadata()?.hosts().followed()
    }

    /// A drill answers only its own hosts, and those that it has adopted.
    pub fn refuse_host_in_drill(&self, id: ClusterId, hosts_cluster: Option<ClusterId>) -> Result<(), Error> {
        if !id.is_drill() || hosts_cluster == Some(id) {
            return Ok(());
        }
        let named = hosts_cluster.unwrap_or(id);
        if self
            .metadata()
            .is_some_and(|metadata| metadata.hosts().adoption_of(named, id).is_some())
        {
            return Ok(());
        }
        let why =
            format!("this cluster is a drill, and takes this node only after `nsquorum hosts adopt {named}` there");
        Err(ErrorCode::InvalidRequest.because(why))
    }

    /// Resolves when the change is on a majority's disks, and applied here.
    pub async fn change_hosts(&self, change: HostsChange) -> Result<(), Error> {
        self.started()?.change_hosts(change).await.map_err(unavailable)
    }

    /// Any publisher can claim a resend, and a timestamp in the past gets around a dedup key. So the claim counts only
    /// after an operator has restored the topic or asked for a resend.
    pub(crate) fn expects_resends(&self, topic: &TopicName, now_ns: u64) -> bool {
        let Some(metadata) = self.metadata() else {
            return false;
        };
        let is_recent = |at_ns: u64| Duration::from_nanos(now_ns.saturating_sub(at_ns)) < RESENDS_EXPECTED_FOR;
        // A restore leaves out the ids up to its time in microseconds.
        metadata
            .ids
            .gaps_of(topic)
            .iter()
            .any(|gap| is_recent(gap.last_id.saturating_mul(1000)))
            || metadata
                .hosts()
                .adoptions()
                .iter()
                .any(|adoption| adoption.resends && is_recent(adoption.at))
    }
}
