//! Where unfinished messages are read that were written into the log once more.
//!
//! One message that waits for an hour would keep all of the log that comes after it. When most of a log's beginning is
//! finished, the leader writes what is not into the log again ([`Event::Retain`](crate::Event::Retain)). From then on
//! the messages are read there, and the log before can be deleted.
//!
//! The numbers below [`Retained::end`] are divided into parts. All messages of a part that some channel still needs are
//! in one entry. So a topic remembers a few bytes for each such entry, however many messages it has.

use std::collections::BTreeMap;

use bytes::BufMut;
use nsquorum_ids::LogIndex;

use crate::format::{FormatError, Reader};
use crate::{Seq, SeqRange};

/// Numbers whose unfinished messages were written again, together in one entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetainedPart {
    /// The numbers.
    pub range: SeqRange,
    /// The entry.
    pub index: LogIndex,
    /// The bytes that their messages take there, finished or not.
    pub bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    pub(crate) index: LogIndex,
    pub(crate) bytes: u64,
}

/// See the module documentation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Retained {
    /// By their first numbers. A part ends where the next one begins.
    parts: BTreeMap<Seq, Place>,
    /// One past the last part; 0 if there is none.
    end: Seq,
    /// The first and the last entry that have some of them, and the bytes of all. These follow from the parts.
    first_index: Option<LogIndex>,
    last_index: Option<LogIndex>,
    bytes: u64,
}

impl Retained {
    pub(crate) fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// How many parts there are.
    pub(crate) fn len(&self) -> usize {
        self.parts.len()
    }

    /// From here on messages are read where they were published.
    pub(crate) const fn end(&self) -> Seq {
        self.end
    }

    /// The first entry that is still needed for them.
    pub(crate) const fn first_index(&self) -> Option<LogIndex> {
        self.first_index
    }

    /// The last entry that has some of them. `None` if no needed message was written again.
    pub const fn last_index(&self) -> Option<LogIndex> {
        self.last_index
    }

    /// The bytes that they take, at most.
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The part that has a number.
    pub fn at(&self, seq: Seq) -> Option<RetainedPart> {
        let (first, place) = self.parts.range(..=seq).next_back()?;
        self.part(*first, *place).filter(|part| part.range.contains(seq))
    }

