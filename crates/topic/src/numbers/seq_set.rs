//! A set of message numbers with one encoding per content.

use bytes::BufMut;
use roaring::RoaringTreemap;

use crate::format::{FormatError, Reader};
use crate::{Seq, SeqRange};

/// Numbers of one block share all bits but the lowest 16.
const BLOCK_BITS: u32 = 16;
const BITMAP_BYTES: usize = 8192;
const RANGE_BYTES: usize = 4;
/// With more ranges than this the bitmap is the shorter form.
const RANGES_MAX: usize = BITMAP_BYTES / RANGE_BYTES;
/// So many numbers are faster one by one than as a range or a set, which goes through their whole block. Consumers that
/// share a channel finish such short ranges all the time.
const FEW: u64 = 8;
const KIND_RANGES: u8 = 0;
const KIND_BITMAP: u8 = 1;

/// A set of message numbers: a few bits for each where they are dense. Roaring containers in memory, an own form when
/// encoded.
///
/// Roaring's portable form is not used for encoding: which container a block has there (array, bitmap, runs) depends on
/// the order of insertions, and a digest needs equal bytes for equal sets. Here a block holds its maximal ranges, or,
/// if those are more than `RANGES_MAX`, a bitmap; the content alone decides.
///
/// ```text
/// u32  blocks, ascending; each:
///   u64  number >> 16
///   u8   kind
///   kind 0: u16 ranges, then per range u16 first, u16 last (inclusive; maximal, ascending)
///   kind 1: 8192 bytes, bit i of byte i / 8 (lowest first) = number with low bits i
/// ```
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SeqSet {
    numbers: RoaringTreemap,
    /// How many there are: the containers would have to be added up.
    count: u64,
}

impl Eq for SeqSet {}

impl From<SeqRange> for SeqSet {
    fn from(range: SeqRange) -> Self {
        let mut numbers = Self::default();
        numbers.insert(range);
        numbers
    }
}

impl SeqSet {
    /// Whether the number is in the set.
    pub fn contains(&self, seq: Seq) -> bool {
        self.numbers.contains(seq.get())
    }

    /// How many numbers it has.
    pub const fn len(&self) -> u64 {
        self.count
    }

