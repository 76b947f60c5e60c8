//! The token bucket of a channel with a `rate`.

use nsquorum_topic::{LogTime, Rate};

/// The bucket holds what comes in this time, and at least one delivery.
const BURST_NS: u64 = 100_000_000;

#[derive(Debug)]
pub(in crate::topic_leader) struct Pace {
    /// The bucket holds what has come since.
    empty_at: u64,
    /// Set while a consumer waits for the next token.
    pub(in crate::topic_leader) resumes_at: Option<LogTime>,
}

impl Pace {
    /// It starts empty, because the leader before may just have emptied its own.
    pub(super) const fn new(now: LogTime) -> Self {
        Self {
            empty_at: now.get(),
            resumes_at: None,
        }
    }

    /// Whether there is a token now.
    pub(in crate::topic_leader) fn allows(&mut self, rate: Rate, now: LogTime) -> bool {
        let interval = rate.interval_ns();
        self.empty_at = self.empty_at.max(now.get().saturating_sub(interval.max(BURST_NS)));
        self.resumes_at = Some(LogTime::new(self.empty_at.saturating_add(interval))).filter(|at| *at > now);
        self.resumes_at.is_none()
    }

    pub(in crate::topic_leader) fn take(&mut self, rate: Rate) {
        self.empty_at = self.empty_at.saturating_add(rate.interval_ns());
    }
}
