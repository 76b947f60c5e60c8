//! The values of the settings `retry` and `rate`.

use std::fmt;
use std::time::Duration;

use super::spans::{DAY, parse_span, span_text};
use crate::numbers::Attempts;

const STEPS_MAX: usize = 16;
const UNITS: [(&str, u16); 3] = [("s", 1), ("m", 60), ("h", 3600)];

/// How long a message waits after each failed attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetrySchedule {
    /// Zero behind the last step.
    seconds: [u32; STEPS_MAX],
}

impl RetrySchedule {
    /// For failures over HTTP on a channel without `retry`: work resumes within about an outage's length.
    pub const OVER_HTTP: Self = Self {
        seconds: [1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 600, 0, 0, 0, 0, 0],
    };

    /// From the first attempt to the one with this number, if all fail at once.
    pub fn seconds_until(self, attempt: Attempts) -> u64 {
        let waits = usize::from(attempt.get().saturating_sub(1));
        let repeats = waits.saturating_sub(self.steps().count()) as u64;
        let last = self.steps().last().unwrap_or(0);
        self.steps().take(waits).map(u64::from).sum::<u64>() + repeats * u64::from(last)
    }

    pub(crate) fn parse(value: &str) -> Option<Self> {
        let mut seconds = [0; STEPS_MAX];
        for (place, step) in value.split(',').map(str::trim).enumerate() {
            // The parser would add `10s 1m` up to one step.
            let step = parse_span(step, 30 * DAY).filter(|_| !step.contains(char::is_whitespace))?;
            *seconds.get_mut(place)? = step.as_secs().try_into().ok()?;
        }
        Some(Self { seconds })
    }

    fn steps(self) -> impl Iterator<Item = u32> {
        self.seconds.into_iter().take_while(|step| *step > 0)
    }

    /// Its longest step.
    pub fn longest(self) -> Duration {
        Duration::from_secs(self.steps().max().unwrap_or(0).into())
    }

    /// The wait after so many failed attempts, with up to a tenth more by `random`. The last step repeats.
    pub fn delay_ms(self, attempts: Attempts, random: u32) -> u32 {
        let step_ms = 1000 * self.steps().take(attempts.get().into()).last().unwrap_or(0);
        step_ms + random % (step_ms / 10 + 1)
    }
}

impl fmt::Display for RetrySchedule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let steps = self.steps().map(|step| span_text(Duration::from_secs(step.into())));
        f.write_str(&steps.collect::<Vec<_>>().join(","))
    }
}

/// The most deliveries in a second, a minute or an hour.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
#[display("{count}/{}", UNITS[*unit].0)]
pub struct Rate {
    count: u32,
    /// An index of [`UNITS`].
    unit: usize,
}

impl Rate {
    pub(crate) fn parse(value: &str) -> Option<Self> {
        let (count, unit) = value.split_once('/')?;
        Some(Self {
            count: parse_count(count)?,
            unit: UNITS.iter().position(|(name, _)| *name == unit)?,
        })
    }

    /// The time from one delivery to the next.
    pub fn interval_ns(self) -> u64 {
        (u64::from(UNITS[self.unit].1) * 1_000_000_000).div_ceil(self.count.into())
    }
}

pub(crate) fn parse_count(value: &str) -> Option<u32> {
    value.parse().ok().filter(|count| (1..=1_000_000).contains(count))
}
