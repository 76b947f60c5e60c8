//! The settings in which the nodes of a run with faults differ from servers.

use std::time::Duration;

use nsquorum_consensus::{BUSY_FROM_TOPICS, ClusterNode, EraseSettings};
use nsquorum_ids::NodeIncarnation;

#[derive(Clone, Copy)]
pub(crate) struct Tuning {
    pub(crate) checkpoint_bytes: u64,
    pub(crate) window_bytes_max: usize,
    pub(crate) retain_bytes_min: u64,
    pub(crate) scrub_interval: Duration,
    pub(crate) erase_within: Option<Duration>,
    pub(crate) busy_from_topics: usize,
    /// Its processors never have room, so it proposes on a beat while it is busy.
    pub(crate) is_overworked: bool,
    pub(crate) has_monitor: bool,
}

impl Tuning {
    /// Low limits, so that a short run reaches what is rare in a server.
    pub(crate) const fn for_faults(incarnation: NodeIncarnation) -> Self {
        // A run has too few topics to make a node busy, and the checkers should meet a busy node's long waits.
        let is_busy = incarnation.random().is_multiple_of(2);
        // Other starts keep long logs, and meet those that erase.
        let erases = incarnation.random().is_multiple_of(3);
        Self {
            checkpoint_bytes: 128 << 10,
            window_bytes_max: 64 << 10,
            retain_bytes_min: 64 << 10,
            scrub_interval: Duration::from_secs(2),
            erase_within: if erases { Some(Duration::from_secs(4)) } else { None },
            busy_from_topics: if is_busy { 1 } else { BUSY_FROM_TOPICS },
            is_overworked: incarnation.random().is_multiple_of(8),
            has_monitor: false,
        }
    }

    /// High limits, as in a server: a short run reaches none of them.
    pub(crate) const fn for_costs(busy_from_topics: usize) -> Self {
        Self {
            checkpoint_bytes: 64 << 20,
            window_bytes_max: 32 << 20,
            retain_bytes_min: 64 << 20,
            scrub_interval: Duration::from_secs(24 * 3600),
            erase_within: None,
            busy_from_topics,
            is_overworked: false,
            has_monitor: true,
        }
    }
}

pub(crate) fn start_erasing(cluster: &ClusterNode, tuning: Tuning) {
    if let Some(within) = tuning.erase_within {
        cluster.erase(EraseSettings {
            within,
            copies_kept_for: None,
        });
    }
}
