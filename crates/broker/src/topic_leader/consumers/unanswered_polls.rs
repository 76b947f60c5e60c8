//! The latest polls that their workers have given up. They may still be on their way, and then get nothing.

use std::collections::VecDeque;

use nsquorum_topic::{ChannelIncarnation, PollId};

/// A poll that is forgotten, and arrives after all, holds its messages for one lease.
const UNANSWERED_MAX: usize = 256;

/// The right to consume one channel must not reach the polls of another.
#[derive(Debug, PartialEq, Eq)]
struct Unanswered {
    channel: ChannelIncarnation,
    poll: PollId,
}

#[derive(Debug, Default)]
pub(super) struct UnansweredPolls(VecDeque<Unanswered>);

impl UnansweredPolls {
    pub(super) fn add(&mut self, channel: ChannelIncarnation, poll: PollId) {
        if self.0.len() == UNANSWERED_MAX {
            self.0.pop_front();
        }
        self.0.push_back(Unanswered { channel, poll });
    }

    pub(super) fn contains(&self, channel: ChannelIncarnation, poll: PollId) -> bool {
        self.0.contains(&Unanswered { channel, poll })
    }
}
