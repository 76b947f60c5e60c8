//! Keeps the given-up messages within their bounds of age and bytes. Apply keeps the bound of their number.

use nsquorum_environment::Monotonic;
use nsquorum_storage::SpaceState;
use nsquorum_topic::{Event, TopicState};
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

use super::compaction::Compaction;
use crate::topic_leader::pipeline::CommandResult;
use crate::topic_leader::served_topic::ServedTopic;
use crate::topic_leader::shared::Shared;

/// Only an entry saves their age: a leader's death loses the time since the last one.
const ENTRY_EVERY_MS: u32 = 3_600_000;

/// Given-up messages may keep this much log even on a full disk.
pub(super) const BYTES_ON_FULL_DISK: u64 = 4 << 20;

#[derive(Debug)]
pub(super) struct Forgetting {
    under_way: Option<oneshot::Receiver<CommandResult>>,
    /// How many of the forgotten ones are in a metric, here or at an earlier leader.
    counted: u64,
}

impl Forgetting {
    pub(super) const fn new(state: &TopicState) -> Self {
        Self {
            under_way: None,
            counted: state.given_up().forgotten(),
        }
    }

    pub(super) fn due_at(&self, topic: &ServedTopic) -> Option<Monotonic> {
        if self.under_way.is_some() {
            return None;
        }
        let expiry = topic.state.given_up().next_expiry()?;
        Some(topic.when(expiry.min(topic.state.time().plus_ms(ENTRY_EVERY_MS))))
    }

    pub(super) fn step(&mut self, compaction: &Compaction, shared: &mut Shared<'_>, now: Monotonic) {
        let topic = shared.topic;
        let given_up = topic.state.given_up();
        if given_up.forgotten() > self.counted {
            metrics::counter!("nsquorum_given_up_forgotten_total").increment(given_up.forgotten() - self.counted);
            self.counted = given_up.forgotten();
        }
        self.under_way
            .take_if(|applied| applied.try_recv() != Err(TryRecvError::Empty));
        let Some(due) = self.due_at(topic) else { return };
        let too_many = too_many(compaction, shared);
        if too_many == 0 && due > now {
            return;
        }
        let below = given_up
            .expired_below(topic.clock(now))
            .max(given_up.end_of_oldest(too_many));
        let (answer, applied) = oneshot::channel();
        shared.pipeline.command(Event::ForgetGivenUp { below }, Some(answer));
        self.under_way = Some(applied);
    }
}

/// How many must go for the sake of the disk.
fn too_many(compaction: &Compaction, shared: &Shared<'_>) -> usize {
    let space = shared.context.space;
    // One small message can keep a long log until it is written again, so that is tried first.
    // A leader that cannot write leaves that to another replica, if there is one.
    let is_stuck = space == SpaceState::RefuseAll && shared.context.is_only_replica;
    if !is_stuck && !compaction.has_nothing_to_write() {
        return 0;
    }
    let bytes_max = if space == SpaceState::Ok {
        shared.context.settings.limits.given_up_bytes_max
    } else {
        BYTES_ON_FULL_DISK
    };
    let state = &shared.topic.state;
    let bytes = compaction.given_up_bytes(state);
    let excess = bytes.saturating_sub(bytes_max);
    (state.given_up().count() as u64)
        .saturating_mul(excess)
        .div_ceil(bytes.max(1)) as usize
}
