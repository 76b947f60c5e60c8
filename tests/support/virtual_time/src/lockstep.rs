//! The loop in which a test and its processes take turns.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::task::Poll;
use std::thread;
use std::time::Duration;

use nsquorum_environment::{Clock as _, Environment, Spawn, SystemClock, Task, TokioClock};
use tokio::time::Instant;

use crate::paused_runtime::PausedRuntime;

/// The length of a turn, and the resolution of tokio's timers.
const TICK: Duration = Duration::from_millis(1);
/// A new runtime's clock begins at the real time and cannot go back. So a test's clock stays ahead of the real time.
const HEAD_START: Duration = Duration::from_secs(24 * 3600);

/// What a test in virtual time shares with its processes.
struct Lockstep {
    clock: TokioClock,
    runtimes: Vec<Weak<PausedRuntime>>,
}

thread_local! {
    static LOCKSTEP: RefCell<Option<Lockstep>> = const { RefCell::new(None) };
}

/// Runs a test to its end. The test and every [`Process`](crate::Process) that it starts take turns of a millisecond,
/// and their clocks agree within one turn.
///
/// Time passes whenever the test is pending. A loop that never yields therefore hangs, even inside a timeout.
pub fn in_virtual_time(test: impl Future<Output = ()>) {
    let runtime = PausedRuntime::new();
    runtime.wake_after(HEAD_START);
    let clock = runtime.block_on(async { TokioClock::new(SystemClock::new().wall()) });
    LOCKSTEP.set(Some(Lockstep {
        clock,
        runtimes: Vec::new(),
    }));
    let mut test = pin!(test);
    while runtime.block_on(poll_fn(|cx| Poll::Ready(test.as_mut().poll(cx).is_pending()))) {
        for process in living_runtimes() {
            process.run_for(TICK);
        }
        runtime.wake_after(TICK);
    }
    LOCKSTEP.set(None);
}

fn living_runtimes() -> Vec<Arc<PausedRuntime>> {
    LOCKSTEP.with_borrow(|lockstep| {
        let runtimes = lockstep.iter().flat_map(|lockstep| &lockstep.runtimes);
        runtimes.filter_map(Weak::upgrade).collect()
    })
}

/// A runtime that takes turns with this thread's test until it is dropped. `None` outside [`in_virtual_time`].
pub(crate) fn add_runtime() -> Option<Arc<PausedRuntime>> {
    LOCKSTEP.with_borrow_mut(|lockstep| {
        let lockstep = lockstep.as_mut()?;
        let now = Instant::now();
        let runtime = Arc::new(PausedRuntime::new());
        // On another thread, because this one is inside the test's runtime.
        thread::scope(|scope| {
            scope.spawn(|| catch_up(&runtime, now));
        });
        lockstep.runtimes.push(Arc::downgrade(&runtime));
        Some(runtime)
    })
}

/// Moves by whole ticks. A clock between two ticks would round each sleep up, and run twice as fast.
fn catch_up(runtime: &PausedRuntime, now: Instant) {
    let behind = now - runtime.block_on(async { Instant::now() });
    let ticks = u32::try_from(behind.as_nanos() / TICK.as_nanos()).expect("a test of less than a month");
    runtime.wake_after(TICK * ticks);
}

/// The environment of a node that starts now: virtual time inside [`in_virtual_time`], and the real world elsewhere.
pub fn environment() -> Environment {
    LOCKSTEP.with_borrow(|lockstep| match lockstep {
        Some(lockstep) => Environment {
            clock: Arc::new(TokioClock::new(lockstep.clock.wall())),
            spawn: Arc::new(SpawnWithoutThreads),
            ..Environment::system()
        },
        None => Environment::system(),
    })
}

/// Runs blocking work as a task. On a thread of its own it would race against the virtual time.
struct SpawnWithoutThreads;

impl Spawn for SpawnWithoutThreads {
    fn spawn(&self, task: Task) {
        drop(tokio::spawn(task));
    }

    fn spawn_blocking(&self, work: Box<dyn FnOnce() + Send>) {
        drop(tokio::spawn(async { work() }));
    }
}
