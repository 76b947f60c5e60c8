//! The ids of the producers' calls that have stored messages lately, so that a repeated call stores nothing.

use std::collections::{BTreeMap, VecDeque};

use bytes::BufMut;

use crate::format::{FormatError, Reader};
use crate::{LogTime, Seq};

/// The libraries repeat a call for 30 s by default.
const FIRST_TRIES: Bounds = Bounds {
    time_ms: 120_000,
    count: 262_144,
};
/// A frozen node can pass a first try on long after its repeat was stored, and a script retries when it runs again.
const REPEATS: Bounds = Bounds {
    time_ms: 86_400_000,
    count: 262_144,
};
/// Below version 13 of the state.
const FEWER_REPEATS: Bounds = Bounds {
    count: 65_536,
    ..REPEATS
};
/// Of one remembered id.
const ENCODED_BYTES: u64 = 32;

#[derive(Clone, Copy)]
struct Bounds {
    time_ms: u32,
    count: usize,
}

/// With more ids, one that replaces the oldest replaces two, so that its topic gives memory back.
const SHRINKS_ABOVE: u64 = 256;

/// Says that a call is stored, with this batch or an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredCall {
    /// Random, or a hash.
    pub id: u128,
    /// Its first message.
    pub first: Seq,
    /// Whether it has come more than once, or may yet.
    pub is_repeat: bool,
    /// Whether the oldest id goes for it, because the leader's node has no memory for more.
    pub replaces_oldest: bool,
}

impl StoredCall {
    pub(crate) const ENCODED_BYTES: usize = 26;

    /// `u128 id, u64 first message, u8 1 for a repeat, u8 1 if it replaces the oldest`.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.put_u128_le(self.id);
        out.put_u64_le(self.first.get());
        out.put_u8(u8::from(self.is_repeat));
        out.put_u8(u8::from(self.replaces_oldest));
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, FormatError> {
        Ok(Self {
            id: read_id(reader)?,
            first: Seq::new(reader.u64("call")?),
            is_repeat: reader.flag("call")?,
            replaces_oldest: reader.flag("call")?,
        })
    }
}

