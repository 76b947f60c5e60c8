//! How much space is left, against the watermarks.
//!
//! What is free on the disk is not all there is to use: what is in the memtables will be written once more before the
//! write-ahead log that has it can go. So it counts as used already, and every write counts twice until the next look.
//! Otherwise a disk that fills fast would be full before anybody looks, and the next flush would fail.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};

use crate::directory::make_ballast;
use crate::free_space::free_bytes;
use crate::log::SpaceState;
use crate::options::StoreOptions;

/// A watermark counts as passed upwards when this share more is left, so that space around it does not make leaderships
/// go back and forth.
const BACK_SHARE: u64 = 8;

/// The last look at the space left, and what was written since.
#[derive(Debug)]
pub(crate) struct Space {
    directory: PathBuf,
    refuse_publishes_below: u64,
    refuse_all_below: u64,
    ballast: u64,
    state: AtomicU8,
    /// Bytes that could be used at the last look.
    left: AtomicU64,
    written_since: AtomicU64,
    /// Whether less than twice the upper watermark is left.
    is_getting_short: AtomicBool,
}

impl Space {
    pub(crate) fn new(directory: &Path, options: &StoreOptions) -> Self {
        Self {
            directory: directory.into(),
            refuse_publishes_below: options.refuse_publishes_below_bytes,
            refuse_all_below: options.refuse_all_below_bytes,
            ballast: options.ballast_bytes,
            state: AtomicU8::new(SpaceState::Ok as u8),
            left: AtomicU64::new(u64::MAX),
            written_since: AtomicU64::new(0),
            is_getting_short: AtomicBool::new(false),
        }
    }

    pub(crate) fn get(&self) -> SpaceState {
        let looked = match self.state.load(Ordering::Relaxed) {
            0 => SpaceState::Ok,
            1 => SpaceState::RefusePublishes,
            _ => SpaceState::RefuseAll,
        };
        looked.max(self.state_with(self.left()))
    }

    /// Bytes that can still be used.
    pub(crate) fn left(&self) -> u64 {
        let used = self.written_since.load(Ordering::Relaxed).saturating_mul(2);
        self.left.load(Ordering::Relaxed).saturating_sub(used)
    }

    pub(crate) fn left_for_publishes(&self) -> u64 {
        self.left().saturating_sub(self.refuse_publishes_below)
    }

    /// What publishes can spare. Once they are refused, it is half of the reserve between the watermarks.
    pub(crate) fn left_for_backups(&self) -> u64 {
        if self.get() == SpaceState::Ok {
            return self.left_for_publishes();
        }
        self.left().saturating_sub(self.refuse_all_below) / 2
    }

    fn state_with(&self, left: u64) -> SpaceState {
        if left < self.refuse_all_below {
            SpaceState::RefuseAll
        } else if left < self.refuse_publishes_below {
            SpaceState::RefusePublishes
        } else {
            SpaceState::Ok
        }
    }

    /// Whether to free what can be freed, so that publishes need not be refused.
    pub(crate) fn is_getting_short(&self) -> bool {
        self.is_getting_short.load(Ordering::Relaxed)
    }

    /// So much was written to the write-ahead log and the memtables.
    pub(crate) fn wrote(&self, bytes: u64) {
        self.written_since.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Looks at the disk. `next_flush`: what the next flush may take before it frees anything.
    pub(crate) fn look(&self, next_flush: u64) {
        let free = match free_bytes(&self.directory) {
            Ok(free) => free,
            Err(error) => {
                tracing::warn!(%error, "watermarks keep their last state");
                return;
            }
        };
        #[allow(clippy::cast_precision_loss)]
        metrics::gauge!("nsquorum_storage_free_bytes").set(free as f64);
        let left = free.saturating_sub(next_flush);
        self.set_left(left);
        let plenty = left >= self.refuse_publishes_below.saturating_add(self.ballast);
        if plenty
            && self.ballast > 0
            && let Err(error) = make_ballast(&self.directory, self.ballast)
        {
            tracing::warn!(%error, "no ballast");
        }
    }

    fn set_left(&self, left: u64) {
        let before = self.get();
        // What was written after the look is forgotten here, and seen at the next one.
        self.written_since.store(0, Ordering::Relaxed);
        self.left.store(left, Ordering::Relaxed);
        let (now, with_margin) = (self.state_with(left), self.state_with(left - left / BACK_SHARE));
        let state = now.max(before.min(with_margin));
        self.state.store(state as u8, Ordering::Relaxed);
        let is_getting_short = left < self.refuse_publishes_below.saturating_mul(2);
        self.is_getting_short.store(is_getting_short, Ordering::Relaxed);
        if state != before {
            tracing::warn!(left, ?state, "the space left crossed a watermark");
        }
    }
}

#[cfg(test)]
mod tests {
    use nsquorum_environment::Environment;

    use super::*;

    /// With watermarks at 1,000 and 100 bytes.
    fn space() -> Space {
        let options = StoreOptions {
            refuse_publishes_below_bytes: 1_000,
            refuse_all_below_bytes: 100,
            ..StoreOptions::new("unused", Environment::system())
        };
        Space::new(Path::new("unused"), &options)
    }

    #[test]
    fn what_is_written_counts_twice_until_the_next_look() {
        let space = space();
        space.wrote(1_000_000);
        assert_eq!(space.get(), SpaceState::Ok, "nobody has looked yet");
        space.set_left(2_000);
        space.wrote(500);
        assert_eq!(space.get(), SpaceState::Ok);
        space.wrote(1);
        assert_eq!(space.get(), SpaceState::RefusePublishes);
        space.wrote(450);
        assert_eq!(space.get(), SpaceState::RefuseAll);
        // Most of it was flushed meanwhile.
        space.set_left(1_500);
        assert_eq!(space.get(), SpaceState::Ok);
    }

    #[test]
    fn a_backup_gets_what_publishes_can_spare_or_half_of_the_reserve() {
        let space = space();
        for (left, expected) in [(1_500, 500), (900, 400), (50, 0)] {
            space.set_left(left);
            assert_eq!(space.left_for_backups(), expected, "{left} left");
        }
    }

    #[test]
    fn space_around_a_watermark_does_not_go_back_and_forth() {
        let space = space();
        let expected = [
            (1_000, SpaceState::Ok),
            (999, SpaceState::RefusePublishes),
            (1_001, SpaceState::RefusePublishes),
            (1_141, SpaceState::RefusePublishes),
            (1_142, SpaceState::Ok),
            (1_000, SpaceState::Ok),
            (99, SpaceState::RefuseAll),
            (101, SpaceState::RefuseAll),
            (115, SpaceState::RefusePublishes),
            (5_000, SpaceState::Ok),
        ];
        for (left, state) in expected {
            space.set_left(left);
            assert_eq!(space.get(), state, "{left} left");
        }
    }
}
