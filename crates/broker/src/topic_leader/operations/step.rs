//! What a step of a request is given, and how it ends.

use nsquorum_api::{Error, Id, TopicSettings};
use nsquorum_environment::Monotonic;
use nsquorum_protocol::ChannelName;
use nsquorum_topic::{Channel, Refusal, Seq};
use tokio::sync::oneshot;

use super::dry_runs::DryRunExclusions;
use crate::administration::operation::{Answer, values};
use crate::administration::refusals::explained;
use crate::administration::repeated_actions::DeletionRequests;
use crate::topic_leader::delivery::Dispatcher;
use crate::topic_leader::pipeline::{CommandResult, Pipeline};
use crate::topic_leader::reads::ReaderJob;
use crate::topic_leader::served_topic::ServedTopic;
use crate::topic_shared::topic_context::TopicContext;

/// The parts of a leader that requests use.
#[derive(Debug)]
pub(super) struct Leader<'a> {
    pub(super) context: &'a TopicContext,
    pub(super) topic: &'a ServedTopic,
    pub(super) pipeline: &'a mut Pipeline,
    pub(super) dispatcher: &'a mut Dispatcher,
    pub(super) dry_runs: &'a mut DryRunExclusions,
    pub(super) deletion_requests: &'a mut DeletionRequests,
    pub(super) now: Monotonic,
}

/// What a request needs next.
#[derive(Debug)]
pub(super) enum Next {
    Apply(oneshot::Receiver<CommandResult>),
    Read(ReaderJob),
    /// For the claims, a majority's confirmation, or the end of a set-up.
    Wait,
    /// Another step, after other work has had its turn.
    Yield,
    Answer(Answer),
}

impl Leader<'_> {
    pub(super) fn id(&self, seq: Seq) -> Id {
        Id(self.context.ids.of(seq))
    }

    pub(super) fn explain(&self, why: &Refusal) -> Error {
        explained(why, &self.context.ids)
    }

    /// What consumers of a channel hold, or have just answered.
    pub(super) fn held(&self, channel: nsquorum_topic::ChannelIncarnation) -> nsquorum_topic::SeqSet {
        let served = self.dispatcher.channels().get(channel);
        let in_flight = served.into_iter().flat_map(|served| served.in_flight.keys().copied());
        let mut held = nsquorum_topic::SeqSet::default();
        for seq in in_flight.chain(self.pipeline.leaving(channel)) {
            held.add(seq);
        }
        held
    }

    /// For a change that would create an ordinary channel of this name on the side.
    pub(super) fn check_no_ended_view(&self, name: &ChannelName) -> Result<(), Error> {
        if self.topic.state.queue.channels.is_ended_view(name) {
            return Err(self.explain(&Refusal::EndedView(name.clone())));
        }
        Ok(())
    }

    /// The channel of this name; for a view, the channel whose dead letters it shows.
    pub(super) fn source_of(&self, name: &ChannelName) -> Option<&Channel> {
        let state = &self.topic.state;
        let named = state.channel_by_name(name)?;
        named.as_view().map_or(Some(named), |dead| state.channel(dead.source()))
    }

    /// Of the topic, and of one channel or all.
    pub(super) fn settings(&self, only: Option<&ChannelName>) -> TopicSettings {
        let state = &self.topic.state;
        let row = |name: &ChannelName, channel: &Channel| (name.to_string(), values(&channel.rules().shown()));
        let all = state.channels().filter(|channel| channel.takes_settings());
        let oldest = Some(state.kept_from()).filter(|oldest| *oldest < state.next_seq());
        TopicSettings {
            topic: self.context.settings.name.to_string(),
            settings: values(&state.settings().all()),
            channels: match only {
                Some(name) => self
                    .source_of(name)
                    .map(|channel| row(name, channel))
                    .into_iter()
                    .collect(),
                None => all.map(|channel| row(channel.name(), channel)).collect(),
            },
            oldest_kept_id: oldest.map(|oldest| self.id(oldest)),
            next_id: self.id(state.next_seq()),
        }
    }
}
