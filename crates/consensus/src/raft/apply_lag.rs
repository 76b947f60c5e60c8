//! Keeps a follower from receiving entries faster than it applies them.
//!
//! openraft reads all committed entries that wait into memory before it applies the first. So after every few
//! mebibytes, answers wait until those are applied. The leader sends no more than a lane's credit ahead of the answers.

use openraft::entry::RaftEntry;
use openraft::raft::AppendEntriesRequest;

use super::log_entry::LogEntry;
use super::types::RaftTypes;

/// Bytes of entries between two marks.
const BYTES_PER_MARK: usize = 4 << 20;

/// The lag of one replica.
#[derive(Debug, Default)]
pub(super) struct ApplyLag {
    /// The index of the entry that later answers wait for.
    mark: Option<u64>,
    bytes_since_mark: usize,
}

impl ApplyLag {
    /// The entry that must be applied before the request's success is answered. The request itself shows that it is
    /// committed, so nothing else has to arrive first.
    pub(super) fn awaited_by(&mut self, request: &AppendEntriesRequest<RaftTypes>) -> Option<u64> {
        let last = request.entries.last()?.index();
        let committed = request.leader_commit?.index().min(last);
        self.bytes_since_mark += LogEntry::bytes_of(&request.entries);
        if self.bytes_since_mark >= BYTES_PER_MARK {
            self.bytes_since_mark = 0;
            self.mark = Some(committed);
        }
        Some(self.mark?.min(committed))
    }
}

#[cfg(test)]
mod tests {
    use nsquorum_ids::{GroupId, LogIndex, Term};
    use nsquorum_storage::{Entry, EntryKind, LogId};

    use super::super::types::to_openraft;
    use super::super::wire::VoteOf;
    use super::*;

    /// With one entry of a mebibyte, or with none.
    fn append(entry: Option<u64>, committed: u64) -> AppendEntriesRequest<RaftTypes> {
        let term = Term::new(1);
        let entry = entry.map(|index| {
            let index = LogIndex::new(index);
            let entry = Entry::copy_of(&vec![0; 1 << 20], EntryKind::TopicBatch, GroupId::new(7), term, index);
            LogEntry::stored(entry).unwrap()
        });
        let index = LogIndex::new(committed);
        AppendEntriesRequest {
            vote: VoteOf::new_committed(1, 1),
            prev_log_id: None,
            entries: entry.into_iter().collect(),
            leader_commit: Some(to_openraft(LogId { term, index })),
        }
    }

    #[test]
    fn a_replica_that_catches_up_applies_each_four_mebibytes_before_it_answers_more() {
        let mut lag = ApplyLag::default();
        let awaited: Vec<_> = (1..=9)
            .map(|index| lag.awaited_by(&append(Some(index), 2000)))
            .collect();
        assert_eq!(awaited[..3], [None; 3]);
        assert_eq!(awaited[3..], [4, 4, 4, 4, 8, 8].map(Some));
        assert_eq!(lag.awaited_by(&append(None, 2000)), None, "a heartbeat never waits");
    }

    #[test]
    fn no_answer_waits_for_what_its_request_does_not_show_to_be_committed() {
        let mut lag = ApplyLag::default();
        let awaited: Vec<_> = (11..=14)
            .map(|index| lag.awaited_by(&append(Some(index), 10)))
            .collect();
        assert_eq!(awaited[3], Some(10));
        // A new leader that knows less, and one that searches for the end of the log.
        assert_eq!(lag.awaited_by(&append(Some(15), 8)), Some(8));
        assert_eq!(lag.awaited_by(&append(Some(3), 2000)), Some(3));
    }
}
