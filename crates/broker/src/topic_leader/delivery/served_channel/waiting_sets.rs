//! Messages that wait by the million: as sets of numbers, which take a few bits for each.
//!
//! Two kinds end up here: deferred messages that became due after reading had gone past them, and messages that came
//! back when the topic's state had no room to remember more of them. The log knows nothing of the latter. After a
//! change of leaders they come again at once, as if they had never been delivered.
//!
//! What is due goes to the channel's tail in rounds. A round is everything that was due when the one before it was
//! used up, and it waits behind what the topic had by then. So messages that come back again and again do not keep
//! others from being read.

use std::collections::BTreeMap;
use std::ops::Bound;

use nsquorum_topic::{Attempts, Channel, LogTime, Seq, SeqSet};

/// Messages whose times differ by less wait together, and are delivered when the last of them is due.
const STEP_NS: u64 = 1_000_000_000;

/// Sets with different times or attempts. Beyond it sets are joined: some messages wait longer, and count fewer
/// attempts.
const SETS_MAX: usize = 4096;

/// By the number of deliveries so far.
type ByAttempts = BTreeMap<Attempts, SeqSet>;

#[derive(Debug, Default)]
pub(super) struct WaitingSets {
    /// The present round.
    round: ByAttempts,
    /// The number behind which it waits.
    behind: Seq,
    /// Due, for the next round.
    due: ByAttempts,
    later: BTreeMap<(LogTime, Attempts), SeqSet>,
    /// The attempts of those that were taken last.
    taken: Attempts,
}

/// Messages on their way to the tail.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Taken {
    pub(super) seqs: Vec<Seq>,
    /// How often each of them was delivered.
    pub(super) attempts: Attempts,
    /// They come when reading has reached this number.
    pub(super) behind: Seq,
}

impl WaitingSets {
    pub(super) fn has_due(&self) -> bool {
        !self.round.is_empty() || !self.due.is_empty()
    }

    /// Adds messages that may be delivered at once, and never were.
    pub(super) fn add_due(&mut self, seqs: &SeqSet) {
        if !seqs.is_empty() {
            self.due.entry(Attempts::default()).or_default().append(seqs);
        }
    }

    /// Adds a message that was delivered `attempts` times and may be again at `due`; `None`: at once.
    pub(super) fn add(&mut self, seq: Seq, attempts: Attempts, due: Option<LogTime>) {
        let Some(due) = due else {
            self.due.entry(attempts).or_default().add(seq);
            return;
        };
        let together = LogTime::new(due.get().div_ceil(STEP_NS).saturating_mul(STEP_NS));
        let mut key = (together, attempts);
        if self.later.len() >= SETS_MAX && !self.later.contains_key(&key) {
            let next = self.later.range(key..).next().or_else(|| self.later.last_key_value());
            if let Some(found) = next.map(|(found, _)| *found)
                && let Some(seqs) = self.later.remove(&found)
            {
                key = (key.0.max(found.0), key.1.min(found.1));
                self.later.entry(key).or_default().append(&seqs);
            }
        }
        self.later.entry(key).or_default().add(seq);
    }

    /// Whether the message was here; it is not any more.
    pub(super) fn remove(&mut self, seq: Seq) -> bool {
        let due = self.round.values_mut().chain(self.due.values_mut());
        let was_here = due.chain(self.later.values_mut()).any(|seqs| seqs.remove(seq));
        if was_here {
            self.round.retain(|_, seqs| !seqs.is_empty());
            self.due.retain(|_, seqs| !seqs.is_empty());
            self.later.retain(|_, seqs| !seqs.is_empty());
        }
        was_here
    }

    /// When [`release_due`](Self::release_due) has something to do.
    pub(super) fn next_due(&self) -> Option<LogTime> {
        self.later.first_key_value().map(|((due, _), _)| *due)
    }

    pub(super) fn release_due(&mut self, now: LogTime) {
        while self.next_due().is_some_and(|due| due <= now)
            && let Some(((_, attempts), seqs)) = self.later.pop_first()
        {
            self.due.entry(attempts).or_default().append(&seqs);
        }
    }

