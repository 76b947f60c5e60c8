//! Whether a leader may act without writing an entry: deliver, extend a lease, or answer a read.
//!
//! A majority of the group confirms the term. From then on the heartbeats of nodes keep the leadership, because a node
//! that hears them votes for nobody else. Their answers name no term, so they count only as long as they have had no
//! break. After a break the group must confirm the term again.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use nsquorum_environment::{Environment, Monotonic};
use nsquorum_ids::Term;

use crate::liveness::{LEADER_LEASE, QuorumClock};
use crate::registry::GroupHandle;

pub(super) struct Confirmation {
    handle: Arc<GroupHandle>,
    quorum: Arc<QuorumClock>,
    environment: Environment,
    /// The latest confirmation that was looked up, in nanoseconds of the monotonic clock; 0 for none.
    known: AtomicU64,
    is_asking: Arc<AtomicBool>,
}

impl Confirmation {
    pub(super) fn new(handle: Arc<GroupHandle>, quorum: Arc<QuorumClock>, environment: Environment) -> Self {
        Self {
            handle,
            quorum,
            environment,
            known: AtomicU64::new(0),
            is_asking: Arc::default(),
        }
    }

    /// Whether no other replica can have been elected since this one leads in the term. If that is not known, the
    /// group is asked, and a later call has the answer.
    pub(super) fn holds(&self, term: Term) -> bool {
        if self.handle.decides_alone() || self.holds_since(self.known.load(Ordering::Relaxed)) {
            return true;
        }
        // Read first, so that a pause makes the confirmation seem older and not newer.
        let now = self.environment.clock.now();
        if let Some(age) = self.handle.replica.lease_age_in(term) {
            let confirmed = now.as_nanos().saturating_sub(age.as_nanos() as u64);
            self.known.store(confirmed, Ordering::Relaxed);
            if self.holds_since(confirmed) {
                return true;
            }
        }
        self.ask_group();
        false
    }

    fn holds_since(&self, confirmed_nanos: u64) -> bool {
        if confirmed_nanos == 0 {
            return false;
        }
        let confirmed = Monotonic::from_nanos(confirmed_nanos);
        let now = self.environment.clock.now();
        if now.since(confirmed) < LEADER_LEASE {
            return true;
        }
        self.handle.liveness.is_in_heartbeats_since(confirmed, now)
            && self
                .handle
                .is_quorum(&|node| self.quorum.has_answered_since(node, confirmed))
    }

    fn ask_group(&self) {
        if !self.handle.reaches_quorum(&self.quorum) || self.is_asking.swap(true, Ordering::Relaxed) {
            return;
        }
        let confirming = self.handle.replica.is_confirmed();
        let is_asking = Arc::clone(&self.is_asking);
        self.environment.spawn.spawn(Box::pin(async move {
            // openraft does not answer on a leader that was cut off.
            _ = tokio::time::timeout(LEADER_LEASE, confirming).await;
            is_asking.store(false, Ordering::Relaxed);
        }));
    }
}
