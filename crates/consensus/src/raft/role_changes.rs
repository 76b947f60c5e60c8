//! Waits for changes of a replica's vote, state or membership.
//!
//! openraft reports them together with the time of the leader's last request, which changes with every entry.

use openraft::alias::WatchReceiverOf;
use openraft::async_runtime::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use openraft::{Raft, ServerState};

use super::state_machine::GroupStateMachine;
use super::types::RaftTypes;
use super::wire::{RaftLogId, VoteOf};

#[derive(PartialEq, Eq)]
struct Role {
    vote: VoteOf,
    state: ServerState,
    membership: Option<RaftLogId>,
    committed_membership: Option<RaftLogId>,
}

impl Role {
    fn of(metrics: &RaftServerMetrics<RaftTypes>) -> Self {
        Self {
            vote: metrics.vote,
            state: metrics.state,
            membership: *metrics.membership_config.log_id(),
            committed_membership: *metrics.committed_membership_config.log_id(),
        }
    }
}

/// The changes of one replica.
pub(crate) struct RoleChanges {
    metrics: WatchReceiverOf<RaftTypes, RaftServerMetrics<RaftTypes>>,
    known: Role,
}

impl RoleChanges {
    pub(crate) fn new(raft: &Raft<RaftTypes, GroupStateMachine>) -> Self {
        let mut metrics = raft.server_metrics();
        let known = Role::of(&metrics.borrow_and_update());
        Self { metrics, known }
    }

    /// Resolves with the next change, or with `false` when the core has ended. Dropping it misses nothing.
    pub(crate) async fn next(&mut self) -> bool {
        while self.metrics.changed().await.is_ok() {
            let role = Role::of(&self.metrics.borrow_and_update());
            if role != self.known {
                self.known = role;
                return true;
            }
        }
        false
    }
}
