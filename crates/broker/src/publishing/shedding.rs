//! Load shedding: which publishes are overdue, so that the leader drops them unless it has proposed them.
//!
//! A publish is overdue when it has timed out. That makes its topic *overloaded*, and from then on a publish is overdue
//! after two thirds of its time. Otherwise each would be proposed just before its deadline, and stored just after it.
//! So nothing fails early before something has timed out.
//!
//! The producer's node decides, because only it knows whether the producer has [left](crate::Publisher::leave).
//! It leaves the first overdue publishes of TCP connections unmarked while its [spare room](super::spare_room) lasts.

use std::collections::BTreeMap;
use std::time::Duration;

use nsquorum_environment::Monotonic;

use super::publisher::{ConnectionPlace, Overdue};

/// How often an overloaded topic checks its publishes. A check looks at all of them.
const CHECKS_PER_TIMEOUT: u32 = 50;
/// For so many timeouts after its last failure a topic counts as overloaded. Producers retry within that time.
const OVERLOADED_FOR_TIMEOUTS: u32 = 2;

#[derive(Debug, Default)]
pub(crate) struct Shedding {
    /// The node's publish timeout.
    timeout: Duration,
    check_at: Option<Monotonic>,
    overloaded_until: Option<Monotonic>,
    /// By connection, the position of its last publish that was spared in this overload. The spare room bounds it.
    spared_through: BTreeMap<u64, u64>,
}

impl Shedding {
    /// Another node has marked publishes as overdue.
    pub(crate) fn note_remote_marks(&mut self, timeout: Duration, now: Monotonic) {
        self.timeout = timeout;
        self.check_by(now);
    }

    /// Schedules a check for the deadline of a new publish.
    pub(crate) fn watch(&mut self, place: &ConnectionPlace) {
        if let Some(limit) = place.time_limit() {
            self.timeout = limit.timeout;
            self.check_by(limit.deadline);
        }
    }

    fn check_by(&mut self, at: Monotonic) {
        self.check_at = Some(self.check_at.map_or(at, |planned| planned.min(at)));
    }

    pub(crate) const fn check_at(&self) -> Option<Monotonic> {
        self.check_at
    }

    pub(crate) fn is_check_due(&self, now: Monotonic) -> bool {
        self.check_at.is_some_and(|at| at <= now)
    }

    /// A publish was shed, or has timed out.
    pub(crate) fn note_failure(&mut self, now: Monotonic) {
        self.overloaded_until = Some(now + self.timeout * OVERLOADED_FOR_TIMEOUTS);
        self.check_by(now + self.check_interval());
    }

    /// The publish timeout, while the topic is overloaded.
    pub(crate) fn timeout_if_overloaded(&self) -> Option<Duration> {
        self.overloaded_until.and(Some(self.timeout))
    }

    /// Marks the overdue ones among the topic's unanswered publishes.
    pub(crate) fn check<'a>(&mut self, places: impl Iterator<Item = &'a ConnectionPlace> + Clone, now: Monotonic) {
        self.check_at = None;
        self.overloaded_until.take_if(|until| *until <= now);
        let limits = places.clone().filter_map(ConnectionPlace::time_limit);
        let first_deadline = limits.map(|limit| limit.deadline).min();
        if first_deadline.is_some_and(|deadline| deadline <= now) {
            self.note_failure(now);
        }
        if self.overloaded_until.is_none() {
            self.check_at = first_deadline;
            self.spared_through.clear();
            return;
        }
        let next_check = now + self.check_interval();
        self.check_by(next_check);
        for place in places {
            let Some(limit) = place.time_limit() else { continue };
            let has_failed = limit.deadline <= next_check || place.has_producer_failed();
            if !has_failed && !limit.is_late(now) || self.spare(place, now) {
                continue;
            }
            // The mark `Late` would reach back to the spared ones.
            if has_failed || self.spared_through.contains_key(&place.connection) {
                place.mark(Overdue::Failed);
            } else {
                place.mark(Overdue::Late);
            }
        }
    }

    /// Whether an overdue publish is stored all the same.
    fn spare(&mut self, place: &ConnectionPlace, now: Monotonic) -> bool {
        if self.spared_through.get(&place.connection) >= Some(&place.position) {
            return true;
        }
        if place.overdue().is_some() || !place.take_spare_room(self.timeout * OVERLOADED_FOR_TIMEOUTS, now) {
            return false;
        }
        self.spared_through.insert(place.connection, place.position);
        true
    }

    fn check_interval(&self) -> Duration {
        (self.timeout / CHECKS_PER_TIMEOUT).max(Duration::from_millis(1))
    }
}
