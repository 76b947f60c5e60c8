//! The leader's part of `--erase-within`: it begins [sweeps](nsquorum_topic::Sweep), and has the needed messages
//! written again that hold one up. The state says how far a sweep is, so the next leader goes on with it.

use std::time::Duration;

use nsquorum_consensus::SWEPT_BYTES_MAX;
use nsquorum_environment::Monotonic;
use nsquorum_ids::LogIndex;
use nsquorum_storage::SpaceState;
use nsquorum_topic::{Event, LogTime};
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;

use super::compaction::Compaction;
use crate::topic_leader::pipeline::CommandResult;
use crate::topic_leader::served_topic::ServedTopic;
use crate::topic_leader::shared::Shared;

pub(super) const SWEEPS_PER_DEADLINE: u32 = 8;
const LOOKS_PER_SWEEP: u32 = 16;
/// A message is written into the write-ahead log and into a blob file, and half of the room is to stay free.
const ROOM_PER_WRITTEN_BYTE: u64 = 4;
const LOOK_EVERY_MAX: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct Sweeping {
    /// `None` without the flag.
    every: Option<Duration>,
    next_look: Option<Monotonic>,
    /// Nothing is to be done while the applied log ends here.
    clean_until: Option<LogIndex>,
    /// When this leader last began a run for the present sweep.
    tried_at: Option<Monotonic>,
    /// That run ends if the disk has less room. Other topics write too.
    room_min: u64,
    under_way: Option<oneshot::Receiver<CommandResult>>,
}

impl Sweeping {
    pub(super) fn new(erase_within: Option<Duration>) -> Self {
        Self {
            every: erase_within.map(|within| within / SWEEPS_PER_DEADLINE),
            ..Self::default()
        }
    }

    pub(super) fn due_at(&self, topic: &ServedTopic) -> Option<Monotonic> {
        if self.every.is_none() || self.under_way.is_some() || self.clean_until == Some(topic.applied_end) {
            return None;
        }
        Some(self.next_look.unwrap_or(Monotonic::START))
    }

    pub(super) fn step(&mut self, compaction: &mut Compaction, shared: &mut Shared<'_>, now: Monotonic) {
        let Some(every) = self.every else { return };
        let topic = shared.topic;
        let room = shared.context.room_for_sweeps;
        if room < self.room_min {
            compaction.end_sweep();
        }
        self.under_way
            .take_if(|applied| applied.try_recv() != Err(TryRecvError::Empty));
        if self.due_at(topic).is_none_or(|due| due > now) {
            return;
        }
        self.next_look = Some(now + (every / LOOKS_PER_SWEEP).min(LOOK_EVERY_MAX));
        // A run may yet write messages that have ended since it read them.
        if compaction.is_running() || shared.context.space != SpaceState::Ok {
            return;
        }
        let sweep = topic.state.sweep();
        let age = Duration::from_nanos(topic.clock(now).get().saturating_sub(sweep.time.get()));
        // Retention that was switched on since has made the sweep impossible.
        let is_replaced = !topic.state.is_sweep_done() && topic.state.kept_from() < sweep.end;
        if !topic.state.is_sweep_done() && !is_replaced {
            // Consumers finish most messages before that.
            if age >= every / 2 && room > 0 && self.tried_at.is_none_or(|at| now.since(at) >= every) {
                self.begin_run(compaction, shared, now);
            }
            return;
        }
        if age < every && sweep.time != LogTime::default() {
            return;
        }
        if !is_replaced && !topic.state.needs_sweep() {
            self.clean_until = Some(topic.applied_end);
            return;
        }
        self.tried_at = None;
        let ended = topic.state.ended_count();
        let (answer, applied) = oneshot::channel();
        shared.pipeline.command(Event::Sweep { ended }, Some(answer));
        self.under_way = Some(applied);
    }

    fn begin_run(&mut self, compaction: &mut Compaction, shared: &Shared<'_>, now: Monotonic) {
        let state = &shared.topic.state;
        let room = shared.context.room_for_sweeps;
        // Copies have a bound of their own.
        let bytes_max = SWEPT_BYTES_MAX
            .saturating_add(state.copies().bytes())
            .min(room / ROOM_PER_WRITTEN_BYTE);
        if let Some(range) = state.unswept()
            && compaction.sweep(range, bytes_max, state, &shared.context.node_runs, now)
        {
            self.tried_at = Some(now);
            self.room_min = room / 2;
        }
    }
}
