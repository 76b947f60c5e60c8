//! Notices when the leader has not served for a while: its process stood still, or it had no majority.
//!
//! Workers could not renew their leases then. So no lease over HTTP runs out until they have had time to try again.

use std::time::Duration;

use nsquorum_environment::Monotonic;

/// While there are leases, the leader takes a step at least so often. One that is late by as much shows a stall.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// Longer than the pauses between a worker's retries.
const GRACE: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct Stalls {
    /// `None` without leases.
    next_look: Option<Monotonic>,
    grace_until: Monotonic,
}

impl Stalls {
    /// To be called at the beginning of each step. Returns whether leases may run out.
    pub(super) fn look(&mut self, is_confirmed: bool, now: Monotonic) -> bool {
        if let Some(due) = self.next_look
            && (!is_confirmed || now > due + LOOK_EVERY)
        {
            self.grace_until = now + GRACE;
        }
        now >= self.grace_until
    }

    /// To be called at the end of each step.
    pub(super) fn plan(&mut self, has_leases: bool, now: Monotonic) {
        self.next_look = has_leases.then(|| now + LOOK_EVERY);
    }

    /// When the next step is due, if the first lease ends at `deadline`.
    pub(super) fn wake_at(&self, deadline: Monotonic) -> Monotonic {
        let expiry = deadline.max(self.grace_until);
        self.next_look.map_or(expiry, |look| look.min(expiry))
    }
}
