//! How far this node has got in asking to stop. The mark is in memory and expires, so after an interrupted command
//! the node serves on by itself.

use std::time::Duration;

use nsquorum_environment::Monotonic;
use parking_lot::Mutex;

/// For so long a node that got its turn is leaving. If it still runs then, it serves again.
const LEAVING_FOR: Duration = Duration::from_secs(30);

/// How far a node has got in asking to stop.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum StopStage {
    /// It does not ask.
    #[default]
    Staying,
    /// It waits for its turn.
    Waiting,
    /// It checks once more, and no other node may count on it meanwhile.
    Claimed,
    /// It has its turn.
    Leaving,
}

#[derive(Clone, Copy, Debug)]
struct Marked {
    stage: StopStage,
    until: Monotonic,
}

#[derive(Debug, Default)]
pub(crate) struct StopMark(Mutex<Option<Marked>>);

impl StopMark {
    pub(crate) fn stage(&self, now: Monotonic) -> StopStage {
        let current = self.0.lock().filter(|marked| now < marked.until);
        current.map_or(StopStage::Staying, |marked| marked.stage)
    }

    /// Sets a stage before `Leaving` for some time. A node that has its turn keeps it.
    pub(crate) fn set(&self, stage: StopStage, now: Monotonic, time: Duration) {
        if self.stage(now) != StopStage::Leaving {
            *self.0.lock() = Some(Marked {
                stage,
                until: now + time,
            });
        }
    }

    /// Takes the turn, unless the claim has expired. Returns whether the node has its turn.
    pub(crate) fn leave(&self, now: Monotonic) -> bool {
        if self.stage(now) < StopStage::Claimed {
            return false;
        }
        *self.0.lock() = Some(Marked {
            stage: StopStage::Leaving,
            until: now + LEAVING_FOR,
        });
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn only_a_current_claim_becomes_a_turn_and_the_turn_expires() {
        let mark = StopMark::default();
        let now = Monotonic::START;
        mark.set(StopStage::Claimed, now, SECOND);
        assert!(!mark.leave(now + SECOND));
        assert!(mark.leave(now));
        mark.set(StopStage::Waiting, now, SECOND);
        assert_eq!(mark.stage(now + SECOND * 29), StopStage::Leaving);
        assert_eq!(mark.stage(now + SECOND * 30), StopStage::Staying);
    }
}
