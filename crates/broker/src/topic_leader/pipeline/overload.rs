//! An entry costs about six times a message, so the topics of an overloaded node let their messages gather.
//!
//! After a slow commit of a few messages, a topic has one proposal under way at a time. The next one waits for the
//! publishers that were just answered. So a topic with one publisher, who waits for each answer, is never held back.

use std::time::Duration;

use nsquorum_environment::Monotonic;

/// On a busy node with a near majority, a commit that takes longer has waited for the processor.
pub(in crate::topic_leader) const SLOW_COMMIT: Duration = Duration::from_millis(10);
const WAIT_MAX: Duration = Duration::from_millis(20);
/// So many messages are worth an entry at once.
pub(in crate::topic_leader) const GATHERED_MAX: usize = 8;

/// The last batch that was accepted.
#[derive(Clone, Copy, Debug)]
pub(super) struct Commit {
    pub(super) took: Duration,
    pub(super) messages: usize,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Overload {
    expected: usize,
    until: Monotonic,
}

impl Overload {
    /// `waiting` messages have come while the batch was under way.
    pub(super) fn after(commit: Commit, waiting: usize, now: Monotonic) -> Option<Self> {
        if commit.took <= SLOW_COMMIT || commit.messages >= GATHERED_MAX {
            return None;
        }
        Some(Self {
            expected: commit.messages + waiting,
            until: now + commit.took.min(WAIT_MAX),
        })
    }

    /// When so many messages may go, if no proposal is under way.
    pub(super) fn wait_ends_at(self, waiting: usize) -> Monotonic {
        if waiting < self.expected {
            self.until
        } else {
            Monotonic::default()
        }
    }
}
