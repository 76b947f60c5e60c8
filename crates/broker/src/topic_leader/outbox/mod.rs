//! At a forwarding node: hands a topic's messages to its forwarder in their order, and finishes or buries them.
//!
//! It may change the delivery, the pipeline and the outputs. The channel `forward` has no consumers and no leases. A
//! message stays unfinished until the cluster has answered for it, and the cluster skips whatever is read twice.
//! - [`requests`] answers the forwarder.
//! - [`clone_detection`] notices another machine that forwards under the same run.

mod clone_detection;
mod requests;

use nsquorum_api::Timestamp;
use nsquorum_api::forward::{ForwardRequest, MessageMark};
use nsquorum_environment::{Monotonic, WallTime};
use nsquorum_topic::{Channel, RunId, Seq};
use tokio::sync::oneshot;

use super::pipeline::CommandResult;
use super::served_topic::ServedTopic;
use crate::figures::ForwardingFailure;
use crate::forward_requests::{Comparison, OutboxWait, forward_channel};

/// What messages are being read from the log for.
#[derive(Debug)]
enum Reading {
    Request(oneshot::Sender<ForwardRequest>),
    Comparison(Comparison),
}

/// The newest message that the cluster has of a run, known to be this node's own.
#[derive(Clone, Copy, Debug)]
struct Confirmed {
    run: RunId,
    newest: MessageMark,
}

#[derive(Debug)]
pub(super) struct Outbox {
    /// Every message below it is finished or dead, or on its way there.
    cursor: Seq,
    /// Dead letters may have been redriven below the cursor.
    must_rewind: bool,
    waiting: Option<OutboxWait>,
    reading: Option<Reading>,
    /// Of the run that was forwarded last.
    confirmed: Option<Confirmed>,
    /// A run under which another machine forwards too. It must get a new id before anything more is read.
    shared_run: Option<RunId>,
    /// The command that creates the channel, or begins or renames a run.
    preparing: Option<oneshot::Receiver<CommandResult>>,
    /// Since when the cluster has taken nothing, and the latest cause.
    failing: Option<(Monotonic, String)>,
}

impl Outbox {
    pub(super) fn new() -> Self {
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
    fn newest_of(&self, run: RunId) -> MessageMark {
        match self.confirmed {
            Some(confirmed) if confirmed.run == run => confirmed.newest,
            _ => MessageMark::default(),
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

/// The topic's channel `forward`, once it has one.
fn channel_of(topic: &ServedTopic) -> Option<&Channel> {
    topic.state.channel_by_name(&forward_channel())
}
