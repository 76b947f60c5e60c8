//! Order per key: which unfinished message is the first of its key, and which wait behind it.
//!
//! Nothing of this is replicated. A leader reads every unfinished message once, in the order of the numbers, and only
//! then asks whether it is held, deferred or dead. A message is delivered only while it is the first of its key, and
//! stays the first until its FIN is applied. Messages without a key share one.

use std::collections::{BTreeMap, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};

use nsquorum_topic::{Attempts, Channel, Key, Seq, SeqRange, SeqSet};

use crate::limits::shared_budget::{BudgetShare, SharedBudget};

/// What a key takes in memory, and what its line takes beside the numbers.
const KEY_BYTES: u64 = 128;
const LINE_BYTES: usize = 64;
/// What a key takes beside that where keys take turns: its place at the tail.
const TURN_BYTES: u64 = 128;

/// So much a channel may read ahead although others have used half of the node's budget.
const AHEAD_BYTES_MIN: u64 = 2 << 20;

/// More FINs are worth an entry, and too many to look through at each step.
const LINGERING_MAX: usize = 16;

/// Stands for a key of any length. Two keys with one digest would share a line, which keeps the order of both.
type KeyDigest = [u64; 2];

fn digest(key: Option<&Key>) -> KeyDigest {
    let mut hasher = DefaultHasher::new();
    key.hash(&mut hasher);
    [0, 1].map(|half| {
        hasher.write_u8(half);
        hasher.finish()
    })
}

/// Stands for `u32::MAX` numbers between two messages of a key. No real gap is 0.
const LONG_GAP: u32 = 0;

/// The messages of a key behind its first one.
#[derive(Debug)]
struct Line {
    /// From each number to the next.
    gaps: VecDeque<u32>,
    last: Seq,
}

impl Line {
    fn push(&mut self, seq: Seq) {
        let mut gap = seq.get() - self.last.get();
        while gap > u64::from(u32::MAX) {
            self.gaps.push_back(LONG_GAP);
            gap -= u64::from(u32::MAX);
        }
        // Doubling would waste up to half of the budget.
        if self.gaps.len() == self.gaps.capacity() {
            self.gaps.reserve_exact(self.gaps.len() / 4 + 4);
        }
        self.gaps.push_back(gap as u32);
        self.last = seq;
    }

    /// The number behind `seq`, which was the first.
    fn pop(&mut self, mut seq: Seq) -> Option<Seq> {
        if self.gaps.len() < self.gaps.capacity() / 4 {
            self.gaps.shrink_to(self.gaps.capacity() / 2);
        }
        loop {
            match self.gaps.pop_front()? {
                LONG_GAP => seq = seq.plus(u64::from(u32::MAX)),
                gap => return Some(seq.plus(u64::from(gap))),
            }
        }
    }

    /// The numbers behind `first`, ascending.
    fn numbers(&self, first: Seq) -> impl Iterator<Item = Seq> + '_ {
        let mut seq = first;
        self.gaps.iter().filter_map(move |gap| {
            let is_long = *gap == LONG_GAP;
            seq = seq.plus(u64::from(if is_long { u32::MAX } else { *gap }));
            (!is_long).then_some(seq)
        })
    }

    fn bytes(&self) -> u64 {
        (LINE_BYTES + self.gaps.capacity() * size_of::<u32>()) as u64
    }
}

/// What is to be done with a message that has become the first of its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Turn {
    /// It was never delivered.
    Fresh,
    /// It came back after so many deliveries, and has waited for its turn since.
    CameBack(Attempts),
    /// Nothing: it is held, dead, or set aside, and comes another way.
    Elsewhere,
}

/// See the module documentation.
#[derive(Debug, Default)]
pub(super) struct KeyOrder {
    /// The first message of each key, and a line once another has come.
    lines: BTreeMap<KeyDigest, (Seq, Option<Box<Line>>)>,
    firsts: BTreeMap<Seq, KeyDigest>,
    /// Numbers that are not yet known to be first, and will then be [`Turn::Elsewhere`] or [`Turn::CameBack`].
    elsewhere: SeqSet,
    /// Those of them that could be delivered. Bounded with the requeued messages and dead letters.
    early: BTreeMap<Seq, Attempts>,
    blocked_count: u64,
    bytes: u64,
    /// So many of them do not count against the budget.
    exempt_bytes: u64,
    takes_turns: bool,
    share: BudgetShare,
    /// Reading has stopped at the node's bound.
    is_full: bool,
    /// A message that cannot be read. Its key is unknown, so reading stands there until it is finished.
    pub(super) unreadable: Option<Seq>,
    /// Of the bodies from before the order rule that were read since other work last had its turn.
    pub(super) parsed_bytes: usize,
}

