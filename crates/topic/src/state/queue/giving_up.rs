//! How messages are given up, and come back.

use super::Queue;
use crate::channel::given_up::SuspectFinish;
use crate::state::step::Step;
use crate::{
    Attempts, CLIENTS_ATTEMPTS_MAX, Channel, ChannelIncarnation, Effect, Ending, Impact, Seq, SeqRange, SeqSet,
};

impl Queue {
    /// As [`next_readable`](Self::next_readable), with the given-up messages.
    pub fn next_findable(&self, from: Seq) -> Option<Seq> {
        let given_up = self.given_up.numbers().iter_from(from).next();
        given_up.into_iter().chain(self.next_readable(from)).min()
    }

    /// Whether the delivery with this count was made before the message was given up and revived. Its FIN may be
    /// sent again after a change of leader, and must not finish the message a second time.
    pub fn predates_revival(&self, channel: ChannelIncarnation, seq: Seq, attempts: Attempts) -> bool {
        if attempts <= CLIENTS_ATTEMPTS_MAX || self.given_up.total() == 0 {
            return false;
        }
        let logged = self.channels.get(channel).and_then(|found| found.exception(seq));
        logged.is_some_and(|logged| logged.attempts < CLIENTS_ATTEMPTS_MAX)
    }

    /// Lists the messages that a consumer's FIN is about to give up: those that have failed `failures_min` times.
    pub(crate) fn note_given_up(
        &mut self,
        id: ChannelIncarnation,
        ranges: &[SeqRange],
        failures_min: Attempts,
        step: &Step<'_>,
    ) {
        let Some(channel) = self.channels.get(id) else { return };
        if !step.has_histories() || !channel.takes_settings() {
            return;
        }
        let mut numbers = SeqSet::default();
        for range in ranges {
            for (seq, attempts) in channel.failed(*range).filter(|(_, attempts)| *attempts >= failures_min) {
                // With dead letters, clients are shown no sixth attempt.
                if channel.view().is_some() && !channel.milestones.failed_before_limit.contains(seq) {
                    continue;
                }
                // Earlier versions of the state cannot store the reason.
                let failure = if step.has_endings() {
                    channel.failure(seq).cloned()
                } else {
                    None
                };
                let finish = SuspectFinish {
                    seq,
                    attempts: attempts.next(),
                    index: step.position.index,
                    time: step.time,
                    wall_time: step.wall_time,
                    failure,
                    is_reason_earlier: channel.is_reason_earlier(seq),
                };
                if !channel.rules().drops_given_up {
                    self.given_up.add(id, finish, step.keeps_all_given_up());
                }
                numbers.add(seq);
            }
        }
        if !numbers.is_empty() {
            self.channels
                .change(id, |found| found.endings.mark(numbers, Ending::GivenUp));
        }
    }

    /// The channels that list this message.
    pub fn given_up_in(&self, seq: Seq) -> impl Iterator<Item = ChannelIncarnation> + '_ {
        let channels = self.channels.iter().map(Channel::incarnation);
        channels.filter(move |id| self.given_up.contains(*id, seq))
    }

    pub(crate) fn revive(&mut self, channel: ChannelIncarnation, ranges: &[SeqRange], step: &mut Step<'_>) {
        let numbers = self.given_up.take(channel, ranges);
        if numbers.is_empty() {
            return;
        }
        let behind = self.next_seq();
        self.channels.change(channel, |found| found.revive(&numbers, behind));
        self.channels.note_intervention(channel, step);
        step.effects.push(Effect::Revived { channel, numbers });
    }

    /// A seek skips them from now on, as it skips discarded dead letters.
    pub(crate) fn discard_given_up(&mut self, channel: ChannelIncarnation, ranges: &[SeqRange], step: &Step<'_>) {
        let mut numbers = self.given_up.take(channel, ranges);
        self.channels
            .change(channel, |found| found.endings.mark(numbers.clone(), Ending::Discarded));
        numbers.remove_below(self.kept_from());
        self.channels.change(channel, |found| found.withdrawn.append(&numbers));
        self.channels.note_intervention(channel, step);
    }

    pub(crate) fn impact_on_given_up(&self, channel: ChannelIncarnation, ranges: &[SeqRange]) -> Impact {
        let numbers = self.given_up.listed_within(channel, ranges);
        Impact {
            messages: numbers.len(),
            first: numbers.first().unwrap_or_default(),
            end: numbers.last().map(Seq::next).unwrap_or_default(),
            ..Impact::default()
        }
    }

    pub(super) fn has_consistent_given_up(&self) -> bool {
        self.given_up.is_consistent(|channel, numbers| {
            let has_finished = |found: &Channel| found.takes_settings() && found.unfinished_among(numbers) == 0;
            numbers.last() < Some(self.readable_end()) && self.channels.get(channel).is_some_and(has_finished)
        })
    }
}
