//! Publish sessions: a publish that is sent again after a leader's death is recognised by its number, and stored once.

use nsquorum_ids::{NodeId, NodeIncarnation};
use nsquorum_topic::{Event, Origin, SessionId, SessionVerdict};

use super::Publishing;
use super::deduplication::is_stored;
use crate::forwarding_state::forward_requests::Forwarding;
use crate::publishing::publish::{PublishError, PublishResult, Receipt};
use crate::topic_leader::outputs::Outputs;
use crate::topic_leader::shared::Shared;
use crate::topic_shared::topic_input::{BodyRoom, Publish, PublishAnswer};
use crate::wire::PublishFrame;

impl Publishing {
    /// Ends the sessions of nodes that have started again. That waits for a publish, which alone can begin a session:
    /// a node's start must not cost an entry in each idle topic.
    pub(super) fn end_old_sessions(&mut self, shared: &mut Shared<'_>) {
        if !std::mem::take(&mut self.may_end_sessions) {
            return;
        }
        for node in shared.context.nodes.ids() {
            if let Some(incarnation) = shared.context.nodes.incarnation(node) {
                end_sessions_before(node, incarnation, shared);
            }
        }
        let me = shared.context.settings.session;
        end_sessions_before(me.node, me.incarnation, shared);
    }
}

/// Ends the sessions of a node's earlier incarnations, if the topic knows any.
fn end_sessions_before(node: NodeId, start: NodeIncarnation, shared: &mut Shared<'_>) {
    let is_over = |session: SessionId| session.node == node && session.incarnation < start;
    if let Some(last) = start.get().checked_sub(1)
        && shared.topic.state.sessions.open().any(is_over)
    {
        let incarnation = NodeIncarnation::new(last);
        let last = SessionId { node, incarnation };
        shared.pipeline.command(Event::EndSession { last }, None);
    }
}

/// The publish of another node's client.
pub(in crate::topic_leader) fn publish_of(
    session: SessionId,
    frame: PublishFrame,
    room: BodyRoom,
    outputs: &mut Outputs,
) -> Publish {
    let PublishFrame {
        number,
        base,
        only,
        given,
        forwarded,
        connection,
        mut messages,
    } = frame;
    let origin = Origin {
        node: session.node,
        incarnation: session.incarnation,
        number,
        base,
    };
    if forwarded.is_none() {
        for message in &mut messages {
            message.origin = Some(origin);
        }
    }
    let publishers = outputs.publishers_at(session.node);
    let connection_place = connection.map(|connection| publishers.place(connection, &origin));
    Publish {
        connection_place,
        messages,
        only,
        given,
        forwarding: forwarded.map(Forwarding::Inbound),
        answer: PublishAnswer::Node { session, number },
        place: None,
        _room: room,
    }
}

/// Answers a publish that needs no storing; otherwise gives it back, with its place in its session.
pub(super) fn place_in_session(mut publish: Publish, shared: &mut Shared<'_>) -> Option<Publish> {
    // A forwarded request is recognised by its run. A session would answer its repetition without the refusals.
    if !shared.is_replicated() || publish.forwarded().is_some() {
        return Some(publish);
    }
    if let Some(place) = publish.place {
        let me = shared.context.settings.session;
        let origin = Origin {
            node: me.node,
            incarnation: me.incarnation,
            number: place.number,
            base: shared
                .pipeline
                .lowest(me)
                .map_or(place.number, |lowest| lowest.min(place.number)),
        };
        for message in &mut publish.messages {
            message.origin = Some(origin);
        }
    }
    let Some(origin) = publish.messages.first().and_then(|message| message.origin) else {
        return Some(publish);
    };
    let result = match shared.topic.state.sessions.verdict(&origin) {
        // The original is still under way; its outcome answers both.
        SessionVerdict::New if shared.pipeline.has(origin.session(), origin.number) => return None,
        SessionVerdict::New => return Some(publish),
        SessionVerdict::Stored => {
            metrics::counter!("nsquorum_publishes_repeated_total").increment(1);
            if shared.topic.state.settings().dedup_key().is_some() {
                // Only its id is looked up.
                shared.pipeline.publish_after_verdict(publish);
                return None;
            }
            Ok(Receipt::Unchecked)
        }
        // A later incarnation of the node is known, so this publish is never sent again. Store it without its place
        // in the session.
        SessionVerdict::Ended => {
            tracing::warn!(
                topic = %shared.context.settings.name,
                session = %origin.session(),
                "storing a publish whose session has ended"
            );
            for message in &mut publish.messages {
                message.origin = None;
            }
            return Some(publish);
        }
        SessionVerdict::OutOfBounds => Err(PublishError::TimedOut),
    };
    answer_publish(publish, result, shared);
    None
}

/// Answers a publish without an entry.
pub(super) fn answer_publish(publish: Publish, mut result: PublishResult, shared: &mut Shared<'_>) {
    // Only the lookup of its id has failed, and producers take this error for "not stored".
    if result == Err(PublishError::DiskFull) && is_stored(&publish, &shared.topic.state) {
        result = Err(PublishError::TimedOut);
    }
    shared.answer(publish, result);
}
