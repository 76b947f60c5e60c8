//! The numbers of Raft.

use crate::number;

number!(
    /// A Raft group. 0 is the metadata group; topics count from 1 and are never reused.
    GroupId(u64)
);
number!(
    /// A Raft term.
    Term(u64)
);
number!(
    /// A position in a group's Raft log. The genesis membership is at 0.
    LogIndex(u64)
);
number!(
    /// The meaning of apply: entries made for a higher level than a replica knows quarantine the group there.
    FeatureLevel(u16)
);

impl GroupId {
    /// The group that holds nodes, topics and tombstones.
    pub const METADATA: Self = Self(0);
}

impl LogIndex {
    /// The position after this one. Saturates: no log gets there, but bytes that were made up may say so.
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}
