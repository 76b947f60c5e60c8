//! Messages that a consumer has finished at their sixth delivery or later, on a channel without dead letters.
//!
//! Its library has probably given them up. They are finished for everybody, but the log keeps them, so that an
//! administrator can bring them back. They age as the [kept log](crate::Kept) does.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::BufMut;
use nsquorum_ids::LogIndex;

use crate::batch::failure::{Failure, read_reason, write_reason};
use crate::format::{FormatError, Reader};
use crate::{Attempts, ChannelIncarnation, LogTime, Seq, SeqRange, SeqSet};

/// Of all channels of a topic together.
pub const GIVEN_UP_MAX: usize = 10_000;

/// How long each of them is kept.
pub const GIVEN_UP_AGE_MAX: Duration = Duration::from_secs(7 * 24 * 3600);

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
    /// The log clock, without the time between leaders.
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
}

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
    lists: BTreeMap<ChannelIncarnation, List>,
    total: u64,
    forgotten: u64,
    /// What leader starts have added to the log clock, in nanoseconds.
    skipped: u64,
    // The rest follows from the lists.
    lengths: BTreeSet<ListLength>,
    by_ordinal: BTreeMap<u64, Place>,
    places: BTreeSet<Place>,
    numbers: SeqSet,
}

impl GivenUp {
    /// The messages that some channel lists.
    pub const fn numbers(&self) -> &SeqSet {
        &self.numbers
    }

    /// How many are listed, once for each channel.
    pub fn count(&self) -> usize {
        self.places.len()
    }

    /// How many this channel lists.
    pub fn count_of(&self, channel: ChannelIncarnation) -> usize {
        self.lists.get(&channel).map_or(0, |list| list.by_seq.len())
    }

    /// How many were ever given up. It is the next ordinal.
    pub const fn total(&self) -> u64 {
        self.total
    }

    /// How many were forgotten because of a bound.
    pub const fn forgotten(&self) -> u64 {
        self.forgotten
    }

    /// How a message was given up, if this channel lists it.
    pub fn get(&self, channel: ChannelIncarnation, seq: Seq) -> Option<&GivenUpMessage> {
        self.lists.get(&channel)?.by_seq.get(&seq)
    }

