//! What all routes of this crate share.

use nsquorum_broker::Broker;
use nsquorum_http::Access;
use nsquorum_monitor::Monitor;
use tokio::sync::Semaphore;

/// Searches that read the log at the same time.
const SCANS_MAX: usize = 2;

/// Answers administrators.
pub struct Admin {
    pub(crate) broker: Broker,
    pub(crate) access: Access,
    /// Has the figures of the cluster.
    pub monitor: Monitor,
    pub(crate) scans: Semaphore,
}

impl Admin {
    /// For the cluster of `broker`.
    pub fn new(broker: Broker, access: Access, monitor: Monitor) -> Self {
        Self {
            broker,
            access,
            monitor,
            scans: Semaphore::new(SCANS_MAX),
        }
    }
}
