//! Requests about the same topic queue up.
//!
//! A list of thousands of channels takes milliseconds. Thousands of requests for it at once would keep all threads busy
//! for seconds.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use nsquorum_protocol::TopicName;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Requests about one topic that are served at the same time. Each may wait for a leader on another node.
const SERVED_MAX: usize = 16;

/// A queue for each topic about which somebody asks now. A clone refers to the same.
#[derive(Clone, Default)]
pub(crate) struct TopicQueues(Arc<Mutex<BTreeMap<TopicName, Weak<Semaphore>>>>);

impl TopicQueues {
    /// Waits until the request may be served. It keeps its place until the result is dropped.
    pub(crate) async fn enter(&self, topic: &TopicName) -> OwnedSemaphorePermit {
        let place = self.of(topic).acquire_owned().await;
        place.expect("the semaphore is never closed")
    }

    fn of(&self, topic: &TopicName) -> Arc<Semaphore> {
        let mut queues = self.0.lock();
        queues.get(topic).and_then(Weak::upgrade).unwrap_or_else(|| {
            let queue = Arc::new(Semaphore::new(SERVED_MAX));
            queues.retain(|_, queue| queue.strong_count() > 0);
            queues.insert(topic.clone(), Arc::downgrade(&queue));
            queue
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_full_queue_holds_up_no_other_topic_and_is_forgotten_when_it_is_empty() {
        let queues = TopicQueues::default();
        let [busy, other] = ["busy", "other"].map(|name| TopicName::try_from(name).expect("valid"));
        let mut served = Vec::new();
        for _ in 0..SERVED_MAX {
            served.push(queues.enter(&busy).await);
        }
        assert_eq!(queues.of(&busy).available_permits(), 0);
        assert_eq!(queues.of(&other).available_permits(), SERVED_MAX);
        drop(served);
        let _served = queues.enter(&other).await;
        assert_eq!(queues.0.lock().len(), 1);
    }
}
