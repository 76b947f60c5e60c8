//! The beat on which all topics of a busy node propose while it is short of processor time.
//!
//! Entries that leave together share writes, syncs and wake-ups, on the leader and on its followers. That costs each
//! message half a period, so the period is zero while the processors have room. Only processor time decides: waiting
//! for a disk or for a distant node leaves the processors idle.

use std::time::Duration;

use nsquorum_environment::{Monotonic, ProcessorTimes};

/// A shorter period would gather hardly anything.
const PERIOD_MIN: Duration = Duration::from_millis(4);
/// A longer period would save little more, and add to the latency.
const PERIOD_MAX: Duration = Duration::from_millis(45);
/// The share of its processors that a node wants to have left, for bursts and background work.
const WANTED_ROOM: f64 = 0.25;
/// The period shrinks only with so many times the wanted room. In between it stays, so that it does not swing.
const PLENTY: f64 = 1.3;
/// A node that uses less of one core is not the cause of a shortage, and its beat would not help.
const USED_CORES_MIN: f64 = 0.2;

/// The period of a node's beat, and the measurement from which the next one follows.
#[derive(Debug, Default)]
pub(super) struct Beat {
    period: Duration,
    measured: Option<(Monotonic, ProcessorTimes)>,
}

impl Beat {
    pub(super) fn period(&self) -> Option<Duration> {
        Some(self.period).filter(|period| !period.is_zero())
    }

    /// Adapts the period to the load since the previous call.
    pub(super) fn adapt(&mut self, now: Monotonic, times: ProcessorTimes) {
        let Some((then, before)) = self.measured.replace((now, times)) else {
            return;
        };
        let cores = |time: Duration, before: Duration| time.saturating_sub(before).div_duration_f64(now.since(then));
        let used = cores(times.used, before.used);
        let room = cores(times.idle, before.idle).min(f64::from(times.cores) - used);
        // On a large machine, room for as much again is enough.
        let wanted = (f64::from(times.cores) * WANTED_ROOM).min(used);
        let factor = if used < USED_CORES_MIN || room > wanted * PLENTY {
            0.85
        } else if used < USED_CORES_MIN * PLENTY || room >= wanted {
            1.0
        } else if room >= wanted / 4.0 {
            1.2
        } else {
            2.0
        };
        let period = self.period.mul_f64(factor);
        self.period = if factor <= 1.0 && period < PERIOD_MIN {
            Duration::ZERO
        } else {
            period.clamp(PERIOD_MIN, PERIOD_MAX)
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP: Duration = Duration::from_millis(250);

    /// One of three nodes on two cores.
    #[derive(Default)]
    struct Node {
        beat: Beat,
        now: Monotonic,
        used: Duration,
        idle: Duration,
    }

    impl Node {
        /// The periods of ten seconds, in which an entry costs 170 µs and a message 25 µs, on 50 topics.
        fn run(&mut self, rate: f64, cores_of_others: f64) -> Vec<Duration> {
            let step = |_| {
                let entries = rate.min(50.0 / self.beat.period.as_secs_f64());
                let used = (entries * 170e-6 + rate * 25e-6).min((2.0 - cores_of_others) / 3.0);
                self.now = self.now + STEP;
                self.used += STEP.mul_f64(used);
                self.idle += STEP.mul_f64((2.0 - cores_of_others - 3.0 * used).max(0.0));
                let used = self.used;
                let idle = self.idle;
                self.beat.adapt(self.now, ProcessorTimes { used, idle, cores: 2 });
                self.beat.period
            };
            (0..40).map(step).collect()
        }
    }

    #[test]
    fn the_period_grows_as_far_as_the_load_needs_stays_there_and_ends_with_the_load() {
        let mut node = Node::default();
        assert_eq!(node.run(2000.0, 0.0), [Duration::ZERO; 40]);
        let mut lower = Duration::ZERO;
        for rate in [4000.0, 10_000.0] {
            let periods = node.run(rate, 0.0);
            assert!(periods[20..].iter().all(|period| *period == periods[20]), "{periods:?}");
            assert!(lower < periods[20] && periods[20] < PERIOD_MAX, "{periods:?}");
            lower = periods[20];
        }
        assert_eq!(node.run(50_000.0, 0.0)[8..], [PERIOD_MAX; 32]);
        assert_eq!(node.run(1000.0, 0.0)[20..], [Duration::ZERO; 20]);
    }

    #[test]
    fn a_light_load_gets_no_beat_although_other_programs_take_the_processors() {
        assert_eq!(Node::default().run(800.0, 1.6), [Duration::ZERO; 40]);
    }

    #[test]
    fn a_node_at_its_quota_is_short_of_time_on_an_idle_machine() {
        let mut beat = Beat::default();
        for step in 0..2 {
            let used = STEP * 2 * step;
            let idle = STEP * 60 * step;
            beat.adapt(Monotonic::START + STEP * step, ProcessorTimes { used, idle, cores: 2 });
        }
        assert_eq!(beat.period(), Some(PERIOD_MIN));
    }
}
