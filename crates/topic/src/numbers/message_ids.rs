//! Which id a message has.

use std::sync::Arc;

use crate::Seq;

/// The ids of a topic's messages. They rise with the messages' numbers, and none is ever used twice.
///
/// Apart from its offset, an id is the message's number, until the topic begins anew from what is left of it: recovered
/// from a lost majority, or restored from a backup. Messages may be missing then whose ids somebody has seen. So the
/// ids take a step there, while the numbers go on: what reads the log counts on them.
///
/// Clients see each id with the topic's *offset* added, so that two topics give out different ids. Steps, epochs and
/// the marks of forwarding nodes have no offset, because a restore compares them with the clock.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MessageIds {
    /// The first message behind each step, and its id. Both rise.
    steps: Arc<[(Seq, u64)]>,
    offset: u64,
}

impl MessageIds {
    /// Ids with these steps: the first message behind each, and its id. Both must rise, and an id is never below its
    /// message's number.
    pub fn with_steps(steps: impl IntoIterator<Item = (Seq, u64)>) -> Self {
        Self {
            steps: steps.into_iter().collect(),
            offset: 0,
        }
    }

    /// Adds `offset` to each id, in place of the present offset.
    #[must_use]
    pub fn with_offset(self, offset: u64) -> Self {
        Self { offset, ..self }
    }

    /// The ids as forwarding nodes and the metadata know them.
    #[must_use]
    pub fn without_offset(&self) -> Self {
        self.clone().with_offset(0)
    }

    /// What is added to each id.
    pub const fn offset(&self) -> u64 {
        self.offset
    }

    /// The first message behind each step, and its id.
    pub fn steps(&self) -> &[(Seq, u64)] {
        &self.steps
    }

    /// Whether the steps are as [`with_steps`](Self::with_steps) demands, so that no two messages have one id.
    pub fn is_consistent(&self) -> bool {
        let mut last_seq = 0;
        let mut last_id = 0;
        for (first, id) in self.steps.iter() {
            if first.get() <= last_seq || *id < last_id || *id - last_id < first.get() - last_seq {
                return false;
            }
            last_seq = first.get();
            last_id = *id;
        }
        true
    }

    /// The id of the message with this number.
    pub fn of(&self, seq: Seq) -> u64 {
        let step = self.steps.iter().rev().find(|(first, _)| *first <= seq);
        let id = step.map_or(seq.get(), |(first, id)| id.saturating_add(seq.get() - first.get()));
        id.saturating_add(self.offset)
    }

    /// The first id since the topic was created with this `seq_base`, or last restored. It has no offset.
    pub fn epoch(&self, seq_base: Seq) -> u64 {
        self.steps
            .last()
            .map_or(seq_base.get().saturating_add(1), |(_, id)| *id)
    }

    /// The number of the first message with this id or a later one.
    pub fn seq_from(&self, id: u64) -> Seq {
        let Some(plain) = id.checked_sub(self.offset) else {
            return Seq::new(1);
        };
        let behind_gap = self.steps.iter().find(|(_, first_id)| *first_id > plain);
        self.seq_of(id)
            .or(behind_gap.map(|(first, _)| *first))
            .unwrap_or(Seq::new(u64::MAX))
    }

    /// The number of the message with this id; `None` for an id that no message has.
    pub fn seq_of(&self, id: u64) -> Option<Seq> {
        let plain = id.checked_sub(self.offset)?;
        let step = self.steps.iter().rev().find(|(_, first_id)| *first_id <= plain);
        let seq = match step {
            Some((first, first_id)) => first.get().checked_add(plain - first_id)?,
            None => plain,
        };
        (self.of(Seq::new(seq)) == id).then_some(Seq::new(seq))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_the_number_until_there_is_a_step() {
        let ids = MessageIds::default();
        assert_eq!((ids.of(Seq::new(7)), ids.seq_of(7)), (7, Some(Seq::new(7))));
    }

    #[test]
    fn an_id_of_another_topics_range_is_nobodys_here() {
        let ids = MessageIds::with_steps([(Seq::new(5), 100)]).with_offset(1_000);
        assert_eq!([4, 5].map(|seq| ids.of(Seq::new(seq))), [1_004, 1_100]);
        assert_eq!([4, 1_004].map(|id| ids.seq_of(id)), [None, Some(Seq::new(4))]);
        assert_eq!([4, 1_050].map(|id| ids.seq_from(id).get()), [1, 5]);
    }

    #[test]
    fn steps_that_would_give_an_id_twice_are_not_consistent() {
        let is_consistent = |steps: &[(u64, u64)]| {
            MessageIds::with_steps(steps.iter().map(|(first, id)| (Seq::new(*first), *id))).is_consistent()
        };
        assert!(is_consistent(&[(5, 5), (8, 1_000)]));
        assert!(!is_consistent(&[(5, 4)]));
        assert!(!is_consistent(&[(5, 1_000), (8, 1_002)]));
        assert!(!is_consistent(&[(5, 1_000), (5, 2_000)]));
    }

    #[test]
    fn behind_a_step_ids_go_on_from_there_and_what_was_left_out_is_nobodys() {
        let ids = MessageIds::with_steps([(Seq::new(5), 1_000), (Seq::new(8), 5_000)]);
        for (seq, id) in [(1, 1), (4, 4), (5, 1_000), (7, 1_002), (8, 5_000), (10, 5_002)] {
            assert_eq!(ids.of(Seq::new(seq)), id, "of {seq}");
            assert_eq!(ids.seq_of(id), Some(Seq::new(seq)), "of id {id}");
        }
        for id in [5, 999, 1_003, 4_999] {
            assert_eq!(ids.seq_of(id), None, "{id}");
        }
    }
}
