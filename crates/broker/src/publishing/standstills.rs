//! Notices when the process has stood still. A request that it reads afterwards may have waited all that time.

use std::sync::Arc;
use std::time::Duration;

use nsquorum_environment::{Clock, WallTime};
use parking_lot::Mutex;

const LOOK_EVERY: Duration = Duration::from_secs(1);
/// A shorter pause is within the margin for the age of a repeat.
const NOTICED_FROM_NS: u64 = 2_000_000_000;
/// Within this time a node has read what waited in its sockets.
const CATCHING_UP_NS: u64 = 30_000_000_000;

/// By the wall clock, which also counts while a virtual machine is suspended.
#[derive(Debug, Default)]
struct Looks {
    /// `None` while nothing watches.
    last: Option<u64>,
    stood_ns: u64,
    caught_up_at: u64,
}

/// Clones are the same.
#[derive(Clone, Debug, Default)]
pub struct Standstills(Arc<Mutex<Looks>>);

impl Standstills {
    /// Never returns.
    pub async fn watch(self, clock: Arc<dyn Clock>) {
        loop {
            self.0.lock().last.get_or_insert(clock.wall().as_nanos());
            self.wait_max(clock.wall());
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// How long a request that is read `now` may have waited for this process.
    pub fn wait_max(&self, now: WallTime) -> Duration {
        let (now, mut looks) = (now.as_nanos(), self.0.lock());
        let Some(last) = looks.last else { return Duration::ZERO };
        looks.last = Some(now);
        if last >= looks.caught_up_at {
            looks.stood_ns = 0;
        }
        let pause_ns = now.saturating_sub(last);
        if pause_ns >= NOTICED_FROM_NS {
            looks.stood_ns = looks.stood_ns.max(pause_ns);
            looks.caught_up_at = now + CATCHING_UP_NS;
        }
        Duration::from_nanos(looks.stood_ns)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_standstill_counts_from_the_first_request_until_the_node_has_caught_up() {
        let standstills = Standstills::default();
        standstills.0.lock().last = Some(0);
        let waited = |second: u64| {
            standstills
                .wait_max(WallTime::from_nanos(second * 1_000_000_000))
                .as_secs()
        };
        assert_eq!(waited(1), 0);
        assert!((121..=151).map(waited).all(|seconds| seconds == 120));
        assert_eq!(waited(152), 0);
    }
}
