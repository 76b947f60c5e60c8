//! A node that is weaker than its cluster's pins keeps voting, so that a pin can be removed, and does not serve.

use nsquorum_consensus::{Cluster as _, ClusterNode, ConsensusError, NodeGuards};
use nsquorum_http::Listener;

use super::turning_away::turn_clients_away_while;
use crate::cli::ServeArgs;
use crate::shared_settings;

/// Announces the node's settings, which may raise or remove pins. Returns when the node is at least as strict as all
/// pins. Until then `explain` tells HTTP clients why it is not.
pub(super) async fn meet(
    cluster: &ClusterNode,
    args: &ServeArgs,
    guards: &NodeGuards,
    clients: &Listener,
    explain: impl Fn(&str),
) -> Result<(), ConsensusError> {
    for setting in &guards.unpins {
        tracing::warn!(setting, "--unpin removes the cluster's pin of this setting");
    }
    // The first announcement brings the pins up to date, and the second fits them.
    for _ in 0..2 {
        let announced = shared_settings::announced(args, guards, cluster.metadata().borrow().pins());
        cluster.announce_guards(announced).await?;
    }
    let refusal = || cluster.metadata().borrow().pins().refusal(guards);
    turn_clients_away_while(refusal, clients, explain).await;
    Ok(())
}
