//! How long the disk takes, from samples of its unfinished operations: a step machine without a clock.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::report::DiskState;

/// A disk is judged by its longest operation within this time. An idle store probes more often.
const WINDOW: Duration = Duration::from_secs(2);
const FAST_WITHIN: Duration = Duration::from_millis(500);
/// A disk is slow when its operations have taken `SLOW_FROM` for `SLOW_FOR`.
const SLOW_FROM: Duration = Duration::from_secs(1);
const SLOW_FOR: Duration = Duration::from_secs(5);
const STUCK_FROM: Duration = Duration::from_secs(10);

#[derive(Debug)]
struct Sample {
    at: Duration,
    longest: Duration,
}

#[derive(Debug, Default)]
pub(super) struct DiskWatch {
    /// For how long the disk was watched. It is the clock for `first_seen` and `samples`.
    watched: Duration,
    first_seen: BTreeMap<u64, Duration>,
    samples: VecDeque<Sample>,
    slow_for: Duration,
}

impl DiskWatch {
    /// Takes a sample, `elapsed` after the last one.
    pub(super) fn look(&mut self, elapsed: Duration, under_way: &[u64]) -> DiskState {
        self.watched += elapsed;
        let now = self.watched;
        self.first_seen.retain(|operation, _| under_way.contains(operation));
        for operation in under_way {
            self.first_seen.entry(*operation).or_insert(now);
        }
        if let Some(oldest) = self.first_seen.values().min() {
            self.samples.push_back(Sample {
                at: now,
                longest: now - *oldest,
            });
        }
        self.samples.retain(|sample| now - sample.at <= WINDOW);

        let longest = self
            .samples
            .iter()
            .map(|sample| sample.longest)
            .max()
            .unwrap_or_default();
        if longest >= SLOW_FROM {
            self.slow_for += elapsed;
        } else if longest <= FAST_WITHIN {
            self.slow_for = Duration::ZERO;
        }
        if longest >= STUCK_FROM {
            DiskState::Stuck
        } else if self.slow_for >= SLOW_FOR {
            DiskState::Slow
        } else if longest > FAST_WITHIN {
            DiskState::Doubtful
        } else {
            DiskState::Fast
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP: Duration = Duration::from_millis(100);

    /// The state after so many steps, in which operations follow each other that take `steps_each`.
    fn state_after(watch: &mut DiskWatch, steps: u64, steps_each: u64) -> DiskState {
        let states: Vec<_> = (0..steps).map(|step| watch.look(STEP, &[step / steps_each])).collect();
        *states.last().unwrap()
    }

    #[test]
    fn a_disk_that_is_always_busy_with_short_operations_is_fast() {
        assert_eq!(state_after(&mut DiskWatch::default(), 600, 4), DiskState::Fast);
    }

    #[test]
    fn an_unfinished_operation_makes_a_disk_slow_and_then_stuck_beside_others_that_finish() {
        let mut watch = DiskWatch::default();
        let states: Vec<_> = (1..=101).map(|other| watch.look(STEP, &[0, other])).collect();
        assert_eq!(states[30], DiskState::Doubtful);
        assert_eq!(states[99], DiskState::Slow);
        assert_eq!(states[100], DiskState::Stuck);
        assert_eq!(state_after(&mut watch, 25, 1), DiskState::Fast);
    }

    #[test]
    fn operations_of_seconds_make_a_disk_slow_and_never_stuck() {
        assert_eq!(state_after(&mut DiskWatch::default(), 600, 15), DiskState::Slow);
    }
}
