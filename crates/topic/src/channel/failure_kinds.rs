//! The kind of each unfinished message's last failure.
//!
//! A topic keeps only some thousand reasons in full. A kind has a set of numbers, so it costs a few bits a message.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::BufMut;

use super::reason_pattern::{MASK, Split, join};
use crate::batch::failure::{read_reason, write_reason};
use crate::format::{FormatError, Reader};
use crate::{RequeueCause, Seq, SeqRange, SeqSet};

/// The kind of a message that has failed without a reason, or whose reason is not known any more.
pub const NO_REASON: &str = "(no reason known)";

/// The kind of the failures for whose own kinds a channel has no room.
pub const FURTHER_KINDS: &str = "(all further kinds)";
const TIMED_OUT: &str = "Timed out";
const DISCONNECTED: &str = "Disconnected";

/// Of one pattern. With more kinds, its place with the most values is masked.
const VARIANTS_MAX: usize = 32;
/// So many values make groups although none of them has come twice.
const FEW_VALUES: usize = 4;
/// More values make groups only if each has so many messages on average.
const MESSAGES_PER_VALUE_MIN: u64 = 2;
/// A kind with so many messages is a group whatever the other kinds are, so it stays when they go.
const LASTING_GROUP_MIN: u64 = 3;

/// Of one channel, beside [`FURTHER_KINDS`].
const KINDS_MAX: usize = 1000;
/// What the kinds of a topic take when they are encoded. Beyond it, failures get no kind.
pub(crate) const KIND_BYTES_MAX: u64 = 16 << 20;

type Words = Vec<Box<str>>;

/// The kinds that have one pattern, by their values. A place is masked in all of them or in none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Variants(BTreeMap<Words, SeqSet>);

impl Variants {
    fn add(&mut self, mut values: Words, seq: Seq) {
        let known = self.0.keys().next().cloned().unwrap_or_else(|| values.clone());
        for (place, (value, known)) in values.iter_mut().zip(&known).enumerate() {
            if **known == *MASK {
                *value = MASK.into();
            } else if **value == *MASK {
                self.mask(place);
            }
        }
        self.0.entry(values).or_default().add(seq);
        while self.0.len() > VARIANTS_MAX
            && let Some(place) = self.places().max_by_key(|place| self.value_count(*place))
        {
            self.mask(place);
        }
    }

    fn places(&self) -> Range<usize> {
        0..self.0.keys().next().map_or(0, Vec::len)
    }

    fn value_count(&self, place: usize) -> usize {
        BTreeSet::from_iter(self.0.keys().map(|values| &values[place])).len()
    }

    /// The places whose values hardly repeat.
    fn noisy_places(&self) -> Vec<usize> {
        let messages: u64 = self.0.values().map(SeqSet::len).sum();
        let is_noisy = |count: usize| count > FEW_VALUES && count as u64 * MESSAGES_PER_VALUE_MIN > messages;
        self.places()
            .filter(|place| is_noisy(self.value_count(*place)))
            .collect()
    }

    fn mask(&mut self, place: usize) {
        for (mut values, numbers) in std::mem::take(&mut self.0) {
            values[place] = MASK.into();
            self.0.entry(values).or_default().append(&numbers);
        }
    }
}

/// A channel's failed messages by the kinds of their last failures. Empty before version 12 of the state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FailureKinds {
    /// No number is in two sets, and no set is empty.
    by_pattern: BTreeMap<Words, Variants>,
    /// The messages that have been given a reason since they last came back.
    explained: SeqSet,
    /// The messages of all kinds. This and the next two follow from the kinds, and are not encoded.
    members: SeqSet,
    count: usize,
    bytes: u64,
}

