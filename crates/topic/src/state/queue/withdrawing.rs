//! Messages that a seek skips: withdrawn ones, and those that give up their dedup keys for mended ones.

use nsquorum_protocol::ChannelName;

use super::Queue;
use crate::state::step::Step;
use crate::state::versions::{VERSION_FAILURES, VERSION_LEVEL_18, VERSION_RELEASED};
use crate::{Channel, ChannelIncarnation, Decision, Ending, Impact, Refusal, Seq, SeqRange, SeqSet, Settings};

const WITHDRAWN_BYTES_MAX: u64 = 8 << 20;

impl Queue {
    /// Whether there is room to mark more messages as withdrawn.
    pub fn check_withdrawal(&self) -> Result<(), Refusal> {
        match self.channels.totals().withdrawn_bytes + self.released.encoded_bytes_max() < WITHDRAWN_BYTES_MAX {
            true => Ok(()),
            false => Err(Refusal::TooManyWithdrawn),
        }
    }

    pub(crate) fn withdraw(&mut self, id: ChannelIncarnation, ranges: &[SeqRange], step: &mut Step<'_>) {
        let Some(channel) = self.channels.get(id) else { return };
        let source = channel.as_view().map_or(id, |dead| dead.source());
        let mut numbers = SeqSet::default();
        if source == id {
            let end = self.readable_end();
            let reached = ranges
                .iter()
                .filter_map(|range| SeqRange::until(range.first(), range.last().next().min(end)));
            reached.for_each(|range| _ = numbers.insert(range));
            numbers = channel.unfinished_of(numbers);
        }
        let dead = self.channels.take_dead(source, ranges);
        numbers.append(&dead);
        self.finish(source, numbers.ranges().collect(), Ending::Cancelled, step);
        self.channels
            .change(source, |channel| channel.endings.mark(dead, Ending::Discarded));
        if step.version >= VERSION_FAILURES {
            numbers.remove_below(self.kept_from());
            self.channels
                .change(source, |channel| channel.withdrawn.append(&numbers));
        }
    }

    /// No seek reaches what is not kept. But from `calls_from` on, a repeated call may ask whether a key was released.
    pub(super) fn trim_withdrawn(&mut self, calls_from: Option<Seq>) {
        let kept_from = self.kept_from();
        self.released
            .remove_below(calls_from.map_or(kept_from, |from| from.min(kept_from)));
        self.channels
            .change_all(|channel| channel.withdrawn.remove_below(kept_from));
    }

    /// The messages that have given up their dedup keys, while they are kept or their calls are remembered.
    pub const fn released(&self) -> &SeqSet {
        &self.released
    }

    /// Whether a key may have been released after this message was stored.
    pub fn may_have_released_since(&self, seq: Seq) -> bool {
        seq < self.next_at_release || self.released.last() >= Some(seq)
    }

    /// What a seek of this channel, which may be missing, skips from `target` on.
    pub fn withdrawn_from(&self, name: &ChannelName, target: Seq) -> SeqSet {
        let mut skipped = self.released.clone();
        self.channels
            .named(name)
            .iter()
            .for_each(|channel| skipped.append(channel.withdrawn()));
        skipped.remove_below(target);
        skipped
    }

    /// Whether a message is unfinished on some channel, given up, or in a backlog that waits for a channel. A watched
    /// message does not count: on a topic with only ephemeral channels, its key would last until the topic is busy.
    pub fn is_pending(&self, seq: Seq) -> bool {
        let mut channels = self.channels.with_floor_below(seq.next());
        (self.readable_end()..self.next_seq()).contains(&seq)
            || self.unclaimed.backlog().contains(seq)
            || self.given_up.numbers().contains(seq)
            || (seq < self.next_seq() && channels.any(|channel| !channel.is_finished(seq)))
    }

    /// It counts no message if this one holds no key any more.
    pub(crate) fn impact_of_release(
        &self,
        seq: Seq,
        force: bool,
        settings: &Settings,
        version: u16,
    ) -> Result<Impact, Refusal> {
        let is_kept = (self.kept_from()..self.next_seq()).contains(&seq);
        let holds_key = is_kept || (version >= VERSION_LEVEL_18 && self.is_pending(seq));
        if !holds_key || settings.dedup_key().is_none() || self.released.contains(seq) {
            return Ok(Impact::default());
        }
        let may_deliver = |channel: &&Channel| {
            channel.as_view().is_none() && !channel.is_finished(seq) && !self.channels.is_dead(channel, seq)
        };
        if let Some(channel) = self.channels.iter().find(may_deliver) {
            return Err(Refusal::StillDeliverable(channel.name().clone()));
        }
        let is_given_up = |channel: &Channel| self.channels.is_dead(channel, seq) || channel.withdrawn().contains(seq);
        let is_unclaimed = self.unclaimed.next(seq) == Some(seq);
        if force && (is_unclaimed || !self.channels.iter().any(|channel| channel.begin() <= seq)) {
            return Err(Refusal::NoChannelHasFinished);
        }
        if !force && !self.channels.iter().any(is_given_up) {
            return Err(Refusal::NotGivenUp);
        }
        Ok(Impact {
            messages: 1,
            first: seq,
            end: seq.next(),
            ..Impact::default()
        })
    }

    pub(crate) fn release_key(
        &mut self,
        seq: Seq,
        force: bool,
        settings: &Settings,
        step: &mut Step<'_>,
    ) -> Result<Decision, Refusal> {
        if self.impact_of_release(seq, force, settings, step.version)?.messages > 0 {
            for view in Vec::from_iter(self.channels.dead_in(seq).filter_map(Channel::view)) {
                self.withdraw(view, &[SeqRange::single(seq)], step);
            }
            step.version = step.version.max(VERSION_RELEASED);
            self.released.add(seq);
            if step.has_level_18() {
                self.next_at_release = self.next_seq();
            }
            // Otherwise a redrive would deliver it beside its correction.
            for channel in Vec::from_iter(self.given_up_in(seq)) {
                self.discard_given_up(channel, &[SeqRange::single(seq)], step);
            }
        }
        Ok(Decision::KeyReleased)
    }
}
