//! A host with copies: the real rules, metadata and state of one topic. It does what the rules say, at once.

use std::rc::Rc;
use std::time::Duration;

use nsquorum_consensus::{Hosts, HostsChange};
use nsquorum_environment::Monotonic;
use nsquorum_ids::Gap;
use nsquorum_topic::{Acknowledgement, Channel, CopyEvent, CopyLimits, Event, Seq, SeqRange, TopicState};

use super::cluster::{Cluster, RUN, apply};
use crate::forwarding_state::allegiance::{Allegiance, Choice, Sighting};
use crate::forwarding_state::forward_requests::forward_channel;

#[derive(Clone)]
pub(super) struct Host {
    pub(super) hosts: Hosts,
    pub(super) topic: Rc<TopicState>,
    allegiance: Allegiance,
}

impl Host {
    pub(super) fn new() -> Self {
        let mut topic = Rc::new(TopicState::new(Seq::default()));
        let name = forward_channel();
        apply(
            &mut topic,
            &[Event::CreateChannel { name }, Event::BeginRun { run: RUN }],
            0,
        );
        Self {
            hosts: Hosts::default(),
            topic,
            allegiance: Allegiance::new(2, Monotonic::START),
        }
    }

    pub(super) fn publish(&mut self) {
        apply(&mut self.topic, &[], 1);
    }

    pub(super) fn release_copies(&mut self) {
        self.change(CopyEvent::Release(CopyLimits {
            age_max: Duration::ZERO,
            bytes_max: 0,
        }));
    }

    /// Returns the address of its cluster, unless it waits.
    pub(super) fn choose(&mut self, sightings: &[Sighting], now: Monotonic) -> Option<usize> {
        let own = self.hosts.followed();
        if let Some(own) = own {
            self.allegiance.note_survey(own, sightings, now);
        }
        let chosen = match self.allegiance.choose(&self.hosts, sightings, now) {
            Choice::Stay => sightings.iter().find(|sighting| Some(sighting.cluster) == own)?,
            Choice::Follow(sighting) => {
                self.allegiance.note_move(sighting.address, now);
                self.allegiance.note_survey(sighting.cluster, sightings, now);
                sighting
            }
            Choice::Wait(_) => return None,
        };
        self.hosts.apply(&HostsChange::Move {
            to: chosen.cluster,
            recalled: chosen.recalled.clone(),
        });
        Some(chosen.address)
    }

    /// Returns whether it has resent a message.
    pub(super) fn forward(&mut self, cluster: &mut Cluster) -> bool {
        let channel = self.channel().incarnation();
        let lineage = cluster.identity.lineage;
        while let Some(event) = self.next_correction(cluster) {
            self.change(event);
        }
        let resends = !self.topic.copies().reopened().is_empty();
        while self.channel().floor() < self.topic.next_seq() {
            let number = self.channel().floor();
            let mark = cluster.accept(number);
            self.change(CopyEvent::Keep {
                channel,
                acknowledgement: Acknowledgement { lineage, mark },
                bytes: 100,
                ranges: vec![SeqRange::single(number)],
            });
        }
        resends
    }

    /// What must happen before the cluster takes a request.
    fn next_correction(&self, cluster: &Cluster) -> Option<CopyEvent> {
        let channel = self.channel().incarnation();
        let copies = self.topic.copies();
        for lineage in Allegiance::takers_to_resend(&self.hosts) {
            let gap = Gap::EVERYTHING;
            if copies.latest_mark(lineage).is_some_and(|mark| gap.contains(mark)) {
                return Some(CopyEvent::Resend { channel, lineage, gap });
            }
        }
        let lineage = cluster.identity.lineage;
        let mark = copies.latest_mark(lineage)?;
        let gap = cluster.gap_at(mark, copies.latest_witness(lineage))?;
        Some(match Allegiance::taker_of(&self.hosts, mark, &gap) {
            Some(taker) => CopyEvent::Strand { taker, lineage, gap },
            None => CopyEvent::Resend { channel, lineage, gap },
        })
    }

    pub(super) fn reports_rival(&self, now: Monotonic) -> bool {
        self.allegiance.rival(now).is_some()
    }

    pub(super) fn reports_loss(&self) -> bool {
        let copies = self.topic.copies();
        let mut takers = copies.takers().into_iter();
        copies.incomplete_at().is_some()
            || takers.any(|taker| Allegiance::stranded_at(&self.hosts, taker.lineage).is_some())
    }

    fn channel(&self) -> &Channel {
        self.topic.channels().next().unwrap()
    }

    fn change(&mut self, event: CopyEvent) {
        apply(&mut self.topic, &[Event::Copies(event)], 0);
    }
}
