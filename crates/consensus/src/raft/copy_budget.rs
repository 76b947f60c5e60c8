//! How many bytes a second a node sends to learners, for all topics together.
//!
//! The pauses of [`super::copying`] slow down one long copy. They do not limit the total bandwidth of all copies. This
//! budget does (decision 0039).

use std::sync::Arc;
use std::time::Duration;

use nsquorum_environment::Monotonic;
use parking_lot::Mutex;

/// An unused budget saves up at most this much time at the full rate.
const SAVED_TIME_MAX: Duration = Duration::from_secs(1);
/// How often a copy that waits looks whether its log has grown.
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// Bytes a second that a node sends to learners. Entries that are written while a log is being sent do not count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopyRate(u64);

impl CopyRate {
    /// 1 MiB a second, which is about one request a second.
    pub const MIN: Self = Self(1 << 20);
    /// No copy waits for the budget.
    pub const UNLIMITED: Self = Self(u64::MAX);

    /// `None` below [`Self::MIN`].
    pub fn new(bytes_per_sec: u64) -> Option<Self> {
        (bytes_per_sec >= Self::MIN.0).then_some(Self(bytes_per_sec))
    }

    fn time_for(self, bytes: u64) -> Duration {
        Duration::from_nanos(bytes.saturating_mul(1_000_000_000) / self.0)
    }
}

/// The rate limiter for all copies that a node sends. Clones share it.
#[derive(Clone)]
pub(crate) struct CopyBudget {
    rate: CopyRate,
    /// The time at which the rate has paid for all bytes counted so far.
    paid_off_at: Arc<Mutex<Monotonic>>,
}

impl CopyBudget {
    pub(crate) fn new(rate: CopyRate) -> Self {
        let paid_off_at = Arc::default();
        Self { rate, paid_off_at }
    }

    /// Counts bytes. Returns how long their sender has to wait for them. The wait covers all bytes counted so far, so
    /// senders take turns.
    pub(super) fn spend(&self, bytes: u64, now: Monotonic) -> Duration {
        let mut paid_off_at = self.paid_off_at.lock();
        *paid_off_at = now.max(*paid_off_at) + self.rate.time_for(bytes);
        let wait = paid_off_at.since(now + SAVED_TIME_MAX);
        if !wait.is_zero() {
            metrics::counter!("nsquorum_copy_rate_exceeded_total").increment(1);
        }
        wait
    }
}

/// Bytes of the budget that a copy may send from a time on.
#[derive(Clone, Copy)]
struct Reservation {
    bytes: u64,
    due: Monotonic,
}

/// The bytes that one copy may send: those that it got from the budget, and those that its log grew by. So the learner
/// catches up, even if publishers are faster than the rate.
#[derive(Default)]
pub(super) struct Allowance {
    bytes: u64,
    /// The leader's count of applied bytes at the last look.
    applied: u64,
    /// One at most, so that no copy runs up a debt that the others have to wait for.
    reservation: Option<Reservation>,
}

impl Allowance {
    /// Gives up what the log has grown by so far. Otherwise all growth during a lost link would be sent at once.
    pub(super) const fn restart(&mut self, applied: u64) {
        (self.bytes, self.applied) = (0, applied);
    }

    /// Takes `bytes`, or returns after how long to try again. `applied` counts the bytes that the leader has applied.
    pub(super) fn take(
        &mut self,
        bytes: u64,
        applied: u64,
        budget: &CopyBudget,
        now: Monotonic,
    ) -> Result<(), Duration> {
        self.bytes += applied - std::mem::replace(&mut self.applied, applied);
        while self.bytes < bytes {
            let lacking = bytes - self.bytes;
            let reservation = *self.reservation.get_or_insert_with(|| Reservation {
                bytes: lacking,
                due: now + budget.spend(lacking, now),
            });
            if now < reservation.due {
                return Err(reservation.due.since(now).min(LOOK_EVERY));
            }
            self.bytes += reservation.bytes;
            self.reservation = None;
        }
        self.bytes -= bytes;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn an_idle_budget_saves_up_at_most_one_second() {
        let budget = CopyBudget::new(CopyRate::new(2 * MIB).unwrap());
        let now = Monotonic::START + Duration::from_secs(3600);
        let waits = [(); 4].map(|()| budget.spend(MIB, now).as_millis());
        assert_eq!(waits, [0, 0, 500, 1000]);
    }

    #[test]
    fn growth_is_sent_once_while_the_budget_is_in_debt() {
        let (budget, now) = (CopyBudget::new(CopyRate::MIN), Monotonic::START);
        budget.spend(100 * MIB, now);
        let mut allowance = Allowance::default();
        allowance.restart(1000);
        let taken = [1000, 1025, 1025, 1025].map(|applied| allowance.take(10, applied, &budget, now).is_ok());
        assert_eq!(taken, [false, true, true, false]);
    }
}
