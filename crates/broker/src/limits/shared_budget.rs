//! Bounds that are shared by the channels of all topics that a node leads.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// A channel may have this many messages in flight even when the budget is used up.
const GUARANTEED: u64 = 32;

/// What the numbers of messages that wait behind their keys may take.
const BLOCKED_BYTES_MAX: u64 = 64 << 20;

/// So much a channel may have in any case: one stuck key must not stop every ordered channel of the node.
const BLOCKED_BYTES_GUARANTEED: u64 = 256 << 10;

/// So many ids of calls a topic may remember in any case.
pub(crate) const CALLS_GUARANTEED: u64 = 256;

/// A clone refers to the same budget.
#[derive(Clone, Debug)]
pub(crate) struct SharedBudget {
    total: Arc<AtomicU64>,
    max: u64,
    guaranteed: u64,
}

impl SharedBudget {
    pub(crate) fn new(max: u64, guaranteed: u64) -> Self {
        let total = Arc::default();
        Self { total, max, guaranteed }
    }

    /// For messages in flight. RDY bounds one connection only, and the messages of a closed connection stay in flight
    /// until their timeouts.
    pub(crate) fn of_messages_in_flight(max: u64) -> Self {
        Self::new(max, GUARANTEED)
    }

    /// For the bytes in which ordered channels note what waits behind each key.
    pub(crate) fn of_blocked_bytes() -> Self {
        Self::new(BLOCKED_BYTES_MAX, BLOCKED_BYTES_GUARANTEED)
    }

    /// For the ids of calls. With the other replicas' copies, one takes as much memory as four messages that are set
    /// aside.
    pub(crate) fn of_calls(set_aside_max: u64) -> Self {
        Self::new(set_aside_max / 4, CALLS_GUARANTEED)
    }

    /// Notes how much a channel has now. Returns how much it may have.
    pub(crate) fn report(&self, share: &mut BudgetShare, count: u64) -> u64 {
        share.total.get_or_insert_with(|| Arc::clone(&self.total));
        share.set(count);
        let free = self.max.saturating_sub(self.total.load(Ordering::Relaxed));
        count.saturating_add(free).max(self.guaranteed)
    }

    pub(crate) fn is_half_used(&self) -> bool {
        self.total.load(Ordering::Relaxed) >= self.max / 2
    }
}

/// What one channel has reported. Dropping it gives that back.
#[derive(Debug, Default)]
pub(crate) struct BudgetShare {
    total: Option<Arc<AtomicU64>>,
    count: u64,
}

impl BudgetShare {
    /// Updates the channel's count in the node's total. Does nothing before the first report.
    pub(crate) fn set(&mut self, count: u64) {
        if let Some(total) = self.total.as_ref().filter(|_| count != self.count) {
            total.fetch_add(count.wrapping_sub(self.count), Ordering::Relaxed);
            self.count = count;
        }
    }
}

impl Drop for BudgetShare {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_channel_that_takes_all_leaves_a_few_to_each_other_one_until_it_gives_back() {
        let budget = SharedBudget::of_messages_in_flight(1000);
        let (mut greedy, mut other) = (BudgetShare::default(), BudgetShare::default());
        assert_eq!(budget.report(&mut greedy, 1000), 1000);
        assert_eq!(budget.report(&mut other, 5), GUARANTEED);
        budget.report(&mut greedy, 600);
        assert_eq!(budget.report(&mut other, 5), 400);
        drop(greedy);
        assert_eq!(budget.report(&mut other, 5), 1000);
    }
}
