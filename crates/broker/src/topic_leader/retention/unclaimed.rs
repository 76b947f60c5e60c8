//! Bounds what a topic with only ephemeral channels keeps for its first lasting channel, so that a broadcast does not
//! fill the disk. A backlog that had waited without any channel is not touched.

use std::time::Duration;

use nsquorum_environment::Monotonic;
use nsquorum_storage::SpaceState;
use nsquorum_topic::{Event, Seq, SeqRange, SeqSet, TopicState};
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

use super::sweeping::SWEEPS_PER_DEADLINE;
use crate::topic_leader::pipeline::CommandResult;
use crate::topic_leader::served_topic::ServedTopic;
use crate::topic_leader::shared::Shared;

/// The newest messages with so many bytes of log stay.
const WATCHED_BYTES_MAX: u64 = 256 << 20;
/// They take at most one part in so many of `max_bytes`, and of the free space.
const SHARE: u64 = 4;
/// One part in so many more is dropped, so that not each batch causes an event.
const SLACK: u64 = 16;
const RANGES_PER_EVENT_MAX: usize = 1024;
/// An idle topic has to notice that the disk has filled up.
const IDLE_LOOK_EVERY: Duration = Duration::from_secs(10);
const BUSY_LOOK_EVERY: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub(super) struct UnclaimedBound {
    looked_at: Option<Monotonic>,
    /// A drop that is not applied yet.
    under_way: Option<oneshot::Receiver<CommandResult>>,
}

impl UnclaimedBound {
    pub(super) fn due_at(&self, topic: &ServedTopic) -> Option<Monotonic> {
        let has_work = self.under_way.is_none() && !topic.state.queue.unclaimed.watched().is_empty();
        has_work.then(|| self.looked_at.map_or(Monotonic::START, |at| at + IDLE_LOOK_EVERY))
    }

    pub(super) fn step(&mut self, shared: &mut Shared<'_>, now: Monotonic) {
        self.under_way
            .take_if(|applied| applied.try_recv() != Err(TryRecvError::Empty));
        let is_early = self.looked_at.is_some_and(|at| now.since(at) < BUSY_LOOK_EVERY);
        if self.under_way.is_some() || is_early || shared.topic.state.queue.unclaimed.first().is_none() {
            return;
        }
        self.looked_at = Some(now);
        let ranges = Vec::from_iter(superfluous(shared, now).ranges().take(RANGES_PER_EVENT_MAX));
        if !ranges.is_empty() {
            let (answer, applied) = oneshot::channel();
            shared.pipeline.command(Event::DropUnclaimed { ranges }, Some(answer));
            self.under_way = Some(applied);
        }
    }
}

fn superfluous(shared: &Shared<'_>, now: Monotonic) -> SeqSet {
    let (state, context) = (&shared.topic.state, &shared.context);
    let unclaimed = &state.queue.unclaimed;
    // The audit topic keeps its records by its own settings.
    if context.settings.name.is_ephemeral() || context.is_audit {
        return unclaimed.numbers();
    }
    let age = Duration::from_nanos(
        shared
            .topic
            .clock(now)
            .get()
            .saturating_sub(unclaimed.watched_since().get()),
    );
    let erase_within = context.settings.limits.erase_within;
    if context.space != SpaceState::Ok || erase_within.is_some_and(|within| age >= within / SWEEPS_PER_DEADLINE) {
        return unclaimed.watched().clone();
    }
    let room = context
        .room_for_publishes
        .min(state.settings().max_bytes().unwrap_or(u64::MAX));
    let bytes_max = WATCHED_BYTES_MAX.min(room / SHARE);
    let end = first_within(bytes_max, state).and_then(|_| first_within(bytes_max - bytes_max / SLACK, state));
    let older = end.and_then(|end| SeqRange::until(state.seq_base(), end));
    older.map(|older| unclaimed.watched().within(older)).unwrap_or_default()
}

/// The number from which on the watched messages have at most so many bytes. `None` if all of them have.
fn first_within(bytes_max: u64, state: &TopicState) -> Option<Seq> {
    let points = &state.points;
    let bytes_from = |seq: Seq| points.at(seq).and_then(|point| points.bytes_from(point)).unwrap_or(0);
    let mut left = bytes_max;
    for range in Vec::from_iter(state.queue.unclaimed.watched().ranges())
        .into_iter()
        .rev()
    {
        let behind = points.after(range.last()).and_then(|point| points.bytes_from(point));
        let bytes_from = |seq: Seq| bytes_from(seq).saturating_sub(behind.unwrap_or(0));
        let Some(rest) = left.checked_sub(bytes_from(range.first())) else {
            let mut later = std::iter::successors(points.after(range.first()), |point| points.after(point.next_seq));
            let first = later.find(|point| point.next_seq > range.last() || bytes_from(point.next_seq) <= left);
            return Some(first.map_or(range.last().next(), |point| point.next_seq));
        };
        left = rest;
    }
    None
}
