//! What a leader at a forwarding node knows of its [outbox](super::outbox).

use nsquorum_api::Timestamp;
use nsquorum_api::forward::ForwardRequest;
use nsquorum_environment::{Monotonic, WallTime};
use nsquorum_topic::Seq;
use tokio::sync::oneshot;

use super::batch_content::CommandResult;
use crate::figures::ForwardingFailure;
use crate::forwarding::OutboxWait;

#[derive(Debug)]
pub(super) struct OutboxState {
    /// Every message below it is finished or dead, or on its way there.
    pub(super) cursor: Seq,
    /// Dead letters may have been redriven below the cursor.
    pub(super) must_rewind: bool,
    pub(super) waiting: Option<OutboxWait>,
    /// Who waits for the messages that are being read from the log.
    pub(super) reading: Option<oneshot::Sender<ForwardRequest>>,
    /// The command that creates the channel or begins a run.
    pub(super) preparing: Option<oneshot::Receiver<CommandResult>>,
    /// Since when the cluster has taken nothing, and the latest cause.
    pub(super) failing: Option<(Monotonic, String)>,
}

impl OutboxState {
    pub(super) fn new() -> Self {
        Self {
            cursor: Seq::default(),
            must_rewind: true,
            waiting: None,
            reading: None,
            preparing: None,
            failing: None,
        }
    }

    pub(super) const fn redriven(&mut self) {
        self.must_rewind = true;
    }

    pub(super) fn wake_at(&self) -> Option<Monotonic> {
        self.waiting.as_ref().map(|wait| wait.until)
    }

    /// `wall` is what the clocks show `now`.
    pub(super) fn failure(&self, now: Monotonic, wall: WallTime) -> Option<ForwardingFailure> {
        let (since, cause) = self.failing.as_ref()?;
        let age = u64::try_from(now.since(*since).as_nanos()).unwrap_or(u64::MAX);
        Some(ForwardingFailure {
            since: Timestamp(wall.as_nanos().saturating_sub(age)),
            cause: cause.clone(),
        })
    }
}