    /// What a channel lists from this number on, ascending.
    pub fn listed_from(&self, channel: ChannelIncarnation, from: Seq) -> impl Iterator<Item = Seq> + '_ {
        let list = self.lists.get(&channel).into_iter();
        list.flat_map(move |list| list.by_seq.range(from..).map(|(seq, _)| *seq))
    }

    /// What a channel lists within these ranges.
    pub(crate) fn listed_within(&self, channel: ChannelIncarnation, ranges: &[SeqRange]) -> SeqSet {
        let mut numbers = SeqSet::default();
        for range in ranges {
            for seq in self
                .listed_from(channel, range.first())
                .take_while(|seq| range.contains(*seq))
            {
                numbers.add(seq);
            }
        }
        numbers
    }

    /// When the oldest one expires, by the present leader's log clock.
    pub fn next_expiry(&self) -> Option<LogTime> {
        self.oldest_first().next().map(|message| self.expiry_of(message))
    }

    /// All messages below this ordinal have expired.
    pub fn expired_below(&self, now: LogTime) -> u64 {
        let young = self.oldest_first().find(|message| self.expiry_of(message) > now);
        young.map_or(self.total, |message| message.ordinal)
    }

    /// The ordinal below which the oldest `count` lie.
    pub fn end_of_oldest(&self, count: usize) -> u64 {
        self.by_ordinal.keys().nth(count).copied().unwrap_or(self.total)
    }

    fn oldest_first(&self) -> impl Iterator<Item = &GivenUpMessage> {
        self.by_ordinal
            .values()
            .filter_map(|place| self.get(place.channel, place.seq))
    }

    const fn expiry_of(&self, message: &GivenUpMessage) -> LogTime {
        let time = message.time_without_downtime.get().saturating_add(self.skipped);
        LogTime::new(time.saturating_add(GIVEN_UP_AGE_MAX.as_nanos() as u64))
    }

    /// Beyond the bound the longest list loses its oldest message, so one failing consumer displaces nobody else's.
    pub(crate) fn add(&mut self, channel: ChannelIncarnation, finish: SuspectFinish) {
        let message = GivenUpMessage {
            ordinal: self.total,
            attempts: finish.attempts,
            index: finish.index,
            at: finish.wall_time,
            failure: finish.failure,
            time_without_downtime: LogTime::new(finish.time.get().saturating_sub(self.skipped)),
        };
        self.total = self.total.saturating_add(1);
        self.insert(
            Place {
                seq: finish.seq,
                channel,
            },
            message,
        );
        if self.count() > GIVEN_UP_MAX
            && let Some(oldest) = self.oldest_of_longest()
        {
            self.forget(oldest);
        }
    }

    fn oldest_of_longest(&self) -> Option<Place> {
        let channel = self.lengths.last()?.channel;
        let seq = *self.lists.get(&channel)?.by_ordinal.values().next()?;
        Some(Place { seq, channel })
    }

    fn forget(&mut self, place: Place) {
        self.remove(place);
        self.forgotten = self.forgotten.saturating_add(1);
    }

    pub(crate) fn forget_below(&mut self, ordinal: u64) {
        for place in Vec::from_iter(self.by_ordinal.range(..ordinal).map(|(_, place)| *place)) {
            self.forget(place);
        }
    }

    /// Removes and returns what a channel lists within these ranges.
    pub(crate) fn take(&mut self, channel: ChannelIncarnation, ranges: &[SeqRange]) -> SeqSet {
        let numbers = self.listed_within(channel, ranges);
        for seq in numbers.iter() {
            self.remove(Place { seq, channel });
        }
        numbers
    }

    pub(crate) fn remove_list(&mut self, channel: ChannelIncarnation) {
        for seq in Vec::from_iter(self.listed_from(channel, Seq::default())) {
            self.remove(Place { seq, channel });
        }
    }

    /// After a seek the channel's new incarnation lists what lies before the target.
    pub(crate) fn follow_seek(&mut self, old: ChannelIncarnation, new: ChannelIncarnation, target: Seq) {
        for seq in Vec::from_iter(self.listed_from(old, Seq::default())) {
            if let Some(message) = self.remove(Place { seq, channel: old })
                && seq < target
            {
                self.insert(Place { seq, channel: new }, message);
            }
        }
    }

    /// A leader start has moved the log clock from `before` to `after`.
    pub(crate) fn skip(&mut self, before: LogTime, after: LogTime) {
        if !self.lists.is_empty() {
            self.skipped = self.skipped.saturating_add(after.get() - before.get());
        }
    }

    fn places_of(&self, seq: Seq) -> impl Iterator<Item = Place> + '_ {
        let first = Place {
            seq,
            channel: ChannelIncarnation::default(),
        };
        self.places
            .range(first..)
            .copied()
            .take_while(move |place| place.seq == seq)
    }

    fn insert(&mut self, place: Place, message: GivenUpMessage) {
        self.remove(place);
        self.by_ordinal.insert(message.ordinal, place);
        self.change_list(place.channel, |list| {
            list.by_ordinal.insert(message.ordinal, place.seq);
            list.by_seq.insert(place.seq, message);
        });
        self.places.insert(place);
        self.numbers.add(place.seq);
    }

    fn remove(&mut self, place: Place) -> Option<GivenUpMessage> {
        let message = self.get(place.channel, place.seq)?.clone();
        self.change_list(place.channel, |list| {
            list.by_seq.remove(&place.seq);
            list.by_ordinal.remove(&message.ordinal);
        });
        self.by_ordinal.remove(&message.ordinal);
        self.places.remove(&place);
        if self.places_of(place.seq).next().is_none() {
            self.numbers.remove(place.seq);
        }
        Some(message)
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

    /// Whether `is_finished` holds for each message on the channel that lists it.
    pub(crate) fn is_consistent(&self, is_finished: impl Fn(ChannelIncarnation, Seq) -> bool) -> bool {
        self.by_ordinal.len() == self.count()
            && self.by_ordinal.keys().all(|ordinal| *ordinal < self.total)
            && self.places.iter().all(|place| is_finished(place.channel, place.seq))
    }

    pub(crate) fn encoded_bytes_max(&self) -> u64 {
        28 + 315 * self.count() as u64
    }

    /// `u64 total, u64 forgotten, u64 skipped; u32 messages, each u64 channel, u64 number, u64 ordinal, u16 attempts,
    /// u64 index, u64 wall time, u64 log time without what was skipped`. From version 11 on, each then has `u8 1 if it
    /// has a reason, and then u64 wall time, u8 bytes of the reason, the reason`.
    pub(crate) fn encode(&self, has_reasons: bool, out: &mut Vec<u8>) {
        out.put_u64_le(self.total);
        out.put_u64_le(self.forgotten);
        out.put_u64_le(self.skipped);
        out.put_u32_le(self.count() as u32);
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
                    out.put_u8(u8::from(message.failure.is_some()));
                }
                if let Some(failure) = &message.failure {
                    out.put_u64_le(failure.at.get());
                    write_reason(&failure.reason, out);
                }
            }
        }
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
            };
            if has_reasons && reader.flag(what)? {
                let at = LogTime::new(reader.u64(what)?);
                let reason = read_reason(reader)?;
                message.failure = Some(Failure { reason, at });
            }
            given_up.insert(Place { seq, channel }, message);
        }
        Ok(given_up)
    }
}
