//! How messages become dead letters, and cease to be.

use super::{Decision, Effect, Refusal, TopicState};
use crate::channel::Channel;
use crate::dead_letters::{DeadLetters, Death};
use crate::{ChannelIncarnation, Seq, SeqRange, SeqSet};

impl TopicState {
    /// The dead letters of a channel, if it has a limit of attempts.
    pub fn dead_letters(&self, channel: &Channel) -> Option<&DeadLetters> {
        self.channel(channel.view()?)?.as_view()
    }

    pub(super) fn dead_numbers(&self, channel: ChannelIncarnation) -> Option<&SeqSet> {
        self.dead_letters(self.channel(channel)?).map(DeadLetters::numbers)
    }

    /// A message that has just come back has used up its attempts.
    pub(super) fn bury(&mut self, channel: ChannelIncarnation, seq: Seq, death: Death, effects: &mut Vec<Effect>) {
        let Some(view) = self.channel(channel).and_then(Channel::view) else {
            return;
        };
        self.channels.change(channel, |found| found.forget_exception(seq));
        self.change_dead(view, |dead| dead.add(seq, death));
        effects.push(Effect::Died { view, seq });
    }

    pub(super) fn change_dead<T>(
        &mut self,
        view: ChannelIncarnation,
        change: impl FnOnce(&mut DeadLetters) -> T,
    ) -> Option<T> {
        self.channels
            .change(view, |view| view.dead.as_deref_mut().map(change))?
    }

    /// Removes and returns a channel's dead letters within these ranges.
    pub(super) fn take_dead(&mut self, channel: ChannelIncarnation, ranges: &[SeqRange]) -> SeqSet {
        let view = self.channel(channel).and_then(Channel::view);
        let taken = view.and_then(|view| self.change_dead(view, |dead| dead.take(ranges)));
        taken.unwrap_or_default()
    }

    /// Consumers of a view are done. Only what is still dead is finished: a late FIN must not hit a redriven message.
    pub(super) fn finish_dead(&mut self, source: ChannelIncarnation, ranges: &[SeqRange], effects: &mut Vec<Effect>) {
        let dead: Vec<SeqRange> = self.take_dead(source, ranges).ranges().collect();
        self.finish(source, dead, effects);
    }

    pub(super) fn redrive(
        &mut self,
        channel: ChannelIncarnation,
        ranges: &[SeqRange],
        effects: &mut Vec<Effect>,
    ) -> Result<Decision, Refusal> {
        self.channel(channel).ok_or(Refusal::ChannelNotFound)?;
        let numbers = self.take_dead(channel, ranges);
        let count = numbers.len();
        if count > 0 {
            self.note_intervention(channel);
        }
        effects.push(Effect::Redriven { channel, numbers });
        Ok(Decision::Redriven(count))
    }

    /// Whether a channel and its view agree with each other.
    pub(super) fn has_consistent_view(&self, channel: &Channel) -> bool {
        let id = channel.incarnation();
        if let Some(dead) = channel.as_view() {
            let source = self.channel(dead.source());
            return channel.view().is_none() && source.is_some_and(|source| source.view() == Some(id));
        }
        let fits = |dead: &DeadLetters| {
            let numbers = dead.numbers();
            dead.source() == id
                && numbers.last().is_none_or(|last| last < self.readable_end())
                && channel.unfinished_among(numbers) == numbers.len()
        };
        channel.view().is_some() == channel.rules().max_attempts.is_some()
            && (channel.view().is_none() || self.dead_letters(channel).is_some_and(fits))
    }
}
