//! At a forwarding node: the messages that the cluster has taken, and that are kept in case it is restored.
//!
//! They are kept in *lots*, each with the mark of the cluster's last answer for it. Neighbouring lots are merged to
//! bound their number. A merged lot is resent whole, and the cluster skips what it has of it.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::BufMut;
use nsquorum_ids::{ClusterId, Gap, Mark, Original, Witness};

use super::originals::Originals;
use crate::format::{FormatError, Reader, read_cluster};
use crate::time::deferral::Deferrals;
use crate::{FirstVerdicts, LogTime, RunId, Seq, SeqSet};

const LOTS_MAX: usize = 256;
/// A merged lot should span no more than this part of the time that all lots span.
const MERGED_PART_OF_TIME: u64 = 16;

/// Who has taken forwarded messages, and how far its topic had come then.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Acknowledgement {
    /// The cluster's lineage. The mark means nothing to other clusters.
    pub lineage: ClusterId,
    /// From the cluster's answer.
    pub mark: Mark,
}

/// A lineage that has taken messages of the topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Taker {
    /// The lineage, or the cluster that a [`Strand`](crate::CopyEvent::Strand) has named.
    pub lineage: ClusterId,
    /// False if all their copies are released.
    pub has_copies: bool,
}

/// Which copies may stay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopyLimits {
    /// Since the cluster took them, without the time in which this node was down.
    pub age_max: Duration,
    /// For all copies of the topic.
    pub bytes_max: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Lot {
    pub(crate) numbers: SeqSet,
    pub(crate) bytes: u64,
    /// These four are of its last request.
    pub(crate) run: RunId,
    /// `None` before version 10 of the state.
    pub(crate) witness: Option<Witness>,
    pub(crate) acknowledgement: Acknowledgement,
    pub(crate) time: LogTime,
}

/// A topic's copies of forwarded messages.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Copies {
    /// In the order in which the cluster took them.
    lots: VecDeque<Lot>,
    /// Of all lots.
    numbers: SeqSet,
    /// Of the last lot that was released.
    released: Option<Acknowledgement>,
    released_witness: Option<Witness>,
    incomplete_at: Option<LogTime>,
    /// One past the last copy that was ever reopened.
    resend_end: Seq,
    /// Of the restored log for which that was last done.
    resend_epoch: u64,
    /// Reopened, and not taken again since.
    reopened: SeqSet,
    pub(crate) verdicts: FirstVerdicts,
    originals: Originals,
    /// Apart from the topic's, so that they do not count towards its limit.
    pub(crate) deferrals: Deferrals,
}

fn encode_witness(witness: Option<Witness>, out: &mut Vec<u8>) {
    out.put_u64_le(witness.map_or(0, |witness| witness.run));
    out.put_u64_le(witness.map_or(0, |witness| witness.number));
}

fn decode_witness(reader: &mut Reader<'_>) -> Result<Option<Witness>, FormatError> {
    let run = reader.u64("a witness")?;
    let number = reader.u64("a witness")?;
    Ok((number > 0).then_some(Witness { run, number }))
}

impl Acknowledgement {
    pub(crate) const ENCODED_BYTES: usize = 40;

    fn is_in(self, lineage: ClusterId, gap: &Gap) -> bool {
        self.lineage == lineage && gap.contains(self.mark)
    }

    /// `16 bytes lineage, u64 epoch, u64 term, u64 next id`.
    pub(crate) fn encode(self, out: &mut Vec<u8>) {
        out.put_slice(self.lineage.as_bytes());
        out.put_u64_le(self.mark.epoch);
        out.put_u64_le(self.mark.term);
        out.put_u64_le(self.mark.next_id);
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, FormatError> {
        let what = "the cluster's mark";
        Ok(Self {
            lineage: read_cluster(reader)?,
            mark: Mark {
                epoch: reader.u64(what)?,
                term: reader.u64(what)?,
                next_id: reader.u64(what)?,
            },
        })
    }
}

impl Lot {
    /// The topic of another epoch may not know the earlier lot, and would store it again.
    fn may_merge_with(&self, later: &Self) -> bool {
        let own = self.acknowledgement;
        let other = later.acknowledgement;
        own.lineage == other.lineage && own.mark.epoch == other.mark.epoch
    }
}

impl Copies {
    /// The messages that are kept.
    pub const fn numbers(&self) -> &SeqSet {
        &self.numbers
    }

