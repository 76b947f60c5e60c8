//! Messages whose duplicates were dropped while a consumer may have had them from an earlier leader.
//!
//! That consumer may have retried by the publish, and no leader knew that it had to wait. So its finish does not count.

use bytes::BufMut as _;
use nsquorum_ids::Term;

use crate::format::{FormatError, Reader};
use crate::{Seq, SeqRange, SeqSet};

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

    /// No channel needs a message below `floor`.
    pub(super) fn add(&mut self, originals: &[SeqRange], term: Term, floor: Seq) {
        for range in originals {
            self.originals.insert(*range);
        }
        self.originals.remove_below(floor);
        self.originals.shrink_to(BYTES_MAX);
        self.last_term = term;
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
