//! How long a topic's task keeps its thread.
//!
//! A step is bounded by counts. What each input costs depends on the topic, and a client can make that much. On a
//! thread of the runtime such steps would silence Raft and the links, so they go on beside it.

use std::time::Duration;

use nsquorum_environment::Monotonic;

/// Ordinary turns take less than a millisecond.
const LONG: Duration = Duration::from_millis(10);

/// The turns of one task. A turn is what it does between two waits.
#[derive(Debug)]
pub(super) struct Turns {
    began: Monotonic,
    was_long: bool,
    /// Time of all turns since other tasks were let in. A task that always has input never waits by itself.
    worked: Duration,
}

impl Turns {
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

    /// Whether the rest of this turn belongs beside the runtime: it has taken long already, or the last one did.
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
    fn a_long_turn_and_the_next_one_go_on_beside_the_runtime() {
        let mut turns = Turns::new();
        assert!(!turns.is_long(START + LONG / 2) && turns.is_long(START + LONG));
        assert!(turns.end(START + LONG));
        turns.begin(START + LONG);
        assert!(turns.is_long(START + LONG));
        assert!(!turns.end(START + LONG));
        assert!(!turns.is_long(START + LONG));
    }

    #[test]
    fn short_turns_add_up() {
        let mut turns = Turns::new();
        let yields = [(); 4].map(|()| turns.end(START + LONG / 2));
        assert_eq!(yields, [false, true, false, true]);
    }
}
