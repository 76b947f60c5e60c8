//! What is wrong with this node's replicas.
//!
//! A leader reads its log, for channels and for followers that lag. So a replica whose log cannot be read never leads.
//! Whether it goes on as a follower depends on the damage, see [`ReplicaFault`].

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use nsquorum_ids::GroupId;
use nsquorum_storage::{ErrorClass, StorageError};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::attention::Attention;
use super::group_name::GroupName;
use super::last_copies::LastCopies;

/// What is wrong with a replica, until it is replaced or gets another start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ReplicaFault {
    /// Part of its log cannot be read, or its state differs from the majority's. It stores entries and votes, and never
    /// leads.
    ///
    /// That is safe. A vote depends on the log's end and on earlier votes, and both are in memory since the start. What
    /// it stores from now on can be read, and is protected by its vote, because no candidate with a shorter log gets
    /// it.
    ///
    /// Reports also use this value for damage that only the scrub has found. Such a replica may still lead.
    Unreadable,
    /// It has ended, or could not be opened, because it needs entries that cannot be read, or holds some that cannot be
    /// applied. It neither stores nor votes, like the replica of a dead node.
    Stopped,
}

/// What this process has found out about the data of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Integrity {
    /// The scrub has not finished with them yet.
    Unknown,
    /// All checksums are right, and a majority has the same state.
    Intact,
    /// The replica should be replaced.
    Damaged,
}

/// The faults of this node's replicas. A clone refers to the same.
#[derive(Clone, Default)]
pub(crate) struct Faults {
    found: Arc<Mutex<BTreeMap<GroupId, ReplicaFault>>>,
    /// What the scrub has found last.
    scrubbed: Arc<Mutex<BTreeMap<GroupId, Integrity>>>,
    /// Replicas whose state differs from the majority's.
    diverged: Arc<Mutex<BTreeSet<GroupId>>>,
    /// The scrub is reading replicas with a fault, and has not judged all of them yet.
    is_scrub_reading: Arc<AtomicBool>,
    /// Damage in the metadata, or in a file that all groups share.
    node_damage: watch::Sender<Option<StorageError>>,
    last_copies: Arc<LastCopies>,
    attention: Attention,
}

impl Faults {
    /// Calls the elections to every group with a fault, through `attention`.
    pub(crate) fn new(attention: Attention) -> Self {
        Self {
            attention,
            ..Self::default()
        }
    }

    pub(crate) fn of(&self, group: GroupId) -> Option<ReplicaFault> {
        self.found.lock().get(&group).copied()
    }

    pub(crate) fn all(&self) -> Vec<(GroupId, ReplicaFault)> {
        self.found
            .lock()
            .iter()
            .map(|(group, fault)| (*group, *fault))
            .collect()
    }

    /// The replica is gone.
    pub(crate) fn forget(&self, group: GroupId) {
        self.found.lock().remove(&group);
        self.scrubbed.lock().remove(&group);
        self.diverged.lock().remove(&group);
        self.last_copies.forget(group);
    }

    /// The replicas that have committed entries which their leaders lack.
    pub(crate) fn last_copies(&self) -> Arc<LastCopies> {
        Arc::clone(&self.last_copies)
    }

    /// Lets the replica try again, as a restart of its node would, and returns the fault that it had. What the scrub
    /// has found stays. So does the fault of a diverged replica: as a leader it would not notice that it is wrong.
    pub(crate) fn forgive(&self, group: GroupId) -> Option<ReplicaFault> {
        // Without its fault, and before the scrub's verdict, it would count as an intact copy.
        if self.is_scrub_reading.load(Ordering::SeqCst) {
            return None;
        }
        let diverged = self.diverged.lock();
        let fault = (!diverged.contains(&group)).then(|| self.found.lock().remove(&group));
        self.attention.call(group);
        fault.flatten()
    }

    pub(crate) fn set_scrub_reading(&self, is_scrub_reading: bool) {
        self.is_scrub_reading.store(is_scrub_reading, Ordering::SeqCst);
    }

    /// The replica's state differs from the majority's. Call it before its fault is reported.
    pub(crate) fn set_diverged(&self, group: GroupId) {
        self.diverged.lock().insert(group);
        self.set_damaged(group);
    }

    /// The replica should be replaced: its data are damaged. It goes on as it is until then, and who reads the damaged
    /// part will notice.
    pub(crate) fn set_damaged(&self, group: GroupId) {
        self.scrubbed.lock().insert(group, Integrity::Damaged);
    }

    /// Damage that was found before has gone, for example with a purge. Does nothing if the replica has a fault.
    pub(crate) fn set_intact(&self, group: GroupId) {
        let found = self.found.lock();
        if !found.contains_key(&group) {
            self.scrubbed.lock().insert(group, Integrity::Intact);
        }
    }

    pub(crate) fn integrity(&self, group: GroupId) -> Integrity {
        self.scrubbed.lock().get(&group).copied().unwrap_or(Integrity::Unknown)
    }

    pub(crate) fn damaged(&self) -> BTreeSet<GroupId> {
        let scrubbed = self.scrubbed.lock();
        let damaged = scrubbed.iter().filter(|(_, found)| **found == Integrity::Damaged);
        damaged.map(|(group, _)| *group).collect()
    }

