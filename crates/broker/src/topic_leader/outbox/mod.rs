//! At a forwarding node: hands a topic's messages to its forwarder in their order, and finishes or buries them.
//!
//! It may change the delivery, the pipeline and the outputs. The channel `forward` has no consumers and no leases. A
//! message stays unfinished until the cluster has answered for it, and the cluster skips whatever is read twice.
//! - [`requests`] answers the forwarder.
//! - [`clone_detection`] notices another machine that forwards under the same run.
//! - [`copy_log`] keeps forwarded messages as copies, and reopens those that a restore has lost.

mod clone_detection;
mod copy_log;
mod requests;

use nsquorum_api::Timestamp;
use nsquorum_api::forward::{ForwardRequest, MessageMark};
use nsquorum_environment::{Monotonic, WallTime};
use nsquorum_ids::{ClusterId, LogIndex};
use nsquorum_topic::{Channel, RunId, Seq};
use tokio::sync::oneshot;

use self::copy_log::CopyLog;
use super::pipeline::{CommandResult, Pipeline};
use super::served_topic::ServedTopic;
use crate::forwarding_state::forward_requests::{
    Comparison, OutboxFigures, OutboxWait, PostedFigures, forward_channel,
};
use crate::statistics::figures::ForwardingFailure;

/// What messages are being read from the log for.
#[derive(Debug)]
enum Reading {
    Request {
        lineage: Option<ClusterId>,
        answer: oneshot::Sender<ForwardRequest>,
    },
    Comparison(Comparison),
}

/// The newest message that the cluster has of a run, known to be this node's own.
#[derive(Clone, Copy, Debug)]
struct Confirmed {
    run: RunId,
    newest: MessageMark,
}

#[derive(Debug, Default)]
pub(super) struct Outbox {
    /// Every message below it is finished or dead, or on its way there.
    cursor: Seq,
    /// Messages may have been redriven or reopened below the cursor.
    must_rewind: bool,
    waiting: Option<OutboxWait>,
    reading: Option<Reading>,
    /// Of the run that was forwarded last.
    confirmed: Option<Confirmed>,
    /// A run under which another machine forwards too. It must get a new id before anything more is read.
    shared_run: Option<RunId>,
    /// The command that creates the channel, begins or renames a run, or reopens copies.
    preparing: Option<oneshot::Receiver<CommandResult>>,
    /// Since when the cluster has taken nothing, and the latest cause.
    failing: Option<(Monotonic, String)>,
    copy_log: CopyLog,
    figures: Option<PostedFigures>,
    /// The end of the log of which the posted figures are.
    posted_for: Option<LogIndex>,
}

impl Outbox {
    pub(super) fn new() -> Self {
        Self {
            must_rewind: true,
            ..Self::default()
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
        let wait_end = self.waiting.as_ref().map(|wait| wait.until);
        wait_end.into_iter().chain(self.copy_log.due()).min()
    }

    pub(super) const fn reopened(&mut self) {
        self.must_rewind = true;
        // A restored cluster that does not know the run would take this message for its newest.
        self.confirmed = None;
    }

    /// Proposes the cluster's answers that linger.
    pub(super) fn flush(&mut self, pipeline: &mut Pipeline) {
        self.copy_log.flush(pipeline);
    }

    fn post_figures(&mut self, topic: &ServedTopic) {
        let Some(posted) = &self.figures else { return };
        if self.posted_for.replace(topic.applied_end) == Some(topic.applied_end) && posted.lock().is_some() {
            return;
        }
        let state = &topic.state;
        let channel = channel_of(topic);
        let view = channel.and_then(|channel| state.channel(channel.view()?));
        let dead_below = |end| view.map_or(0, |view| view.unfinished_below(end));
        let waiting_below = |end| channel.map_or(0, |channel| channel.unfinished_below(end)) - dead_below(end);
        let last_reopened = state.copies().reopened().last();
        *posted.lock() = Some(OutboxFigures {
            published: state.message_count(),
            waiting: state.queue.held_count() + waiting_below(state.readable_end()),
            dead_letters: dead_below(state.readable_end()),
            copy_bytes: state.copies().bytes(),
            deferred_copies: state.copies().deferred_count(),
            takers: state.copies().takers(),
            is_resending: last_reopened.is_some_and(|last| waiting_below(last.next()) > 0),
            incomplete_at: state.copies().incomplete_at().map(|time| Timestamp(time.get())),
        });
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
