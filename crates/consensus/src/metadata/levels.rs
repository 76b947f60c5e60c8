//! The feature levels from which on metadata commands are applied otherwise. Only apply may tell them apart.

use nsquorum_ids::FeatureLevel;

/// A cluster begins with it, and a node that has announced nothing counts as knowing it.
pub(super) const LEVEL_1: FeatureLevel = FeatureLevel::new(1);
/// Nodes join and leave, and topics have replicas on some of the nodes only.
pub(super) const LEVEL_4: FeatureLevel = FeatureLevel::new(4);
/// The names of deleted topics that the metadata keep are bounded.
pub(super) const LEVEL_5: FeatureLevel = FeatureLevel::new(5);
/// No move gives up an intact replica while a damaged one stays.
pub(super) const LEVEL_6: FeatureLevel = FeatureLevel::new(6);
/// The metadata keep the highest id of the deleted names that they have forgotten.
pub(super) const LEVEL_13: FeatureLevel = FeatureLevel::new(13);
/// The metadata keep the highest number of nodes, and the starts of their terms.
pub(super) const LEVEL_14: FeatureLevel = FeatureLevel::new(14);
/// A new topic prefers the node that creates it only if no replica would then have to move.
pub(super) const LEVEL_15: FeatureLevel = FeatureLevel::new(15);
/// The metadata keep the names of the topics that a restore has lost.
pub(super) const LEVEL_16: FeatureLevel = FeatureLevel::new(16);
/// A topic has as many replicas as its factor and the nodes allow, also an even number.
pub(super) const LEVEL_17: FeatureLevel = FeatureLevel::new(17);
/// Each new topic gets a range of ids.
pub(super) const LEVEL_18: FeatureLevel = FeatureLevel::new(18);
