//! Which groups a sick node leaves to the other nodes.
//!
//! A hand-over would need the very entries that are stuck. So the node behaves as if it were dead: heartbeats no longer
//! name its leaderships, it sends no appends, and it does not campaign. It still votes and stores what it can.

use std::collections::BTreeSet;
use std::sync::Arc;

use nsquorum_environment::Monotonic;

use super::state::Elections;
use crate::registry::GroupHandle;

impl Elections {
    /// Examines this node, and looks at all groups if a verdict has changed.
    pub(super) fn follow_health(&mut self, now: Monotonic) {
        self.sampler.look(self.environment.clock.now(), &self.echoes);
        let troubled = self.health.troubled();
        let mut dependable = BTreeSet::new();
        if self.health.verdict(self.me).is_withdrawn() {
            dependable.extend(self.metadata.borrow().members());
            dependable.retain(|node| self.health.verdict(*node).is_dependable());
        }
        if troubled != self.troubled || dependable != self.dependable {
            self.troubled = troubled;
            self.dependable = dependable;
            self.spreading.disturb(now);
            self.look_at_all();
        }
    }

    /// Whether this node has withdrawn, and the group has a majority without it.
    pub(super) fn withdraws_from(&self, handle: &GroupHandle) -> bool {
        if !self.health.verdict(self.me).is_withdrawn() {
            return false;
        }
        let metadata = Arc::clone(&self.metadata.borrow());
        let is_dependable = |node| self.health.has_dependable_replica(node, handle.group, &metadata);
        handle.voter_sets().has_majority(is_dependable)
    }
}
