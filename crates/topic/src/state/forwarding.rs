//! What the state knows of forwarded messages: at a forwarding node their runs, at the cluster which it has accepted.

use super::TopicState;
use crate::{NewestAccepted, RunId, Seq, SeqSet};

impl TopicState {
    /// At a forwarding node: the run of an unfinished message. `None` until the next `BeginRun`.
    pub fn run_of(&self, seq: Seq) -> Option<RunId> {
        self.runs.of(seq)
    }

    /// The numbers of a forwarding node's run that this topic has accepted.
    pub fn accepted_of(&self, run: RunId) -> Option<&SeqSet> {
        self.forwarded.accepted(run)
    }

    /// The newest of the messages that this topic has accepted of a forwarding node's run.
    pub fn newest_of(&self, run: RunId) -> Option<NewestAccepted> {
        self.forwarded.newest(run)
    }

    pub(super) fn begin_run(&mut self, run: RunId) {
        let mut runs = std::mem::take(&mut self.runs);
        runs.begin(run, |range| !self.needed_within(range).is_empty());
        self.runs = runs;
    }
}
