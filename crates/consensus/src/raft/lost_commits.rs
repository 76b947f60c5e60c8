//! A follower refuses a leader whose log lacks what the follower knows to be committed.
//!
//! Raft never elects such a leader, unless a voter has forgotten what it had confirmed. openraft does not check it: the
//! follower would drop or mix up what may be the last copy of acknowledged messages.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use nsquorum_storage::{GroupLog, LogId};
use openraft::entry::RaftEntry;
use openraft::raft::AppendEntriesRequest;

use super::types::{RaftTypes, from_openraft};

/// The check for one replica.
pub(crate) struct LostCommits {
    log: Arc<dyn GroupLog>,
    /// The term of the leader that is refused; 0 for none.
    refused_term: AtomicU64,
}

/// Whether no log can have both entries. Terms never fall along a log.
fn contradicts(committed: LogId, entry: LogId) -> bool {
    entry.index <= committed.index && entry.term > committed.term
        || entry.index >= committed.index && entry.term < committed.term
}

impl LostCommits {
    pub(crate) fn new(log: Arc<dyn GroupLog>) -> Self {
        let refused_term = AtomicU64::new(0);
        Self { log, refused_term }
    }

    /// Looks at an append of the leader of `term`. That leader is refused from now on if the append gives it away.
    pub(super) fn check(&self, term: u64, request: &AppendEntriesRequest<RaftTypes>) {
        // A leader of an earlier term may lack the entry, and hears from openraft that it leads no more.
        let is_current = self.log.vote().is_none_or(|vote| vote.term.get() <= term);
        let Some(committed) = self
            .log
            .committed()
            .filter(|committed| is_current && committed.term.get() <= term)
        else {
            return;
        };
        let mut named = request
            .prev_log_id
            .into_iter()
            .chain(request.entries.iter().map(RaftEntry::log_id));
        if named.any(|entry| contradicts(committed, from_openraft(&entry)))
            && self.refused_term.fetch_max(term, Ordering::SeqCst) < term
        {
            tracing::error!(
                group = self.log.group().get(),
                term,
                committed = committed.index.get(),
                "the leader lacks committed entries, and is refused: another node runs on an older copy of its data. \
                 Stop all nodes, and keep this node's directory"
            );
        }
    }

    /// Whether the leader of this term is refused.
    pub(super) fn refuses(&self, term: u64) -> bool {
        self.is_found() && self.refused_term.load(Ordering::SeqCst) == term
    }

    /// Whether a leader was refused since the node started.
    pub(crate) fn is_found(&self) -> bool {
        self.refused_term.load(Ordering::SeqCst) > 0
    }
}
