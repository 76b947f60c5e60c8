//! Messages whose duplicates were dropped while a consumer may have had them.
//!
//! That consumer may have retried by the publish. So later leaders must know of it when the consumer finishes.

use bytes::BufMut as _;
use nsquorum_ids::Term;

use super::Queue;
use crate::format::{FormatError, Reader};
use crate::{SeqRange, SeqSet};

/// Beyond this the lowest numbers are forgotten. It holds tens of thousands of scattered ones.
const BYTES_MAX: u64 = 256 << 10;

/// See the module documentation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DroppedDuplicates {
    originals: SeqSet,
    last_term: Term,
}

impl DroppedDuplicates {
    /// The messages. Some of them may be finished.
    pub const fn originals(&self) -> &SeqSet {
        &self.originals
    }

    /// The term of the leader that has dropped the last one.
    pub const fn last_term(&self) -> Term {
        self.last_term
    }

    pub(crate) fn encoded_bytes_max(&self) -> u64 {
        8 + self.originals.encoded_bytes_max()
    }

    /// `the number set, u64 term`.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        self.originals.encode(out);
        out.put_u64_le(self.last_term.get());
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, FormatError> {
        Ok(Self {
            originals: SeqSet::decode(reader)?,
            last_term: Term::new(reader.u64("term of duplicates")?),
        })
    }
}

impl Queue {
    pub(crate) fn note_duplicates(&mut self, originals: &[SeqRange], term: Term) {
        let floor = self.purge_floor();
        let duplicates = &mut self.dropped_duplicates;
        for range in originals {
            duplicates.originals.insert(*range);
        }
        duplicates.originals.remove_below(floor);
        duplicates.originals.shrink_to(BYTES_MAX);
        duplicates.last_term = term;
    }
}
