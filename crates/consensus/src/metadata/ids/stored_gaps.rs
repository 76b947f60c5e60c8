//! The gaps that restores have left, as the metadata stores them.

use std::collections::BTreeMap;

use nsquorum_ids::Gap;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StoredGap {
    pub(super) gap: Gap,
    /// The `seq_base` of the topic whose deletion has closed it. Restoring that topic opens it again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) closed_with: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::metadata) struct Gaps {
    pub(super) by_name: BTreeMap<String, Vec<StoredGap>>,
    /// Of the names that no restored backup had, and that were not deleted since.
    pub(super) of_other_names: Vec<StoredGap>,
    /// How often a single topic was restored with a gap.
    pub(super) topic_restores: u64,
}

impl Gaps {
    pub(in crate::metadata) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
