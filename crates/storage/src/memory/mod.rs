//! The store in memory: the contract without a disk.
//!
//! It is what tests and the simulation use, so it can do what a disk does to a program: [`Durability::Stepped`] holds
//! every operation back until the test lets one become durable, and [`MemoryStore::crash`] is a power cut that keeps
//! only those. With [`Durability::Immediate`] completions are called before the call returns (or, when calls nest,
//! before the outermost one does), always in order and never under a lock.

mod data;
mod log;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use nsquorum_ids::{GroupId, LogIndex};
use parking_lot::Mutex;

use self::data::{GroupData, Operation};
use crate::disk_activity::DiskActivity;
use crate::error::StorageError;
use crate::log::{Completion, LogState, NodeStore, SpaceState};

/// When an operation becomes durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Durability {
    /// At once, within the call.
    #[default]
    Immediate,
    /// One at a time, at [`MemoryStore::step`].
    Stepped,
}

/// A node's store in memory. A clone refers to the same store.
#[derive(Clone, Debug)]
pub struct MemoryStore {
    shared: Arc<Shared>,
}

/// A group's log in a [`MemoryStore`].
#[derive(Clone, Debug)]
pub struct MemoryLog {
    shared: Arc<Shared>,
    group: GroupId,
    /// Differs between groups that had the same number before and after a deletion.
    incarnation: u64,
}

#[derive(Debug)]
struct Shared {
    durability: Durability,
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    groups: BTreeMap<GroupId, Group>,
    incarnations: u64,
    durable: BTreeMap<GroupId, GroupData>,
    waiting: VecDeque<Waiting>,
    /// Somebody is completing operations; whoever adds one meanwhile leaves it to them, so that the order holds.
    completing: bool,
    failed: Option<StorageError>,
    closed: bool,
    space: Option<SpaceState>,
    /// Entries that cannot be read.
    damaged: BTreeSet<(GroupId, LogIndex)>,
    /// Filled by the test that plays the disk.
    activity: DiskActivity,
    /// Each group's entries up to this one count as not cached.
    evicted: BTreeMap<GroupId, LogIndex>,
    findings: Vec<u8>,
    erasure_record: Vec<u8>,
}

#[derive(Debug)]
struct Group {
    incarnation: u64,
    data: GroupData,
}

#[derive(derive_more::Debug)]
#[debug("Waiting({group}, {change:?})")]
struct Waiting {
    group: GroupId,
    change: Change,
    bytes: u64,
    done: Option<Completion>,
}

#[derive(Debug)]
enum Change {
    Group(Operation),
    Delete,
    Refused(StorageError),
}

impl MemoryStore {
    /// An empty store.
    pub fn new(durability: Durability) -> Self {
        Self::with(durability, BTreeMap::new())
    }

    fn with(durability: Durability, mut durable: BTreeMap<GroupId, GroupData>) -> Self {
        for data in durable.values_mut() {
            // A mark may have been saved for entries that never became durable here.
            let last = data.state().last;
            data.committed = data
                .committed
                .and_then(|mark| last.map(|last| if last.index < mark.index { last } else { mark }));
        }
        let mut inner = Inner {
            durable,
            ..Inner::default()
        };
        for (group, data) in &inner.durable {
            inner.incarnations += 1;
            inner.groups.insert(
                *group,
                Group {
                    incarnation: inner.incarnations,
                    data: data.clone(),
                },
            );
        }
        Self {
            shared: Arc::new(Shared {
                durability,
                inner: Mutex::new(inner),
            }),
        }
    }

    /// Makes the oldest waiting operation durable and calls its completion. Says whether there was one.
    pub fn step(&self) -> bool {
        self.shared.complete(1) == 1
    }

    /// How many operations wait for [`MemoryStore::step`].
    pub fn waiting(&self) -> usize {
        self.shared.inner.lock().waiting.len()
    }

    /// From now on every write fails, as after a failed sync.
    pub fn fail(&self, error: StorageError) {
        self.shared.inner.lock().failed.get_or_insert(error);
    }

    /// From now on this entry cannot be read, nor any read that would return it, as if its place on the disk were
    /// damaged. It stays so after a [`MemoryStore::crash`].
    pub fn damage(&self, group: GroupId, index: LogIndex) {
        self.shared.inner.lock().damaged.insert((group, index));
    }

