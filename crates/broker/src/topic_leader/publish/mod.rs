//! Decides which messages are stored.
//!
//! It reads the delivery's channels, and may change the pipeline and the outputs.
//! - [`admission`] refuses a publish, or puts it into the pipeline.
//! - [`deduplication`] recognises a duplicate by its key; [`verdict_draft`] does that for one publish.
//!   [`admitted_calls`] recognises a repeat by the id of its call.
//! - [`overdue`] sheds the publishes that have waited too long.
//! - [`sessions`] recognises a publish that a node sends again after a change of leader.
//! - [`channel_bootstrap`] gives a new topic its settings and channels before its first message.

mod admission;
mod admitted_calls;
mod admitted_keys;
mod channel_bootstrap;
mod deduplication;
mod overdue;
mod sessions;
mod verdict_draft;

use nsquorum_environment::Monotonic;
use nsquorum_topic::LogTime;

pub(super) use self::channel_bootstrap::propose_first_set_up;
use self::deduplication::Deduplication;
pub(super) use self::sessions::publish_of;
use self::verdict_draft::Observations;
use super::served_topic::ServedTopic;
use super::shared::Shared;
use crate::publishing::shedding::Shedding;

/// What the leader keeps of publishes beside the pipeline.
#[derive(Debug)]
pub(super) struct Publishing {
    deduplication: Deduplication,
    shedding: Shedding,
    /// A node may have started again since the sessions were last looked at.
    may_end_sessions: bool,
    is_asking_for_channels: bool,
    /// When the last batch was proposed only to forget the ids of calls.
    calls_expired_at: LogTime,
}

impl Publishing {
    pub(super) fn new() -> Self {
        Self {
            deduplication: Deduplication::default(),
            shedding: Shedding::default(),
            may_end_sessions: true,
            is_asking_for_channels: false,
            calls_expired_at: LogTime::default(),
        }
    }

    /// A node has started again, so its earlier sessions are over.
    pub(super) const fn note_restart(&mut self) {
        self.may_end_sessions = true;
    }

    /// Whether other lookup services are being asked for the channels of this unused topic. Nothing may be proposed
    /// until they have answered.
    pub(super) const fn is_asking_for_channels(&self) -> bool {
        self.is_asking_for_channels
    }

    /// Only a batch forgets the ids of calls, so a topic that has become idle needs one to give their memory back.
    pub(super) fn calls_expire_at(&self, topic: &ServedTopic) -> Option<Monotonic> {
        let due = topic.state.calls().expires_at()?;
        (self.calls_expired_at < due).then(|| topic.when(due))
    }

    pub(super) fn expire_calls(&mut self, shared: &mut Shared<'_>, now: Monotonic) {
        let count = shared.topic.state.calls().count();
        self.deduplication.calls.report(count, &shared.context.calls_budget);
        if self.calls_expire_at(shared.topic).is_some_and(|due| due <= now) {
            self.calls_expired_at = shared.topic.clock(now);
            drop(shared.pipeline.confirm());
        }
    }

    pub(super) const fn observations(&self) -> &Observations {
        &self.deduplication.observations
    }
}