    /// Whether it has none.
    pub const fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// The numbers, ascending.
    pub fn iter(&self) -> impl Iterator<Item = Seq> + '_ {
        self.numbers.iter().map(Seq::new)
    }

    /// The numbers from `from` on, ascending.
    pub fn iter_from(&self, from: Seq) -> impl Iterator<Item = Seq> + '_ {
        let mut numbers = self.numbers.iter();
        numbers.advance_to(from.get());
        numbers.map(Seq::new)
    }

    /// The numbers as maximal ranges, ascending.
    pub fn ranges(&self) -> impl Iterator<Item = SeqRange> + '_ {
        let mut numbers = self.iter().peekable();
        std::iter::from_fn(move || {
            let first = numbers.next()?;
            let mut last = first;
            while let Some(next) = numbers.next_if(|next| next.get() - 1 == last.get()) {
                last = next;
            }
            SeqRange::new(first, last)
        })
    }

    /// Moves its numbers within a range into another set.
    pub(crate) fn move_to(&mut self, range: SeqRange, other: &mut Self) {
        if self.count_in(range) > 0 {
            let within = self.iter_from(range.first()).take_while(|seq| *seq <= range.last());
            within.for_each(|seq| _ = other.add(seq));
            self.remove_range(range);
        }
    }

    /// The numbers that lie in a range.
    #[must_use]
    pub fn within(&self, range: SeqRange) -> Self {
        let spanned = self.first().zip(self.last());
        let spanned = spanned.and_then(|(first, last)| SeqRange::new(range.first().max(first), range.last().min(last)));
        let mut within = spanned.map(Self::from).unwrap_or_default();
        within.split_off_missing(self);
        within
    }

    /// Removes a range.
    pub fn remove_range(&mut self, range: SeqRange) {
        self.count -= self.numbers.remove_range(range.first().get()..=range.last().get());
    }

    /// The lowest number.
    pub fn first(&self) -> Option<Seq> {
        self.numbers.min().map(Seq::new)
    }

    /// The highest number.
    pub fn last(&self) -> Option<Seq> {
        self.numbers.max().map(Seq::new)
    }

    /// How many numbers of the range it has.
    pub fn count_in(&self, range: SeqRange) -> u64 {
        let numbers = range.first().get()..=range.last().get();
        if numbers.end() - numbers.start() < FEW {
            return numbers.filter(|number| self.numbers.contains(*number)).count() as u64;
        }
        self.numbers.range_cardinality(numbers)
    }

    /// Removes the consecutive numbers that begin at `from`. Returns the first one that it did not have.
    pub(crate) fn remove_run(&mut self, from: Seq) -> Seq {
        if let Some(missing) = (0..FEW).map(|offset| from.plus(offset)).find(|seq| !self.remove(*seq)) {
            return missing;
        }
        let end = self.first_missing(from.plus(FEW));
        self.count -= self.numbers.remove_range(from.get()..end.get());
        end
    }

    /// The first number from `from` on that it does not have.
    pub(crate) fn first_missing(&self, from: Seq) -> Seq {
        let is_full = |first: u64, count: u64| {
            let end = first.checked_add(count);
            end.is_some_and(|end| self.numbers.range_cardinality(first..end) == count)
        };
        // Twice as far each time, then half as far each time: there may be a hundred million in a row.
        let (mut next, mut step) = (from.get(), 1);
        while is_full(next, step) {
            next += step;
            step *= 2;
        }
        while step > 1 {
            let half = step / 2;
            if is_full(next, half) {
                next += half;
                step -= half;
            } else {
                step = half;
            }
        }
        Seq::new(next)
    }

    /// How many numbers it has in common with another set.
    pub fn count_common(&self, other: &Self) -> u64 {
        if self.is_empty() || other.is_empty() {
            return 0;
        }
        if other.count <= FEW {
            return other.iter().filter(|seq| self.contains(*seq)).count() as u64;
        }
        self.numbers.intersection_len(&other.numbers)
    }

    /// Adds a range; returns how many of its numbers are new.
    pub fn insert(&mut self, range: SeqRange) -> u64 {
        let new = self.numbers.insert_range(range.first().get()..=range.last().get());
        self.count += new;
        new
    }

    /// Adds a number; returns whether it is new.
    pub fn add(&mut self, seq: Seq) -> bool {
        let is_new = self.numbers.insert(seq.get());
        self.count += u64::from(is_new);
        is_new
    }

    /// Removes a number; returns whether it was there.
    pub fn remove(&mut self, seq: Seq) -> bool {
        let was_there = self.numbers.remove(seq.get());
        self.count -= u64::from(was_there);
        was_there
    }

    /// Removes everything below a number.
    pub fn remove_below(&mut self, end: Seq) {
        self.count -= self.numbers.remove_range(..end.get());
    }

    /// Removes and returns the lowest numbers, ascending, at most `count_max`.
    pub fn take_first(&mut self, count_max: usize) -> Vec<Seq> {
        let taken: Vec<Seq> = self.iter().take(count_max).collect();
        if let Some(last) = taken.last() {
            self.count -= self.numbers.remove_range(..=last.get());
        }
        taken
    }

    /// Removes and returns everything that another set does not have.
    pub fn split_off_missing(&mut self, other: &Self) -> Self {
        let missing = if self.count <= FEW {
            self.numbers
                .iter()
                .filter(|number| !other.numbers.contains(*number))
                .collect()
        } else {
            &self.numbers - &other.numbers
        };
        self.numbers -= &missing;
        let count = missing.len();
        self.count -= count;
        Self {
            numbers: missing,
            count,
        }
    }

    /// Removes everything that another set has.
    pub fn remove_all(&mut self, other: &Self) {
        if other.count <= FEW {
            return other.iter().for_each(|seq| _ = self.remove(seq));
        }
        self.count -= self.count_common(other);
        self.numbers -= &other.numbers;
    }

    /// Adds everything that another set has.
    pub fn append(&mut self, other: &Self) {
        if other.count <= FEW {
            return other.iter().for_each(|seq| _ = self.add(seq));
        }
        self.count += other.count - self.count_common(other);
        self.numbers |= &other.numbers;
    }

    /// About how many bytes [`encode`](Self::encode) writes, at worst: a range takes four, and numbers that are
    /// dense a bit each.
    pub(crate) fn encoded_bytes_max(&self) -> u64 {
        let (Some(first), Some(last)) = (self.first(), self.last()) else {
            return 0;
        };
        let blocks = (last.get() >> BLOCK_BITS) - (first.get() >> BLOCK_BITS) + 1;
        let bitmaps = blocks.saturating_mul(BITMAP_BYTES as u64);
        // A range ends only at a missing number or with its block.
        let missing = (last.get() - first.get()).saturating_sub(self.count - 1);
        let ranges = self.count.min(missing.saturating_add(blocks));
        ranges.saturating_mul(RANGE_BYTES as u64).min(bitmaps)
    }

    /// [`encoded_bytes_max`](Self::encoded_bytes_max), and what each block costs beside its numbers. It follows from
    /// the content alone, so apply may decide by it.
    pub(crate) fn size_estimate(&self) -> u64 {
        const BLOCK_BYTES: u64 = 64;
        let (Some(first), Some(last)) = (self.first(), self.last()) else {
            return 0;
        };
        let spanned = (last.get() >> BLOCK_BITS) - (first.get() >> BLOCK_BITS) + 1;
        let blocks = spanned.min(self.count);
        self.encoded_bytes_max().saturating_add(blocks * BLOCK_BYTES)
    }

    /// Removes the lowest numbers, a block at a time, until the set takes about so many bytes or fewer.
    pub(crate) fn shrink_to(&mut self, bytes_max: u64) {
        while self.size_estimate() > bytes_max
            && let Some(first) = self.first()
        {
            let block_last = first.get() | ((1 << BLOCK_BITS) - 1);
            self.count -= self.numbers.remove_range(..=block_last);
        }
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let count_at = out.len();
        out.put_u32_le(0);
        let mut blocks = 0_u32;
        let mut block = Block::default();
        for (high, bitmap) in self.numbers.bitmaps() {
            let mut ranges = bitmap.iter();
            while let Some(range) = ranges.next_range() {
                for key in range.start() >> BLOCK_BITS..=range.end() >> BLOCK_BITS {
                    let base = u64::from(high) << (u32::BITS - BLOCK_BITS) | u64::from(key);
                    if base != block.base {
                        blocks += u32::from(block.write(out));
                        block = Block {
                            base,
                            ranges: Vec::new(),
                        };
                    }
                    let first = key << BLOCK_BITS;
                    let last = first | u32::from(u16::MAX);
                    block
                        .ranges
                        .push((first.max(*range.start()) as u16, last.min(*range.end()) as u16));
                }
            }
        }
        blocks += u32::from(block.write(out));
        out[count_at..count_at + 4].copy_from_slice(&blocks.to_le_bytes());
    }

    /// Reads a set. Accepts encodings that are not canonical; whoever decodes a state compares the whole of it.
    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, FormatError> {
        let mut set = Self::default();
        for _ in 0..reader.u32("number set")? {
            let base = reader.u64("number set block")?;
            if base > u64::MAX >> BLOCK_BITS {
                return Err(FormatError::Value {
                    what: "number set block",
                });
            }
            let base = base << BLOCK_BITS;
            match reader.u8("number set block")? {
                KIND_RANGES => set.read_ranges(base, reader)?,
                KIND_BITMAP => set.read_bitmap(base, reader)?,
                _ => {
                    return Err(FormatError::Value {
                        what: "number set block",
                    });
                }
            }
        }
        Ok(set)
    }

    fn read_ranges(&mut self, base: u64, reader: &mut Reader<'_>) -> Result<(), FormatError> {
        for _ in 0..reader.u16("number set block")? {
            let first = base | u64::from(reader.u16("number set range")?);
            let last = base | u64::from(reader.u16("number set range")?);
            self.count += self.numbers.insert_range(first..=last);
        }
        Ok(())
    }

    fn read_bitmap(&mut self, base: u64, reader: &mut Reader<'_>) -> Result<(), FormatError> {
        let bitmap = reader.take(BITMAP_BYTES, "number set bitmap")?;
        for (at, byte) in bitmap.iter().enumerate() {
            for bit in (0..8).filter(|bit| byte & (1 << bit) != 0) {
                self.count += u64::from(self.numbers.insert(base | (at as u64 * 8 + bit)));
            }
        }
        Ok(())
    }
}

