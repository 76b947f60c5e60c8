//! What the leader lends to a part for one call.

use std::ops::ControlFlow;

use nsquorum_environment::Monotonic;
use nsquorum_ids::FeatureLevel;
use nsquorum_storage::ENTRY_HEADER_BYTES;
use nsquorum_topic::{Event, SessionId};

use super::outputs::{LeaderOutput, LeadershipEnd, Outputs};
use super::pipeline::{Pipeline, Proposal};
use super::served_topic::ServedTopic;
use crate::publishing::publish::PublishResult;
use crate::topic_shared::topic_context::{Replicas, TopicContext};
use crate::topic_shared::topic_input::{Publish, PublishAnswer};
use crate::wire::FromLeader;

/// Owns what [`Shared`] borrows.
#[derive(Debug)]
pub(super) struct Common {
    pub(super) context: TopicContext,
    pub(super) topic: ServedTopic,
    pub(super) pipeline: Pipeline,
    pub(super) outputs: Outputs,
}

impl Common {
    pub(super) const fn lend(&mut self) -> Shared<'_> {
        Shared {
            context: &self.context,
            topic: &self.topic,
            pipeline: &mut self.pipeline,
            outputs: &mut self.outputs,
        }
    }
}

/// A part may read the context and the topic, and change the pipeline and the outputs.
#[derive(Debug)]
pub(super) struct Shared<'a> {
    pub(super) context: &'a TopicContext,
    pub(super) topic: &'a ServedTopic,
    pub(super) pipeline: &'a mut Pipeline,
    pub(super) outputs: &'a mut Outputs,
}

impl Shared<'_> {
    /// Whether publishes need places in sessions, since another node may lead one day.
    pub(super) fn is_replicated(&self) -> bool {
        self.context.settings.replicas != Replicas::One
    }

    /// Something cannot be read here. If another replica can read it, that one leads from now on.
    pub(super) fn unreadable(&mut self, error: &dyn std::fmt::Display) -> ControlFlow<LeadershipEnd> {
        let cause = error.to_string();
        self.outputs.push(LeaderOutput::Unreadable { cause });
        if self.is_replicated() && !self.context.is_only_replica {
            ControlFlow::Break(LeadershipEnd::Lost)
        } else {
            ControlFlow::Continue(())
        }
    }

    /// Sends a frame whose numbers belong to one incarnation of a node.
    pub(super) fn send_to_incarnation(&mut self, proxy: SessionId, content: FromLeader) {
        self.outputs.send_to_incarnation(proxy, content, &self.context.nodes);
    }

    /// Answers a publish that is not in the pipeline, whichever node its producer is connected to.
    pub(super) fn answer(&mut self, publish: Publish, result: PublishResult) {
        publish.note(&result);
        match publish.answer {
            PublishAnswer::Client(answer) => drop(answer.send(result)),
            PublishAnswer::Node { session, number } => {
                self.send_to_incarnation(session, FromLeader::Answer { number, result });
            }
        }
    }

    /// Tells the connection of a publish that its answer waits for a consumer.
    pub(super) fn announce_wait(&mut self, publish: &Publish) {
        if let Some(place) = &publish.connection_place {
            place.note_waiting();
        }
        if let PublishAnswer::Node { session, number } = publish.answer
            && self.context.feature_level >= FeatureLevel::CURRENT
        {
            self.send_to_incarnation(session, FromLeader::AnswerWaits { number });
        }
    }

    /// Hands the shell the batches that are ready. Each also gets the events of `leases_for`, which go only once.
    pub(super) fn propose(&mut self, now: Monotonic, mut leases_for: impl FnMut(Proposal<'_>) -> Vec<Event>) {
        let limits = &self.context.settings.limits;
        let level = self.context.feature_level;
        let term = self.topic.term;
        while let Some(mut ready) =
            self.pipeline
                .next(now, limits.proposals_max, limits.batch_bytes_max, ENTRY_HEADER_BYTES)
        {
            for event in self.pipeline.last_proposal().map(&mut leases_for).unwrap_or_default() {
                ready.builder.push_event(&event);
            }
            metrics::histogram!("nsquorum_batch_messages").record(f64::from(ready.builder.message_count()));
            self.outputs.push(LeaderOutput::Propose {
                term,
                buffer: ready
                    .builder
                    .finish(term, ready.first_seq, self.topic.clock(now), level),
                compresses: self.topic.state.settings().compresses(),
                ticket: ready.ticket,
            });
        }
    }
}
