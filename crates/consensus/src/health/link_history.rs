//! The slow echoes of one link within the last 30 s. They show a fault that comes and goes.

use std::collections::VecDeque;
use std::time::Duration;

use nsquorum_environment::Monotonic;

const REMEMBERED_FOR: Duration = Duration::from_secs(30);
/// A link flaps if it has stalled so often, the last time within [`FLAPPING_FOR`].
const FLAPPING_STALLS: usize = 3;
const FLAPPING_FOR: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct SlowEcho {
    pub(super) confirmed: Monotonic,
    /// How much longer it took than on a quick link.
    pub(super) delay: Duration,
    /// Whether the link carried nothing for a while, so that traffic does not explain the delay.
    pub(super) has_stalled: bool,
}

/// Oldest first. A link has at most one echo a second.
#[derive(Debug, Default)]
pub(super) struct LinkHistory(VecDeque<SlowEcho>);

impl LinkHistory {
    pub(super) fn note(&mut self, echo: SlowEcho) {
        self.0.push_back(echo);
    }

    pub(super) fn forget_old(&mut self, now: Monotonic) {
        self.0.retain(|echo| now.since(echo.confirmed) < REMEMBERED_FOR);
    }

    pub(super) fn delay(&self) -> Duration {
        self.0.iter().map(|echo| echo.delay).sum()
    }

    pub(super) fn has_just_stalled(&self, now: Monotonic) -> bool {
        self.0
            .iter()
            .any(|echo| echo.has_stalled && now.since(echo.confirmed) < FLAPPING_FOR)
    }

    pub(super) fn is_flapping(&self, now: Monotonic) -> bool {
        self.has_just_stalled(now) && self.0.iter().filter(|echo| echo.has_stalled).count() >= FLAPPING_STALLS
    }
}
