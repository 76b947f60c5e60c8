//! Messages that a consumer has finished at their sixth delivery or later, on a channel without dead letters.
//!
//! Its library has probably given them up. They are finished for everybody, so they hold no key and no floor. But the
//! log keeps them, and users meet them among the dead letters.

use std::collections::{BTreeMap, BTreeSet};

use bytes::BufMut;
use nsquorum_ids::LogIndex;

use crate::batch::failure::{Failure, read_reason, write_reason};
use crate::format::{FormatError, Reader};
use crate::{Attempts, ChannelIncarnation, LogTime, Seq, SeqRange, SeqSet};

/// Of so many given-up messages of a topic it is remembered how they were given up. A state below version 12 has no
/// others.
pub const GIVEN_UP_MAX: usize = 10_000;

/// How one message was given up on one channel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GivenUpMessage {
    /// How many messages of the topic were given up before it.
    pub ordinal: u64,
    /// Its deliveries, the last one included.
    pub attempts: Attempts,
    /// The entry with its FIN.
    pub index: LogIndex,
    /// What the wall clocks showed: nanoseconds since 1970.
    pub at: LogTime,
    /// The last reason that a consumer had given. The log may lose it when the message is written again.
    pub failure: Option<Failure>,
    /// Whether it had failed again after that reason, without one.
    pub is_reason_earlier: bool,
    /// The log clock, without the time between leaders. Only the state's encoding needs it.
    time_without_downtime: LogTime,
}

/// A FIN that gives a message up.
#[derive(Clone, Debug)]
pub(crate) struct SuspectFinish {
    pub(crate) seq: Seq,
    pub(crate) attempts: Attempts,
    pub(crate) index: LogIndex,
    pub(crate) time: LogTime,
    pub(crate) wall_time: LogTime,
    pub(crate) failure: Option<Failure>,
    pub(crate) is_reason_earlier: bool,
}

/// What is remembered of a channel's newest messages.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct List {
    by_seq: BTreeMap<Seq, GivenUpMessage>,
    by_ordinal: BTreeMap<u64, Seq>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ListLength {
    length: usize,
    channel: ChannelIncarnation,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    seq: Seq,
    channel: ChannelIncarnation,
}

/// See the module documentation.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct GivenUp {
    /// Only channels that have some.
    by_channel: BTreeMap<ChannelIncarnation, SeqSet>,
    lists: BTreeMap<ChannelIncarnation, List>,
    total: u64,
    /// Only states below version 12 forget messages.
    forgotten: u64,
    /// What leader starts have added to the log clock, in nanoseconds.
    skipped: u64,
    // The rest follows from the numbers and the lists.
    lengths: BTreeSet<ListLength>,
    by_ordinal: BTreeMap<u64, Place>,
    numbers: SeqSet,
    number_bytes: u64,
}

impl GivenUp {
    /// The messages that some channel has given up.
    pub const fn numbers(&self) -> &SeqSet {
        &self.numbers
    }

    /// Those of one channel; `None` if it has none.
    pub fn of(&self, channel: ChannelIncarnation) -> Option<&SeqSet> {
        self.by_channel.get(&channel)
    }

    /// Whether a channel has given this message up.
    pub fn contains(&self, channel: ChannelIncarnation, seq: Seq) -> bool {
        self.of(channel).is_some_and(|numbers| numbers.contains(seq))
    }

    /// How many there are, once for each channel.
    pub fn count(&self) -> u64 {
        self.by_channel.values().map(SeqSet::len).sum()
    }

    /// How many this channel has.
    pub fn count_of(&self, channel: ChannelIncarnation) -> u64 {
        self.of(channel).map_or(0, SeqSet::len)
    }

    /// How many were ever given up. It is the next ordinal.
    pub const fn total(&self) -> u64 {
        self.total
    }

    /// What their numbers take in the encoded state, at most.
    pub const fn number_bytes(&self) -> u64 {
        self.number_bytes
    }

    /// How a message was given up, if it is among the newest.
    pub fn get(&self, channel: ChannelIncarnation, seq: Seq) -> Option<&GivenUpMessage> {
        self.lists.get(&channel)?.by_seq.get(&seq)
    }

    /// The reasons that are known of the last failures of a channel's messages.
    pub fn reasons(&self, channel: ChannelIncarnation) -> impl Iterator<Item = (Seq, &str)> {
        let messages = self.lists.get(&channel).into_iter().flat_map(|list| &list.by_seq);
        let explained = messages.filter(|(_, message)| !message.is_reason_earlier);
        explained.filter_map(|(seq, message)| Some((*seq, &*message.failure.as_ref()?.reason)))
    }

