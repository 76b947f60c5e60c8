//! The messages that recent dry runs have left out. They may wait again by the time of the real run, which must not
//! touch them. Nothing of this is replicated: after a change of leader such a dry run has to be repeated.

use std::collections::VecDeque;

use nsquorum_ids::Term;
use nsquorum_topic::SeqSet;

const DRY_RUNS_MAX: usize = 16;

#[derive(Debug, Default)]
pub(super) struct DryRunExclusions {
    sets: VecDeque<(u64, SeqSet)>,
    count: u32,
}

impl DryRunExclusions {
    /// Returns the name of the set; 0 for an empty one.
    pub(super) fn remember(&mut self, term: Term, numbers: SeqSet) -> u64 {
        if numbers.is_empty() {
            return 0;
        }
        self.count = self.count.wrapping_add(1).max(1);
        let name = term.get() << 32 | u64::from(self.count);
        self.sets.push_back((name, numbers));
        self.sets.drain(..self.sets.len().saturating_sub(DRY_RUNS_MAX));
        name
    }

    pub(super) fn get(&self, name: u64) -> Option<SeqSet> {
        let known = self
            .sets
            .iter()
            .find(|(known, _)| *known == name)
            .map(|(_, numbers)| numbers.clone());
        known.or((name == 0).then(SeqSet::default))
    }
}
