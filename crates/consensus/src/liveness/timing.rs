//! How long nodes and leaders may be silent.

use std::time::Duration;

/// Between two heartbeats to a peer.
pub(crate) const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(150);
/// How long a leader may be silent. After that it may be replaced, and knows so itself. Six heartbeats: shorter, and a
/// stalled disk or a busy machine costs leaderships.
pub(crate) const LEADER_LEASE: Duration = Duration::from_millis(900);
/// A leader's core that has not answered for this long is not named in heartbeats any more: its group elects another.
pub(crate) const CORE_SILENCE_MAX: Duration = Duration::from_secs(2);
