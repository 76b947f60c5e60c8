//! The statistics that leaders leave behind while nothing happens in their topics, so that a scrape need not wake them.

use std::collections::BTreeMap;
use std::sync::Arc;

use nsquorum_ids::GroupId;
use parking_lot::Mutex;

use super::stats::TopicStats;

/// The last statistics of each topic that this node leads, until that topic's next step. Clones share one map.
#[derive(Clone, Debug, Default)]
pub(crate) struct IdleStats(Arc<Mutex<BTreeMap<GroupId, TopicStats>>>);

impl IdleStats {
    pub(crate) fn of(&self, group: GroupId) -> Option<TopicStats> {
        self.0.lock().get(&group).cloned()
    }

    pub(crate) fn slot(&self, group: GroupId) -> IdleStatsSlot {
        IdleStatsSlot {
            all: self.clone(),
            group,
            is_filled: false,
        }
    }
}

/// One topic's place among the [`IdleStats`].
#[derive(Debug)]
pub(crate) struct IdleStatsSlot {
    all: IdleStats,
    group: GroupId,
    /// Spares the steps of a busy topic the lock.
    is_filled: bool,
}

impl IdleStatsSlot {
    /// Leaves out the connections, of which metrics show only the number.
    pub(crate) fn fill(&mut self, mut stats: TopicStats) {
        for channel in &mut stats.channels {
            channel.clients.retain(|consumer| consumer.client.is_poll);
        }
        self.all.0.lock().insert(self.group, stats);
        self.is_filled = true;
    }

    /// To be called before anything changes in the topic.
    pub(crate) fn clear(&mut self) {
        if std::mem::take(&mut self.is_filled) {
            self.all.0.lock().remove(&self.group);
        }
    }
}

impl Drop for IdleStatsSlot {
    fn drop(&mut self) {
        self.clear();
    }
}
