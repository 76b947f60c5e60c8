//! Where the latest terms begin in the metadata's own log.

use nsquorum_ids::{LogIndex, NodeIncarnation, Term};
use nsquorum_topic::{TermStart, TermStarts};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::MetadataState;
use crate::metadata::levels::LEVEL_14;

#[derive(Serialize, Deserialize)]
struct StoredStart {
    term: u64,
    index: u64,
    leader: u64,
}

pub(super) fn serialize<S: Serializer>(starts: &TermStarts, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(starts.iter().map(|start| StoredStart {
        term: start.term.get(),
        index: start.index.get(),
        leader: start.leader_number(),
    }))
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<TermStarts, D::Error> {
    let stored = Vec::<StoredStart>::deserialize(deserializer)?;
    let starts = stored
        .iter()
        .map(|start| TermStart::from_numbers(start.term, start.index, start.leader));
    TermStarts::checked(starts.collect()).map_err(D::Error::custom)
}

impl MetadataState {
    pub(in crate::metadata) const fn term_starts(&self) -> &TermStarts {
        &self.term_starts
    }

    /// The last noted entry names the process that has proposed it.
    pub(in crate::metadata) fn note_leader(&mut self, leader: NodeIncarnation) {
        self.term_starts.note_leader(leader);
    }

    /// To be called before each entry is applied. Returns whether the state has changed.
    pub(in crate::metadata) fn note_entry(&mut self, index: LogIndex, term: Term) -> bool {
        self.feature_level() >= LEVEL_14 && self.term_starts.note(index, term)
    }
}
