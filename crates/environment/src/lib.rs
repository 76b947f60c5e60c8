//! The world outside the process, as traits: clock, randomness and spawning.
//!
//! `broker`, `consensus` and `storage` never ask the operating system for the time or for randomness themselves
//! (clippy's disallowed list refuses it). They take an [`Environment`], so that a test owns time, and so that a
//! simulation can run the real code from a seed. This cannot be added later: one forgotten `Instant::now` makes a run
//! unrepeatable.
//!
//! Two kinds of time exist and are different types: [`Monotonic`] never goes back and means nothing outside this
//! process; [`WallTime`] is what people read and may jump at any moment. Only the log clock of a topic (crate
//! `nsquorum-topic`) joins them.

mod cgroups;
mod clock;
mod long_work;
mod processors;
mod random;
mod spawn;
mod utc;

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;

use tokio::sync::oneshot;

pub use cgroups::cgroup_folders;
pub use clock::{Clock, ManualClock, Monotonic, SystemClock, TokioClock, WallTime};
pub use long_work::run_long;
pub use processors::ProcessorTimes;
pub use random::{Random, SeededRandom, SystemRandom};
pub use spawn::{Spawn, Task, TokioSpawn};
pub use utc::rfc3339;

/// Everything that a component may ask of the outside world. A clone refers to the same world.
#[derive(Clone, derive_more::Debug)]
#[debug("Environment")]
pub struct Environment {
    /// Time.
    pub clock: Arc<dyn Clock>,
    /// Randomness: jitter and sampling, never secrets.
    pub random: Arc<dyn Random>,
    /// Starting tasks.
    pub spawn: Arc<dyn Spawn>,
}

impl Environment {
    /// The real world: the system's clocks, the system's randomness, tokio's tasks.
    pub fn system() -> Self {
        Self {
            clock: Arc::new(SystemClock::new()),
            random: Arc::new(SystemRandom),
            spawn: Arc::new(TokioSpawn),
        }
    }

    /// A world for tests: the given clock, randomness from `seed`, tokio's tasks.
    pub fn manual(clock: Arc<ManualClock>, seed: u64) -> Self {
        Self {
            clock,
            random: Arc::new(SeededRandom::new(seed)),
            spawn: Arc::new(TokioSpawn),
        }
    }
}

impl Environment {
    /// Runs work that may touch the disk where it may wait, and returns its result. A panic of the work goes on here.
    pub async fn run_blocking<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        let (done, result) = oneshot::channel();
        self.spawn.spawn_blocking(Box::new(move || {
            // The receiver may be gone; ignore the error.
            drop(done.send(catch_unwind(AssertUnwindSafe(work))));
        }));
        match result.await {
            Ok(Ok(result)) => result,
            Ok(Err(panic)) => resume_unwind(panic),
            // The runtime ends, and with it the task that waits here. That is no failure of the work.
            Err(_) => std::future::pending().await,
        }
    }
}
