//! A fast consumer whose topic is led elsewhere is sent a few messages beyond its RDY. They wait at its connection, so
//! that a FIN is followed by the next message at once, and not after a round trip to the leader.
//!
//! They have no lease and have cost no attempt. When one has waited for [`WAIT_MAX`], all are *recalled*: the leader
//! hears RDY 0, a round trip shows that nothing is on its way any more, they go back, and the leader hears the client's
//! RDY again. Without the round trip, a message that is still on its way could overtake those that go back.
//!
//! So long a time without a delivery is a reason to recall too: what a stalled link holds may be older than a pause.

use std::time::Duration;

pub(super) use nsquorum_broker::PREFETCH_WAIT_MAX as WAIT_MAX;
use nsquorum_environment::Monotonic;

/// Messages beyond RDY. A consumer with a higher RDY than this prefetches by itself.
pub(super) const MESSAGES: u32 = 16;
/// A consumer is fast once it has sent [`MESSAGES`] FINs in a row, each within this time of the one before.
const FIN_GAP_MAX: Duration = Duration::from_millis(5);

/// While more than half of the messages wait, FINs gather for this long, to reach the leader in one frame.
pub(super) const FINS_GATHER: Duration = Duration::from_millis(2);

/// See the module documentation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Prefetch {
    Off {
        fast_fins: u32,
        last_fin: Monotonic,
    },
    /// With the time of the last delivery, or of the beginning.
    On(Monotonic),
    /// The round trip is under way. The client gets nothing.
    Recalling,
    /// The messages are on their way back. The RDY follows in the next update, because in the same it would go first.
    Recalled,
}

impl Prefetch {
    pub(super) const OFF: Self = Self::Off {
        fast_fins: 0,
        last_fin: Monotonic::START,
    };

    /// Counts a FIN. Returns whether prefetching begins with it.
    pub(super) fn finished(&mut self, now: Monotonic) -> bool {
        let Self::Off { fast_fins, last_fin } = self else {
            return false;
        };
        *fast_fins = if now.since(*last_fin) <= FIN_GAP_MAX {
            *fast_fins + 1
        } else {
            1
        };
        *last_fin = now;
        if *fast_fins == MESSAGES {
            *self = Self::On(now);
        }
        self.is_on()
    }

    pub(super) const fn is_on(self) -> bool {
        matches!(self, Self::On(_))
    }

    /// What the leader hears of this RDY.
    pub(super) const fn ready_for_leader(self, ready: u32) -> u32 {
        match self {
            Self::On(_) if ready > 0 => ready.saturating_add(MESSAGES),
            Self::On(_) | Self::Off { .. } => ready,
            Self::Recalling | Self::Recalled => 0,
        }
    }
}