impl FailureKinds {
    /// What a failure is called for which its consumer has given no reason.
    pub const fn words_of(cause: RequeueCause) -> &'static str {
        match cause {
            RequeueCause::Timeout => TIMED_OUT,
            RequeueCause::Disconnect => DISCONNECTED,
            RequeueCause::Requeue | RequeueCause::Buried | RequeueCause::Later => NO_REASON,
        }
    }

    /// The messages that have a kind.
    pub const fn members(&self) -> &SeqSet {
        &self.members
    }

    /// Whether the message's last failure has come without a reason.
    pub(super) fn lacks_reason(&self, seq: Seq) -> bool {
        let mut kinds = [TIMED_OUT, DISCONNECTED, NO_REASON].into_iter();
        kinds.any(|words| {
            let variants = self.by_pattern.get([Box::from(words)].as_slice());
            variants.is_some_and(|variants| variants.0.values().any(|numbers| numbers.contains(seq)))
        })
    }

    /// Gives a message without a kind that of this reason.
    pub fn add(&mut self, seq: Seq, reason: &str) {
        let Split { pattern, values } = Split::of(reason);
        let is_known = |variants: &Variants| {
            variants.0.keys().any(|known| {
                let mut pairs = known.iter().zip(&values);
                pairs.all(|(known, value)| **known == *MASK || known == value)
            })
        };
        let always_fits = [TIMED_OUT, DISCONNECTED, NO_REASON, FURTHER_KINDS].contains(&reason);
        if self.count >= KINDS_MAX && !always_fits && !self.by_pattern.get(&pattern).is_some_and(is_known) {
            return self.add(seq, FURTHER_KINDS);
        }
        let variants = self.by_pattern.entry(pattern).or_default();
        self.count -= variants.0.len();
        variants.add(values, seq);
        self.count += variants.0.len();
        self.members.add(seq);
    }

    /// The messages by the texts of their kinds, with `#` for values that hardly repeat.
    pub fn into_groups(self) -> BTreeMap<String, SeqSet> {
        let mut groups = BTreeMap::<String, SeqSet>::new();
        for (pattern, variants) in self.by_pattern {
            let noisy_places = variants.noisy_places();
            for (mut values, numbers) in variants.0 {
                if numbers.len() < LASTING_GROUP_MIN {
                    noisy_places.iter().for_each(|place| values[*place] = MASK.into());
                }
                groups.entry(join(&pattern, &values)).or_default().append(&numbers);
            }
        }
        groups
    }

    /// A consumer has given a reason. `has_room` is about the topic's bound.
    pub(crate) fn note_reason(&mut self, seq: Seq, reason: &str, has_room: bool) {
        self.replace(seq, reason, has_room);
        self.explained.add(seq);
    }

    /// A message has come back. Without a new reason, its earlier one does not say why.
    pub(crate) fn note_requeue(&mut self, seq: Seq, cause: RequeueCause, has_room: bool) {
        if self.explained.remove(seq) || cause == RequeueCause::Later {
            return;
        }
        // Most consumers never give a reason, and their messages need no kind to show that.
        let words = Self::words_of(cause);
        if words != NO_REASON || self.members.contains(seq) {
            self.replace(seq, words, has_room);
        }
    }

    /// Their next failures are new ones, even if a reason has come after their last.
    pub(crate) fn note_redrive(&mut self, numbers: &SeqSet) {
        self.explained.remove_all(numbers);
    }

    fn replace(&mut self, seq: Seq, reason: &str, has_room: bool) {
        self.remove(SeqRange::single(seq));
        if has_room {
            self.add(seq, reason);
            self.measure();
        }
    }

    /// These messages are finished.
    pub(crate) fn remove(&mut self, range: SeqRange) {
        if !self.explained.is_empty() {
            self.explained.remove_range(range);
        }
        if self.members.is_empty() || self.members.count_in(range) == 0 {
            return;
        }
        self.members.remove_range(range);
        for variants in self.by_pattern.values_mut() {
            let hit = variants.0.values_mut().filter(|numbers| numbers.count_in(range) > 0);
            hit.for_each(|numbers| numbers.remove_range(range));
            variants.0.retain(|_, numbers| !numbers.is_empty());
        }
        self.by_pattern.retain(|_, variants| !variants.0.is_empty());
        self.measure();
    }

    fn measure(&mut self) {
        /// A pattern and its values have at most 255 bytes, and a byte for the length of each word.
        const TEXT_BYTES_MAX: u64 = 520;
        let sets = || self.by_pattern.values().flat_map(|variants| variants.0.values());
        self.count = sets().count();
        self.bytes = sets().map(|numbers| TEXT_BYTES_MAX + numbers.size_estimate()).sum();
    }

    /// About what the encoding takes, at worst.
    pub(crate) fn encoded_bytes_max(&self) -> u64 {
        self.bytes + self.explained.size_estimate()
    }

    /// The messages that it knows anything of.
    pub(super) const fn sets(&self) -> [&SeqSet; 2] {
        [&self.members, &self.explained]
    }

    /// `number set of the explained; u32 patterns, each: u8 values; one more word than that; u32 kinds, each its values
    /// as words, and a number set`. A word is `u8 bytes, the text`.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        self.explained.encode(out);
        out.put_u32_le(self.by_pattern.len() as u32);
        for (pattern, variants) in &self.by_pattern {
            out.put_u8((pattern.len() - 1) as u8);
            pattern.iter().for_each(|part| write_reason(part, out));
            out.put_u32_le(variants.0.len() as u32);
            for (values, numbers) in &variants.0 {
                values.iter().for_each(|value| write_reason(value, out));
                numbers.encode(out);
            }
        }
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, FormatError> {
        let what = "kinds of failures";
        let read_words = |count, reader: &mut Reader<'_>| (0..count).map(|_| read_reason(reader)).collect();
        let mut kinds = Self {
            explained: SeqSet::decode(reader)?,
            ..Self::default()
        };
        for _ in 0..reader.u32(what)? {
            let value_count = usize::from(reader.u8(what)?);
            let pattern: Result<Words, FormatError> = read_words(value_count + 1, reader);
            let pattern = pattern?;
            for _ in 0..reader.u32(what)? {
                let (values, numbers) = (read_words(value_count, reader)?, SeqSet::decode(reader)?);
                if numbers.is_empty() || kinds.members.count_common(&numbers) > 0 {
                    return Err(FormatError::Value { what });
                }
                kinds.members.append(&numbers);
                let variants = kinds.by_pattern.entry(pattern.clone()).or_default();
                variants.0.insert(values, numbers);
            }
        }
        kinds.measure();
        Ok(kinds)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failed(reasons: impl IntoIterator<Item = String>) -> FailureKinds {
        let mut kinds = FailureKinds::default();
        for (number, reason) in (1..).zip(reasons) {
            kinds.note_reason(Seq::new(number), &reason, true);
            kinds.note_requeue(Seq::new(number), RequeueCause::Requeue, true);
        }
        kinds
    }

    fn counts(kinds: &FailureKinds) -> Vec<String> {
        let groups = kinds.clone().into_groups().into_iter();
        groups
            .map(|(text, numbers)| format!("{} {text}", numbers.len()))
            .collect()
    }

    #[test]
    fn a_number_makes_groups_only_if_it_takes_few_values() {
        for count in [6, 30, 3000] {
            let kinds = failed((0..count).map(|n| format!("RE-{n}: status {}", [422, 503, 503][n % 3])));
            let expected = [(count / 3, 422), (count / 3 * 2, 503)];
            let expected = expected.map(|(count, status)| format!("{count} RE-#: status {status}"));
            assert_eq!(counts(&kinds), expected);
        }
    }

    #[test]
    fn a_hundred_thousand_failures_of_twenty_kinds_take_a_few_bits_each_and_are_read_back() {
        let kinds = failed((0..100_000).map(|n| format!("request {n}: status {}", 400 + n % 20)));
        assert_eq!(
            counts(&kinds),
            Vec::from_iter((400..420).map(|n| format!("5000 request #: status {n}")))
        );
        let mut bytes = Vec::new();
        kinds.encode(&mut bytes);
        assert!(bytes.len() as u64 <= kinds.encoded_bytes_max() && bytes.len() < 400_000);
        assert_eq!(FailureKinds::decode(&mut Reader::new(&bytes)), Ok(kinds));
    }

    #[test]
    fn only_the_last_failure_counts_until_the_message_is_finished() {
        let mut kinds = failed(["database is down".to_owned()]);
        let seq = Seq::new(1);
        for (cause, group) in [
            (RequeueCause::Later, "1 database is down"),
            (RequeueCause::Timeout, "1 Timed out"),
            (RequeueCause::Requeue, "1 (no reason known)"),
        ] {
            kinds.note_requeue(seq, cause, true);
            assert_eq!(counts(&kinds), [group]);
        }
        kinds.note_reason(seq, "late", true);
        kinds.remove(SeqRange::single(seq));
        assert_eq!(kinds, FailureKinds::default());
    }

    #[test]
    fn at_the_bound_known_kinds_go_on_counting() {
        let word = |n: usize| format!("{} {}", "x".repeat(n / 100 + 1), "y".repeat(n % 100 + 1));
        let kinds = failed((0..=KINDS_MAX).chain([0]).map(word));
        assert_eq!(kinds.count, KINDS_MAX + 1);
        assert_eq!(counts(&kinds)[..2], ["1 (all further kinds)", "2 x y"]);
    }

    #[test]
    fn a_status_stays_a_group_beside_an_address_rare_statuses_and_noisy_numbers() {
        let texts = ["422", "422", "422", "400", "404", "409", "500", "192.0.2.7:443"];
        let kinds = failed(texts.map(|text| format!("failed: {text}")));
        assert_eq!(counts(&kinds), ["5 failed: #", "3 failed: 422"]);
        let kinds = failed((0..3000).map(|n| format!("{}: worker {}, row {}", [422, 503][n % 2], n % 19, n % 29)));
        assert_eq!(
            counts(&kinds),
            ["1500 422: worker #, row #", "1500 503: worker #, row #"]
        );
    }
}
