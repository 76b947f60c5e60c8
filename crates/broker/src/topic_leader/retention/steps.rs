//! Has old unfinished messages written into the log again: reads and proposes what [`Retaining`] says.
//!
//! [`Retaining`]: super::old_log::Retaining

use std::ops::ControlFlow;

use nsquorum_environment::Monotonic;
use nsquorum_ids::FeatureLevel;
use nsquorum_storage::SpaceState;
use nsquorum_topic::{Event, SeqRange};

use super::compaction::NextStep;
use crate::topic_leader::leader::{LeaderOutput, LeadershipEnd, TopicLeader};
use crate::topic_leader::reads::{FetchResult, Fetcher, ReadFailure};

impl TopicLeader {
    /// Begins a run if it is time for one, or goes on with it.
    pub(in crate::topic_leader) fn retain(&mut self, now: Monotonic) {
        let topic = &self.topic;
        if self.context.feature_level < FeatureLevel::RETAIN || self.context.space == SpaceState::RefuseAll {
            return self.compaction.put_off(now);
        }
        self.compaction
            .follow_settings(&topic.state, &self.context.settings.limits);
        if self.compaction.next_look().is_some_and(|at| at <= now) {
            self.compaction.look(&topic.state, &self.context.node_runs, now);
        }
        match self.compaction.next_step(&topic.state, now) {
            None => {}
            Some(NextStep::Store(event, stored)) => {
                if let Event::Retain { messages, .. } = &event {
                    let bytes: usize = messages.iter().map(|message| message.body.len()).sum();
                    metrics::counter!("nsquorum_retained_messages_total").increment(messages.len() as u64);
                    metrics::counter!("nsquorum_retained_bytes_total").increment(bytes as u64);
                }
                self.pipeline.command(event, Some(stored));
            }
            Some(NextStep::Read(seqs)) => {
                self.outputs
                    .push(LeaderOutput::Read(topic.fetch(Fetcher::Compaction, &seqs)));
            }
        }
    }

    /// Messages have been read for a run, or cannot be read.
    pub(in crate::topic_leader) fn retained_found(&mut self, found: FetchResult) -> ControlFlow<LeadershipEnd> {
        match found {
            Ok(messages) => self.compaction.found(messages),
            Err(ReadFailure { wanted, .. }) if self.topic.state.needed_within(SeqRange::single(wanted)).is_empty() => {
                self.compaction.is_gone(wanted);
            }
            Err(ReadFailure { error, .. }) => {
                self.compaction.failed(self.stepped_at);
                self.unreadable(&error)?;
            }
        }
        ControlFlow::Continue(())
    }
}
