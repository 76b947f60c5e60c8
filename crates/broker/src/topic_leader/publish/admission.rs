//! Taking publishes: which are refused, and what is proposed next.

use std::ops::ControlFlow;

use nsquorum_environment::Monotonic;
use nsquorum_ids::FeatureLevel;
use nsquorum_protocol::ChannelName;
use nsquorum_storage::{ENTRY_HEADER_BYTES, SpaceState, StorageError};

use super::deduplication::refuses_one_channel;
use super::verdict_draft::PublishInputs;
use crate::publish::{PublishError, PublishResult};
use crate::topic_input::{Publish, PublishAnswer};
use crate::topic_leader::leader::{LeaderOutput, LeadershipEnd, TopicLeader};
use crate::topic_leader::reads::{PublishKeys, ReaderJob};

/// The reserve for deferred messages is an eighth of the node's bound.
const RESERVE_SHARE: u64 = 8;
/// One topic may use this part of the reserve.
const TOPICS_PER_RESERVE: u64 = 16;

impl TopicLeader {
    pub(in crate::topic_leader) fn publish(&mut self, publish: Publish) {
        self.end_old_sessions();
        let Some(publish) = self.place_in_session(publish) else {
            return;
        };
        let settings = self.topic.state.settings();
        let has_limits = settings.max_bytes().is_some() || settings.max_defer().is_some();
        // A forwarding node cannot know whether the cluster takes the header as a key.
        let keeps_header = publish.forwarding.is_some() && publish.given.header.is_some();
        let has_keys = settings.has_key_rule() || publish.given.has_parameter() || keeps_header;
        let needs_verdict = has_limits || has_keys || publish.forwarded().is_some();
        if publish.forwarded().is_some() {
            // The node that took the request has seen the cluster at this level.
            self.context.feature_level = self.context.feature_level.max(FeatureLevel::MOVING_IN);
        }
        match self.publish_refusal(&publish) {
            None if needs_verdict => self.pipeline.publish_after_verdict(publish),
            None => self.pipeline.publish(publish),
            Some(
                why @ (PublishError::DiskFull
                | PublishError::TooManyDeferred
                | PublishError::BehindRefusal
                | PublishError::Restoring
                | PublishError::Stopped
                | PublishError::RunBusy),
            ) => self.answer_publish(publish, Err(why)),
            Some(why) => self.pipeline.refuse(publish, why),
        }
    }

    /// Takes the keys of the first publishes that wait for a verdict.
    pub(in crate::topic_leader) fn looked_up(
        &mut self,
        looked_up: Result<Vec<PublishKeys>, StorageError>,
    ) -> ControlFlow<LeadershipEnd> {
        if !self.deduplication.end() {
            return ControlFlow::Continue(());
        }
        let looked_up = match looked_up {
            Ok(looked_up) => looked_up,
            Err(error) => return self.cannot_look_up(&error),
        };
        let (state, clock) = (&self.topic.state, self.topic.clock(self.stepped_at));
        let age = state.kept().map(|kept| kept.age_at(clock)).unwrap_or_default();
        let room = |max: u64| {
            max.saturating_sub(state.needed_bytes())
                .saturating_sub(self.pipeline.admitted_bytes())
        };
        let mut known = PublishInputs {
            state,
            channels: &self.topic.channels,
            ids: &self.context.ids,
            age,
            room_bytes: state.settings().max_bytes().map_or(u64::MAX, room),
        };
        for looked_up in looked_up {
            if let Err(error) = self.deduplication.decide(looked_up, &mut self.pipeline, &mut known) {
                return self.cannot_look_up(&error);
            }
        }
        ControlFlow::Continue(())
    }

    /// Refuses the first publish that waits, unless another replica takes over. The next examination goes on behind it.
    fn cannot_look_up(&mut self, error: &dyn std::error::Error) -> ControlFlow<LeadershipEnd> {
        self.unreadable(error)?;
        if let Some(publish) = self.pipeline.withdraw() {
            self.answer_publish(publish, Err(PublishError::Quarantined));
        }
        ControlFlow::Continue(())
    }

    /// Whether a publish of many messages waits or is under way.
    pub(crate) fn has_long_publish(&self) -> bool {
        self.pipeline.has_long()
    }

