//! How long a topic's task keeps its thread.
//!
//! A step is bounded by counts. But a client can make each input expensive, and such steps would silence Raft and the
//! links. So during a long step the runtime moves its other tasks to another thread.

use std::time::Duration;

use nsquorum_environment::Monotonic;

/// Ordinary turns take less than a millisecond.
const LONG: Duration = Duration::from_millis(10);

/// Times the turns of one task. A turn is what the task does between two waits.
#[derive(Debug)]
pub(super) struct WorkTimer {
    began: Monotonic,
    was_long: bool,
    /// Time of all turns since other tasks were let in. A task that always has input never waits by itself.
    worked: Duration,
}

impl WorkTimer {
    pub(super) const fn new() -> Self {
        Self {
            began: Monotonic::START,
            was_long: false,
            worked: Duration::ZERO,
        }
    }

    pub(super) const fn begin(&mut self, now: Monotonic) {
        self.began = now;
    }

    /// Whether this turn has taken long already, or the last one did.
    pub(super) fn is_long(&self, now: Monotonic) -> bool {
        self.was_long || now.since(self.began) >= LONG
    }

    /// Returns whether other tasks should run before the next turn.
    pub(super) fn end(&mut self, now: Monotonic) -> bool {
        let took = now.since(self.began);
        self.was_long = took >= LONG;
        self.worked += took;
        let should_yield = self.worked >= LONG;
        if should_yield {
            self.worked = Duration::ZERO;
        }
        should_yield
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Monotonic = Monotonic::START;

    #[test]
    fn a_long_turn_makes_the_next_one_count_as_long() {
        let mut timer = WorkTimer::new();
        assert!(!timer.is_long(START + LONG / 2) && timer.is_long(START + LONG));
        assert!(timer.end(START + LONG));
        timer.begin(START + LONG);
        assert!(timer.is_long(START + LONG));
        assert!(!timer.end(START + LONG));
        assert!(!timer.is_long(START + LONG));
    }

    #[test]
    fn short_turns_add_up() {
        let mut timer = WorkTimer::new();
        let yields = [(); 4].map(|()| timer.end(START + LONG / 2));
        assert_eq!(yields, [false, true, false, true]);
    }
}
