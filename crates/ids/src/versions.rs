//! What this release says to other nodes and writes into logs. It reads the data of all releases, and runs beside the
//! previous release only.

use std::ops::RangeInclusive;

use crate::FeatureLevel;

/// The versions of the protocol between nodes (`*.proto`) that this release speaks: the previous release's and its own,
/// so that a cluster can be upgraded node by node.
///
/// Each feature level has a version of its own, so that a link refuses a node that is too old. A new field needs no
/// other change: a node that does not know it skips it. A new kind of message, or another meaning of an old one, is
/// sent only over a link that has the new version, or in a cluster that has the new level.
pub const PROTOCOL_VERSIONS: RangeInclusive<u32> = 14..=15;

/// Leaders write at the cluster's level, which all nodes know. Lower levels than these two occur only in stored data,
/// so only the code that applies those data has names for them.
impl FeatureLevel {
    /// The level of the previous release, and the lowest at which a cluster serves. While it is held, nothing may be
    /// stored that the previous release cannot read or would forget to the user's harm, also not by `restore`.
    pub const PREVIOUS: Self = Self::new(17);

    /// The highest level that this release can apply, which a node announces unless it holds a lower one.
    ///
    /// A new kind of entry, event or metadata command needs it, and so do a new field of a metadata command and another
    /// meaning of anything old. So does another encoding of a topic's state: releases with the same level compare
    /// digests of it.
    pub const CURRENT: Self = Self::new(18);
}
