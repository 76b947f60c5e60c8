//! The rows of a log in brief. A log of millions of entries has only a few terms.

use nsquorum_ids::LogIndex;

use crate::entry::EntryKind;
use crate::log::{EntryRow, LogId};

/// Rows of one term whose indexes follow each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RowRun {
    /// Of the first row.
    pub first: LogId,
    /// What the first entry is.
    pub first_kind: EntryKind,
    /// Of the last row.
    pub last: LogId,
    /// Of all its entries.
    pub encoded_bytes: u64,
}

/// The runs of a log, ascending. A new one begins with each term, and behind each hole.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RowRuns(Vec<RowRun>);

impl RowRuns {
    /// Takes a row that lies behind all earlier ones.
    pub fn push(&mut self, row: EntryRow) {
        if let Some(run) = self.0.last_mut()
            && run.last.term == row.term
            && run.last.index.next() == row.index
        {
            run.last = row.log_id();
            run.encoded_bytes += u64::from(row.encoded_bytes);
            return;
        }
        self.0.push(RowRun {
            first: row.log_id(),
            first_kind: row.kind,
            last: row.log_id(),
            encoded_bytes: row.encoded_bytes.into(),
        });
    }

    /// All runs.
    pub fn as_slice(&self) -> &[RowRun] {
        &self.0
    }

    /// Of the last row.
    pub fn last(&self) -> Option<LogId> {
        self.0.last().map(|run| run.last)
    }

    /// How many rows there are.
    pub fn row_count(&self) -> u64 {
        let count = |run: &RowRun| run.last.index.get() - run.first.index.get() + 1;
        self.0.iter().map(count).sum()
    }

    /// The first row from this index on.
    pub fn first_from(&self, from: LogIndex) -> Option<LogId> {
        let run = self.0.get(self.0.partition_point(|run| run.last.index < from))?;
        Some(LogId {
            term: run.first.term,
            index: from.max(run.first.index),
        })
    }
}

#[cfg(test)]
mod tests {
    use nsquorum_ids::Term;

    use super::*;

    fn log_id(term: u64, index: u64) -> LogId {
        LogId {
            term: Term::new(term),
            index: LogIndex::new(index),
        }
    }

    #[test]
    fn only_terms_and_holes_take_memory() {
        let mut runs = RowRuns::default();
        for index in (0..10_000).filter(|index| *index != 7000) {
            runs.push(EntryRow {
                index: LogIndex::new(index),
                term: Term::new(index / 5000),
                kind: EntryKind::TopicBatch,
                encoded_bytes: 100,
            });
        }
        let firsts = Vec::from_iter(runs.as_slice().iter().map(|run| run.first));
        assert_eq!(firsts, [log_id(0, 0), log_id(1, 5000), log_id(1, 7001)]);
        assert_eq!(runs.as_slice()[1].encoded_bytes, 200_000);
        assert_eq!(runs.row_count(), 9999);
        assert_eq!(runs.first_from(LogIndex::new(4999)), Some(log_id(0, 4999)));
        assert_eq!(runs.first_from(LogIndex::new(7000)), Some(log_id(1, 7001)));
        assert_eq!(runs.first_from(LogIndex::new(10_000)), None);
    }
}
