//! Where an entry stands in a log, and whose it is.

use nsquorum_ids::{LogIndex, Term};

/// Term and index of an entry. Ordered by term, then index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize)]
pub struct LogId {
    /// The term of the leader that appended it.
    pub term: Term,
    /// The position in the log.
    pub index: LogIndex,
}
