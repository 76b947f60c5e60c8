//! What a real run has to know of a recent dry run to touch no other messages. Nothing of this is replicated:
//! after a change of leader such a dry run has to be repeated.

use std::collections::VecDeque;

use nsquorum_ids::Term;
use nsquorum_topic::SeqSet;

const DRY_RUNS_MAX: usize = 16;

/// What one dry run has seen.
#[derive(Clone, Debug, Default)]
pub(super) struct DryRun {
    /// These may wait again by the time of the real run.
    pub(super) left_out: SeqSet,
    /// The text by which it has selected reasons.
    pub(super) matching: Option<String>,
    /// What that text has selected. Further failures can change that.
    pub(super) matches: SeqSet,
    /// The given-up messages that it has counted.
    pub(super) given_up: SeqSet,
    /// How many messages had ever been given up.
    pub(super) given_up_total: u64,
}

#[derive(Debug, Default)]
pub(super) struct DryRunExclusions {
    sets: VecDeque<(u64, DryRun)>,
    count: u32,
}

impl DryRunExclusions {
    /// Returns the name of the set; 0 for an empty one.
    pub(super) fn remember(&mut self, term: Term, run: DryRun) -> u64 {
        if run.left_out.is_empty() && run.matching.is_none() && run.given_up.is_empty() {
            return 0;
        }
        self.count = self.count.wrapping_add(1).max(1);
        let name = term.get() << 32 | u64::from(self.count);
        self.sets.push_back((name, run));
        self.sets.drain(..self.sets.len().saturating_sub(DRY_RUNS_MAX));
        name
    }

    pub(super) fn get(&self, name: u64) -> Option<DryRun> {
        let known = self
            .sets
            .iter()
            .find(|(known, _)| *known == name)
            .map(|(_, run)| run.clone());
        known.or((name == 0).then(DryRun::default))
    }
}
