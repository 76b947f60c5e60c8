//! Whether this node leads many busy topics.
//!
//! An entry or a request costs the same whatever it carries. So a busy node lets FINs and news of commits, which nobody
//! waits for, ride on each topic's next publish. A quiet node can afford to send them at once.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use nsquorum_environment::{Clock, Monotonic};
use nsquorum_ids::GroupId;
use parking_lot::Mutex;

use super::beat::Beat;

/// The server's value of [`ConsensusOptions::busy_from_topics`](crate::ConsensusOptions::busy_from_topics).
pub const BUSY_FROM_TOPICS: usize = 4;
/// How long FINs and news of commits wait for a publish while the node is busy.
pub const BUSY_LINGER: Duration = Duration::from_secs(1);
/// Topics are counted within this time.
const WINDOW: Duration = Duration::from_millis(250);
/// Several windows, so that a node which is too loaded to fill each of them stays busy.
const BUSY_FOR: Duration = Duration::from_millis(750);

/// See the module documentation.
pub(crate) struct Activity {
    clock: Arc<dyn Clock>,
    busy_from_topics: usize,
    recent: Mutex<Recent>,
}

#[derive(Default)]
struct Recent {
    window_ends: Monotonic,
    /// At most `busy_from_topics`.
    topics: BTreeSet<GroupId>,
    busy_until: Monotonic,
    beat: Beat,
}

/// What a topic's leader knows of its node's work.
#[derive(Clone, Copy, Debug, Default)]
pub struct NodeLoad {
    /// Whether the node proposes to many topics.
    pub is_busy: bool,
    /// While a busy node is short of processor time, its topics propose only at the multiples of this period.
    pub beat: Option<Duration>,
}

impl Activity {
    pub(crate) fn new(clock: &Arc<dyn Clock>, busy_from_topics: usize) -> Arc<Self> {
        Arc::new(Self {
            clock: Arc::clone(clock),
            busy_from_topics,
            recent: Mutex::default(),
        })
    }

    /// This node has proposed a batch of the topic.
    pub(crate) fn proposed(&self, topic: GroupId) {
        let (now, mut recent) = (self.clock.now(), self.recent.lock());
        if recent.window_ends <= now {
            recent.window_ends = now + WINDOW;
            recent.topics.clear();
            if now >= recent.busy_until {
                recent.beat = Beat::default();
            } else if let Some(times) = self.clock.processor_times() {
                recent.beat.adapt(now, times);
            }
        }
        if recent.topics.len() < self.busy_from_topics {
            recent.topics.insert(topic);
        }
        if recent.topics.len() == self.busy_from_topics {
            recent.busy_until = now + BUSY_FOR;
        }
    }

    pub(crate) fn load(&self) -> NodeLoad {
        let recent = self.recent.lock();
        let is_busy = self.clock.now() < recent.busy_until;
        let beat = if is_busy { recent.beat.period() } else { None };
        NodeLoad { is_busy, beat }
    }
}

#[cfg(test)]
mod tests {
    use nsquorum_environment::{ManualClock, WallTime};

    use super::*;

    #[test]
    fn only_many_topics_within_a_short_time_make_a_node_busy_and_only_for_a_while() {
        let clock = Arc::new(ManualClock::new(WallTime::from_nanos(0)));
        let activity = Activity::new(&(Arc::clone(&clock) as Arc<dyn Clock>), 3);
        let propose = |topics: &[u64]| {
            topics.iter().for_each(|topic| activity.proposed(GroupId::new(*topic)));
            activity.load().is_busy
        };
        assert!(!propose(&[1, 2, 1, 2]));
        clock.advance(WINDOW);
        assert!(!propose(&[3, 4]));
        assert!(propose(&[5]));
        clock.advance(BUSY_FOR);
        assert!(!propose(&[6]));
    }
}
