//! What the state knows of forwarded messages: at a forwarding node their runs, at the cluster which it has accepted.

use super::{Effect, TopicState};
use crate::batch::CopyEvent;
use crate::copies::{Copies, Lot};
use crate::{Channel, ChannelIncarnation, NewestAccepted, RunId, Seq, SeqRange, SeqSet};

impl TopicState {
    /// At a forwarding node: the run of an unfinished message or a copy. `None` until the next `BeginRun`.
    pub fn run_of(&self, seq: Seq) -> Option<RunId> {
        self.runs.of(seq)
    }

    /// The numbers of a forwarding node's run that this topic has accepted.
    pub fn accepted_of(&self, run: RunId) -> Option<&SeqSet> {
        self.forwarded.accepted(run)
    }

    /// The newest of the messages that this topic has accepted of a forwarding node's run.
    pub fn newest_of(&self, run: RunId) -> Option<NewestAccepted> {
        self.forwarded.newest(run)
    }

    /// One past the last message that a forwarding node has resent to this topic.
    pub const fn resent_end(&self) -> Seq {
        self.resent_end
    }

    pub(super) fn begin_run(&mut self, run: RunId) {
        let mut runs = std::mem::take(&mut self.runs);
        runs.begin(run, |range| !self.needed_within(range).is_empty());
        self.runs = runs;
    }

    /// Whether a forwarding node has used this topic.
    pub const fn has_runs(&self) -> bool {
        !self.runs.is_empty()
    }

    /// At a forwarding node: the forwarded messages that it keeps.
    pub const fn copies(&self) -> &Copies {
        &self.copies
    }

    pub(super) fn change_copies(&mut self, event: CopyEvent, effects: &mut Vec<Effect>) {
        match event {
            CopyEvent::Keep {
                channel,
                acknowledgement,
                bytes,
                ranges,
            } => {
                let numbers = self.unfinished_of(channel, &ranges);
                let Some(run) = numbers.first().and_then(|first| self.run_of(first)) else {
                    return;
                };
                self.finish(channel, numbers.ranges().collect(), effects);
                let floor = self.channel(channel).map(Channel::floor).unwrap_or_default();
                self.copies.end_resend_of(&numbers, floor);
                let time = self.time();
                self.copies.add(Lot {
                    numbers,
                    bytes,
                    run,
                    acknowledgement,
                    time,
                });
            }
            CopyEvent::Stored(ranges) => {
                let numbers = self.copies_within(&ranges);
                self.copies.verdicts.add_stored(&numbers);
            }
            CopyEvent::Ignored(ranges) => {
                let numbers = self.copies_within(&ranges);
                self.copies.verdicts.add_ignored(&numbers);
            }
            CopyEvent::Release(limits) => self.copies.release(limits, self.time()),
            CopyEvent::Resend { channel, lineage, gap } => {
                if self.channel(channel).is_none_or(|found| found.as_view().is_some()) {
                    return;
                }
                let numbers = self.copies.take_lost(lineage, &gap, self.wall_time_at(self.time()));
                self.channels.change(channel, |found| found.reopen(&numbers));
                effects.push(Effect::Reopened { channel });
            }
        }
    }

    fn copies_within(&self, ranges: &[SeqRange]) -> SeqSet {
        let mut numbers = SeqSet::default();
        for range in ranges {
            numbers.append(&self.copies.numbers().within(*range));
        }
        numbers
    }

    fn unfinished_of(&self, channel: ChannelIncarnation, ranges: &[SeqRange]) -> SeqSet {
        let mut numbers = SeqSet::default();
        let Some(found) = self.channel(channel) else {
            return numbers;
        };
        for range in ranges.iter().filter(|range| range.last() < self.readable_end()) {
            numbers.append(&found.unfinished_within(*range));
        }
        numbers
    }
}
