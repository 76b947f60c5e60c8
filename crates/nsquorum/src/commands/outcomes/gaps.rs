//! A topic's ids follow each other without a gap. So a listing that skips one lacks messages: they have expired, or the
//! topic was deleted or restored there.

use nsquorum_api::Id;

pub(super) struct Gaps {
    expected: Id,
    /// Whether the message before the expected one was published after the period.
    is_beyond: bool,
    /// The id behind the last gap.
    last_end: Option<Id>,
}

impl From<Id> for Gaps {
    fn from(expected: Id) -> Self {
        Self {
            expected,
            is_beyond: false,
            last_end: None,
        }
    }
}

impl Gaps {
    /// The next message of the topic. What is missing between two messages from after the period is not of it.
    pub(super) fn meet(&mut self, id: Id, is_beyond: bool) {
        self.is_beyond &= is_beyond;
        self.end_before(id);
        self.expected = Id(id.0.saturating_add(1));
        self.is_beyond = is_beyond;
    }

    /// No further message below this id was listed.
    pub(super) fn end_before(&mut self, id: Id) {
        if self.expected < id && !self.is_beyond {
            self.last_end = Some(id);
        }
    }

    pub(super) fn words(&self) -> Option<String> {
        let end = self.last_end?;
        Some(format!(
            "messages before {end} may be missing: they have expired, or the topic was deleted or restored"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_counts_unless_it_lies_between_messages_from_after_the_period() {
        for (before, behind, counts) in [(true, true, false), (true, false, true), (false, true, true)] {
            let mut gaps = Gaps::from(Id(1));
            gaps.meet(Id(1), before);
            gaps.meet(Id(3), behind);
            assert_eq!(gaps.words().is_some(), counts);
        }
    }
}
