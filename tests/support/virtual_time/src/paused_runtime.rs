//! A tokio runtime that works only when it is stepped.

use std::time::Duration;

use tokio::runtime::{Builder, Handle, Runtime};

/// A runtime without threads, whose time passes only when it is told to.
///
/// Dropping it ends every task where it waits, as SIGKILL does. It cannot be stepped or dropped inside another runtime.
#[derive(Debug)]
pub struct PausedRuntime(Runtime);

impl PausedRuntime {
    /// A runtime whose clock stands at the real time of this call.
    ///
    /// # Panics
    /// If tokio cannot build it.
    pub fn new() -> Self {
        let mut builder = Builder::new_current_thread();
        Self(builder.enable_time().start_paused(true).build().expect("a runtime"))
    }

    /// The handle with which tasks are spawned here, and this runtime's clock is read.
    pub fn handle(&self) -> &Handle {
        self.0.handle()
    }

    /// Lets the tasks work for this long.
    pub fn run_for(&self, time: Duration) {
        self.0.block_on(async { tokio::time::sleep(time).await });
    }

    /// Lets the tasks work that are ready, while no time passes. Of very many, some wait for the next call.
    pub fn run_ready(&self) {
        self.0.block_on(tokio::task::yield_now());
    }

    /// Moves the clock at once, as for a process that stood still for this long.
    pub fn wake_after(&self, time: Duration) {
        self.0.block_on(tokio::time::advance(time));
    }

    pub(crate) fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        self.0.block_on(future)
    }
}

impl Default for PausedRuntime {
    fn default() -> Self {
        Self::new()
    }
}
