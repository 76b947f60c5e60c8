//! An entry costs about six times a message, so the topics of an overloaded node let their messages gather.
//!
//! After a slow commit of a few messages, a topic has one proposal under way at a time. The next one waits for the
//! publishers that were just answered. So a topic with one publisher, who waits for each answer, is never held back.

use std::time::Duration;

use nsquorum_environment::Monotonic;

use super::batch_content::Request;

/// On a busy node whose peers are close by, a commit that takes longer has waited for a processor or a disk.
pub(in crate::topic_leader) const SLOW_COMMIT: Duration = Duration::from_millis(10);
const WAIT_MAX: Duration = Duration::from_millis(20);
/// This many messages are worth an entry, so they wait for no more.
pub(in crate::topic_leader) const GATHERED_MAX: usize = 8;

/// Counts messages up to [`GATHERED_MAX`]. A request that stores nothing counts as one.
pub(super) fn count_gathered<'a>(requests: impl IntoIterator<Item = &'a Request>) -> usize {
    let first = requests.into_iter().take(GATHERED_MAX);
    let count: u64 = first.map(|request| request.message_count().max(1)).sum();
    usize::try_from(count).unwrap_or(usize::MAX).min(GATHERED_MAX)
}

#[derive(Clone, Copy, Debug)]
pub(super) struct AcceptedBatch {
    pub(super) proposed_at: Monotonic,
    /// Among its first [`GATHERED_MAX`] requests.
    publishes: usize,
    /// Up to [`GATHERED_MAX`].
    messages: usize,
}

impl AcceptedBatch {
    pub(super) fn of(requests: &[Request], proposed_at: Monotonic) -> Self {
        let is_publish = |request: &&Request| matches!(request, Request::Publish { .. });
        Self {
            proposed_at,
            publishes: requests.iter().take(GATHERED_MAX).filter(is_publish).count(),
            messages: count_gathered(requests),
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Overload {
    expected_requests: usize,
    until: Monotonic,
}

impl Overload {
    /// `waiting` requests have come while the accepted batch was under way.
    pub(super) fn after(accepted: AcceptedBatch, waiting: usize, now: Monotonic) -> Option<Self> {
        let took = now.since(accepted.proposed_at);
        if took <= SLOW_COMMIT || accepted.messages >= GATHERED_MAX {
            return None;
        }
        Some(Self {
            expected_requests: accepted.publishes + waiting,
            until: now + took.min(WAIT_MAX),
        })
    }

    /// When `waiting` requests may go, if no proposal is under way. A time in the past means at once.
    pub(super) fn wait_ends_at(self, waiting: usize) -> Monotonic {
        if waiting < self.expected_requests {
            self.until
        } else {
            Monotonic::default()
        }
    }
}
