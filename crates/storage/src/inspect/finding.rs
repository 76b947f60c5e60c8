//! What does not hold in a stopped node's directory, and where.

use nsquorum_ids::{GroupId, LogIndex};

use crate::log::CheckpointSlot;

/// Findings listed per group; further ones are only counted.
const FINDINGS_LISTED_MAX: usize = 100;

/// Where something was found.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
pub enum Place {
    /// A byte of a file.
    #[display("{file} at byte {offset}")]
    File {
        /// Path within the data directory.
        file: String,
        /// Bytes from its start.
        offset: u64,
    },
    /// A group as a whole.
    #[display("group {_0}")]
    Group(GroupId),
    /// An entry of a group's log.
    #[display("group {group}, entry {index}")]
    Entry {
        /// The group.
        group: GroupId,
        /// The position in its log.
        index: LogIndex,
    },
    /// Entries that were purged from a group's log, although its state still needs them.
    #[display("group {_0}, purged entries")]
    PurgedEntries(GroupId),
    /// A checkpoint of a group.
    #[display("group {group}, {slot} checkpoint")]
    Checkpoint {
        /// The group.
        group: GroupId,
        /// Which of its checkpoints.
        slot: CheckpointSlot,
    },
    /// The database as a whole.
    #[display("database")]
    Database,
}

/// Something found at a place.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
#[display("{place}: {what}")]
pub struct Finding {
    /// Where.
    pub place: Place,
    /// What does not hold there, in words for an operator.
    pub what: String,
}

/// Findings of one group. The first 100 are listed, the others counted.
#[derive(Debug)]
pub struct GroupFindings {
    group: GroupId,
    listed: Vec<Finding>,
    not_listed: u64,
}

impl GroupFindings {
    /// None yet.
    pub const fn new(group: GroupId) -> Self {
        Self {
            group,
            listed: Vec::new(),
            not_listed: 0,
        }
    }

    fn add(&mut self, place: Place, what: String) {
        if self.listed.len() < FINDINGS_LISTED_MAX {
            self.listed.push(Finding { place, what });
        } else {
            self.not_listed += 1;
        }
    }

    /// Adds one of the group as a whole.
    pub fn group(&mut self, what: impl Into<String>) {
        self.add(Place::Group(self.group), what.into());
    }

    /// Adds one of an entry.
    pub fn entry(&mut self, index: LogIndex, what: impl Into<String>) {
        let group = self.group;
        self.add(Place::Entry { group, index }, what.into());
    }

    /// Adds a finding about the purged entries.
    pub fn purged_entries(&mut self, what: impl Into<String>) {
        self.add(Place::PurgedEntries(self.group), what.into());
    }

    /// Adds one of a checkpoint.
    pub fn checkpoint(&mut self, slot: CheckpointSlot, what: impl Into<String>) {
        let group = self.group;
        self.add(Place::Checkpoint { group, slot }, what.into());
    }

    /// Those that are listed, then one that counts the others if there are any.
    pub fn into_list(mut self) -> Vec<Finding> {
        if self.not_listed > 0 {
            let what = format!("{} more findings in this group", self.not_listed);
            let place = Place::Group(self.group);
            self.listed.push(Finding { place, what });
        }
        self.listed
    }
}