/// A block while it is gathered: its maximal ranges of low halves, ascending.
#[derive(Default)]
struct Block {
    base: u64,
    ranges: Vec<(u16, u16)>,
}

impl Block {
    /// Writes the block unless it is empty; returns whether it did.
    fn write(&self, out: &mut Vec<u8>) -> bool {
        if self.ranges.is_empty() {
            return false;
        }
        out.put_u64_le(self.base);
        if self.ranges.len() <= RANGES_MAX {
            out.put_u8(KIND_RANGES);
            out.put_u16_le(self.ranges.len() as u16);
            for (first, last) in &self.ranges {
                out.put_u16_le(*first);
                out.put_u16_le(*last);
            }
        } else {
            out.put_u8(KIND_BITMAP);
            let at = out.len();
            out.put_bytes(0, BITMAP_BYTES);
            for low in self.ranges.iter().flat_map(|(first, last)| *first..=*last) {
                out[at + usize::from(low / 8)] |= 1 << (low % 8);
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded(set: &SeqSet) -> Vec<u8> {
        let mut out = Vec::new();
        set.encode(&mut out);
        out
    }

    fn single(seq: u64) -> SeqRange {
        SeqRange::single(Seq::new(seq))
    }

    fn range(first: u64, last: u64) -> SeqRange {
        SeqRange::new(Seq::new(first), Seq::new(last)).unwrap()
    }

    fn assert_round_trip(set: &SeqSet) {
        let bytes = encoded(set);
        let mut reader = Reader::new(&bytes);
        let decoded = SeqSet::decode(&mut reader).unwrap();
        assert_eq!(reader.remaining(), 0);
        assert_eq!(decoded.iter().collect::<Vec<_>>(), set.iter().collect::<Vec<_>>());
        assert_eq!(encoded(&decoded), bytes);
    }

    /// A block of 20,000 runs would be walked at each change. As a bitmap it takes constant time, and 8 KiB.
    #[test]
    fn scattered_numbers_that_come_as_short_ranges_make_no_runs() {
        let mut set = SeqSet::default();
        for first in (0..65_000).step_by(5) {
            set.append(&range(first, first + 2).into());
        }
        assert_eq!(set.len(), 39_000);
        assert!(set.numbers.serialized_size() < BITMAP_BYTES + 100);
    }

    #[test]
    fn the_count_follows_operations_with_small_and_large_sets() {
        for last in [103, 5_000] {
            let (mut set, other) = (SeqSet::from(range(0, 101)), SeqSet::from(range(100, last)));
            set.append(&other);
            assert_eq!((set.len(), set.numbers.len()), (last + 1, last + 1));
            assert_eq!(set.within(range(100, u64::MAX)), other);
            set.remove_all(&range(100, last + 2).into());
            assert_eq!(set, range(0, 99).into());
        }
    }

    #[test]
    fn equal_sets_have_equal_bytes_however_they_were_filled() {
        // Runs across container and 32-bit borders, lone numbers, a block with more ranges than a bitmap is worth.
        let mut numbers: Vec<u64> = (65_000..140_000).chain([7, 9, 11]).collect();
        numbers.extend(u64::from(u32::MAX) - 5..u64::from(u32::MAX) + 70_000);
        numbers.extend((0..6_000).map(|i| (1 << 40) + 2 * i));
        numbers.push(u64::MAX);
        let mut ascending = SeqSet::default();
        for seq in &numbers {
            assert_eq!(ascending.insert(single(*seq)), 1);
        }
        let mut descending = SeqSet::default();
        for seq in numbers.iter().rev() {
            descending.insert(single(*seq));
        }
        // Filled by ranges, with neighbours that are removed again.
        let mut ranges = SeqSet::default();
        ranges.insert(range(0, 80_000));
        ranges.remove_below(Seq::new(65_000));
        ranges.insert(range(70_000, 139_999));
        ranges.insert(range(u64::from(u32::MAX) - 5, u64::from(u32::MAX) + 69_999));
        for seq in [7, 9, 11, u64::MAX]
            .into_iter()
            .chain((0..6_000).map(|i| (1 << 40) + 2 * i))
        {
            ranges.insert(single(seq));
        }

        assert_eq!(encoded(&ascending), encoded(&descending));
        assert_eq!(encoded(&ascending), encoded(&ranges));
        assert_round_trip(&ascending);
    }

    #[test]
    fn many_numbers_take_a_bit_each() {
        let mut set = SeqSet::default();
        assert_eq!(set.encoded_bytes_max(), 0);
        set.insert(range(1, 3));
        assert_eq!(set.encoded_bytes_max(), 4);
        // The worst case: nothing is next to anything.
        let mut odd = SeqSet::default();
        (0..500_000).for_each(|i| _ = odd.add(Seq::new(2 * i + 1)));
        assert_eq!(odd.encoded_bytes_max(), 16 * 8192);
        let encoded = encoded(&odd).len() as u64;
        assert!(encoded <= odd.encoded_bytes_max() + 16 * 9 + 4, "{encoded}");
    }

    #[test]
    fn a_block_is_the_shorter_of_ranges_and_bitmap() {
        let mut set = SeqSet::default();
        for i in 0..RANGES_MAX as u64 {
            set.insert(single(2 * i));
        }
        assert_eq!(encoded(&set).len(), 4 + 8 + 1 + 2 + RANGES_MAX * RANGE_BYTES);
        assert_round_trip(&set);
        set.insert(single(2 * RANGES_MAX as u64));
        assert_eq!(encoded(&set).len(), 4 + 8 + 1 + BITMAP_BYTES);
        assert_round_trip(&set);
        set.insert(range(0, 65_535));
        assert_eq!(encoded(&set).len(), 4 + 8 + 1 + 2 + RANGE_BYTES);
        assert_round_trip(&set);
    }

    #[test]
    fn sets_are_compared_and_split() {
        let mut set = SeqSet::default();
        set.insert(range(1, 9));
        let mut other = SeqSet::default();
        other.insert(range(4, 5));
        other.insert(range(8, 20));
        assert_eq!((set.count_common(&other), other.count_common(&set)), (4, 4));
        let missing = set.split_off_missing(&other);
        let numbers = |set: &SeqSet| set.iter().map(Seq::get).collect::<Vec<_>>();
        assert_eq!((numbers(&missing), missing.len()), (vec![1, 2, 3, 6, 7], 5));
        assert_eq!((numbers(&set), set.len()), (vec![4, 5, 8, 9], 4));
        set.append(&missing);
        assert_eq!(set.take_first(3), [1, 2, 3].map(Seq::new));
        assert!(set.remove(Seq::new(5)) && !set.remove(Seq::new(5)));
        assert_eq!((numbers(&set), set.len()), (vec![4, 6, 7, 8, 9], 5));
        assert_eq!(set.take_first(9).len(), 5);
        assert!(set.is_empty() && set.take_first(9).is_empty());
    }

    #[test]
    fn the_first_missing_number_is_found_behind_any_range() {
        let mut set = SeqSet::default();
        set.insert(range(5, 9));
        set.insert(range(11, 200_000));
        let missing = |from| set.first_missing(Seq::new(from)).get();
        assert_eq!([4, 5, 9, 10].map(missing), [4, 10, 10, 10]);
        assert_eq!([11, 12, 65_536, 199_999, 200_000].map(missing), [200_001; 5]);
        for last in 300_000..300_040 {
            set.insert(range(300_000, last));
            assert_eq!(set.first_missing(Seq::new(300_000)).get(), last + 1);
        }
    }

    #[test]
    fn insert_counts_only_new_numbers() {
        let mut set = SeqSet::default();
        assert_eq!(set.insert(range(10, 19)), 10);
        assert_eq!(set.insert(range(5, 24)), 10);
        assert_eq!(set.count_in(range(8, 30)), 17);
        set.remove_below(Seq::new(20));
        assert_eq!(
            (set.first(), set.last(), set.len()),
            (Some(Seq::new(20)), Some(Seq::new(24)), 5)
        );
    }

    #[test]
    fn a_long_run_is_estimated_at_a_few_bytes_for_each_block() {
        let mut set = SeqSet::default();
        set.insert(SeqRange::new(Seq::new(2), Seq::new(1_000_000)).unwrap());
        assert_eq!(set.encoded_bytes_max(), 16 * RANGE_BYTES as u64);
        set.remove(Seq::new(500));
        assert_eq!(set.encoded_bytes_max(), 17 * RANGE_BYTES as u64);
    }
}
