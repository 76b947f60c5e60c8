//! Whether a node is fit to lead. Elections, hand-overs, the spreading of leaderships and the status all ask here.

use nsquorum_ids::{GroupId, NodeId};
use nsquorum_protocol::TopicName;

use crate::disk_space::DiskSpaces;
use crate::metadata::MetadataState;
use crate::wall_clocks::WallClocks;

/// Why a node leads only what no other can.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unfit {
    /// Its disk is full, or almost.
    FullDisk,
    /// It is hidden from those who look the topic up.
    Tombstone,
    /// Its wall clock differs from those of most others.
    WrongClock,
    /// Its replica is known to be damaged.
    DamagedLog,
    /// It is to have no topics. It gets no further leaderships, and those that it has go with its replicas.
    Draining,
}

impl Unfit {
    /// The name in metrics, logs and the status.
    pub const fn name(self) -> &'static str {
        match self {
            Self::FullDisk => "full_disk",
            Self::Tombstone => "tombstone",
            Self::WrongClock => "wrong_clock",
            Self::DamagedLog => "damaged_log",
            Self::Draining => "draining",
        }
    }

    /// Whether a leader hands over for this reason. Such a node is not handed a leadership either.
    pub(crate) const fn gives_way(self) -> bool {
        !matches!(self, Self::Draining)
    }
}

/// What the answer is made from.
pub(crate) struct Fitness<'a> {
    pub(crate) spaces: &'a DiskSpaces,
    pub(crate) clocks: &'a WallClocks,
    pub(crate) metadata: &'a MetadataState,
}

impl Fitness<'_> {
    /// The first reason that holds for this group. `topic` is its name, unless it is the metadata group.
    pub(crate) fn unfit(&self, node: NodeId, group: GroupId, topic: Option<&TopicName>) -> Option<Unfit> {
        let voters = self.metadata.voters();
        let is_hidden = |topic| {
            let mut hidden = self.metadata.hidden_replicas(topic, self.clocks.now(&voters));
            hidden.any(|(hidden, _)| hidden == node)
        };
        if !self.spaces.has_space(node) {
            Some(Unfit::FullDisk)
        } else if topic.is_some_and(is_hidden) {
            Some(Unfit::Tombstone)
        } else if self.clocks.error_of(node, &voters).is_some() {
            Some(Unfit::WrongClock)
        } else if self.metadata.is_damaged_on(group, node) {
            Some(Unfit::DamagedLog)
        } else {
            self.metadata.is_draining(node).then_some(Unfit::Draining)
        }
    }
}