    /// About how much of the log they take.
    pub fn bytes(&self) -> u64 {
        self.lots.iter().fold(0, |sum, lot| sum.saturating_add(lot.bytes))
    }

    /// The last mark that a cluster of this lineage has given, also if its copies are released.
    pub fn latest_mark(&self, lineage: ClusterId) -> Option<Mark> {
        let mut newest_first = self
            .lots
            .iter()
            .rev()
            .map(|lot| lot.acknowledgement)
            .chain(self.released);
        Some(newest_first.find(|found| found.lineage == lineage)?.mark)
    }

    /// Of the [`latest_mark`](Self::latest_mark).
    pub fn latest_witness(&self, lineage: ClusterId) -> Option<Witness> {
        match self.lots.iter().rfind(|lot| lot.acknowledgement.lineage == lineage) {
            Some(lot) => lot.witness,
            None if self.released?.lineage == lineage => self.released_witness,
            None => None,
        }
    }

    /// Of the copies, and of the last released ones. A resend of all that a lineage has taken removes it.
    pub fn takers(&self) -> Vec<Taker> {
        let mut takers: Vec<Taker> = Vec::new();
        let mut note = |lineage: ClusterId, has_copies: bool| {
            if takers.iter().all(|taker| taker.lineage != lineage) {
                takers.push(Taker { lineage, has_copies });
            }
        };
        for lot in &self.lots {
            note(lot.acknowledgement.lineage, true);
        }
        if let Some(released) = self.released.filter(|released| Gap::EVERYTHING.contains(released.mark)) {
            note(released.lineage, false);
        }
        takers
    }

    /// If a cluster of this lineage has dropped the copy: the id of the message that had its key.
    pub fn original_of(&self, seq: Seq, lineage: ClusterId) -> Option<u64> {
        self.originals.of(seq, lineage)
    }

    /// When a deferred copy is due, also after it was reopened.
    pub fn due_of(&self, seq: Seq) -> Option<LogTime> {
        self.deferrals.due_of(seq)
    }

    /// The copies that are not due yet. Each takes memory.
    pub fn deferred_count(&self) -> u64 {
        self.deferrals.len() as u64
    }

    pub(crate) fn add_originals(&mut self, lineage: ClusterId, originals: &[Original]) {
        for original in originals {
            let seq = Seq::new(original.number);
            if self.numbers.contains(seq) {
                self.originals.add(seq, lineage, original.id);
            }
        }
    }

    pub(crate) fn strand(&mut self, taker: ClusterId, lineage: ClusterId, gap: &Gap) {
        let of_lots = self.lots.iter_mut().map(|lot| &mut lot.acknowledgement);
        for acknowledgement in of_lots.chain(&mut self.released) {
            if acknowledgement.is_in(lineage, gap) {
                acknowledgement.lineage = taker;
            }
        }
    }

    pub(crate) const fn note_incomplete(&mut self, wall_time: LogTime) {
        self.incomplete_at = Some(wall_time);
    }

    /// What the wall clock showed when the cluster last lacked messages whose copies were released.
    pub const fn incomplete_at(&self) -> Option<LogTime> {
        self.incomplete_at
    }

    /// The messages that travel as a resend, also when they are redriven from the dead letters.
    pub const fn reopened(&self) -> &SeqSet {
        &self.reopened
    }

    /// Of the copies and the reopened messages.
    pub const fn first_verdicts(&self) -> &FirstVerdicts {
        &self.verdicts
    }

    /// The messages below `floor` are finished.
    pub(crate) fn end_resend_of(&mut self, taken: &SeqSet, floor: Seq) {
        if !self.reopened.is_empty() {
            self.reopened.remove_all(taken);
            self.reopened.remove_below(floor);
        }
    }

    pub(crate) fn add(&mut self, lot: Lot) {
        self.numbers.append(&lot.numbers);
        self.lots.push_back(lot);
        if self.lots.len() <= LOTS_MAX {
            return;
        }
        // Lots of one run first: the cluster may have forgotten an earlier run.
        let lots = &self.lots;
        let cost = |place: &usize| {
            let earlier = &lots[*place];
            let later = &lots[place + 1];
            (
                earlier.run != later.run,
                self.would_prolong(*place),
                earlier.bytes.saturating_add(later.bytes),
            )
        };
        let mergeable = (0..lots.len() - 1).filter(|place| lots[*place].may_merge_with(&lots[place + 1]));
        let Some(place) = mergeable.min_by_key(cost) else {
            return self.release_oldest();
        };
        if let Some(earlier) = self.lots.remove(place) {
            let later = &mut self.lots[place];
            later.numbers.append(&earlier.numbers);
            later.bytes = later.bytes.saturating_add(earlier.bytes);
        }
    }

