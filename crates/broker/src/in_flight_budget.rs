//! The bound on messages in flight, over all topics that a node leads.
//!
//! RDY bounds one connection only, and the messages of a closed connection stay in flight until their timeouts.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// A channel may have this many messages in flight even when the budget is used up.
const GUARANTEED: u64 = 32;

/// A clone refers to the same budget.
#[derive(Clone, Debug)]
pub(crate) struct InFlightBudget {
    total: Arc<AtomicU64>,
    max: u64,
}

impl InFlightBudget {
    pub(crate) fn new(max: u64) -> Self {
        Self {
            total: Arc::default(),
            max,
        }
    }

    /// Notes how many messages a channel has in flight now. Returns how many it may have.
    pub(crate) fn report(&self, share: &mut InFlightShare, count: u64) -> u64 {
        share.total.get_or_insert_with(|| Arc::clone(&self.total));
        share.set(count);
        let free = self.max.saturating_sub(self.total.load(Ordering::Relaxed));
        count.saturating_add(free).max(GUARANTEED)
    }
}

/// What one channel has reported. Dropping it gives that back.
#[derive(Debug, Default)]
pub(crate) struct InFlightShare {
    total: Option<Arc<AtomicU64>>,
    count: u64,
}

impl InFlightShare {
    /// Updates the channel's count in the node's total. Does nothing before the first report.
    pub(crate) fn set(&mut self, count: u64) {
        if let Some(total) = self.total.as_ref().filter(|_| count != self.count) {
            total.fetch_add(count.wrapping_sub(self.count), Ordering::Relaxed);
            self.count = count;
        }
    }
}

impl Drop for InFlightShare {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_channel_that_takes_all_leaves_a_few_to_each_other_one_until_it_gives_back() {
        let budget = InFlightBudget::new(1000);
        let (mut greedy, mut other) = (InFlightShare::default(), InFlightShare::default());
        assert_eq!(budget.report(&mut greedy, 1000), 1000);
        assert_eq!(budget.report(&mut other, 5), GUARANTEED);
        budget.report(&mut greedy, 600);
        assert_eq!(budget.report(&mut other, 5), 400);
        drop(greedy);
        assert_eq!(budget.report(&mut other, 5), 1000);
    }
}
