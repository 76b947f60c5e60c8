//! A duplicate of a message that a consumer on the producer's machine holds is answered when that delivery has ended.
//!
//! The producer may be this very consumer, which retries by publishing the message again. After an `OK` it would finish
//! the original, and the message would be gone. It waits for its answer instead, and gets an error.
//! So does a consumer whose delivery has timed out, because its handler may still run.

use std::net::IpAddr;
use std::time::Duration;

use nsquorum_api::Id;
use nsquorum_environment::Monotonic;
use nsquorum_topic::{Seq, TopicState};

use crate::publishing::publish::{PublishError, PublishResult, Receipt};
use crate::publishing::publisher::ConnectionPlace;
use crate::topic_leader::delivery::Dispatcher;
use crate::topic_leader::pipeline::Verdict;
use crate::topic_leader::shared::Shared;
use crate::topic_shared::topic_context::TopicContext;
use crate::topic_shared::topic_input::{BodyRoom, Publish};

/// With more originals than this in all waiting answers, a further publish fails at once.
const ORIGINALS_MAX: usize = 65_536;
const LOOK_EVERY: Duration = Duration::from_millis(5);

/// Whether a consumer on `machine` may hold the message. `None` stands for any machine.
pub(super) fn is_held(seq: Seq, machine: Option<IpAddr>, state: &TopicState, dispatcher: &Dispatcher) -> bool {
    // Other nodes have yet to tell a new leader what their consumers hold.
    let may_be_claimed = dispatcher.awaits_claims() && is_due(seq, state);
    dispatcher.channels().iter().any(|(id, served)| {
        let is_unfinished = state.channel(id).is_some_and(|channel| !channel.is_finished(seq));
        // An ephemeral channel promises nothing, so a look keeps no producer out.
        is_unfinished
            && !served.name.is_ephemeral()
            && (may_be_claimed || served.is_held_on(seq, machine, state.time()))
    })
}

/// Whether the message has left the topic, and the delay of its publish is over.
pub(super) fn is_due(seq: Seq, state: &TopicState) -> bool {
    seq < state.readable_end() && state.queue.deferrals.due_of(seq).is_none()
}

#[derive(Debug)]
struct Waiting {
    /// Without its messages.
    publish: Publish,
    result: PublishResult,
    /// Whether other messages of the publish may be stored.
    is_partly_stored: bool,
    originals: Vec<Seq>,
    deadline: Monotonic,
}

impl Waiting {
    fn error(&self, context: &TopicContext) -> PublishError {
        // Producers take `DuplicateInFlight` for "nothing is stored".
        if self.is_partly_stored {
            return PublishError::TimedOut;
        }
        let original = self.originals.last().copied().unwrap_or_default();
        PublishError::DuplicateInFlight(Id(context.ids.of(original)))
    }

    fn drop_ended(&mut self, state: &TopicState, dispatcher: &Dispatcher) {
        let machine = self.publish.given.machine;
        let has_ended = |seq: &mut Seq| !is_held(*seq, machine, state, dispatcher);
        while self.originals.pop_if(has_ended).is_some() {}
    }
}

#[derive(Debug, Default)]
pub(in crate::topic_leader) struct HeldDuplicates {
    waiting: Vec<Waiting>,
    original_count: usize,
    next_look: Monotonic,
}

impl HeldDuplicates {
    /// Takes the publishes of an accepted batch whose answers have to wait.
    pub(in crate::topic_leader) fn take_from_pipeline(&mut self, shared: &mut Shared<'_>) {
        for (publish, verdict) in shared.pipeline.take_unanswered() {
            self.add(publish, *verdict, shared);
        }
    }

    fn add(&mut self, mut publish: Publish, verdict: Verdict, shared: &mut Shared<'_>) {
        let limit = publish.connection_place.as_ref().and_then(ConnectionPlace::time_limit);
        let of_cluster = shared.context.settings.replicas.publish_timeout();
        let timeout = limit.map(|limit| limit.timeout).or(of_cluster).unwrap_or_default();
        let is_partly_stored = match verdict.result {
            Ok(Receipt::Checked { duplicates, .. }) => (duplicates as usize) < publish.messages.len(),
            _ => true,
        };
        publish.messages = Vec::new();
        publish._room = BodyRoom::default();
        let waiting = Waiting {
            publish,
            result: verdict.result,
            is_partly_stored,
            originals: verdict.held,
            // The error with its cause is to arrive before the producer's own timeout.
            deadline: shared.topic.stepped_at + timeout * 4 / 5,
        };
        if self.original_count > ORIGINALS_MAX {
            let error = waiting.error(shared.context);
            return shared.answer(waiting.publish, Err(error));
        }
        shared.announce_wait(&waiting.publish);
        self.original_count += waiting.originals.len();
        self.waiting.push(waiting);
    }

    pub(in crate::topic_leader) fn wake_at(&self) -> Option<Monotonic> {
        (!self.waiting.is_empty()).then_some(self.next_look)
    }

    pub(in crate::topic_leader) fn step(&mut self, dispatcher: &Dispatcher, shared: &mut Shared<'_>, now: Monotonic) {
        if self.wake_at().is_none_or(|at| now < at) {
            return;
        }
        self.next_look = now + LOOK_EVERY;
        self.original_count = 0;
        for mut waiting in std::mem::take(&mut self.waiting) {
            waiting.drop_ended(&shared.topic.state, dispatcher);
            if waiting.originals.is_empty() {
                shared.answer(waiting.publish, waiting.result);
            } else if waiting.deadline <= now {
                let error = waiting.error(shared.context);
                shared.answer(waiting.publish, Err(error));
            } else {
                self.original_count += waiting.originals.len();
                self.waiting.push(waiting);
            }
        }
    }

    /// The leadership ends. This node's producers get the error, and other nodes send their publishes again.
    pub(in crate::topic_leader) fn fail(self, context: &TopicContext) {
        for waiting in self.waiting {
            let error = waiting.error(context);
            waiting.publish.answer_client(Err(error));
        }
    }
}
