//! What the state lends to its parts while one event is applied.

use nsquorum_ids::FeatureLevel;

use super::versions::{VERSION_ALL_GIVEN_UP, VERSION_HISTORIES, VERSION_LEASES, VERSION_LEVEL_18, VERSION_WITNESSES};
use crate::channel::milestones::EventPosition;
use crate::{Effect, LogTime, Seq};

pub(crate) struct Step<'a> {
    /// The state's version. An event may raise it.
    pub(super) version: u16,
    /// Of the event's batch.
    pub(super) level: FeatureLevel,
    pub(super) position: EventPosition,
    pub(super) next_seq: Seq,
    pub(super) time: LogTime,
    /// What the wall clocks show at that time.
    pub(super) wall_time: LogTime,
    /// False under a leader of the first format, which counted no suspect finishes.
    pub(super) counts_suspect_finishes: bool,
    pub(super) effects: &'a mut Vec<Effect>,
}

impl Step<'_> {
    pub(super) const fn has_histories(&self) -> bool {
        self.version >= VERSION_HISTORIES
    }

    pub(super) const fn has_witnesses(&self) -> bool {
        self.version >= VERSION_WITNESSES
    }

    pub(super) const fn keeps_all_given_up(&self) -> bool {
        self.version >= VERSION_ALL_GIVEN_UP
    }

    pub(super) const fn has_failure_kinds(&self) -> bool {
        self.version >= VERSION_ALL_GIVEN_UP
    }

    pub(super) const fn has_endings(&self) -> bool {
        self.version >= VERSION_LEASES
    }

    pub(super) const fn has_level_18(&self) -> bool {
        self.version >= VERSION_LEVEL_18
    }
}
