//! The beat on which all topics of a busy node propose while it is short of processor time.
//!
//! Entries that leave together share writes, syncs and wake-ups, on the leader and on its followers. That costs each
//! message half a period, so the period is zero while the processors have room. Only processor time decides: waiting
//! for a disk or for a distant node is no shortage.

use std::time::Duration;

use nsquorum_environment::{Monotonic, ProcessorTimes};

/// A shorter period would gather hardly anything.
const PERIOD_MIN: Duration = Duration::from_millis(4);
/// A longer period would save little more, and add to the latency.
const PERIOD_MAX: Duration = Duration::from_millis(45);
/// A node is short of time if it uses more of its processors than this share. The rest is for bursts.
const USED_SHARE_MAX: f64 = 0.75;
/// It is also short if its threads wait longer for a processor than this multiple of the time that they run. They wake
/// in bursts, so three nodes on two cores reach that when a quarter of the machine is idle.
const WAIT_SHARE_MAX: f64 = 2.0;
/// The period shrinks only below this share of both bounds. In between it stays, so that it does not swing.
const SHRINKS_BELOW: f64 = 0.85;
/// The period doubles above this multiple of a bound.
const DOUBLES_ABOVE: f64 = 1.25;
/// A node that uses less of one core is not the cause of its waits, and its beat would not help.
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
        let wait_share = cores(times.waited, before.waited) / used;
        let by_others = (used / USED_CORES_MIN).min(wait_share / WAIT_SHARE_MAX);
        // Above 1 the node is short of time.
        let shortage = (used / times.cores / USED_SHARE_MAX).max(by_others);
        let factor = if shortage < SHRINKS_BELOW {
            0.85
        } else if shortage <= 1.0 {
            1.0
        } else if shortage <= DOUBLES_ABOVE {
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
    struct Node {
        beat: Beat,
        now: Monotonic,
        times: ProcessorTimes,
    }

    impl Node {
        fn with_cores(cores: f64) -> Self {
            let [used, waited] = [Duration::ZERO; 2];
            Self {
                beat: Beat::default(),
                now: Monotonic::START,
                times: ProcessorTimes { used, waited, cores },
            }
        }

        fn step(&mut self, used: f64, waited: f64) -> Duration {
            self.now = self.now + STEP;
            self.times.used += STEP.mul_f64(used);
            self.times.waited += STEP.mul_f64(waited);
            self.beat.adapt(self.now, self.times);
            self.beat.period
        }

        /// The periods of ten seconds, in which an entry costs 170 µs and a message 25 µs, on 50 topics.
        fn run(&mut self, rate: f64, cores_of_others: f64) -> Vec<Duration> {
            let step = |_| {
                let entries = rate.min(50.0 / self.beat.period.as_secs_f64());
                let used = (entries * 170e-6 + rate * 25e-6).min((2.0 - cores_of_others) / 3.0);
                // The wait in a queue with two servers.
                let busy = ((3.0 * used + cores_of_others) / 2.0).min(0.99);
                self.step(used, used * busy.powi(2) / (1.0 - busy.powi(2)))
            };
            (0..40).map(step).collect()
        }
    }

    #[test]
    fn the_period_grows_as_far_as_the_load_needs_stays_there_and_ends_with_the_load() {
        let mut node = Node::with_cores(2.0);
        assert_eq!(node.run(2000.0, 0.0), [Duration::ZERO; 40]);
        let mut lower = Duration::ZERO;
        for rate in [4000.0, 9000.0] {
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
        assert_eq!(Node::with_cores(2.0).run(800.0, 1.6), [Duration::ZERO; 40]);
    }

    #[test]
    fn a_node_that_never_waits_is_short_of_time_only_near_its_quota() {
        for (cores, used, period) in [
            (2.0, 1.0, Duration::ZERO),
            (2.0, 2.0, PERIOD_MIN),
            (1.9, 1.0, Duration::ZERO),
            (0.5, 0.45, PERIOD_MIN),
            (0.15, 0.15, PERIOD_MIN),
        ] {
            let mut node = Node::with_cores(cores);
            node.step(used, 0.0);
            assert_eq!(node.step(used, 0.0), period, "{used} of {cores}");
        }
    }
}