    /// What a channel has given up from this number on, ascending.
    pub fn listed_from(&self, channel: ChannelIncarnation, from: Seq) -> impl Iterator<Item = Seq> + '_ {
        self.of(channel)
            .into_iter()
            .flat_map(move |numbers| numbers.iter_from(from))
    }

    /// What a channel has given up within these ranges.
    pub(crate) fn listed_within(&self, channel: ChannelIncarnation, ranges: &[SeqRange]) -> SeqSet {
        let mut numbers = SeqSet::default();
        if let Some(all) = self.of(channel) {
            for range in ranges {
                numbers.insert(*range);
            }
            numbers.split_off_missing(all);
        }
        numbers
    }

    /// Beyond [`GIVEN_UP_MAX`] the longest list loses its oldest entry, so one failing consumer displaces nobody
    /// else's. The message itself stays if `all_stay`.
    pub(crate) fn add(&mut self, channel: ChannelIncarnation, finish: SuspectFinish, all_stay: bool) {
        let message = GivenUpMessage {
            ordinal: self.total,
            attempts: finish.attempts,
            index: finish.index,
            at: finish.wall_time,
            failure: finish.failure,
            is_reason_earlier: finish.is_reason_earlier,
            time_without_downtime: LogTime::new(finish.time.get().saturating_sub(self.skipped)),
        };
        self.total = self.total.saturating_add(1);
        let seq = finish.seq;
        self.insert(Place { seq, channel }, message);
        if self.by_ordinal.len() > GIVEN_UP_MAX
            && let Some(oldest) = self.oldest_of_longest()
        {
            if all_stay {
                self.remove_entry(oldest);
            } else {
                self.forget(oldest);
            }
        }
    }

    fn oldest_of_longest(&self) -> Option<Place> {
        let channel = self.lengths.last()?.channel;
        let seq = *self.lists.get(&channel)?.by_ordinal.values().next()?;
        Some(Place { seq, channel })
    }

    fn forget(&mut self, place: Place) {
        self.take(place.channel, &[SeqRange::single(place.seq)]);
        self.forgotten = self.forgotten.saturating_add(1);
    }

    pub(crate) fn forget_below(&mut self, ordinal: u64) {
        for place in Vec::from_iter(self.by_ordinal.range(..ordinal).map(|(_, place)| *place)) {
            self.forget(place);
        }
    }

    /// Removes and returns what a channel has given up within these ranges.
    pub(crate) fn take(&mut self, channel: ChannelIncarnation, ranges: &[SeqRange]) -> SeqSet {
        let numbers = self.listed_within(channel, ranges);
        self.remove(channel, &numbers);
        numbers
    }

    pub(crate) fn remove_list(&mut self, channel: ChannelIncarnation) {
        let all = self.of(channel).cloned().unwrap_or_default();
        self.remove(channel, &all);
    }

    /// After a seek the channel's new incarnation has what lies before the target.
    pub(crate) fn follow_seek(&mut self, old: ChannelIncarnation, new: ChannelIncarnation, target: Seq) {
        let entries = self.lists.get(&old).map(|list| list.by_seq.clone()).unwrap_or_default();
        let staying = self.listed_within(old, SeqRange::until(Seq::default(), target).as_slice());
        self.remove_list(old);
        self.add_numbers(new, &staying);
        for (seq, message) in entries.into_iter().filter(|(seq, _)| *seq < target) {
            self.insert(Place { seq, channel: new }, message);
        }
    }

    /// A leader start has moved the log clock from `before` to `after`.
    pub(crate) fn skip(&mut self, before: LogTime, after: LogTime) {
        if !self.lists.is_empty() {
            self.skipped = self.skipped.saturating_add(after.get() - before.get());
        }
    }

    fn insert(&mut self, place: Place, message: GivenUpMessage) {
        self.remove_entry(place);
        self.by_ordinal.insert(message.ordinal, place);
        self.change_list(place.channel, |list| {
            list.by_ordinal.insert(message.ordinal, place.seq);
            list.by_seq.insert(place.seq, message);
        });
        self.change_numbers(place.channel, |numbers| _ = numbers.add(place.seq));
        self.numbers.add(place.seq);
    }

    fn add_numbers(&mut self, channel: ChannelIncarnation, added: &SeqSet) {
        self.change_numbers(channel, |numbers| numbers.append(added));
        self.numbers.append(added);
    }

    fn remove(&mut self, channel: ChannelIncarnation, removed: &SeqSet) {
        let (Some(first), Some(last)) = (removed.first(), removed.last()) else {
            return;
        };
        let entries = self.lists.get(&channel).into_iter();
        let entries = entries.flat_map(|list| list.by_seq.range(first..=last).map(|(seq, _)| *seq));
        for seq in Vec::from_iter(entries.filter(|seq| removed.contains(*seq))) {
            self.remove_entry(Place { seq, channel });
        }
        self.change_numbers(channel, |numbers| numbers.remove_all(removed));
        let mut of_nobody = removed.clone();
        for others in self.by_channel.values() {
            of_nobody.remove_all(others);
        }
        self.numbers.remove_all(&of_nobody);
    }

    fn remove_entry(&mut self, place: Place) {
        let Some(ordinal) = self.get(place.channel, place.seq).map(|message| message.ordinal) else {
            return;
        };
        self.change_list(place.channel, |list| {
            list.by_seq.remove(&place.seq);
            list.by_ordinal.remove(&ordinal);
        });
        self.by_ordinal.remove(&ordinal);
    }

    fn change_numbers(&mut self, channel: ChannelIncarnation, change: impl FnOnce(&mut SeqSet)) {
        let numbers = self.by_channel.entry(channel).or_default();
        self.number_bytes -= numbers.size_estimate();
        change(numbers);
        self.number_bytes += numbers.size_estimate();
        if numbers.is_empty() {
            self.by_channel.remove(&channel);
        }
    }

    fn change_list(&mut self, channel: ChannelIncarnation, change: impl FnOnce(&mut List)) {
        let list = self.lists.entry(channel).or_default();
        self.lengths.remove(&ListLength {
            length: list.by_seq.len(),
            channel,
        });
        change(list);
        let length = list.by_seq.len();
        if length == 0 {
            self.lists.remove(&channel);
        } else {
            self.lengths.insert(ListLength { length, channel });
        }
    }

    /// Whether `are_finished` holds for the messages of each channel.
    pub(crate) fn is_consistent(&self, are_finished: impl Fn(ChannelIncarnation, &SeqSet) -> bool) -> bool {
        self.by_ordinal.len() == self.lists.values().map(|list| list.by_seq.len()).sum::<usize>()
            && self.by_ordinal.keys().all(|ordinal| *ordinal < self.total)
            && self
                .by_channel
                .iter()
                .all(|(channel, numbers)| are_finished(*channel, numbers))
    }

    pub(crate) fn encoded_bytes_max(&self) -> u64 {
        32 + 315 * self.by_ordinal.len() as u64 + self.number_bytes
    }

    /// `u64 total, u64 forgotten, u64 skipped; u32 messages, each u64 channel, u64 number, u64 ordinal, u16 attempts,
    /// u64 index, u64 wall time, u64 log time without what was skipped`. From version 11 on, each then has `u8 1 if it
    /// has a reason, and then u64 wall time, u8 bytes of the reason, the reason`. From version 12 on, 2 in place of
    /// that 1 marks an earlier reason.
    pub(crate) fn encode(&self, has_reasons: bool, out: &mut Vec<u8>) {
        out.put_u64_le(self.total);
        out.put_u64_le(self.forgotten);
        out.put_u64_le(self.skipped);
        out.put_u32_le(self.by_ordinal.len() as u32);
        for (channel, list) in &self.lists {
            for (seq, message) in &list.by_seq {
                out.put_u64_le(channel.get());
                out.put_u64_le(seq.get());
                out.put_u64_le(message.ordinal);
                out.put_u16_le(message.attempts.get());
                out.put_u64_le(message.index.get());
                out.put_u64_le(message.at.get());
                out.put_u64_le(message.time_without_downtime.get());
                if has_reasons {
                    out.put_u8(u8::from(message.failure.is_some()) + u8::from(message.is_reason_earlier));
                }
                if let Some(failure) = &message.failure {
                    out.put_u64_le(failure.at.get());
                    write_reason(&failure.reason, out);
                }
            }
        }
    }

    /// `u32 channels, each u64 channel, number set`.
    pub(crate) fn encode_numbers(&self, out: &mut Vec<u8>) {
        out.put_u32_le(self.by_channel.len() as u32);
        for (channel, numbers) in &self.by_channel {
            out.put_u64_le(channel.get());
            numbers.encode(out);
        }
    }

    pub(crate) fn decode_numbers(&mut self, reader: &mut Reader<'_>) -> Result<(), FormatError> {
        let what = "given-up messages";
        for _ in 0..reader.u32(what)? {
            let channel = ChannelIncarnation::new(reader.u64(what)?);
            self.add_numbers(channel, &SeqSet::decode(reader)?);
        }
        Ok(())
    }

    pub(crate) fn decode(has_reasons: bool, reader: &mut Reader<'_>) -> Result<Self, FormatError> {
        let what = "given-up messages";
        let mut given_up = Self {
            total: reader.u64(what)?,
            forgotten: reader.u64(what)?,
            skipped: reader.u64(what)?,
            ..Self::default()
        };
        for _ in 0..reader.u32(what)? {
            let channel = ChannelIncarnation::new(reader.u64(what)?);
            let seq = Seq::new(reader.u64(what)?);
            let mut message = GivenUpMessage {
                ordinal: reader.u64(what)?,
                attempts: Attempts::new(reader.u16(what)?),
                index: LogIndex::new(reader.u64(what)?),
                at: LogTime::new(reader.u64(what)?),
                time_without_downtime: LogTime::new(reader.u64(what)?),
                failure: None,
                is_reason_earlier: false,
            };
            let reason_mark = if has_reasons { reader.u8(what)? } else { 0 };
            if reason_mark > 2 {
                return Err(FormatError::Value { what });
            }
            message.is_reason_earlier = reason_mark == 2;
            if reason_mark > 0 {
                let at = LogTime::new(reader.u64(what)?);
                let reason = read_reason(reader)?;
                message.failure = Some(Failure { reason, at });
            }
            given_up.insert(Place { seq, channel }, message);
        }
        Ok(given_up)
    }
}