    /// The whole node should be replaced. It goes on as it is until then.
    pub(crate) fn set_node_damaged(&self, error: StorageError) {
        self.node_damage.send_replace(Some(error));
    }

    /// All that the node shares among its groups was read, and has no damage any more.
    pub(crate) fn set_node_intact(&self) {
        self.node_damage.send_if_modified(|damage| damage.take().is_some());
    }

    pub(crate) fn node_damage(&self) -> watch::Receiver<Option<StorageError>> {
        self.node_damage.subscribe()
    }

    /// All faults, and damage that only the scrub has met so far. Damage of the node counts as that of its replica of
    /// the metadata, which is replaced only together with the node.
    pub(crate) fn for_report(&self) -> Vec<(GroupId, ReplicaFault)> {
        let of_node = self.node_damage.borrow().is_some().then_some(GroupId::METADATA);
        let damaged = self.damaged().into_iter().chain(of_node);
        let mut all: BTreeMap<_, _> = damaged.map(|group| (group, ReplicaFault::Unreadable)).collect();
        all.extend(self.all());
        all.into_iter().collect()
    }
}

/// Lets readers of a replica's log report its faults.
#[derive(Clone)]
pub(crate) struct Condition {
    faults: Faults,
    group: GroupId,
    name: GroupName,
}

impl Condition {
    pub(crate) const fn new(faults: Faults, group: GroupId, name: GroupName) -> Self {
        Self { faults, group, name }
    }

    pub(crate) fn fault(&self) -> Option<ReplicaFault> {
        self.faults.of(self.group)
    }

    /// Remembers a fault, and logs the first one that is found.
    pub(crate) fn found(&self, fault: ReplicaFault, cause: &dyn fmt::Display) {
        let before = {
            let mut found = self.faults.found.lock();
            let before = found.get(&self.group).copied();
            found.insert(self.group, before.map_or(fault, |before| before.max(fault)));
            before
        };
        if before.is_none() {
            tracing::error!(
                topic = %self.name,
                group = self.group.get(),
                %cause,
                "this node's replica is damaged and leads no more; a topic's is replaced if enough others are intact; \
                 otherwise stop the node, keep its directory and run `nsquorum verify` on it"
            );
            metrics::counter!("nsquorum_quarantined_groups_total").increment(1);
        }
        if before < Some(fault) {
            self.faults.attention.call(self.group);
        }
    }

    /// The group's core could not read its log, and ends. An error because the store closes does not count.
    pub(crate) fn read_failed(&self, error: &StorageError) {
        match error.class() {
            ErrorClass::Io | ErrorClass::NoSpace | ErrorClass::Data => self.found(ReplicaFault::Stopped, error),
            ErrorClass::InUse | ErrorClass::Foreign | ErrorClass::Lost | ErrorClass::Key | ErrorClass::Closed => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_worst_fault_counts_and_a_store_that_closes_is_none() {
        let faults = Faults::default();
        let group = GroupId::new(7);
        let condition = Condition::new(faults.clone(), group, GroupName::METADATA);
        condition.read_failed(&StorageError::Closed);
        assert_eq!(condition.fault(), None);
        condition.found(ReplicaFault::Stopped, &"a test");
        condition.found(ReplicaFault::Unreadable, &"a test");
        assert_eq!(faults.all(), [(group, ReplicaFault::Stopped)]);
        faults.forget(group);
        assert_eq!(condition.fault(), None);
    }

    #[test]
    fn a_clean_read_clears_damage_unless_the_replica_has_a_fault() {
        let (faults, group) = (Faults::default(), GroupId::new(7));
        faults.set_damaged(group);
        faults.set_intact(group);
        assert_eq!(faults.integrity(group), Integrity::Intact);
        Condition::new(faults.clone(), group, GroupName::METADATA).found(ReplicaFault::Unreadable, &"diverged");
        faults.set_damaged(group);
        faults.set_intact(group);
        assert_eq!(faults.integrity(group), Integrity::Damaged);
    }

    #[test]
    fn a_replica_keeps_its_fault_while_the_scrub_reads_it() {
        let (faults, group) = (Faults::default(), GroupId::new(7));
        Condition::new(faults.clone(), group, GroupName::METADATA).found(ReplicaFault::Unreadable, &"a test");
        faults.set_scrub_reading(true);
        assert_eq!(faults.forgive(group), None);
        faults.set_scrub_reading(false);
        assert_eq!(faults.forgive(group), Some(ReplicaFault::Unreadable));
    }

    #[test]
    fn a_diverged_replica_gets_no_other_start() {
        let (faults, groups) = (Faults::default(), [7, 8].map(GroupId::new));
        faults.set_damaged(groups[0]);
        faults.set_diverged(groups[1]);
        for group in groups {
            Condition::new(faults.clone(), group, GroupName::METADATA).found(ReplicaFault::Unreadable, &"a test");
            faults.forgive(group);
        }
        assert_eq!(faults.all(), [(groups[1], ReplicaFault::Unreadable)]);
        assert_eq!(faults.damaged(), groups.into());
    }
}
