//! `POST /api/v1/node/check`: asks once for a node's turn to stop.

use std::time::Duration;

use bytes::Bytes;
use nsquorum_access::Need;
use nsquorum_api::Error;
use nsquorum_api::v1::{CheckNode, Node, NodeChecked, Route};
use nsquorum_broker::{StopTurn, Verdict};
use nsquorum_http::{AuditEntry, Recording, Request, StatusCode};
use nsquorum_ids::NodeId;
use nsquorum_monitor::{Snapshot, why_forwarding_node_must_stay};

use super::restore::refuse_query;
use super::{BODY_BYTES_MAX, answer, body, invalid, refused};
use crate::admin::Admin;

/// A node that has its turn is not kept waiting longer for the audit trail.
const RECORDING_MAX: Duration = Duration::from_secs(2);

impl Admin {
    pub(super) async fn check_node(&self, request: &mut Request) -> Result<Bytes, Error> {
        refuse_query(request)?;
        let check: CheckNode = body(request, BODY_BYTES_MAX).await?;
        let mut entry = AuditEntry::on_behalf_of(request, Route::CheckNode.path(), "", Need::Cluster);
        // A waiting command asks again and again, so only the turn itself is recorded.
        let permit = self
            .access
            .permit(request, Need::Cluster, Recording::OnlyRefusal, || entry.clone());
        let _unrecorded = permit.await.map_err(refused)?;
        let snapshot = self.monitor.snapshot().await?;
        let node = snapshot.node(&check.node)?;
        if self.broker.forwards() {
            let must_stay = why_forwarding_node_must_stay(self.broker.only_here().await);
            let checked = NodeChecked {
                node: node.node.clone(),
                waiting_helps: must_stay.is_some(),
                must_stay,
            };
            return Ok(answer(snapshot.origin(), checked));
        }
        let had_turn = node.health == Verdict::Leaving.to_string();
        let checked = self.ask_for_turn(&snapshot, node).await?;
        if checked.must_stay.is_none() && !had_turn {
            entry.what = Some(format!("give {} its turn to stop", node.node.name));
            entry.unaudited = true;
            let recording = async {
                if let Ok(permit) = self
                    .access
                    .permit(request, Need::Cluster, Recording::Usual, || entry)
                    .await
                {
                    permit.answered(StatusCode::OK, None).await;
                }
            };
            drop(tokio::time::timeout(RECORDING_MAX, recording).await);
        }
        Ok(answer(snapshot.origin(), checked))
    }

    async fn ask_for_turn(&self, snapshot: &Snapshot, node: &Node) -> Result<NodeChecked, Error> {
        let id = NodeId::new(node.node.id.parse().map_err(invalid)?);
        let could_not_start = node.current && snapshot.vitals(id).is_some_and(|vitals| vitals.start_failure.is_some());
        let turn = self.broker.cluster().ask_to_stop(id, !could_not_start).await?;
        let must_stay = if turn == StopTurn::Granted {
            None
        } else {
            let unconfirmed = || "the other nodes have not confirmed that they can do without it".to_owned();
            Some(node.must_stay.clone().unwrap_or_else(unconfirmed))
        };
        Ok(NodeChecked {
            node: node.node.clone(),
            must_stay,
            waiting_helps: turn == StopTurn::NotYet,
        })
    }
}
