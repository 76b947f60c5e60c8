//! The feature levels of settings, and of the events that came with them.

use nsquorum_ids::FeatureLevel;

pub(crate) const SETTINGS: FeatureLevel = FeatureLevel::new(8);
pub(crate) const FAILURES: FeatureLevel = FeatureLevel::new(10);
pub(crate) const KEYS: FeatureLevel = FeatureLevel::new(11);
pub(crate) const COMPRESSION: FeatureLevel = FeatureLevel::new(12);
pub(crate) const MOVING_IN: FeatureLevel = FeatureLevel::new(13);
