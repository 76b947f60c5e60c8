//! What the state knows of forwarded messages: at a forwarding node their runs, at the cluster which it has accepted.

use nsquorum_ids::{Gap, Mark, Witness};

use super::queue::Queue;
use super::step::Step;
use crate::forwarding::copies::Lot;
use crate::forwarding::runs::Runs;
use crate::{
    BatchHeader, Channel, ChannelIncarnation, Copies, CopyEvent, Effect, Ending, MessageIds, RunId, Seq, SeqRange,
    SeqSet, TopicState,
};

impl TopicState {
    /// The gap from a mark on, if the topic has come that far without the mark's witness. It then runs on an old copy
    /// of its data. It may lack earlier marks too, so the host asks again.
    pub fn check_witness(&self, witness: Witness, mark: Mark, ids: &MessageIds) -> Option<Gap> {
        let ids = &ids.without_offset();
        let used_until = self.forwarded.used_until(witness);
        let is_witnessed = used_until.is_some_and(|end| ids.of(end) >= mark.next_id);
        let may_be_forgotten = !self.has_witnesses() || mark.next_id <= ids.of(self.forwarded.forgotten_until());
        let is_of_deleted_topic = mark.next_id <= self.seq_base().next().get();
        if is_witnessed || may_be_forgotten || is_of_deleted_topic {
            return None;
        }
        let after = Mark {
            next_id: mark.next_id - 1,
            ..mark
        };
        if mark.epoch == ids.epoch(self.seq_base()) || self.queue.seq_in_log(mark.next_id, ids).is_some() {
            return Some(Gap {
                after,
                ..Gap::EVERYTHING
            });
        }
        // The mark may be the very end of a restored log. Beyond that, an operator has rolled the topic back.
        self.queue.seq_in_log(after.next_id, ids)?;
        Some(Gap {
            after,
            last_id: mark.next_id,
        })
    }

    /// Until which number a run counts as used by this batch.
    pub(super) fn end_of_use(&self, header: &BatchHeader) -> Seq {
        if self.has_witnesses() {
            header.end_seq()
        } else {
            Seq::default()
        }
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
}

impl Copies {
    pub(super) fn apply(&mut self, event: CopyEvent, queue: &mut Queue, runs: &Runs, step: &mut Step<'_>) {
        match event {
            CopyEvent::Keep {
                channel,
                acknowledgement,
                bytes,
                ranges,
            } => {
                let numbers = unfinished_of(queue, channel, &ranges);
                let Some(run) = numbers.first().and_then(|first| runs.of(first)) else {
                    return;
                };
                queue.finish(channel, numbers.ranges().collect(), Ending::Consumed, step);
                let floor = queue.channels.get(channel).map(Channel::floor).unwrap_or_default();
                self.end_resend_of(&numbers, floor);
                let mut witness = None;
                if step.has_witnesses() {
                    witness = numbers.last().map(|last| Witness {
                        run: run.get(),
                        number: last.get(),
                    });
                    for range in numbers.ranges() {
                        self.deferrals.take_from(&mut queue.deferrals, range);
                    }
                }
                let time = step.time;
                self.add(Lot {
                    numbers,
                    bytes,
                    run,
                    witness,
                    acknowledgement,
                    time,
                });
            }
            CopyEvent::Stored(ranges) => {
                let numbers = self.within(&ranges);
                self.verdicts.add_stored(&numbers);
            }
            CopyEvent::Ignored(ranges) => {
                let numbers = self.within(&ranges);
                self.verdicts.add_ignored(&numbers);
            }
            CopyEvent::Release(limits) => {
                let takers = self.takers().len();
                self.release(limits, step.time);
                // Nothing else shows any more that another cluster has taken messages.
                if step.has_witnesses() && self.takers().len() < takers {
                    self.note_incomplete(step.wall_time);
                }
            }
            CopyEvent::Duplicates { lineage, originals } => self.add_originals(lineage, &originals),
            CopyEvent::Strand { taker, lineage, gap } => self.strand(taker, lineage, &gap),
            CopyEvent::Resend { channel, lineage, gap } => {
                if queue
                    .channels
                    .get(channel)
                    .is_none_or(|found| found.as_view().is_some())
                {
                    return;
                }
                let numbers = self.take_lost(lineage, &gap);
                // Released copies may share a mark with lost ones. The next request asks about their own witness.
                if numbers.is_empty() || !step.has_witnesses() {
                    self.lose_released(lineage, &gap, step.wall_time);
                }
                queue.channels.change(channel, |found| found.reopen(&numbers));
                step.effects.push(Effect::Reopened { channel });
            }
        }
    }

    fn within(&self, ranges: &[SeqRange]) -> SeqSet {
        let mut numbers = SeqSet::default();
        for range in ranges {
            numbers.append(&self.numbers().within(*range));
        }
        numbers
    }
}

fn unfinished_of(queue: &Queue, channel: ChannelIncarnation, ranges: &[SeqRange]) -> SeqSet {
    let mut numbers = SeqSet::default();
    let Some(found) = queue.channels.get(channel) else {
        return numbers;
    };
    for range in ranges.iter().filter(|range| range.last() < queue.readable_end()) {
        numbers.append(&found.unfinished_within(*range));
    }
    numbers
}