fn read_id(reader: &mut Reader<'_>) -> Result<u128, FormatError> {
    let (low, high) = (reader.u64("call")?, reader.u64("call")?);
    Ok(u128::from(high) << 64 | u128::from(low))
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Remembered {
    /// Oldest first.
    stored_at: VecDeque<(u128, LogTime)>,
    firsts: BTreeMap<u128, Seq>,
}

impl Remembered {
    fn add(&mut self, id: u128, first: Seq, at: LogTime) {
        if self.firsts.insert(id, first).is_none() {
            self.stored_at.push_back((id, at));
        }
    }

    /// Returns when it was stored.
    fn forget_oldest(&mut self) -> Option<LogTime> {
        let (id, at) = self.stored_at.pop_front()?;
        self.firsts.remove(&id);
        // A burst must not keep its memory for good.
        if self.stored_at.len() < self.stored_at.capacity() / 4 {
            self.stored_at.shrink_to(self.stored_at.capacity() / 2);
        }
        Some(at)
    }

    /// Returns when the newest of those was stored that it has forgotten.
    fn keep_within(&mut self, bounds: Bounds, now: LogTime) -> Option<LogTime> {
        let mut forgotten = None;
        while let Some((_, at)) = self.stored_at.front()
            && (self.stored_at.len() > bounds.count || at.plus_ms(bounds.time_ms) <= now)
        {
            forgotten = self.forget_oldest();
        }
        forgotten
    }

    /// The end of time if it has no id.
    fn oldest_at(&self) -> LogTime {
        self.stored_at.front().map_or(LogTime::new(u64::MAX), |(_, at)| *at)
    }

    fn empty_at(&self, bounds: Bounds) -> Option<LogTime> {
        self.stored_at.back().map(|(_, at)| at.plus_ms(bounds.time_ms))
    }

    /// `u32 calls, each u128 id, u64 first message, u64 log time`.
    fn encode(&self, out: &mut Vec<u8>) {
        out.put_u32_le(self.stored_at.len() as u32);
        for (id, at) in &self.stored_at {
            out.put_u128_le(*id);
            out.put_u64_le(self.firsts[id].get());
            out.put_u64_le(at.get());
        }
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, FormatError> {
        let mut remembered = Self::default();
        for _ in 0..reader.u32("calls")? {
            let (id, first) = (read_id(reader)?, Seq::new(reader.u64("call")?));
            remembered.add(id, first, LogTime::new(reader.u64("call")?));
        }
        Ok(remembered)
    }
}

/// See the module documentation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Calls {
    first_tries: Remembered,
    repeats: Remembered,
    forgotten_until: LogTime,
}

impl Calls {
    /// The first message of the call with this id. If a released key let it store again, that of the later time.
    pub fn first_of(&self, id: u128) -> Option<Seq> {
        let first = self.first_tries.firsts.get(&id);
        first.max(self.repeats.firsts.get(&id)).copied()
    }

    /// The lowest first message of all calls. It goes through all of them.
    pub(crate) fn lowest_first(&self) -> Option<Seq> {
        let firsts = self.first_tries.firsts.values().chain(self.repeats.firsts.values());
        firsts.min().copied()
    }

    /// Every call that was stored after this time is remembered.
    pub const fn forgotten_until(&self) -> LogTime {
        self.forgotten_until
    }

    /// How many ids it has.
    pub fn count(&self) -> u64 {
        (self.first_tries.stored_at.len() + self.repeats.stored_at.len()) as u64
    }

    /// From when on the next batch would forget all first tries, or all repeats.
    pub fn expires_at(&self) -> Option<LogTime> {
        let times = [self.first_tries.empty_at(FIRST_TRIES), self.repeats.empty_at(REPEATS)];
        times.into_iter().flatten().min()
    }

    /// How many ids are older at this time than a first try gets.
    pub fn old_count(&self, now: LogTime) -> u64 {
        let is_old = |(_, at): &(u128, LogTime)| at.plus_ms(FIRST_TRIES.time_ms) <= now;
        self.repeats.stored_at.partition_point(is_old) as u64
    }

    /// Without `goes_by_age`, as below version 13 of the state, all first tries are replaced before any repeat.
    pub(crate) fn record(&mut self, call: StoredCall, now: LogTime, goes_by_age: bool) {
        let replaced = if self.count() > SHRINKS_ABOVE { 2 } else { 1 };
        if call.replaces_oldest && goes_by_age {
            self.forget_oldest(replaced);
        } else if call.replaces_oldest {
            for _ in 0..replaced {
                let forgotten = self.first_tries.forget_oldest();
                let forgotten = forgotten.or_else(|| self.repeats.forget_oldest());
                self.note_forgotten(forgotten);
            }
        }
        if call.is_repeat {
            self.repeats.add(call.id, call.first, now);
        } else {
            self.first_tries.add(call.id, call.first, now);
        }
    }

    pub(crate) fn forget_oldest(&mut self, count: u64) {
        for _ in 0..count.min(self.count()) {
            let forgotten = if self.repeats.oldest_at() <= self.first_tries.oldest_at() {
                self.repeats.forget_oldest()
            } else {
                self.first_tries.forget_oldest()
            };
            self.note_forgotten(forgotten);
        }
    }

    /// A leader start has moved the log clock from `before` to `after`. No id ages by that.
    pub(crate) fn skip(&mut self, before: LogTime, after: LogTime) {
        let skipped = after.get().saturating_sub(before.get());
        for (_, at) in self.first_tries.stored_at.iter_mut().chain(&mut self.repeats.stored_at) {
            *at = LogTime::new(at.get().saturating_add(skipped));
        }
    }

    pub(crate) fn expire(&mut self, now: LogTime, keeps_more_repeats: bool) {
        let repeats = if keeps_more_repeats { REPEATS } else { FEWER_REPEATS };
        let forgotten = self.first_tries.keep_within(FIRST_TRIES, now);
        let forgotten = forgotten.max(self.repeats.keep_within(repeats, now));
        self.note_forgotten(forgotten);
    }

    /// Nothing is known of the calls that were stored until then.
    pub(crate) fn note_forgotten(&mut self, until: Option<LogTime>) {
        self.forgotten_until = self.forgotten_until.max(until.unwrap_or_default());
    }

    pub(crate) fn encoded_bytes(&self) -> u64 {
        16 + self.count() * ENCODED_BYTES
    }

    /// `u64 log time until which calls are forgotten; the first tries; the repeats`.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.put_u64_le(self.forgotten_until.get());
        self.first_tries.encode(out);
        self.repeats.encode(out);
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, FormatError> {
        Ok(Self {
            forgotten_until: LogTime::new(reader.u64("calls")?),
            first_tries: Remembered::decode(reader)?,
            repeats: Remembered::decode(reader)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at_ms(ms: u32) -> LogTime {
        LogTime::default().plus_ms(ms)
    }

    fn call(id: u128, is_repeat: bool) -> StoredCall {
        StoredCall {
            id,
            first: Seq::new(7),
            is_repeat,
            replaces_oldest: false,
        }
    }

    #[test]
    fn a_repeat_outlasts_a_first_try_and_both_survive_encoding() {
        let mut calls = Calls::default();
        calls.record(call(1, false), at_ms(5), true);
        calls.record(call(u128::MAX - 1, true), at_ms(6), true);
        let mut bytes = Vec::new();
        calls.encode(&mut bytes);
        assert_eq!(bytes.len() as u64, calls.encoded_bytes());
        assert_eq!(Calls::decode(&mut Reader::new(&bytes)).unwrap(), calls);

        calls.expire(calls.expires_at().unwrap(), true);
        assert_eq!(
            [1, u128::MAX - 1].map(|id| calls.first_of(id)),
            [None, Some(Seq::new(7))]
        );
        assert_eq!(calls.forgotten_until(), at_ms(5));
        calls.expire(calls.expires_at().unwrap(), true);
        assert_eq!((calls.count(), calls.forgotten_until()), (0, at_ms(6)));
    }

    #[test]
    fn the_oldest_id_goes_first_and_none_ages_in_an_outage() {
        let mut calls = Calls::default();
        calls.record(call(1, true), at_ms(1), true);
        calls.record(call(2, false), at_ms(2), true);
        let replacing = StoredCall {
            replaces_oldest: true,
            ..call(3, false)
        };
        calls.record(replacing, at_ms(3), true);
        assert_eq!([1, 2].map(|id| calls.first_of(id).is_some()), [false, true]);

        calls.skip(at_ms(3), at_ms(900_000));
        calls.expire(at_ms(900_000), true);
        assert_eq!(calls.count(), 2);
    }

    #[test]
    fn what_a_bound_forgets_is_noted() {
        let mut calls = Calls::default();
        for id in 0..=FIRST_TRIES.count {
            calls.record(call(id as u128, false), at_ms(if id == 0 { 1 } else { 2 }), true);
        }
        calls.expire(at_ms(2), true);
        assert_eq!((calls.first_of(0), calls.forgotten_until()), (None, at_ms(1)));
        let replacing = StoredCall {
            replaces_oldest: true,
            ..call(0, false)
        };
        calls.record(replacing, at_ms(3), true);
        assert_eq!((calls.first_of(1), calls.forgotten_until()), (None, at_ms(2)));
        assert_eq!(calls.count(), FIRST_TRIES.count as u64 - 1);
    }
}
