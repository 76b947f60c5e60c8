//! A duplicate of a message that a consumer on the producer's machine holds is answered when that delivery has ended.
//!
//! The producer may be this very consumer, which retries by publishing the message again. After an `OK` it would finish
//! the original, and the message would be gone. It waits for its answer instead, and gets an error.

use std::net::IpAddr;
use std::time::Duration;

use nsquorum_api::Id;
use nsquorum_environment::Monotonic;
use nsquorum_topic::{Attempts, Seq, TopicState};

use crate::publishing::publish::{PublishError, PublishResult, Receipt};
use crate::publishing::publisher::ConnectionPlace;
use crate::topic_leader::delivery::{Dispatcher, InFlight};
use crate::topic_leader::pipeline::{HeldOriginal, Verdict};
use crate::topic_leader::shared::Shared;
use crate::topic_shared::topic_context::TopicContext;
use crate::topic_shared::topic_input::{BodyRoom, Publish, PublishAnswer};
use crate::wire::FromLeader;

/// With more originals than this in all waiting answers, a further publish fails at once.
const ORIGINALS_MAX: usize = 65_536;
const LOOK_EVERY: Duration = Duration::from_millis(5);

/// The deliveries of a message that consumers on this machine may hold.
pub(super) fn held_originals<'a>(
    seq: Seq,
    machine: IpAddr,
    state: &'a TopicState,
    dispatcher: &'a Dispatcher,
) -> impl Iterator<Item = HeldOriginal> + 'a {
    dispatcher.channels().iter().filter_map(move |(channel, served)| {
        // What a closed connection held stays in flight until its timeout, and no FIN can come for it.
        let can_finish = |held: &InFlight| held.is_http() || served.consumers.held_by(held.consumer).is_some();
        let attempts = match served.in_flight.get(&seq) {
            Some(held) if held.may_be_on(machine) && can_finish(held) => held.attempts,
            None if may_be_claimed(seq, state, dispatcher) => Attempts::default(),
            _ => return None,
        };
        let is_unfinished = !state.channel(channel)?.is_finished(seq);
        is_unfinished.then_some(HeldOriginal { channel, seq, attempts })
    })
}

/// Whether a node may yet tell this new leader that a consumer holds the message.
pub(super) fn may_be_claimed(seq: Seq, state: &TopicState, dispatcher: &Dispatcher) -> bool {
    dispatcher.awaits_claims() && is_due(seq, state)
}

pub(super) fn is_due(seq: Seq, state: &TopicState) -> bool {
    seq < state.readable_end() && state.queue.deferrals.due_of(seq).is_none()
}

/// A timeout does not end a delivery here, because a worker over HTTP may finish its message afterwards.
fn has_ended(original: &HeldOriginal, machine: IpAddr, state: &TopicState, dispatcher: &Dispatcher) -> bool {
    let channel = state.channel(original.channel);
    let Some(channel) = channel.filter(|channel| !channel.is_finished(original.seq)) else {
        return true;
    };
    let served = dispatcher.channels().get(original.channel);
    let held = served.and_then(|served| served.in_flight.get(&original.seq));
    if dispatcher.awaits_claims() || held.is_some_and(|held| held.may_be_on(machine)) {
        return false;
    }
    let requeue = channel.exception(original.seq).filter(|requeue| !requeue.is_suspect);
    requeue.map_or(Attempts::default(), |requeue| requeue.attempts) >= original.attempts
}

fn answer(publish: Publish, result: PublishResult, shared: &mut Shared<'_>) {
    match publish.answer {
        PublishAnswer::Client(_) => publish.answer_client(result),
        PublishAnswer::Node { session, number } => {
            publish.note(&result);
            shared.send_to_incarnation(session, FromLeader::Answer { number, result });
        }
    }
}

#[derive(Debug)]
struct Waiting {
    /// Without its messages.
    publish: Publish,
    result: PublishResult,
    /// Whether other messages of the publish may be stored.
    is_partly_stored: bool,
    originals: Vec<HeldOriginal>,
    deadline: Monotonic,
}

impl Waiting {
    fn error(&self, context: &TopicContext) -> PublishError {
        // Producers take `DuplicateInFlight` for "nothing is stored".
        if self.is_partly_stored {
            return PublishError::TimedOut;
        }
        let seq = self.originals.last().map(|original| original.seq);
        PublishError::DuplicateInFlight(Id(context.ids.of(seq.unwrap_or_default())))
    }

    fn drop_ended(&mut self, state: &TopicState, dispatcher: &Dispatcher) {
        let machine = self.publish.given.machine;
        let is_over = |original: &mut HeldOriginal| machine.is_none_or(|at| has_ended(original, at, state, dispatcher));
        while self.originals.pop_if(is_over).is_some() {}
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
            return answer(waiting.publish, Err(error), shared);
        }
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
                answer(waiting.publish, waiting.result, shared);
            } else if waiting.deadline <= now {
                let error = waiting.error(shared.context);
                answer(waiting.publish, Err(error), shared);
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
