//! A cluster with one topic: the topic's real state, ids and gaps, without a network or a disk.

use std::rc::Rc;

use bytes::Bytes;
use nsquorum_consensus::Hosts;
use nsquorum_ids::{ClusterId, ClusterIdentity, FeatureLevel, Gap, LogIndex, Mark, Term, Witness};
use nsquorum_topic::{
    Applied, BatchBuilder, BatchView, EntryPosition, Event, LogTime, MessageIds, NewMessage, NewestAccepted, RunId,
    Seq, SeqRange, TopicState,
};

pub(super) const RUN: RunId = RunId::new(7);

/// Applies one batch.
pub(super) fn apply(state: &mut Rc<TopicState>, events: &[Event], messages: usize) {
    let mut builder = BatchBuilder::with_header_room(0);
    for event in events {
        builder.push_event(event);
    }
    for _ in 0..messages {
        builder.push_message(&NewMessage::new(Bytes::from_static(b"invoice"), LogTime::new(1)));
    }
    let at = EntryPosition {
        index: state.applied().map_or(LogIndex::new(1), |(index, _)| index.next()),
        term: Term::new(1),
        encoded_bytes: 100,
    };
    let payload = builder.finish(at.term, state.next_seq(), LogTime::new(1), FeatureLevel::CURRENT);
    let applied = Rc::make_mut(state).apply_batch(at, &BatchView::parse(payload.freeze()).unwrap());
    assert!(matches!(applied, Ok(Applied::Accepted(accepted)) if accepted.contradictions == 0));
}

#[derive(Clone)]
pub(super) struct Cluster {
    pub(super) identity: ClusterIdentity,
    pub(super) hosts: Hosts,
    /// The host's numbers of the stored messages, in their order.
    pub(super) stored: Vec<Seq>,
    /// Whether it was restored or started from a copy, or an operator has asked for a resend.
    pub(super) may_get_resends: bool,
    topic: Rc<TopicState>,
    ids: MessageIds,
    gaps: Vec<Gap>,
}

impl Cluster {
    pub(super) fn new(identity: ClusterIdentity) -> Self {
        Self {
            identity,
            hosts: Hosts::default(),
            stored: Vec::new(),
            may_get_resends: false,
            topic: Rc::new(TopicState::new(Seq::default())),
            ids: MessageIds::default(),
            gaps: Vec::new(),
        }
    }

    pub(super) fn restored(&self, last_id: u64, is_drill: bool) -> Self {
        let mut new = self.clone();
        new.identity.id = ClusterId::new([0; 16]).restored(last_id, is_drill);
        if is_drill {
            new.identity.lineage = new.identity.id;
        }
        new.gaps.push(Gap {
            after: self.end(),
            last_id,
        });
        let next = self.topic.next_seq();
        let earlier = self.ids.steps().iter().copied().filter(|(first, _)| *first < next);
        new.ids = MessageIds::with_steps(earlier.chain([(next, last_id + 1)]));
        new.may_get_resends = true;
        new
    }

    /// Other producers then publish, and get the ids of the lost messages.
    pub(super) fn started_from_copy(&self) -> Self {
        let mut new = self.clone();
        apply(&mut new.topic, &[], 2);
        new.may_get_resends = true;
        new
    }

    pub(super) fn gap_at(&self, mark: Mark, witness: Option<Witness>) -> Option<Gap> {
        mark.gap_at(self.end(), &self.gaps)
            .or_else(|| self.topic.check_witness(witness?, mark, &self.ids))
    }

    pub(super) fn accept(&mut self, number: Seq) -> Mark {
        let is_new = !self
            .topic
            .forwarded
            .accepted(RUN)
            .is_some_and(|numbers| numbers.contains(number));
        let event = Event::Forwarded {
            run: RUN,
            account: 0,
            newest: NewestAccepted { number, fingerprint: 0 },
            ranges: vec![SeqRange::single(number)],
        };
        apply(&mut self.topic, &[event], usize::from(is_new));
        self.stored.extend(is_new.then_some(number));
        self.end()
    }

    fn end(&self) -> Mark {
        Mark {
            epoch: self.ids.epoch(self.topic.seq_base()),
            term: 1,
            next_id: self.ids.of(self.topic.next_seq()),
        }
    }
}
