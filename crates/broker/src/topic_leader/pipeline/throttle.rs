//! The batch size of an overloaded topic.
//!
//! A proposed publish cannot be shed, and full batches of many topics can take a slow disk longer than the publish
//! timeout. So batches begin small, and grow only while their commits are quick.

use std::time::Duration;

use nsquorum_environment::Monotonic;

const BYTES_MIN: usize = 16 << 10;
/// A commit may spend this part of the publish timeout in queues.
const QUEUEING_SHARE: u32 = 10;

#[derive(Debug)]
pub(super) struct Throttle {
    timeout: Duration,
    began: Monotonic,
    /// Smaller batches cannot make a commit quicker than this.
    quickest_commit: Duration,
    bytes_max: usize,
}

impl Throttle {
    pub(super) const fn new(timeout: Duration, now: Monotonic) -> Self {
        Self {
            timeout,
            began: now,
            quickest_commit: timeout,
            bytes_max: BYTES_MIN,
        }
    }

    pub(super) const fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// Whether a second batch beside one of so many bytes would only lengthen the disks' queues.
    pub(super) fn holds_back_behind(&self, bytes: usize) -> bool {
        bytes >= BYTES_MIN / 2 && self.quickest_commit > self.timeout / QUEUEING_SHARE / 2
    }

    pub(super) fn note_commit(&mut self, bytes: usize, proposed_at: Monotonic, now: Monotonic) {
        if proposed_at < self.began || bytes == 0 {
            return;
        }
        let took = now.since(proposed_at).max(Duration::from_micros(1));
        self.quickest_commit = self.quickest_commit.min(took);
        // Twice the quickest, because a batch may have to wait for the sync before its own.
        let target = (self.quickest_commit * 2 + self.timeout / QUEUEING_SHARE).min(self.timeout);
        let fitting = (bytes as f64 * target.div_duration_f64(took)) as usize;
        if took > target {
            self.bytes_max = fitting.max(self.bytes_max / 2).max(BYTES_MIN);
        } else {
            self.bytes_max = self.bytes_max.max(fitting.min(2 * bytes + BYTES_MIN));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The batch size after twenty commits, on a disk with this latency and throughput.
    fn settled_bytes(latency_ms: u64, bytes_a_second: f64) -> usize {
        let mut now = Monotonic::START;
        let mut throttle = Throttle::new(Duration::from_secs(5), now);
        for _ in 0..20 {
            let bytes = throttle.bytes_max().min(1 << 20);
            let proposed_at = now;
            now = now + Duration::from_millis(latency_ms) + Duration::from_secs_f64(bytes as f64 / bytes_a_second);
            throttle.note_commit(bytes, proposed_at, now);
        }
        throttle.bytes_max()
    }

    #[test]
    fn batches_stay_small_only_where_their_bytes_take_the_time() {
        assert!((100_000..200_000).contains(&settled_bytes(1, 200e3)));
        assert!(settled_bytes(3000, 100e6) >= 1 << 20);
    }
}