    /// Whether some of the entries that are there cannot be read.
    pub fn is_damaged(&self) -> bool {
        let inner = self.shared.inner.lock();
        let is_there = |group: &GroupId, index: &LogIndex| {
            let data = inner.durable.get(group);
            data.is_some_and(|data| data.entries.contains_key(index))
        };
        inner.damaged.iter().any(|(group, index)| is_there(group, index))
    }

    /// The entries that are durable now can no longer be read from the cache.
    pub fn evict_cache(&self) {
        let mut inner = self.shared.inner.lock();
        let ends = inner
            .durable
            .iter()
            .filter_map(|(group, data)| Some((*group, data.state().last?.index)));
        inner.evicted = ends.collect();
    }

    /// Everything can be read again.
    pub fn mend(&self) {
        self.shared.inner.lock().damaged.clear();
    }

    /// Sets what [`NodeStore::space`] answers.
    pub fn set_space(&self, space: SpaceState) {
        self.shared.inner.lock().space = Some(space);
    }

    /// A copy of what is durable now, as of a stopped node's directory.
    pub fn copy(&self, durability: Durability) -> Self {
        let (durable, damaged) = {
            let inner = self.shared.inner.lock();
            (inner.durable.clone(), inner.damaged.clone())
        };
        let copy = Self::with(durability, durable);
        copy.shared.inner.lock().damaged = damaged;
        copy.shared.inner.lock().findings = self.shared.inner.lock().findings.clone();
        copy.shared.inner.lock().erasure_record = self.shared.inner.lock().erasure_record.clone();
        copy
    }

    /// A power cut: a new store that has only what was durable. This one is closed; what waited completes with an
    /// error.
    pub fn crash(&self) -> Self {
        let (durable, damaged, waiting) = {
            let mut inner = self.shared.inner.lock();
            inner.closed = true;
            let damaged = std::mem::take(&mut inner.damaged);
            (inner.durable.clone(), damaged, std::mem::take(&mut inner.waiting))
        };
        for done in waiting.into_iter().filter_map(|waiting| waiting.done) {
            done(Err(StorageError::Closed));
        }
        let after = Self::with(self.shared.durability, durable);
        after.shared.inner.lock().damaged = damaged;
        after.shared.inner.lock().findings = self.shared.inner.lock().findings.clone();
        after.shared.inner.lock().erasure_record = self.shared.inner.lock().erasure_record.clone();
        after
    }
}

impl Default for MemoryStore {
    fn default() -> Self {
        Self::new(Durability::Immediate)
    }
}

impl Shared {
    /// Applies and queues an operation on one incarnation of a group; then completes what may be completed.
    fn submit(&self, log: &MemoryLog, prepare: impl FnOnce(&LogState) -> Operation, done: Option<Completion>) {
        let late = {
            let mut inner = self.inner.lock();
            if inner.closed {
                done
            } else {
                let bytes;
                let change = match (inner.failed.clone(), inner.groups.get_mut(&log.group)) {
                    (Some(failed), _) => {
                        bytes = 0;
                        Change::Refused(failed)
                    }
                    (None, Some(group)) if group.incarnation == log.incarnation => {
                        let operation = prepare(&group.data.state());
                        bytes = match &operation {
                            Operation::Append(entries) => entries.iter().map(|entry| entry.encoded_len() as u64).sum(),
                            Operation::PutCheckpoint(_, checkpoint) => checkpoint.state.len() as u64,
                            _ => 0,
                        };
                        group.data.apply(operation.clone());
                        Change::Group(operation)
                    }
                    (None, _) => {
                        bytes = 0;
                        Change::Refused(StorageError::Deleted(log.group))
                    }
                };
                inner.waiting.push_back(Waiting {
                    group: log.group,
                    change,
                    bytes,
                    done,
                });
                None
            }
        };
        if let Some(done) = late {
            done(Err(StorageError::Closed));
        }
        if self.durability == Durability::Immediate {
            self.complete(usize::MAX);
        }
    }

    /// Completes at most `limit` operations, in order, without a lock held during a completion.
    fn complete(&self, limit: usize) -> usize {
        let mut inner = self.inner.lock();
        if inner.completing {
            return 0;
        }
        inner.completing = true;
        let mut completed = 0;
        while completed < limit {
            let Some(Waiting {
                group, change, done, ..
            }) = inner.waiting.pop_front()
            else {
                break;
            };
            let result = match (change, inner.failed.clone()) {
                (Change::Refused(error), _) | (_, Some(error)) => Err(error),
                (Change::Group(operation), None) => {
                    inner.durable.entry(group).or_default().apply(operation);
                    Ok(())
                }
                (Change::Delete, None) => {
                    inner.durable.remove(&group);
                    inner.damaged.retain(|(of, _)| *of != group);
                    Ok(())
                }
            };
            completed += 1;
            if let Some(done) = done {
                drop(inner);
                done(result);
                inner = self.inner.lock();
            }
        }
        inner.completing = false;
        completed
    }
}

