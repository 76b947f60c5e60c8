//! Where a forwarder sends its next request, how many messages that has, and how long it waits before.

use std::time::Duration;

use nsquorum_api::forward::MESSAGES_MAX;
use nsquorum_ids::Gap;

/// After all addresses have failed once. It doubles with each further round.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// After a failure the next request goes to the next address with one message, and each success doubles the count. So
/// an outage costs little, and a slow link gets requests that it can carry.
#[derive(Debug)]
pub(super) struct Retry {
    address_count: usize,
    address: usize,
    count_max: usize,
    failures: usize,
    /// Whether the cluster has corrected what a request expected, since the last success.
    is_corrected: bool,
    /// The last one since the last success.
    gap: Option<Gap>,
}

impl Retry {
    pub(super) const fn new(address_count: usize, first_address: usize) -> Self {
        Self {
            address_count,
            address: first_address,
            count_max: MESSAGES_MAX,
            failures: 0,
            is_corrected: false,
            gap: None,
        }
    }

    /// The place of the address for the next request.
    pub(super) const fn address(&self) -> usize {
        self.address
    }

    /// The most messages of the next request.
    pub(super) const fn count_max(&self) -> usize {
        self.count_max
    }

    /// Requests that have failed in a row.
    pub(super) const fn failures(&self) -> usize {
        self.failures
    }

    pub(super) fn succeeded(&mut self) {
        self.failures = 0;
        self.is_corrected = false;
        self.gap = None;
        self.count_max = (2 * self.count_max).min(MESSAGES_MAX);
    }

    /// A request with `count` messages was refused for its size.
    pub(super) fn was_too_large(&mut self, count: usize) {
        self.count_max = (count / 2).max(1);
    }

    /// Returns how long to wait before the next request. One correction is usual after a restart or a lost answer.
    pub(super) fn was_corrected(&mut self) -> Duration {
        if self.is_corrected {
            return FIRST_PAUSE;
        }
        self.is_corrected = true;
        Duration::ZERO
    }

    pub(super) const fn has_met_gap(&self) -> bool {
        self.gap.is_some()
    }

    /// Returns how long to wait before the next request. An old copy of a directory names one gap after the other, so
    /// requests stay small until it has named all.
    pub(super) fn met_gap(&mut self, gap: Gap) -> Duration {
        if !gap.is_recorded() {
            self.count_max = 1;
        }
        if self.gap.replace(gap) == Some(gap) {
            FIRST_PAUSE
        } else {
            Duration::ZERO
        }
    }

    /// Returns how long to wait before the next request.
    pub(super) fn failed(&mut self) -> Duration {
        self.failures = self.failures.saturating_add(1);
        self.address = (self.address + 1) % self.address_count;
        self.count_max = 1;
        if !self.failures.is_multiple_of(self.address_count) {
            return Duration::ZERO;
        }
        let earlier_rounds = self.failures / self.address_count - 1;
        (FIRST_PAUSE * (1 << earlier_rounds.min(8))).min(PAUSE_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_address_is_tried_before_a_pause_that_grows_up_to_its_bound() {
        let mut retry = Retry::new(2, 1);
        let tries: Vec<_> = (0..14).map(|_| (retry.address(), retry.failed().as_millis())).collect();
        assert_eq!(tries[..6], [(1, 0), (0, 100), (1, 0), (0, 200), (1, 0), (0, 400)]);
        assert_eq!(tries[13], (0, 2000));
    }

    #[test]
    fn requests_are_small_after_a_failure_and_grow_with_each_success() {
        let mut retry = Retry::new(3, 0);
        retry.failed();
        assert_eq!(retry.count_max(), 1);
        retry.succeeded();
        retry.succeeded();
        assert_eq!((retry.count_max(), retry.address(), retry.failures()), (4, 1, 0));
        (0..20).for_each(|_| retry.succeeded());
        assert_eq!(retry.count_max(), MESSAGES_MAX);
        retry.was_too_large(700);
        assert_eq!(retry.count_max(), 350);
    }
}
