//! Lets the log's beginning go.
//!
//! It may change the pipeline and the outputs. It deletes nothing: each replica does that in
//! `consensus::group::purging`, once the state needs the log no more.
//! - [`expiry`] releases kept messages that have had their time.
//! - [`compaction`] writes old unfinished messages into the log again, so that they keep no old log. [`log_sizes`]
//!   knows how much that frees, [`rewrite`] whether it pays, and [`size_limit`] whether it makes room below
//!   `max_bytes`.
//! - [`sweeping`] has that done by time, for `--erase-within`. [`ageing`] keeps restarts from delaying expiry.
//! - [`unclaimed`] bounds what only ephemeral channels have got.

mod ageing;
mod compaction;
mod expiry;
mod log_sizes;
mod rewrite;
mod size_limit;
mod sweeping;
mod unclaimed;

use std::ops::ControlFlow;

use nsquorum_environment::Monotonic;
use nsquorum_storage::{Entry, SpaceState};
use nsquorum_topic::{BatchView, Event, SeqRange, TopicState};

use self::ageing::Ageing;
use self::compaction::{Compaction, NextStep};
use self::expiry::Expiry;
use self::log_sizes::LogBytes;
use self::sweeping::Sweeping;
use self::unclaimed::UnclaimedBound;
use super::outputs::{LeaderOutput, LeadershipEnd};
use super::reads::{FetchResult, Fetcher, ReadFailure};
use super::served_topic::ServedTopic;
use super::shared::Shared;
use crate::topic_shared::topic_context::LeaderLimits;

#[derive(Debug)]
pub(super) struct Retention {
    compaction: Compaction,
    expiry: Expiry,
    sweeping: Sweeping,
    ageing: Ageing,
    unclaimed: UnclaimedBound,
}

impl Retention {
    pub(super) fn new(state: &TopicState, limits: &LeaderLimits) -> Self {
        Self {
            compaction: Compaction::new(state, limits),
            expiry: Expiry::default(),
            sweeping: Sweeping::new(limits.erase_within),
            ageing: Ageing::new(state, limits.erase_within),
            unclaimed: UnclaimedBound::default(),
        }
    }

    /// About how many bytes of log the topic needs.
    pub(super) fn log_bytes(&self) -> u64 {
        self.compaction.log_bytes()
    }

    /// The entry with this batch was applied, and accepted.
    pub(super) fn accepted(&mut self, entry: &Entry, batch: &BatchView, state: &TopicState) {
        let bytes = LogBytes::of(entry, batch);
        self.compaction
            .applied(entry.header().index, batch.header().first_seq, bytes, state);
    }

    pub(super) fn step(&mut self, shared: &mut Shared<'_>, now: Monotonic) {
        self.unclaimed.step(shared, now);
        self.sweeping.step(&mut self.compaction, shared, now);
        self.compact(shared, now);
        self.ageing.step(shared, now);
        self.expiry.step(shared.topic, shared.pipeline, now);
    }

    pub(super) fn wake_at(&self, topic: &ServedTopic) -> Option<Monotonic> {
        [
            self.compaction.next_look(),
            self.expiry.due_at(topic),
            self.sweeping.due_at(topic),
            self.ageing.due_at(topic),
            self.unclaimed.due_at(topic),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// Begins a run if it is time for one, or goes on with it.
    fn compact(&mut self, shared: &mut Shared<'_>, now: Monotonic) {
        let topic = shared.topic;
        if shared.context.space == SpaceState::RefuseAll {
            return self.compaction.put_off(now);
        }
        self.compaction
            .follow_settings(&topic.state, &shared.context.settings.limits);
        if self.compaction.next_look().is_some_and(|at| at <= now) {
            self.compaction.look(&topic.state, &shared.context.node_runs, now);
        }
        match self.compaction.next_step(&topic.state, now) {
            None => {}
            Some(NextStep::Store(event, stored)) => {
                if let Event::Retain { messages, .. } = &event {
                    let bytes: usize = messages.iter().map(|message| message.body.len()).sum();
                    metrics::counter!("nsquorum_retained_messages_total").increment(messages.len() as u64);
                    metrics::counter!("nsquorum_retained_bytes_total").increment(bytes as u64);
                }
                shared.pipeline.command(event, Some(stored));
            }
            Some(NextStep::Read(seqs)) => {
                shared
                    .outputs
                    .push(LeaderOutput::Read(topic.fetch(Fetcher::Compaction, &seqs)));
            }
        }
    }

    /// Messages have been read for a run, or cannot be read.
    pub(super) fn fetch_done(&mut self, found: FetchResult, shared: &mut Shared<'_>) -> ControlFlow<LeadershipEnd> {
        match found {
            Ok(messages) => self.compaction.found(messages),
            Err(ReadFailure { wanted, .. })
                if shared.topic.state.needed_within(SeqRange::single(wanted)).is_empty() =>
            {
                self.compaction.is_gone(wanted);
            }
            Err(ReadFailure { error, .. }) => {
                self.compaction.failed(shared.topic.stepped_at);
                shared.unreadable(&error)?;
            }
        }
        ControlFlow::Continue(())
    }
}
