//! The TCP clients of a node that cannot finish its start must not wait for it.

use std::convert::Infallible;
use std::time::Duration;

use nsquorum_consensus::{Cluster as _, ClusterNode};
use nsquorum_http::Listener;
use tokio::time::Instant;

use super::hanging_disk::HANGS_AFTER;
use crate::process::systemd;

const LOOK_EVERY: Duration = Duration::from_millis(100);
const LOG_EVERY: Duration = Duration::from_secs(60);

/// Returns when there is no `reason` not to serve. Until then the log, systemd and `explain` get the reason.
pub(super) async fn turn_clients_away_while(
    reason: impl Fn() -> Option<String>,
    clients: &Listener,
    explain: impl Fn(&str),
) {
    let mut logged = String::new();
    let mut log_at = Instant::now();
    while let Some(reason) = reason() {
        explain(&reason);
        if reason != logged || log_at <= Instant::now() {
            log_at = Instant::now() + LOG_EVERY;
            tracing::error!("this node does not serve: {reason}");
            systemd::started(&reason);
            logged = reason;
        }
        _ = tokio::time::timeout(LOOK_EVERY, turn_clients_away(clients)).await;
    }
}

/// Closes the waiting connections once the store has taken too long to open, if clients have another node to try.
pub(crate) async fn turn_clients_away_while_opening(clients: &Listener, has_peers: bool) -> Infallible {
    tokio::time::sleep(HANGS_AFTER).await;
    tracing::warn!("still opening the data directory; if this lasts, check the disk");
    if !has_peers {
        return std::future::pending().await;
    }
    turn_clients_away(clients).await
}

/// Closes each connection that arrives.
async fn turn_clients_away(clients: &Listener) -> Infallible {
    loop {
        if clients.accept().await.is_err() {
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }
}

/// Closes the connections that wait at the listener while this node is out of service, so that they try another node.
pub(crate) async fn turn_clients_away_while_out(cluster: &ClusterNode, clients: &Listener) -> Infallible {
    let me = cluster.identity().node;
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        while cluster.verdict(me).is_withdrawn() {
            let Ok(Ok(connection)) = tokio::time::timeout(LOOK_EVERY, clients.accept()).await else {
                break;
            };
            drop(connection);
        }
    }
}
