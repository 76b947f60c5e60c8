//! Notes what the [history](crate::History) of a message needs beside the log.

use super::TopicState;
use super::encoding::VERSION_HISTORIES;
use crate::milestones::{EventPosition, Happening, Milestone};
use crate::past_clocks::PastClocks;
use crate::{Channel, ChannelIncarnation};

impl TopicState {
    /// Whether it has had a batch of feature level 14. It then notes milestones and given-up messages.
    pub const fn has_histories(&self) -> bool {
        self.version >= VERSION_HISTORIES
    }

    pub(crate) const fn past_clocks(&self) -> &PastClocks {
        &self.past_clocks
    }

    /// The log clock is about to be compared with the wall clocks anew.
    pub(super) fn note_clock(&mut self) {
        // Times of an idle leader are never asked for.
        if self.has_histories() && self.clock.time > self.clock.compared.0 {
            self.past_clocks.push(self.clock);
        }
    }

    /// Of the event that is being applied.
    pub(super) fn event_position(&self) -> EventPosition {
        EventPosition {
            index: self.applied.map(|(index, _)| index).unwrap_or_default(),
            event: self.event_number,
        }
    }

    pub(super) fn note_milestone(&mut self, id: ChannelIncarnation, happening: Happening) {
        let Some(channel) = self.channel(id) else { return };
        if !self.has_histories() || channel.as_view().is_some() {
            return;
        }
        let milestone = Milestone {
            position: self.event_position(),
            time: self.time(),
            next_seq: self.next_seq(),
            happening,
            channel: id,
            view: channel.view(),
            max_attempts: channel.rules().max_attempts,
        };
        self.channels.change(id, |found| found.milestones.push(milestone));
    }

    pub(super) fn note_milestones(&mut self, happening_to: impl Fn(&Channel) -> Happening) {
        for id in Vec::from_iter(self.channels().map(Channel::incarnation)) {
            if let Some(happening) = self.channel(id).map(&happening_to) {
                self.note_milestone(id, happening);
            }
        }
    }

    pub(super) fn note_intervention(&mut self, id: ChannelIncarnation) {
        if self.has_histories() {
            let index = self.event_position().index;
            self.channels
                .change(id, |found| found.milestones.last_intervention = index);
        }
    }
}
