//! Tasks that end together.

use std::sync::Arc;
use std::thread;

use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinHandle;

use crate::lockstep;
use crate::paused_runtime::PausedRuntime;

/// The tasks of a node or of a disk. Dropping the process kills it: none of its tasks runs after that.
///
/// Inside [`in_virtual_time`](crate::in_virtual_time) it takes turns with the test. Elsewhere it has a thread.
#[derive(Debug)]
pub struct Process {
    /// `None` only while the process is dropped.
    runtime: Option<AnyRuntime>,
}

#[derive(Debug)]
enum AnyRuntime {
    Paused(Arc<PausedRuntime>),
    Threaded(Runtime),
}

impl Process {
    /// A process without tasks.
    ///
    /// # Panics
    /// If tokio cannot build its runtime.
    pub fn start() -> Self {
        let runtime = match lockstep::add_runtime() {
            Some(paused) => AnyRuntime::Paused(paused),
            None => {
                let mut builder = Builder::new_multi_thread();
                AnyRuntime::Threaded(builder.worker_threads(1).enable_all().build().expect("a runtime"))
            }
        };
        Self { runtime: Some(runtime) }
    }

    /// Runs a task in this process. The tasks that it spawns belong to the process too.
    pub fn spawn<T: Send + 'static>(&self, task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
        self.handle().spawn(task)
    }

    fn handle(&self) -> &Handle {
        match self.runtime.as_ref().expect("the process runs") {
            AnyRuntime::Paused(runtime) => runtime.handle(),
            AnyRuntime::Threaded(runtime) => runtime.handle(),
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let runtime = self.runtime.take();
        // A runtime cannot be dropped inside another one. The drop waits for the runtime's threads.
        thread::scope(|scope| {
            scope.spawn(|| drop(runtime));
        });
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::{Instant, sleep};

    use super::*;
    use crate::{environment, in_virtual_time};

    const MINUTE: Duration = Duration::from_secs(60);

    #[test]
    fn a_process_that_starts_late_has_the_time_of_the_test() {
        in_virtual_time(async {
            let clock = environment().clock;
            sleep(MINUTE).await;
            let process = Process::start();
            let started = Instant::now();
            let sleeping = process.spawn(async {
                sleep(MINUTE).await;
                Instant::now()
            });
            let woken = sleeping.await.unwrap();
            assert!((woken - started).abs_diff(MINUTE) <= Duration::from_millis(1));
            assert_eq!(started.elapsed().as_secs(), 60);
            assert_eq!(clock.now().as_nanos() / 1_000_000_000, 120);
            assert_eq!(environment().clock.wall(), clock.wall());
        });
    }

    #[test]
    fn time_passes_while_a_test_only_yields() {
        in_virtual_time(async {
            let process = Process::start();
            let sleeping = process.spawn(async { sleep(Duration::from_millis(100)).await });
            for _ in 0..200 {
                tokio::task::yield_now().await;
            }
            assert!(sleeping.is_finished());
        });
    }

    async fn kill_a_waiting_task() {
        let process = Process::start();
        let waiting = process.spawn(std::future::pending::<()>());
        sleep(Duration::from_millis(1)).await;
        drop(process);
        assert!(waiting.is_finished());
    }

    #[test]
    fn a_dropped_process_has_no_tasks_in_virtual_time() {
        in_virtual_time(kill_a_waiting_task());
    }

    #[tokio::test]
    async fn a_dropped_process_has_no_tasks_on_threads() {
        kill_a_waiting_task().await;
    }
}