    pub(in crate::topic_leader) fn answer_publish(&mut self, publish: Publish, result: PublishResult) {
        publish.note(&result);
        match publish.answer {
            PublishAnswer::Client(answer) => drop(answer.send(result)),
            PublishAnswer::Node { session, number } => self.answer_node(session, number, result),
        }
    }

    fn publish_refusal(&self, publish: &Publish) -> Option<PublishError> {
        if publish.is_behind_refusal() {
            return Some(PublishError::BehindRefusal);
        }
        // The state shows what a request has accepted only when that request is applied.
        if publish
            .forwarded()
            .is_some_and(|forwarded| self.pipeline.has_run(forwarded.run))
        {
            return Some(PublishError::RunBusy);
        }
        if self.context.is_stopped {
            return Some(PublishError::Stopped);
        }
        if self.context.is_restoring {
            return Some(PublishError::Restoring);
        }
        // The audit trail may use the reserve between the watermarks: without a record, nobody could free space.
        let uses_reserve = self.context.is_audit && self.context.space == SpaceState::RefusePublishes;
        if self.context.space != SpaceState::Ok && !uses_reserve {
            return Some(PublishError::DiskFull);
        }
        if let Some(why) = publish.only.as_ref().and_then(|only| self.refusal_for_one(only)) {
            return Some(why);
        }
        let deferred = publish.messages.iter().filter(|message| message.defer_ms > 0).count() as u64;
        (deferred > 0 && !self.may_defer(deferred)).then_some(PublishError::TooManyDeferred)
    }

    /// A topic with few deferred messages may use a reserve beyond the node's bound. Otherwise one producer that runs
    /// wild would stop the deferred publishes of all others.
    fn may_defer(&self, count: u64) -> bool {
        let limits = &self.context.settings.limits;
        let coming = self.pipeline.deferred_waiting() + count;
        let of_topic = self.topic.state.usage().deferred + coming;
        let reserve = limits.node_set_aside_max / RESERVE_SHARE;
        let node_max = match of_topic <= reserve / TOPICS_PER_RESERVE {
            true => limits.node_set_aside_max.saturating_add(reserve),
            false => limits.node_set_aside_max,
        };
        of_topic <= limits.deferred_max && self.context.node_set_aside + coming <= node_max
    }

    fn refusal_for_one(&self, only: &ChannelName) -> Option<PublishError> {
        let state = &self.topic.state;
        if refuses_one_channel(state) {
            return Some(PublishError::TopicHasSettings);
        }
        if state.paused_at().is_some() || self.pipeline.is_pausing() {
            return Some(PublishError::TopicPaused);
        }
        let channel = state
            .channel_by_name(only)
            .filter(|channel| channel.as_view().is_none());
        let is_there = channel.is_some_and(|channel| !self.pipeline.is_deleting(channel.incarnation()));
        (!is_there).then_some(PublishError::ChannelNotFound)
    }

    pub(in crate::topic_leader) fn propose(&mut self, now: Monotonic) {
        if self.is_asking_for_channels {
            return;
        }
        if self.context.space == SpaceState::RefuseAll {
            // The last space is for what frees some: FINs and commands.
            for publish in self.pipeline.take_publishes() {
                self.answer_publish(publish, Err(PublishError::DiskFull));
            }
            self.deduplication.forget_from(self.pipeline.admitted_end());
        }
        if let Some(lookup) = self
            .deduplication
            .begin(&self.pipeline, &self.topic.state, self.context.feature_level)
        {
            self.outputs.push(LeaderOutput::Read(ReaderJob::LookUpKeys {
                term: self.topic.term,
                lookup,
            }));
        }
        self.pipeline.hurry_if(|channel, seqs| {
            self.topic
                .channels
                .get(channel)
                .is_some_and(|served| served.queue.waits_for(seqs))
        });
        while let Some(ready) = self.pipeline.next(
            now,
            self.context.settings.limits.proposals_max,
            self.context.settings.limits.batch_bytes_max,
            ENTRY_HEADER_BYTES,
        ) {
            let topic = &self.topic;
            let time = topic.clock(now);
            metrics::histogram!("nsquorum_batch_messages").record(f64::from(ready.builder.message_count()));
            let level = self.context.feature_level;
            let buffer = ready.builder.finish(topic.term, ready.first_seq, time, level);
            self.outputs.push(LeaderOutput::Propose {
                term: topic.term,
                buffer,
                compresses: topic.state.settings().compresses(level),
                ticket: ready.ticket,
            });
        }
    }
}
