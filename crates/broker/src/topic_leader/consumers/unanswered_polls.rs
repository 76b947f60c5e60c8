//! The latest polls that their workers have given up. They may still be on their way, and then get nothing.

use std::collections::VecDeque;

use nsquorum_topic::PollId;

/// A poll that is forgotten, and arrives after all, holds its messages for one lease.
const UNANSWERED_MAX: usize = 256;

#[derive(Debug, Default)]
pub(super) struct UnansweredPolls(VecDeque<PollId>);

impl UnansweredPolls {
    pub(super) fn add(&mut self, poll: PollId) {
        if self.0.len() == UNANSWERED_MAX {
            self.0.pop_front();
        }
        self.0.push_back(poll);
    }

    pub(super) fn contains(&self, poll: PollId) -> bool {
        self.0.contains(&poll)
    }
}
