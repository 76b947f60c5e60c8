//! How long a node must be well before it is trusted again: a step machine without a clock.
//!
//! The time doubles with each relapse, so a fault that comes and goes costs fewer and fewer elections.

use std::time::Duration;

const SHORTEST: Duration = Duration::from_secs(30);
/// After so long without a probation, the next one is the shortest again.
const LONGEST: Duration = Duration::from_secs(600);

#[derive(Debug, Default)]
pub(super) struct Probation {
    is_running: bool,
    /// Of the present or the last probation; zero if none is remembered.
    length: Duration,
    well_for: Duration,
}

impl Probation {
    pub(super) const fn is_running(&self) -> bool {
        self.is_running
    }

    /// Begins a probation, unless one is running.
    pub(super) fn begin(&mut self) {
        if !self.is_running {
            self.is_running = true;
            self.length = (self.length * 2).clamp(SHORTEST, LONGEST);
            self.well_for = Duration::ZERO;
        }
    }

    /// Ends a running probation early. The next one does not count as a relapse.
    pub(super) fn cancel(&mut self) {
        if self.is_running {
            self.is_running = false;
            self.length /= 2;
        }
    }

    pub(super) fn advance(&mut self, elapsed: Duration, is_well: bool) {
        if is_well || !self.is_running {
            self.well_for += elapsed;
        } else {
            self.well_for = Duration::ZERO;
        }
        if self.well_for >= self.length {
            self.is_running = false;
        }
        if self.well_for >= self.length + LONGEST {
            self.length = Duration::ZERO;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seconds_of_next(probation: &mut Probation) -> u64 {
        probation.begin();
        let mut seconds = 0;
        while probation.is_running() {
            probation.advance(Duration::from_secs(1), true);
            seconds += 1;
        }
        seconds
    }

    #[test]
    fn relapses_double_the_time_up_to_ten_minutes_and_are_forgotten() {
        let mut probation = Probation::default();
        let lengths: Vec<u64> = (0..7).map(|_| seconds_of_next(&mut probation)).collect();
        assert_eq!(lengths, [30, 60, 120, 240, 480, 600, 600]);
        probation.advance(LONGEST, true);
        assert_eq!(seconds_of_next(&mut probation), 30);
    }

    #[test]
    fn a_cancelled_probation_is_no_relapse() {
        let mut probation = Probation::default();
        probation.begin();
        probation.cancel();
        assert_eq!(seconds_of_next(&mut probation), 30);
    }
}
