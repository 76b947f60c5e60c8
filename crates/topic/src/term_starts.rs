//! Where the latest terms begin in a topic's log.
//!
//! A snapshot replaces a replica's log. With these, the replica can tell whether the snapshot's history has what the
//! replica knows to be committed.

use std::collections::VecDeque;

use bytes::BufMut;
use nsquorum_ids::{LogIndex, Term};

use crate::format::{FormatError, Reader};

/// Older terms are forgotten.
const TERMS_MAX: usize = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct TermStart {
    term: Term,
    index: LogIndex,
}

/// The first noted entry of each of the latest terms, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TermStarts(VecDeque<TermStart>);

impl TermStarts {
    /// To be called for each entry, in order.
    pub(crate) fn note(&mut self, index: LogIndex, term: Term) {
        if self.0.back().is_some_and(|last| last.term == term) {
            return;
        }
        if self.0.len() == TERMS_MAX {
            self.0.pop_front();
        }
        self.0.push_back(TermStart { term, index });
    }

    /// The term of an applied entry. `None` if the entry is older than all that is noted.
    pub fn term_at(&self, index: LogIndex) -> Option<Term> {
        let start = self.0.iter().rfind(|start| start.index <= index)?;
        Some(start.term)
    }

    pub(crate) fn encoded_bytes(&self) -> u64 {
        1 + 16 * self.0.len() as u64
    }

    /// `u8 count`, then `u64 term, u64 index` of each.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.put_u8(self.0.len() as u8);
        for start in &self.0 {
            out.put_u64_le(start.term.get());
            out.put_u64_le(start.index.get());
        }
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, FormatError> {
        let count = usize::from(reader.u8("term starts")?);
        let mut starts = Self::default();
        for _ in 0..count {
            let term = Term::new(reader.u64("a term")?);
            let index = LogIndex::new(reader.u64("a term's start")?);
            let is_ascending = starts
                .0
                .back()
                .is_none_or(|last| last.term < term && last.index < index);
            if !is_ascending || count > TERMS_MAX {
                return Err(FormatError::Value { what: "term starts" });
            }
            starts.0.push_back(TermStart { term, index });
        }
        Ok(starts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_terms_of_the_latest_entries_are_known() {
        let mut starts = TermStarts::default();
        let last = 10 * (TERMS_MAX as u64 + 2) - 1;
        for index in 5..=last {
            starts.note(LogIndex::new(index), Term::new(index / 10));
        }
        let term_at = |index| starts.term_at(LogIndex::new(index)).map(Term::get);
        assert_eq!([19, 20, 29, 30].map(term_at), [None, Some(2), Some(2), Some(3)]);
        assert_eq!(term_at(last), Some(last / 10));
    }
}
