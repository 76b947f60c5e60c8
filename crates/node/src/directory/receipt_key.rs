//! Gives the cluster its key of receipts.

use nsquorum_consensus::{ClusterNode, ReceiptKey};
use nsquorum_ids::ClusterId;

use super::privacy::random_key;
use crate::process::stopped::Stopped;

/// Returns when the cluster has its key.
pub(crate) async fn ensure(cluster: &ClusterNode, id: Option<ClusterId>) -> Result<(), Stopped> {
    let key = ReceiptKey {
        bytes: random_key()?,
        cluster: id.map(|id| id.to_string()).unwrap_or_default(),
        used_from_ns: None,
    };
    Ok(cluster.offer_receipt_key(key).await?)
}
