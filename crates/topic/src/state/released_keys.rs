//! Messages that give up their dedup keys, so that mended ones can take their place.

use nsquorum_protocol::ChannelName;

use super::encoding::VERSION_RELEASED;
use super::{Decision, Effect, Refusal, TopicState};
use crate::channel::Channel;
use crate::numbers::Seq;
use crate::range::SeqRange;
use crate::requests::Impact;
use crate::seq_set::SeqSet;

impl TopicState {
    /// Whether this kept message has given up its dedup key.
    pub fn is_released(&self, seq: Seq) -> bool {
        self.released.contains(seq)
    }

    /// The channels in which it is a dead letter.
    pub fn dead_in(&self, seq: Seq) -> impl Iterator<Item = &Channel> {
        self.channels().filter(move |channel| self.is_dead(channel, seq))
    }

    fn is_dead(&self, channel: &Channel, seq: Seq) -> bool {
        self.dead_letters(channel)
            .is_some_and(|dead| dead.numbers().contains(seq))
    }

    /// What a seek of this channel, which may be missing, skips from `target` on.
    pub fn withdrawn_from(&self, name: &ChannelName, target: Seq) -> SeqSet {
        let mut skipped = self.released.clone();
        self.channel_by_name(name)
            .iter()
            .for_each(|channel| skipped.append(channel.withdrawn()));
        skipped.remove_below(target);
        skipped
    }

    /// It counts no message if this one holds no key any more.
    pub(super) fn impact_of_release(&self, seq: Seq, force: bool) -> Result<Impact, Refusal> {
        let is_kept = (self.kept_from()..self.next_seq()).contains(&seq);
        if !is_kept || self.settings.dedup_key().is_none() || self.is_released(seq) {
            return Ok(Impact::default());
        }
        let may_deliver = |channel: &&Channel| {
            channel.as_view().is_none() && !channel.is_finished(seq) && !self.is_dead(channel, seq)
        };
        if let Some(channel) = self.channels().find(may_deliver) {
            return Err(Refusal::StillDeliverable(channel.name().clone()));
        }
        let is_given_up = |channel: &Channel| self.is_dead(channel, seq) || channel.withdrawn().contains(seq);
        if force && !self.channels().any(|channel| channel.begin() <= seq) {
            return Err(Refusal::NoChannelHasFinished);
        }
        if !force && !self.channels().any(is_given_up) {
            return Err(Refusal::NotGivenUp);
        }
        Ok(Impact {
            messages: 1,
            first: seq,
            end: seq.next(),
            ..Impact::default()
        })
    }

    pub(super) fn release_key(
        &mut self,
        seq: Seq,
        force: bool,
        effects: &mut Vec<Effect>,
    ) -> Result<Decision, Refusal> {
        if self.impact_of_release(seq, force)?.messages > 0 {
            for view in Vec::from_iter(self.dead_in(seq).filter_map(Channel::view)) {
                self.withdraw(view, &[SeqRange::single(seq)], effects);
            }
            self.version = self.version.max(VERSION_RELEASED);
            self.released.add(seq);
            // Otherwise a redrive would deliver it beside its correction.
            for channel in Vec::from_iter(self.given_up_in(seq)) {
                self.discard_given_up(channel, &[SeqRange::single(seq)]);
            }
        }
        Ok(Decision::KeyReleased)
    }
}