/// It has no files: what is purged is gone at once.
impl crate::log::Erase for MemoryStore {
    fn rewrite_files(&self, _: u64) -> Result<(), StorageError> {
        Ok(())
    }

    fn leftovers(&self) -> Result<Vec<String>, StorageError> {
        Ok(Vec::new())
    }

    fn record(&self) -> Result<Vec<u8>, StorageError> {
        Ok(self.shared.inner.lock().erasure_record.clone())
    }

    fn keep_record(&self, record: &[u8]) -> Result<(), StorageError> {
        self.shared.inner.lock().erasure_record = record.to_vec();
        Ok(())
    }
}

impl NodeStore for MemoryStore {
    type Log = MemoryLog;

    fn groups(&self) -> Result<Vec<GroupId>, StorageError> {
        let inner = self.shared.inner.lock();
        if inner.closed {
            return Err(StorageError::Closed);
        }
        Ok(inner.groups.keys().copied().collect())
    }

    fn open_group(&self, group: GroupId) -> Result<MemoryLog, StorageError> {
        let mut inner = self.shared.inner.lock();
        if inner.closed {
            return Err(StorageError::Closed);
        }
        let incarnation = match inner.groups.get(&group) {
            Some(found) => found.incarnation,
            None => {
                inner.incarnations += 1;
                let incarnation = inner.incarnations;
                inner.groups.insert(
                    group,
                    Group {
                        incarnation,
                        data: GroupData::default(),
                    },
                );
                incarnation
            }
        };
        Ok(MemoryLog {
            shared: self.shared.clone(),
            group,
            incarnation,
        })
    }

    fn delete_group(&self, group: GroupId, done: Completion) {
        let late = {
            let mut inner = self.shared.inner.lock();
            if inner.closed {
                Some(done)
            } else {
                if inner.failed.is_none() {
                    inner.groups.remove(&group);
                }
                inner.waiting.push_back(Waiting {
                    group,
                    change: Change::Delete,
                    bytes: 0,
                    done: Some(done),
                });
                None
            }
        };
        if let Some(done) = late {
            done(Err(StorageError::Closed));
        }
        if self.shared.durability == Durability::Immediate {
            self.shared.complete(usize::MAX);
        }
    }

    fn space(&self) -> SpaceState {
        self.shared.inner.lock().space.unwrap_or(SpaceState::Ok)
    }

    fn findings(&self) -> Result<Vec<u8>, StorageError> {
        Ok(self.shared.inner.lock().findings.clone())
    }

    fn keep_findings(&self, findings: &[u8]) -> Result<(), StorageError> {
        self.shared.inner.lock().findings = findings.to_vec();
        Ok(())
    }

    fn disk_activity(&self) -> DiskActivity {
        self.shared.inner.lock().activity.clone()
    }

    fn pending_bytes(&self) -> u64 {
        self.shared
            .inner
            .lock()
            .waiting
            .iter()
            .map(|waiting| waiting.bytes)
            .sum()
    }

    fn flush(&self, done: Completion) {
        let late = {
            let mut inner = self.shared.inner.lock();
            if inner.closed {
                Some(done)
            } else {
                let change = inner
                    .failed
                    .clone()
                    .map_or(Change::Group(Operation::Nothing), Change::Refused);
                // The metadata group's queue is the node's: there is only one order here.
                inner.waiting.push_back(Waiting {
                    group: GroupId::METADATA,
                    change,
                    bytes: 0,
                    done: Some(done),
                });
                None
            }
        };
        if let Some(done) = late {
            done(Err(StorageError::Closed));
        }
        if self.shared.durability == Durability::Immediate {
            self.shared.complete(usize::MAX);
        }
    }

    fn close(self) -> Result<(), StorageError> {
        self.shared.complete(usize::MAX);
        let mut inner = self.shared.inner.lock();
        inner.closed = true;
        inner.failed.clone().map_or(Ok(()), Err)
    }
}