    /// Whether the copies of a lot would stay much longer if it were merged with the next one, whose time they get.
    fn would_prolong(&self, place: usize) -> bool {
        let later = &self.lots[place + 1];
        // States before version 10 merge without this rule.
        if later.witness.is_none() {
            return false;
        }
        let time_of = |place: usize| self.lots[place].time.get();
        let of_all = time_of(self.lots.len() - 1).saturating_sub(time_of(0));
        // Nothing says when the first lot began.
        let of_both = place
            .checked_sub(1)
            .map_or(of_all, |before| later.time.get().saturating_sub(time_of(before)));
        of_both > of_all / MERGED_PART_OF_TIME
    }

    /// When the cluster took the oldest copies, as if this node had never been down.
    pub fn oldest_time(&self) -> Option<LogTime> {
        self.lots.front().map(|lot| lot.time)
    }

    pub(crate) fn release(&mut self, limits: CopyLimits, now: LogTime) {
        while let Some(oldest) = self.lots.front() {
            let age = Duration::from_nanos(now.get().saturating_sub(oldest.time.get()));
            if age < limits.age_max && self.bytes() <= limits.bytes_max {
                break;
            }
            self.release_oldest();
        }
        self.originals
            .retain(|seq, _| self.numbers.contains(seq) || self.reopened.contains(seq));
    }

    fn release_oldest(&mut self) {
        if let Some(oldest) = self.lots.pop_front() {
            self.numbers.remove_all(&oldest.numbers);
            self.verdicts.forget(&oldest.numbers);
            for range in oldest.numbers.ranges() {
                self.deferrals.forget(range);
            }
            self.released = Some(oldest.acknowledgement);
            self.released_witness = oldest.witness;
        }
    }

    /// Takes out the copies that the cluster may lack.
    pub(crate) fn take_lost(&mut self, lineage: ClusterId, gap: &Gap) -> SeqSet {
        let mut lost = SeqSet::default();
        for lot in std::mem::take(&mut self.lots) {
            if !lot.acknowledgement.is_in(lineage, gap) {
                self.lots.push_back(lot);
                continue;
            }
            lost.append(&lot.numbers);
            let doubtful = self.judged_without(gap.after.epoch, lot);
            self.verdicts.forget_stored(&doubtful);
        }
        self.resend_epoch = gap.after.epoch;
        self.reopened.append(&lost);
        self.numbers.remove_all(&lost);
        if let Some(last) = lost.last() {
            self.resend_end = self.resend_end.max(last.next());
        }
        if !gap.is_recorded() && self.originals.is_of(lineage) {
            // The cluster may have given the ids behind the last mark that it has to other messages.
            let kept_mark = self.latest_mark(lineage).filter(|mark| !gap.contains(*mark));
            let end = kept_mark.map_or(0, |mark| mark.next_id);
            self.originals
                .retain(|seq, id| id < end || !self.reopened.contains(seq));
        }
        lost
    }

    /// Notes a loss if the mark of the released copies lies in the gap, and moves that mark out of it.
    pub(crate) fn lose_released(&mut self, lineage: ClusterId, gap: &Gap, wall_time: LogTime) {
        if self.released.is_some_and(|released| released.is_in(lineage, gap)) {
            self.note_incomplete(wall_time);
            self.released_witness = None;
            // Earlier copies were released too, which a restore of an older backup would need.
            self.released = Some(Acknowledgement {
                lineage,
                mark: gap.after,
            });
        }
    }

    /// The copies of a lost lot that were first judged by a topic which may have lacked a part of the restored log.
    /// That topic may have stored a retry of what this log has.
    fn judged_without(&self, restored_epoch: u64, lot: Lot) -> SeqSet {
        if lot.acknowledgement.mark.epoch == restored_epoch {
            return SeqSet::default();
        }
        let mut numbers = lot.numbers;
        if self.resend_epoch == restored_epoch {
            // The log of this epoch is restored again. What was resent the first time had been judged by it.
            numbers.remove_below(self.resend_end);
        }
        numbers
    }

