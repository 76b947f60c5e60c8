//! A starting node announces its feature level, and serves only when all members have announced
//! [`FeatureLevel::PREVIOUS`] or more.

use std::time::Duration;

use nsquorum_consensus::{Cluster as _, ClusterNode, ConsensusError};
use nsquorum_http::Listener;
use nsquorum_ids::FeatureLevel;

use super::turning_away::turn_clients_away_while;
use crate::cluster::Peering;
use crate::process::stopped::Stopped;

/// Nodes that start together announce their levels within this time, so their first clients may wait.
const ANNOUNCED_WITHIN: Duration = Duration::from_secs(3);

/// Announces the held level, or the cluster's if that is higher: a hold never lets the level rise further. Returns what
/// the node has announced. The metadata must be up to date.
pub(super) async fn announce(cluster: &ClusterNode, held: Option<FeatureLevel>) -> Result<FeatureLevel, Stopped> {
    let mut level = held.unwrap_or(FeatureLevel::CURRENT);
    if level < FeatureLevel::PREVIOUS && !cluster.metadata().borrow().may_serve() {
        let lowest = FeatureLevel::PREVIOUS;
        return Err(Stopped::usage(format!(
            "--hold-feature-level is {level}, and this release serves only from feature level {lowest} on: hold \
             {lowest} or remove the setting on all nodes, or start the release that this node had before"
        )));
    }
    loop {
        match cluster.announce_level(level).await {
            Ok(()) => return Ok(level),
            Err(ConsensusError::OldRelease { cluster: reached, .. }) if level < FeatureLevel::CURRENT => {
                tracing::warn!(%reached, "the data have passed --hold-feature-level, and stay at their level");
                level = reached.min(FeatureLevel::CURRENT);
            }
            Err(error) => return Err(error.into()),
        }
    }
}

/// Returns when the cluster may serve. Until then `explain` tells HTTP clients for which members it waits.
pub(super) async fn wait_for_members(
    cluster: &ClusterNode,
    peering: &Peering,
    clients: &Listener,
    explain: impl Fn(&str),
) {
    _ = tokio::time::timeout(ANNOUNCED_WITHIN, cluster.wait_for_serving_level()).await;
    turn_clients_away_while(|| reason_to_wait(cluster, peering), clients, explain).await;
}

fn reason_to_wait(cluster: &ClusterNode, peering: &Peering) -> Option<String> {
    let metadata = cluster.metadata().borrow().clone();
    if metadata.may_serve() {
        return None;
    }
    let needed = FeatureLevel::PREVIOUS;
    let missing = metadata
        .members()
        .filter(|member| metadata.nodes.level_of(*member).is_none_or(|level| level < needed));
    let ways_out = if metadata.topic_count() == 0 {
        "If a member has lost its directory, empty the directories of all nodes: the cluster has no topic yet"
    } else {
        "Or go back to the release that this node had before. If a member is lost for good, remove it with that \
         release, or use `nsquorum recover --into`"
    };
    Some(format!(
        "waiting for {} to announce feature level {needed}; the cluster has level {}. Start this release on every \
         member, without a hold below {needed}. {ways_out}",
        peering.names_of(missing, &metadata),
        metadata.feature_level(),
    ))
}