impl KeyOrder {
    pub(super) fn new(takes_turns: bool) -> Self {
        Self {
            takes_turns,
            ..Self::default()
        }
    }

    pub(super) const fn takes_turns(&self) -> bool {
        self.takes_turns
    }

    const fn key_bytes(&self) -> u64 {
        if self.takes_turns {
            KEY_BYTES + TURN_BYTES
        } else {
            KEY_BYTES
        }
    }

    /// These messages do not come by reading.
    pub(super) fn set_aside(&mut self, numbers: &SeqSet) {
        self.elsewhere.append(numbers);
    }

    /// Whether there is room to note another message. Each of the `delayed` messages brings the room for a key along,
    /// because the node has another bound for those.
    pub(super) fn may_read(&mut self, budget: &SharedBudget, delayed: usize) -> bool {
        self.exempt_bytes = delayed as u64 * self.key_bytes();
        let counted = self.bytes.saturating_sub(self.exempt_bytes);
        self.is_full = counted >= budget.report(&mut self.share, counted);
        !self.is_full
    }

    /// Half of the budget is left to channels that have nothing to deliver unless they read.
    pub(super) fn may_read_ahead(&self, budget: &SharedBudget) -> bool {
        self.bytes < AHEAD_BYTES_MIN || !budget.is_half_used()
    }

    pub(super) fn key_count(&self) -> usize {
        self.lines.len()
    }

    /// The next unfinished message was read. Returns its turn if it is the first of its key.
    pub(super) fn read(&mut self, seq: Seq, key: Option<&Key>) -> Option<Turn> {
        let key = digest(key);
        if let Some((first, line)) = self.lines.get_mut(&key) {
            self.bytes -= line.as_deref().map_or(0, Line::bytes);
            let line = line.get_or_insert_with(|| {
                Box::new(Line {
                    gaps: VecDeque::new(),
                    last: *first,
                })
            });
            line.push(seq);
            self.bytes += line.bytes();
            self.blocked_count += 1;
            return None;
        }
        self.bytes += self.key_bytes();
        self.lines.insert(key, (seq, None));
        Some(self.make_first(seq, key))
    }

    fn make_first(&mut self, seq: Seq, key: KeyDigest) -> Turn {
        self.firsts.insert(seq, key);
        match (self.elsewhere.remove(seq), self.early.remove(&seq)) {
            (_, Some(attempts)) => Turn::CameBack(attempts),
            (true, None) => Turn::Elsewhere,
            (false, None) => Turn::Fresh,
        }
    }

    /// A message that was set aside could be delivered. Returns whether it has to wait for its turn, and keeps it then.
    pub(super) fn holds_back(&mut self, seq: Seq, attempts: Attempts) -> bool {
        let is_early = !self.firsts.contains_key(&seq);
        if is_early {
            self.early.insert(seq, attempts);
        }
        is_early
    }

    /// A consumer has a message already. False if it does not wait here, unread or behind its key.
    pub(super) fn take_away(&mut self, seq: Seq) -> bool {
        !self.firsts.contains_key(&seq) && (self.elsewhere.add(seq) | self.early.remove(&seq).is_some())
    }

    /// Numbers of this range may have been finished. Returns the messages that have become first by that.
    pub(super) fn finished(&mut self, range: SeqRange, channel: &Channel) -> Vec<(Seq, Turn)> {
        let numbers = range.first()..=range.last();
        let others = self
            .elsewhere
            .iter_from(range.first())
            .take_while(|seq| *seq <= range.last());
        for seq in others.filter(|seq| channel.is_finished(*seq)).collect::<Vec<_>>() {
            self.elsewhere.remove(seq);
            self.early.remove(&seq);
        }
        let done: Vec<_> = self
            .firsts
            .extract_if(numbers, |seq, _| channel.is_finished(*seq))
            .collect();
        let turns = done
            .into_iter()
            .filter_map(|(seq, key)| self.advance(seq, key, channel));
        let turns = turns.collect();
        self.share.set(self.bytes.saturating_sub(self.exempt_bytes));
        turns
    }