    /// Takes due messages that were delivered equally often, the lowest first. What was tried often does not wait until
    /// nothing else is left. A new round waits behind `tail`.
    pub(super) fn take_due(&mut self, tail: Seq, count_max: usize) -> Taken {
        if self.round.is_empty() {
            self.round = std::mem::take(&mut self.due);
            self.behind = tail;
        }
        let after = (Bound::Excluded(self.taken), Bound::Unbounded);
        let next = self.round.range(after).next().or_else(|| self.round.first_key_value());
        let Some(attempts) = next.map(|(attempts, _)| *attempts) else {
            return Taken::default();
        };
        self.taken = attempts;
        let waiting = self.round.get_mut(&attempts).expect("looked up just now");
        let seqs = waiting.take_first(count_max);
        if waiting.is_empty() {
            self.round.remove(&attempts);
        }
        Taken {
            seqs,
            attempts,
            behind: self.behind,
        }
    }

    /// How many messages are not due, without those that the channel has finished.
    pub(super) fn later_count(&self, channel: &Channel) -> u64 {
        self.later.values().map(|seqs| channel.unfinished_among(seqs)).sum()
    }

    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes from the sets while the topic's next number is `tail`: attempts, what they wait behind, numbers.
    fn take(sets: &mut WaitingSets, tail: u64, count_max: usize) -> (u16, u64, Vec<u64>) {
        let taken = sets.take_due(Seq::new(tail), count_max);
        let seqs = taken.seqs.into_iter().map(Seq::get).collect();
        (taken.attempts.get(), taken.behind.get(), seqs)
    }

    #[test]
    fn messages_come_when_they_are_due_and_those_of_all_attempts_take_turns() {
        let mut sets = WaitingSets::default();
        for seq in 1..=6 {
            let due = (seq > 2).then(|| LogTime::new(seq * STEP_NS - 1));
            sets.add(Seq::new(seq), Attempts::new(1 + (seq % 2) as u16), due);
        }
        assert_eq!(sets.next_due(), Some(LogTime::new(3 * STEP_NS)), "never early");
        assert_eq!(take(&mut sets, 7, 9), (1, 7, vec![2]));
        assert_eq!(take(&mut sets, 7, 9), (2, 7, vec![1]));
        assert!(!sets.has_due());
        assert_eq!(sets.take_due(Seq::new(7), 9), Taken::default());
        sets.release_due(LogTime::new(5 * STEP_NS));
        assert_eq!(sets.next_due(), Some(LogTime::new(6 * STEP_NS)));
        assert_eq!(take(&mut sets, 8, 1), (1, 8, vec![4]));
        assert_eq!(take(&mut sets, 8, 1), (2, 8, vec![3]));
        assert_eq!(take(&mut sets, 8, 1), (2, 8, vec![5]));
        assert!(sets.remove(Seq::new(6)) && !sets.remove(Seq::new(6)));
        assert_eq!((sets.has_due(), sets.next_due()), (false, None));
    }

    #[test]
    fn what_comes_back_while_its_round_is_under_way_waits_for_the_next() {
        let mut sets = WaitingSets::default();
        for seq in 1..=3 {
            sets.add(Seq::new(seq), Attempts::new(1), None);
        }
        assert_eq!(take(&mut sets, 100, 2), (1, 100, vec![1, 2]));
        sets.add(Seq::new(1), Attempts::new(1), None);
        assert_eq!(
            take(&mut sets, 200, 2),
            (1, 100, vec![3]),
            "all of a round wait for the same"
        );
        assert_eq!(take(&mut sets, 300, 2), (1, 300, vec![1]));
    }

    #[test]
    fn many_different_times_make_some_wait_longer_and_none_shorter() {
        let mut sets = WaitingSets::default();
        let count = 2 * SETS_MAX as u64;
        for seq in 1..=count {
            sets.add(Seq::new(seq), Attempts::new(1), Some(LogTime::new(seq * STEP_NS)));
        }
        assert_eq!(sets.later.len(), SETS_MAX);
        for seq in (1..=count).rev() {
            sets.add(
                Seq::new(count + seq),
                Attempts::new(1),
                Some(LogTime::new(seq * STEP_NS)),
            );
        }
        let mut seen = 0;
        for now in 1..=count {
            sets.release_due(LogTime::new(now * STEP_NS));
            let taken = sets.take_due(Seq::new(1), usize::MAX).seqs;
            let due = |seq: &Seq| (seq.get() - 1) % count + 1;
            assert!(taken.iter().all(|seq| due(seq) <= now), "at {now}");
            seen += taken.len();
        }
        assert_eq!(seen as u64, 2 * count);
    }
}
