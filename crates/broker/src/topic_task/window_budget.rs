//! The node's bound on the recent entries that all topics keep in memory for channels that lag.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// What one topic may keep when the node has room.
const WINDOW_BYTES_MAX: usize = 4 << 20;
/// The same when it has none. Idle topics keep what they have, and must not starve the busy ones.
const WINDOW_BYTES_SHORT: usize = 256 << 10;
/// The same when the node is half above its bound. So much is part of what the node counts for each topic.
const WINDOW_BYTES_MIN: usize = 16 << 10;

/// See the module documentation. A clone refers to the same.
#[derive(Clone, Debug)]
pub(crate) struct WindowBudget {
    used: Arc<AtomicUsize>,
    bytes_max: usize,
}

impl WindowBudget {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self {
            used: Arc::new(AtomicUsize::new(0)),
            bytes_max,
        }
    }

    /// Replaces what one topic has reported. Returns how much it may hold from now on.
    pub(super) fn report(&self, before: usize, now: usize) -> usize {
        self.used.fetch_add(now, Ordering::Relaxed);
        let used = self.used.fetch_sub(before, Ordering::Relaxed) - before;
        if used < self.bytes_max {
            WINDOW_BYTES_MAX
        } else if used - self.bytes_max < self.bytes_max / 2 {
            WINDOW_BYTES_SHORT
        } else {
            WINDOW_BYTES_MIN
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thousands_of_lagging_topics_keep_little_more_than_the_bound() {
        let budget = WindowBudget::new(32 << 20);
        let mut kept = 0;
        for _ in 0..2500 {
            let bytes = budget.report(0, 0).min(300_000);
            budget.report(0, bytes);
            kept += bytes;
        }
        assert!(kept <= (48 << 20) + 2500 * WINDOW_BYTES_MIN, "{kept}");
    }
}
