//! Publish sessions: a publish that is sent again after a leader's death is recognised by its number, and stored once.

use nsquorum_ids::{NodeId, NodeIncarnation};
use nsquorum_topic::{Event, Origin, SessionId, SessionVerdict};

use crate::forwarding::Forwarding;
use crate::publish::{PublishError, PublishResult, Receipt};
use crate::topic_input::{BodyRoom, Publish, PublishAnswer};
use crate::topic_leader::leader::TopicLeader;
use crate::wire::{FromLeader, PublishFrame};

impl TopicLeader {
    /// Ends the sessions of nodes that have started again. That waits for a publish, which alone can begin a session:
    /// a node's start must not cost an entry in each idle topic.
    pub(in crate::topic_leader) fn end_old_sessions(&mut self) {
        if !std::mem::take(&mut self.may_end_sessions) {
            return;
        }
        for node in self.context.nodes.ids() {
            if let Some(incarnation) = self.context.nodes.incarnation(node) {
                self.end_sessions_before(node, incarnation);
            }
        }
        let me = self.context.settings.session;
        self.end_sessions_before(me.node, me.incarnation);
    }

    /// Ends the sessions of a node's earlier incarnations, if the topic knows any.
    fn end_sessions_before(&mut self, node: NodeId, start: NodeIncarnation) {
        let is_over = |session: SessionId| session.node == node && session.incarnation < start;
        if let Some(last) = start.get().checked_sub(1)
            && self.topic.state.sessions().any(is_over)
        {
            let incarnation = NodeIncarnation::new(last);
            let last = SessionId { node, incarnation };
            self.pipeline.command(Event::EndSession { last }, None);
        }
    }

    /// Takes a publish of another node's client.
    pub(in crate::topic_leader) fn publish_of(&mut self, session: SessionId, frame: PublishFrame, room: BodyRoom) {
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
        let publishers = &mut self.associations.entry(session.node).or_default().publishers;
        let turn = connection.map(|connection| publishers.turn(connection, &origin));
        self.publish(Publish {
            turn,
            messages,
            only,
            given,
            forwarding: forwarded.map(Forwarding::Inbound),
            answer: PublishAnswer::Node { session, number },
            place: None,
            _room: room,
        });
    }

    /// Answers a publish that needs no storing; otherwise gives it back, with its place in its session.
    pub(in crate::topic_leader) fn place_in_session(&mut self, mut publish: Publish) -> Option<Publish> {
        // A forwarded request is recognised by its run. A session would answer its repetition without the refusals.
        if !self.is_replicated() || publish.forwarded().is_some() {
            return Some(publish);
        }
        if let Some(place) = publish.place {
            let me = self.context.settings.session;
            let origin = Origin {
                node: me.node,
                incarnation: me.incarnation,
                number: place.number,
                base: self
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
        let result = match self.topic.state.session_verdict(&origin) {
            // The original is still under way; its outcome answers both.
            SessionVerdict::New if self.pipeline.has(origin.session(), origin.number) => return None,
            SessionVerdict::New => return Some(publish),
            SessionVerdict::Stored => {
                metrics::counter!("nsquorum_publishes_repeated_total").increment(1);
                if self.topic.state.settings().dedup_key().is_some() {
                    // Only its id is looked up.
                    self.pipeline.publish_after_verdict(publish);
                    return None;
                }
                Ok(Receipt::Unchecked)
            }
            // A later incarnation of the node is known, so this publish is never sent again. Store it without its place
            // in the session.
            SessionVerdict::Ended => {
                tracing::warn!(
                    topic = %self.context.settings.name,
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
        self.answer_publish(publish, result);
        None
    }

    /// Tells another node the result of its publish.
    pub(in crate::topic_leader) fn answer_node(&mut self, session: SessionId, number: u64, result: PublishResult) {
        self.send_to_incarnation(session, FromLeader::Answer { number, result });
    }
}
