//! How much of a log one request may read.

use std::time::Duration;

use tokio::time::Instant;

const SCAN_BYTES_MAX: u64 = 64 << 20;
const SCAN_TIME_MAX: Duration = Duration::from_secs(2);

/// What one request has used of its bounds.
pub(super) struct Budget {
    pub(super) until: Instant,
    pub(super) bytes: u64,
    pub(super) scanned: u64,
}

impl Budget {
    pub(super) fn new() -> Self {
        Self {
            until: Instant::now() + SCAN_TIME_MAX,
            bytes: 0,
            scanned: 0,
        }
    }

    pub(super) fn is_spent(&self) -> bool {
        self.bytes >= SCAN_BYTES_MAX || Instant::now() >= self.until
    }
}
