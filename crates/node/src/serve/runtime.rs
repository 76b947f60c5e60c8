//! The node's async runtime.

use std::io;
use std::num::NonZeroUsize;

use tokio::runtime::{Builder, Runtime};

/// Tasks that a busy worker runs per look at tokio's shared queue, into which its own queue overflows. At tokio's
/// default of up to 127, heartbeats wait there so long that an overloaded node loses its leaderships.
const SHARED_QUEUE_EVERY: u32 = 3;

/// Without a number, there is a worker for each core.
pub(super) fn build(workers: Option<NonZeroUsize>) -> io::Result<Runtime> {
    let mut builder = Builder::new_multi_thread();
    if let Some(workers) = workers {
        builder.worker_threads(workers.get());
    }
    builder.global_queue_interval(SHARED_QUEUE_EVERY).enable_all().build()
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::Poll;

    use super::*;

    #[test]
    fn a_task_waits_only_for_a_few_turns_of_each_busy_one() {
        const BUSY: usize = 2_000;
        let runtime = build(NonZeroUsize::new(1)).unwrap();
        let turns = Arc::new(AtomicUsize::new(0));
        for _ in 0..BUSY {
            let turns = Arc::clone(&turns);
            runtime.spawn(poll_fn(move |cx| {
                turns.fetch_add(1, Ordering::SeqCst);
                cx.waker().wake_by_ref();
                Poll::<()>::Pending
            }));
        }
        for _ in 0..10 {
            let seen = Arc::clone(&turns);
            let task = runtime.spawn(async move { seen.load(Ordering::SeqCst) });
            let queued_at = turns.load(Ordering::SeqCst);
            let waited = runtime.block_on(task).unwrap().saturating_sub(queued_at);
            assert!(waited < 5 * BUSY, "{waited} turns");
        }
    }
}
