//! Connections that always have more to do take turns.
//!
//! The runtime treats all tasks alike. Behind a hundred connections that flood a node with commands, the heartbeats
//! of other nodes would wait for seconds. So only a few busy connections are runnable at a time.

use std::sync::Arc;

use tokio::sync::Semaphore;

/// A clone refers to the same queue.
#[derive(Clone, Debug)]
pub(crate) struct BusyQueue(Arc<Semaphore>);

impl BusyQueue {
    /// With one place for each thread of the runtime.
    pub(crate) fn new() -> Self {
        let threads = tokio::runtime::Handle::try_current().map_or(1, |runtime| runtime.metrics().num_workers());
        Self(Arc::new(Semaphore::new(threads)))
    }

    /// Waits behind the other busy connections, and until the runtime has looked at sockets and timers.
    pub(crate) async fn wait(&self) {
        let _place = self.0.acquire().await.expect("the semaphore is never closed");
        tokio::task::yield_now().await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[tokio::test]
    async fn another_task_waits_for_one_busy_connection_and_not_for_all() {
        let (queue, turns) = (BusyQueue::new(), Arc::new(AtomicUsize::new(0)));
        for _ in 0..50 {
            let (queue, turns) = (queue.clone(), Arc::clone(&turns));
            tokio::spawn(async move {
                loop {
                    queue.wait().await;
                    turns.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
        for _ in 0..100 {
            tokio::task::yield_now().await;
        }
        assert!((1..=200).contains(&turns.load(Ordering::Relaxed)), "{turns:?}");
    }
}
