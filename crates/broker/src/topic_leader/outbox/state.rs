//! What a leader at a forwarding node knows of its [outbox](super::outbox).

use nsquorum_api::Timestamp;
use nsquorum_api::forward::{ForwardRequest, MessageMark};
use nsquorum_environment::{Monotonic, WallTime};
use nsquorum_topic::{RunId, Seq};
use tokio::sync::oneshot;

use crate::figures::ForwardingFailure;
use crate::forwarding::{Comparison, OutboxWait};
use crate::topic_leader::pipeline::CommandResult;

/// What messages are being read from the log for.
#[derive(Debug)]
pub(in crate::topic_leader) enum Reading {
    Request(oneshot::Sender<ForwardRequest>),
    Comparison(Comparison),
}

/// The newest message that the cluster has of a run, known to be this node's own.
#[derive(Clone, Copy, Debug)]
pub(in crate::topic_leader) struct Confirmed {
    pub(in crate::topic_leader) run: RunId,
    pub(in crate::topic_leader) newest: MessageMark,
}

#[derive(Debug)]
pub(in crate::topic_leader) struct OutboxState {
    /// Every message below it is finished or dead, or on its way there.
    pub(in crate::topic_leader) cursor: Seq,
    /// Dead letters may have been redriven below the cursor.
    pub(in crate::topic_leader) must_rewind: bool,
    pub(in crate::topic_leader) waiting: Option<OutboxWait>,
    pub(in crate::topic_leader) reading: Option<Reading>,
    /// Of the run that was forwarded last.
    pub(in crate::topic_leader) confirmed: Option<Confirmed>,
    /// A run under which another machine forwards too. It must get a new id before anything more is read.
    pub(in crate::topic_leader) shared_run: Option<RunId>,
    /// The command that creates the channel, or begins or renames a run.
    pub(in crate::topic_leader) preparing: Option<oneshot::Receiver<CommandResult>>,
    /// Since when the cluster has taken nothing, and the latest cause.
    pub(in crate::topic_leader) failing: Option<(Monotonic, String)>,
}

impl OutboxState {
    pub(in crate::topic_leader) fn new() -> Self {
        Self {
            cursor: Seq::default(),
            must_rewind: true,
            waiting: None,
            reading: None,
            confirmed: None,
            shared_run: None,
            preparing: None,
            failing: None,
        }
    }

    /// What a request of this run names as its newest accepted message.
    pub(in crate::topic_leader) fn newest_of(&self, run: RunId) -> MessageMark {
        match self.confirmed {
            Some(confirmed) if confirmed.run == run => confirmed.newest,
            _ => MessageMark::default(),
        }
    }

    pub(in crate::topic_leader) const fn redriven(&mut self) {
        self.must_rewind = true;
    }

    pub(in crate::topic_leader) fn wake_at(&self) -> Option<Monotonic> {
        self.waiting.as_ref().map(|wait| wait.until)
    }

    /// `wall` is what the clocks show `now`.
    pub(in crate::topic_leader) fn failure(&self, now: Monotonic, wall: WallTime) -> Option<ForwardingFailure> {
        let (since, cause) = self.failing.as_ref()?;
        let age = u64::try_from(now.since(*since).as_nanos()).unwrap_or(u64::MAX);
        Some(ForwardingFailure {
            since: Timestamp(wall.as_nanos().saturating_sub(age)),
            cause: cause.clone(),
        })
    }
}