    /// A leader start has moved the log clock. That ages no copy, so a wrong clock releases none.
    pub(crate) fn skip(&mut self, before: LogTime, after: LogTime) {
        for lot in &mut self.lots {
            lot.time = LogTime::new(lot.time.get().saturating_add(after.get() - before.get()));
        }
    }

    pub(crate) fn encoded_bytes_max(&self) -> u64 {
        const FIXED: u64 = 104;
        const LOT: u64 = 144;
        let of_single_copies = self.originals.encoded_bytes_max() + 16 * self.deferred_count();
        let of_resends = self.reopened.size_estimate() + self.verdicts.size_estimate();
        FIXED + LOT * self.lots.len() as u64 + self.numbers.encoded_bytes_max() + of_resends + of_single_copies
    }

    /// `u16 lots, each the number set, u64 bytes, u64 run, its mark, u64 log time; u8 1 if a released mark follows;
    /// u64 wall time of the last incomplete resend, or 0; u64 end of all resends; u64 epoch of the last one; the
    /// reopened numbers; the first verdicts`.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.put_u16_le(self.lots.len() as u16);
        for lot in &self.lots {
            lot.numbers.encode(out);
            out.put_u64_le(lot.bytes);
            out.put_u64_le(lot.run.get());
            lot.acknowledgement.encode(out);
            out.put_u64_le(lot.time.get());
        }
        out.put_u8(u8::from(self.released.is_some()));
        if let Some(released) = self.released {
            released.encode(out);
        }
        out.put_u64_le(self.incomplete_at.map_or(0, LogTime::get));
        out.put_u64_le(self.resend_end.get());
        out.put_u64_le(self.resend_epoch);
        self.reopened.encode(out);
        self.verdicts.encode(out);
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, FormatError> {
        let what = "copies";
        let mut copies = Self::default();
        for _ in 0..reader.u16(what)? {
            copies.add(Lot {
                numbers: SeqSet::decode(reader)?,
                bytes: reader.u64(what)?,
                run: RunId::new(reader.u64(what)?),
                witness: None,
                acknowledgement: Acknowledgement::decode(reader)?,
                time: LogTime::new(reader.u64(what)?),
            });
        }
        if reader.flag(what)? {
            copies.released = Some(Acknowledgement::decode(reader)?);
        }
        let incomplete_at = reader.u64(what)?;
        copies.incomplete_at = (incomplete_at > 0).then_some(LogTime::new(incomplete_at));
        copies.resend_end = Seq::new(reader.u64(what)?);
        copies.resend_epoch = reader.u64(what)?;
        copies.reopened = SeqSet::decode(reader)?;
        copies.verdicts = FirstVerdicts::decode(reader)?;
        Ok(copies)
    }

    /// What version 10 adds: `the witness of each lot and of the released mark, each u64 run, u64 number or 0; the
    /// originals; the deferrals`.
    pub(crate) fn encode_additions(&self, out: &mut Vec<u8>) {
        for lot in &self.lots {
            encode_witness(lot.witness, out);
        }
        encode_witness(self.released_witness, out);
        self.originals.encode(out);
        self.deferrals.encode(out);
    }

    pub(crate) fn decode_additions(&mut self, reader: &mut Reader<'_>) -> Result<(), FormatError> {
        for lot in &mut self.lots {
            lot.witness = decode_witness(reader)?;
        }
        self.released_witness = decode_witness(reader)?;
        self.originals = Originals::decode(reader)?;
        self.deferrals = Deferrals::decode(reader)?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_lots_of_a_quiet_time_are_not_merged_into_one_that_outlasts_them() {
        let mut copies = Copies::default();
        for number in 1..=2000 {
            let mut numbers = SeqSet::default();
            numbers.add(Seq::new(number));
            let mark = Mark {
                epoch: 1,
                term: 1,
                next_id: number,
            };
            copies.add(Lot {
                numbers,
                bytes: if number <= 1000 { 1 } else { 1 << 20 },
                run: RunId::new(1),
                witness: Some(Witness { run: 1, number }),
                acknowledgement: Acknowledgement {
                    lineage: ClusterId::new([0; 16]),
                    mark,
                },
                time: LogTime::new(number),
            });
        }
        assert_eq!(copies.numbers.len(), 2000);
        assert!(
            copies
                .lots
                .iter()
                .all(|lot| lot.numbers.len() <= 2000 / MERGED_PART_OF_TIME)
        );
    }
}
