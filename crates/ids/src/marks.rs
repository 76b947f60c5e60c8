//! How far a topic had come when it took forwarded messages, and which of those places a restore has lost.

use serde::{Deserialize, Serialize};

/// A place in the history of a topic's name. A topic that has come this far has the messages that it took up to there.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    /// The first id since the topic was last created or restored. 0 if there is no topic.
    pub epoch: u64,
    /// The term of the topic's leader.
    pub term: u64,
    /// The id of the topic's next message.
    pub next_id: u64,
}

/// The last forwarded message for which a [`Mark`] was given. An old copy of a data directory gives the same marks
/// again, but lacks their witnesses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Witness {
    /// Its run.
    pub run: u64,
    /// Its number at the forwarding node.
    pub number: u64,
}

/// The stored message because of which a forwarded one was dropped as a duplicate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Original {
    /// The duplicate's number at the forwarding node.
    pub number: u64,
    /// The stored message's id at the cluster.
    pub id: u64,
}

/// The marks whose messages a topic may lack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    /// Where the restored log ends.
    pub after: Mark,
    /// The last id that the restore has left out.
    pub last_id: u64,
}

impl Mark {
    /// The place before the first message of a topic that has no log.
    pub const fn without_log(next_id: u64) -> Self {
        Self {
            epoch: 0,
            term: 0,
            next_id,
        }
    }

    /// The gap that this mark lies in, at a topic that has come to `end`. A mark beyond the end is from another copy
    /// of the cluster.
    pub fn gap_at(self, end: Self, recorded: &[Gap]) -> Option<Gap> {
        if let Some(gap) = recorded.iter().find(|gap| gap.contains(self)) {
            return Some(*gap);
        }
        let after = if self.epoch > end.epoch {
            Self::without_log(self.epoch - 1)
        } else if self.epoch == end.epoch && self.next_id > end.next_id {
            // This copy may have had fewer elections, or more.
            Self { term: self.term, ..end }
        } else {
            return None;
        };
        Some(Gap {
            after,
            last_id: u64::MAX,
        })
    }
}

impl Gap {
    /// Has every mark that a topic can give.
    pub const EVERYTHING: Self = Self {
        after: Mark::without_log(0),
        last_id: u64::MAX,
    };

    /// Whether `restore` or `recover` has left it. Any other gap is inferred from one mark, and has no end.
    pub const fn is_recorded(&self) -> bool {
        self.last_id != u64::MAX
    }

    /// A restored log may end with entries that were never committed, and whose ids a later leader has given to other
    /// messages. So the marks of later terms are lost whatever their ids.
    pub const fn contains(&self, mark: Mark) -> bool {
        let is_of_later_term = mark.epoch == self.after.epoch && mark.term > self.after.term;
        mark.next_id <= self.last_id && (mark.next_id > self.after.next_id || is_of_later_term)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn mark(epoch: u64, term: u64, next_id: u64) -> Mark {
        Mark { epoch, term, next_id }
    }

    #[test]
    fn a_gap_has_the_marks_behind_the_restored_log_and_those_of_later_terms() {
        let gap = Gap {
            after: mark(11, 3, 50),
            last_id: 1_000,
        };
        for lost in [mark(11, 3, 51), mark(11, 4, 45), mark(70, 1, 71)] {
            assert!(gap.contains(lost), "{lost:?}");
        }
        for held in [mark(11, 3, 50), mark(1, 9, 11), mark(1_001, 4, 1_001)] {
            assert!(!gap.contains(held), "{held:?}");
        }
    }

    #[test]
    fn a_mark_of_another_copy_of_the_cluster_is_in_a_gap_that_spares_the_common_past() {
        let end = mark(1, 3, 50);
        for foreign in [mark(1_001, 4, 1_001), mark(1, 2, 60)] {
            let gap = foreign.gap_at(end, &[]).unwrap();
            assert!(gap.contains(foreign) && !gap.contains(mark(1, 2, 50)));
        }
        assert_eq!(end.gap_at(end, &[]), None);
    }
}