    /// Everything that was written into the log again and is still needed there.
    pub fn iter(&self) -> impl Iterator<Item = RetainedPart> + '_ {
        self.parts.iter().filter_map(|(first, place)| self.part(*first, *place))
    }

    fn part(&self, first: Seq, place: Place) -> Option<RetainedPart> {
        let next = self.parts.range(first.next()..).next();
        let end = next.map_or(self.end, |(next, _)| *next);
        let Place { index, bytes } = place;
        SeqRange::until(first, end).map(|range| RetainedPart { range, index, bytes })
    }

    /// The unfinished messages of a range are in another entry now. The range begins at or before [`end`](Self::end),
    /// or nothing before it is needed.
    pub(crate) fn put(&mut self, range: SeqRange, place: Place) {
        let end = range.last().next();
        if range.first() > self.end {
            self.parts.clear();
        }
        // What the range leaves of a part is still read where it was.
        let before = self.parts.range(..end).next_back().map(|(_, place)| *place);
        if let Some(before) = before.filter(|_| end < self.end) {
            self.parts.entry(end).or_insert(before);
        }
        self.parts.extract_if(range.first()..end, |_, _| true).for_each(drop);
        self.parts.insert(range.first(), place);
        self.end = self.end.max(end);
        self.add_up();
    }

    /// Drops the parts that lie below `floor`.
    pub(crate) fn prune(&mut self, floor: Seq) {
        if floor >= self.end {
            if !self.is_empty() {
                *self = Self::default();
            }
            return;
        }
        let before = self.parts.len();
        while self.parts.keys().nth(1).is_some_and(|second| *second <= floor) {
            self.parts.pop_first();
        }
        if self.parts.len() < before {
            self.add_up();
        }
    }

    fn add_up(&mut self) {
        self.first_index = self.parts.values().map(|place| place.index).min();
        self.last_index = self.parts.values().map(|place| place.index).max();
        let bytes = self.parts.values().map(|place| place.bytes);
        self.bytes = bytes.fold(0, u64::saturating_add);
    }

    /// `u32 parts, each u64 first number, u64 index, u64 bytes, and from version 9 on u64 that is not used; u64 end`.
    pub(crate) fn encode(&self, has_unused: bool, out: &mut Vec<u8>) {
        out.put_u32_le(u32::try_from(self.parts.len()).expect("4 billion parts would be far more than a disk has"));
        for (first, place) in &self.parts {
            out.put_u64_le(first.get());
            out.put_u64_le(place.index.get());
            out.put_u64_le(place.bytes);
            if has_unused {
                out.put_u64_le(0);
            }
        }
        out.put_u64_le(self.end.get());
    }

    pub(crate) fn decode(has_unused: bool, reader: &mut Reader<'_>) -> Result<Self, FormatError> {
        let mut retained = Self::default();
        for _ in 0..reader.u32("retained messages")? {
            let first = Seq::new(reader.u64("retained messages")?);
            let place = Place {
                index: LogIndex::new(reader.u64("retained messages")?),
                bytes: reader.u64("retained messages")?,
            };
            if has_unused {
                reader.u64("retained messages")?;
            }
            retained.parts.insert(first, place);
        }
        retained.end = Seq::new(reader.u64("retained messages")?);
        let last = retained.parts.last_key_value();
        if last.map_or(retained.end.get() > 0, |(last, _)| *last >= retained.end) {
            return Err(FormatError::Value {
                what: "retained messages",
            });
        }
        retained.add_up();
        Ok(retained)
    }

    /// Whether it agrees with the rest of the state: `floor` is the lowest number that is needed.
    pub(crate) fn is_consistent(&self, floor: Seq, readable_end: Seq, applied: Option<LogIndex>) -> bool {
        let is_applied = |place: &Place| Some(place.index) <= applied;
        self.is_empty()
            || floor < self.end
                && self.end <= readable_end
                && self.parts.keys().nth(1).is_none_or(|second| *second > floor)
                && self.parts.keys().next().is_some_and(|first| *first <= floor)
                && self.parts.values().all(is_applied)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(retained: &mut Retained, first: u64, last: u64, index: u64) {
        let range = SeqRange::new(Seq::new(first), Seq::new(last)).unwrap();
        let place = Place {
            index: LogIndex::new(index),
            bytes: 10,
        };
        retained.put(range, place);
    }

    fn parts(retained: &Retained) -> Vec<(u64, u64, u64)> {
        let numbers = |part: RetainedPart| (part.range.first().get(), part.range.last().get(), part.index.get());
        retained.iter().map(numbers).collect()
    }

    #[test]
    fn a_message_is_read_where_it_was_written_last() {
        let mut retained = Retained::default();
        put(&mut retained, 5, 19, 100);
        put(&mut retained, 20, 29, 101);
        assert_eq!(parts(&retained), [(5, 19, 100), (20, 29, 101)]);
        assert_eq!(retained.first_index(), Some(LogIndex::new(100)));
        put(&mut retained, 5, 9, 200);
        assert_eq!(parts(&retained), [(5, 9, 200), (10, 19, 100), (20, 29, 101)]);
        put(&mut retained, 10, 24, 201);
        assert_eq!(parts(&retained), [(5, 9, 200), (10, 24, 201), (25, 29, 101)]);
        assert_eq!(retained.at(Seq::new(24)).map(|part| part.index.get()), Some(201));
        assert_eq!((retained.at(Seq::new(4)), retained.at(Seq::new(30))), (None, None));
        put(&mut retained, 25, 40, 202);
        assert_eq!(parts(&retained), [(5, 9, 200), (10, 24, 201), (25, 40, 202)]);
        assert_eq!(retained.first_index(), Some(LogIndex::new(200)));
    }

    #[test]
    fn parts_below_the_floor_are_forgotten() {
        let mut retained = Retained::default();
        put(&mut retained, 5, 9, 100);
        put(&mut retained, 10, 19, 101);
        put(&mut retained, 20, 29, 102);
        retained.prune(Seq::new(9));
        assert_eq!(retained.len(), 3);
        retained.prune(Seq::new(15));
        assert_eq!(parts(&retained), [(10, 19, 101), (20, 29, 102)]);
        retained.prune(Seq::new(30));
        assert_eq!(retained, Retained::default());
        put(&mut retained, 50, 59, 103);
        put(&mut retained, 70, 79, 104);
        assert_eq!(parts(&retained), [(70, 79, 104)], "what lies before a gap is finished");
    }
}
