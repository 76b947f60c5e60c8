//! Time: monotonic for waiting, wall time for people.

use std::ops::{Add, Sub};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use rustix::time::{ClockId, clock_gettime};

use crate::processors::ProcessorTimes;

/// Nanoseconds since the process (or the test) began. Never goes back; comparable only within one clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Monotonic(u64);

impl Monotonic {
    /// The beginning of this clock.
    pub const START: Self = Self(0);

    /// A point `nanos` nanoseconds after the beginning.
    pub const fn from_nanos(nanos: u64) -> Self {
        Self(nanos)
    }

    /// Nanoseconds since the beginning.
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// Time passed since `earlier`; zero if `earlier` lies ahead.
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for Monotonic {
    type Output = Self;

    fn add(self, rhs: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(rhs.as_nanos()).unwrap_or(u64::MAX)))
    }
}

impl Sub<Duration> for Monotonic {
    type Output = Self;

    fn sub(self, rhs: Duration) -> Self {
        Self(self.0.saturating_sub(u64::try_from(rhs.as_nanos()).unwrap_or(u64::MAX)))
    }
}

/// Nanoseconds since 1970 (UTC). May go back or jump: only for people, for message timestamps, and as the base of a log
/// clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WallTime(u64);

impl WallTime {
    /// A point `nanos` nanoseconds after the start of 1970.
    pub const fn from_nanos(nanos: u64) -> Self {
        Self(nanos)
    }

    /// Nanoseconds since the start of 1970.
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// Whole seconds since the start of 1970.
    pub const fn as_secs(self) -> u64 {
        self.0 / 1_000_000_000
    }
}

/// A source of both kinds of time.
pub trait Clock: Send + Sync {
    /// Monotonic time now.
    fn now(&self) -> Monotonic;

    /// Wall time now.
    fn wall(&self) -> WallTime;

    /// The processor time that the calling thread has used. Work takes none where time is virtual.
    fn thread_time(&self) -> Duration {
        Duration::ZERO
    }

    /// `None` where time is virtual, or the system does not say.
    fn processor_times(&self) -> Option<ProcessorTimes> {
        None
    }
}

/// The operating system's clocks.
#[derive(Debug)]
pub struct SystemClock {
    start: Instant,
}

impl SystemClock {
    /// A clock that begins now.
    pub fn new() -> Self {
        Self { start: Instant::now() }
    }
}

impl Default for SystemClock {
    fn default() -> Self {
        Self::new()
    }
}

impl Clock for SystemClock {
    fn now(&self) -> Monotonic {
        Monotonic::START + self.start.elapsed()
    }

    fn wall(&self) -> WallTime {
        // A clock before 1970 reads as 1970: the log clock never goes back, so nothing breaks.
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        WallTime(u64::try_from(since.as_nanos()).unwrap_or(u64::MAX))
    }

    fn thread_time(&self) -> Duration {
        Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
    }

    fn processor_times(&self) -> Option<ProcessorTimes> {
        ProcessorTimes::now()
    }
}

/// A clock that follows the time of a tokio runtime, which a simulation pauses and moves. Read it only inside that
/// runtime: elsewhere tokio's time is another one.
#[derive(Debug)]
pub struct TokioClock {
    start: tokio::time::Instant,
    wall_at_start: AtomicU64,
}

impl TokioClock {
    /// A clock that begins now and shows this wall time.
    pub fn new(wall: WallTime) -> Self {
        Self {
            start: tokio::time::Instant::now(),
            wall_at_start: AtomicU64::new(wall.as_nanos()),
        }
    }

    /// Makes the wall clock jump by so many nanoseconds, ahead or back, as an operator or NTP may.
    pub fn jump_wall(&self, nanos: i64) {
        let jump = |wall: u64| Some(wall.saturating_add_signed(nanos));
        // The closure never refuses.
        _ = self
            .wall_at_start
            .fetch_update(Ordering::SeqCst, Ordering::SeqCst, jump);
    }
}

impl Clock for TokioClock {
    fn now(&self) -> Monotonic {
        Monotonic::START + self.start.elapsed()
    }

    fn wall(&self) -> WallTime {
        WallTime(
            self.wall_at_start
                .load(Ordering::SeqCst)
                .saturating_add(self.now().as_nanos()),
        )
    }
}

/// A clock that stands still until a test moves it.
#[derive(Debug, Default)]
pub struct ManualClock {
    monotonic: AtomicU64,
    wall: AtomicU64,
}

impl ManualClock {
    /// A clock at monotonic zero and the given wall time.
    pub fn new(wall: WallTime) -> Self {
        Self {
            monotonic: AtomicU64::new(0),
            wall: AtomicU64::new(wall.as_nanos()),
        }
    }

    /// Moves both kinds of time ahead.
    pub fn advance(&self, by: Duration) {
        let nanos = u64::try_from(by.as_nanos()).unwrap_or(u64::MAX);
        self.monotonic.fetch_add(nanos, Ordering::SeqCst);
        self.wall.fetch_add(nanos, Ordering::SeqCst);
    }
}

impl Clock for ManualClock {
    fn now(&self) -> Monotonic {
        Monotonic(self.monotonic.load(Ordering::SeqCst))
    }

    fn wall(&self) -> WallTime {
        WallTime(self.wall.load(Ordering::SeqCst))
    }
}
