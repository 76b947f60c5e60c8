//! Where the replicas of topics should be that were moved since they began; [`moving`](super::moving) changes it.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// The replicas of a topic that was moved at least once.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Placement {
    pub(super) topic: String,
    /// What [`Placements::changes`] was after the last change of this: its version.
    pub(super) changed: u64,
    /// Those that the group should have.
    pub(super) wanted: BTreeSet<u64>,
    /// Those that are to leave it, and run until they have.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) leaving: BTreeSet<u64>,
    /// Those that have left it and may still have their data.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) left: BTreeSet<u64>,
    /// Whether the group's membership is not known to be the wanted one yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_moving: bool,
    /// Whether a person has chosen the nodes.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_by_hand: bool,
}

impl Placement {
    /// Every replica that may have data.
    pub(super) fn all(&self) -> impl Iterator<Item = u64> + '_ {
        self.wanted.iter().chain(&self.leaving).chain(&self.left).copied()
    }
}

/// All placements.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Placements {
    /// How many replicas got a number of their own.
    pub(super) new_replicas: u64,
    /// How often something has changed.
    pub(super) changes: u64,
    /// How many replicas a topic should have, where somebody has said so.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) factors: BTreeMap<u64, u8>,
    pub(super) groups: BTreeMap<u64, Placement>,
    /// Replicas whose data are damaged, by group.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) damaged: BTreeMap<u64, BTreeSet<u64>>,
}

impl Placements {
    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Notes that the group's placement has changed.
    pub(super) fn changed(&mut self, group: u64) {
        self.changes += 1;
        if let Some(placement) = self.groups.get_mut(&group) {
            placement.changed = self.changes;
        }
    }

    /// The topic was deleted.
    pub(super) fn forget(&mut self, group: u64) {
        self.groups.remove(&group);
        self.factors.remove(&group);
        self.damaged.remove(&group);
    }

    /// The replica has deleted its data, or they are intact again.
    pub(super) fn forget_damage(&mut self, group: u64, replica: u64) {
        if let Some(damaged) = self.damaged.get_mut(&group) {
            damaged.remove(&replica);
            if damaged.is_empty() {
                self.damaged.remove(&group);
            }
        }
    }
}