    fn advance(&mut self, mut seq: Seq, key: KeyDigest, channel: &Channel) -> Option<(Seq, Turn)> {
        if let (first, Some(line)) = self.lines.get_mut(&key)? {
            self.bytes -= line.bytes();
            while let Some(next) = line.pop(seq) {
                (seq, self.blocked_count) = (next, self.blocked_count - 1);
                if !channel.is_finished(seq) {
                    self.bytes += line.bytes();
                    *first = seq;
                    return Some((seq, self.make_first(seq, key)));
                }
            }
        }
        self.bytes -= self.key_bytes();
        self.lines.remove(&key);
        None
    }

    /// The lowest number that was read and is unfinished.
    pub(super) fn lowest(&self) -> Option<Seq> {
        self.firsts.first_key_value().map(|(seq, _)| *seq)
    }

    /// Messages that were read, and wait behind an earlier one of their key.
    pub(super) const fn blocked_count(&self) -> u64 {
        self.blocked_count
    }

    /// Whether reading stands at the node's bound.
    pub(super) const fn is_full(&self) -> bool {
        self.is_full
    }

    /// The first unfinished message of each key that was read, ascending.
    pub(super) fn firsts(&self) -> impl Iterator<Item = Seq> + '_ {
        self.firsts.keys().copied()
    }

    /// The message whose turn it is in this key, if one was read.
    pub(super) fn first_of(&self, key: Option<&Key>) -> Option<Seq> {
        self.lines.get(&digest(key)).map(|(first, _)| *first)
    }

    pub(super) fn has_first(&self, seq: Seq) -> bool {
        self.firsts.contains_key(&seq)
    }

    /// Whether a message may be waiting for the FIN of one of these.
    pub(super) fn waits_for(&self, seqs: &[Seq]) -> bool {
        self.is_full
            || seqs.len() > LINGERING_MAX
            || seqs
                .iter()
                .any(|seq| self.behind(*seq) > 0 || self.unreadable == Some(*seq))
    }

    /// The messages that were read and wait behind this one, ascending. Some may be finished.
    pub(super) fn numbers_behind(&self, seq: Seq) -> impl Iterator<Item = Seq> + '_ {
        let line = self.firsts.get(&seq).and_then(|key| self.lines.get(key)?.1.as_ref());
        line.into_iter().flat_map(move |line| line.numbers(seq))
    }

    /// How many messages were read that wait behind this one.
    pub(super) fn behind(&self, seq: Seq) -> u64 {
        let line = self.firsts.get(&seq).and_then(|key| self.lines.get(key)?.1.as_ref());
        line.map_or(0, |line| line.gaps.len() as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_gives_its_numbers_back_however_far_apart_they_are() {
        let long = u64::from(u32::MAX);
        let numbers = [2, 2 + long, 3 + 2 * long, 3 + 5 * long].map(Seq::new);
        let mut line = Line {
            gaps: VecDeque::new(),
            last: Seq::new(1),
        };
        numbers.into_iter().for_each(|seq| line.push(seq));
        assert_eq!(Vec::from_iter(line.numbers(Seq::new(1))), numbers);
        let popped = std::iter::successors(Some(Seq::new(1)), |seq| line.pop(*seq));
        assert_eq!(popped.skip(1).collect::<Vec<_>>(), numbers);
    }

    #[test]
    fn keys_of_delayed_messages_do_not_use_the_budget_up() {
        let (mut order, budget) = (KeyOrder::default(), SharedBudget::new(1000, 0));
        for number in 1..=100_u64 {
            let key = Key::copied(&number.to_le_bytes()).unwrap();
            assert_eq!(order.read(Seq::new(number), Some(&key)), Some(Turn::Fresh));
        }
        assert!(order.may_read(&budget, 100));
        assert!(!order.may_read(&budget, 0));
    }

    #[test]
    fn ten_million_messages_behind_one_key_fit_into_the_budget_and_twenty_do_not() {
        let (mut order, budget) = (KeyOrder::default(), SharedBudget::of_blocked_bytes());
        let mut count = 0;
        while count < 20_000_000 && order.may_read(&budget, 0) {
            count += 1;
            order.read(Seq::new(count * 100), None);
        }
        assert!((10_000_000..20_000_000).contains(&count), "{count}");
        assert!(order.is_full());
        assert_eq!(order.blocked_count(), count - 1);
        assert!(
            KeyOrder::default().may_read(&budget, 0),
            "another channel has its share"
        );
    }
}
