//! Metadata commands on the node that leads the metadata group: many callers share one entry.

use std::sync::Arc;
use std::time::Duration;

use nsquorum_ids::{LogIndex, NodeIncarnation};
use tokio::sync::{mpsc, oneshot};

use super::RunningGroup;
use crate::error::{ConsensusError, Refusal};
use crate::metadata::{MetadataBatch, PendingCommand};

/// Metadata commands in one entry.
const COMMANDS_PER_ENTRY_MAX: usize = 256;
/// How long one entry of commands may take until its outcome counts as unknown.
const PROPOSAL_MAX: Duration = Duration::from_millis(900);

/// Gathers what waits into one entry, waits until it is applied, answers, and goes on.
pub(crate) async fn propose_commands(
    group: Arc<RunningGroup>,
    me: NodeIncarnation,
    mut waiting: mpsc::Receiver<PendingCommand>,
) {
    let mut gathered = Vec::new();
    while waiting.recv_many(&mut gathered, COMMANDS_PER_ENTRY_MAX).await > 0 {
        // Leave out commands whose callers have given up. They may ask again.
        gathered.retain(|pending: &PendingCommand| !pending.answer.is_closed());
        let (commands, answers): (Vec<_>, Vec<_>) = gathered
            .drain(..)
            .map(|pending| (pending.command, pending.answer))
            .unzip();
        if commands.is_empty() {
            continue;
        }
        let mut batch = MetadataBatch::new(commands);
        batch.leader = Some(me.get());
        // openraft does not answer on a leader that was cut off. The outcome is unknown then, and the commands are sent
        // again.
        let result = tokio::time::timeout(PROPOSAL_MAX, propose_batch(&group, batch))
            .await
            .unwrap_or(Err(ConsensusError::NoLeader));
        for answer in answers {
            // The receiver may be gone; ignore the error.
            drop(answer.send(result.clone()));
        }
    }
}

async fn propose_batch(group: &RunningGroup, batch: MetadataBatch) -> Result<LogIndex, ConsensusError> {
    let term = group.leading_term().ok_or(ConsensusError::NoLeader)?;
    let (sender, outcome) = oneshot::channel();
    let proposal = batch.into_proposal();
    group
        .propose(term, proposal, move |result| _ = sender.send(result))
        .await;
    outcome
        .await
        .unwrap_or(Err(Refusal::Stopped))
        .map_err(|refusal| match refusal {
            // Not appended: the caller tries again.
            Refusal::LeaseExpired | Refusal::NotLeader => ConsensusError::NoLeader,
            Refusal::Stopped => ConsensusError::Stopped,
        })
}
