//! Which node, and which start of it.

use crate::number;

number!(
    /// A node of the cluster. Never reused: an emptied directory gets a new one.
    NodeId(u64)
);

/// One start of a node, and everything until that process ends. Later starts have higher numbers.
///
/// The upper half counts the starts of the directory; the lower half is random. A directory that is restored from a
/// copy repeats a count, but never a whole number, so what two incarnations have said is never mixed up. People
/// are shown only the count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
#[display("{}", self.start())]
pub struct NodeIncarnation(u64);

impl NodeIncarnation {
    /// Wraps a number as a `NodeIncarnation`.
    pub const fn new(value: u64) -> Self {
        Self(value)
    }

    /// The incarnation that begins with this start, counted from 1. `random` is drawn anew for each.
    pub const fn of_start(start: u32, random: u32) -> Self {
        Self((start as u64) << 32 | random as u64)
    }

    /// The number itself.
    pub const fn get(self) -> u64 {
        self.0
    }

    /// How often the directory had been started then, this time included.
    pub const fn start(self) -> u32 {
        (self.0 >> 32) as u32
    }

    /// What tells it from others with the same count.
    pub const fn random(self) -> u32 {
        self.0 as u32
    }

    /// Whether a node with this incarnation runs on an older copy of its directory, or on a second one, given the last
    /// incarnation that was seen: it is another one, and its count has not risen.
    pub const fn is_outdated_by(self, seen: Self) -> bool {
        self.0 != seen.0 && self.start() <= seen.start()
    }
}

#[cfg(test)]
mod tests {
    use super::NodeIncarnation;

    #[test]
    fn an_incarnation_is_outdated_by_a_later_one_and_by_another_with_the_same_count() {
        let start = NodeIncarnation::of_start;
        assert!(!start(3, 7).is_outdated_by(start(3, 7)));
        assert!(start(3, 7).is_outdated_by(start(3, 6)) && start(3, 6).is_outdated_by(start(3, 7)));
        assert!(start(3, 7).is_outdated_by(start(4, 0)) && !start(4, 0).is_outdated_by(start(3, 7)));
        assert_eq!(
            (start(3, 7).start(), start(3, 7).random(), start(3, 7).to_string()),
            (3, 7, "3".into())
        );
    }
}
