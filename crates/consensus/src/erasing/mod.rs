//! A node's part of `--erase-within`. It purges each log as far as the topic's last [sweep](nsquorum_topic::Sweep)
//! allows, and has the store rewrite its files in time. It removes nothing that an ordinary purge may not remove.
//!
//! - [`topic_look`]: how far a log is to be purged, and what that achieves.
//! - [`deadline`]: when files are rewritten, and what is overdue.

mod deadline;
mod topic_look;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use nsquorum_environment::Environment;
use nsquorum_ids::{GroupId, LogIndex};
use nsquorum_storage::{GroupStore, StorageError};
use nsquorum_topic::TopicState;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::{oneshot, watch};

pub use self::deadline::Overdue;
use self::deadline::{Deadline, Progress, Record, STEPS};
pub use self::topic_look::SWEPT_BYTES_MAX;
use self::topic_look::TopicLook;
use crate::liveness::QuorumClock;
use crate::liveness::wall_clocks::WallClocks;
use crate::metadata::MetadataState;
use crate::raft::checkpoint_before;
use crate::registry::GroupRegistry;

const LOOK_EVERY_MAX: Duration = Duration::from_secs(60);
/// Replicas have begun to run by then.
const FIRST_LOOK_AFTER: Duration = Duration::from_secs(2);
/// So long a leader keeps its log for a replica that lags. Then that replica gets a snapshot.
const PURGE_AWAITED_MAX: Duration = Duration::from_secs(600);
const PURGES_CHECKED_EVERY: Duration = Duration::from_millis(50);

/// The flags that bear on erasing.
#[derive(Clone, Copy, Debug)]
pub struct EraseSettings {
    /// `--erase-within`.
    pub within: Duration,
    /// `--forward-keep`.
    pub copies_kept_for: Option<Duration>,
}

/// How a node keeps to its `--erase-within`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Erasure {
    /// The flag.
    pub within_seconds: u64,
    /// Bounded.
    pub overdue: Vec<Overdue>,
}

#[derive(Debug, Default)]
pub(crate) enum Stage {
    /// Also without the flag.
    #[default]
    Starting,
    Running(Arc<Mutex<Deadline>>),
}

impl Stage {
    pub(crate) fn copy_bytes(&self) -> u64 {
        match self {
            Self::Starting => u64::MAX,
            Self::Running(deadline) => deadline.lock().copy_bytes,
        }
    }

    pub(crate) fn overdue(&self, now: u64) -> Vec<Overdue> {
        match self {
            Self::Starting => Vec::new(),
            Self::Running(deadline) => {
                let deadline = deadline.lock();
                let age = Duration::from_nanos(now.saturating_sub(deadline.erased_through()));
                metrics::gauge!("nsquorum_erasure_age_seconds").set(age.as_secs_f64());
                deadline.overdue(now)
            }
        }
    }
}

pub(crate) struct Erasing {
    pub(crate) settings: EraseSettings,
    pub(crate) stage: Arc<Mutex<Stage>>,
    pub(crate) store: Arc<dyn GroupStore>,
    pub(crate) registry: GroupRegistry,
    pub(crate) metadata: watch::Receiver<Arc<MetadataState>>,
    pub(crate) quorum: Arc<QuorumClock>,
    pub(crate) clocks: Arc<WallClocks>,
    pub(crate) environment: Environment,
}

impl Erasing {
    pub(crate) async fn run(self, mut stop: watch::Receiver<bool>) {
        tokio::select! {
            biased;
            _ = stop.changed() => {}
            () = self.erase_for_ever() => {}
        }
    }

    fn now(&self) -> u64 {
        self.clocks.now(&self.metadata.borrow().nodes.voters()).as_nanos()
    }

    fn step(&self) -> Duration {
        self.settings.within / STEPS
    }

    async fn with_store<T: Send + 'static>(&self, work: impl FnOnce(&dyn GroupStore) -> T + Send + 'static) -> T {
        let store = Arc::clone(&self.store);
        self.environment.run_blocking(move || work(&*store)).await
    }

    async fn erase_for_ever(&self) {
        let mut stored = match self.with_store(|store| store.record()).await {
            Ok(bytes) if bytes.is_empty() => None,
            // By a record that cannot be read, nothing was ever erased.
            read => Some(serde_json::from_slice::<Record>(&read.unwrap_or_default()).unwrap_or_default()),
        };
        let deadline = Arc::new(Mutex::new(Deadline::new(
            self.settings.within,
            stored.clone(),
            self.now(),
        )));
        *self.stage.lock() = Stage::Running(Arc::clone(&deadline));
        let mut pause = FIRST_LOOK_AFTER;
        loop {
            let record = deadline.lock().record().clone();
            if stored.as_ref() != Some(&record) {
                let bytes = serde_json::to_vec(&record).expect("a record is plain data");
                // An older record only makes the next start rewrite sooner.
                stored = self
                    .with_store(move |store| store.keep_record(&bytes))
                    .await
                    .ok()
                    .and(Some(record));
            }
            tokio::time::sleep(self.step().min(pause)).await;
            let failure = self.round(&deadline).await.err().map(|error| error.to_string());
            if let Some(cause) = &failure {
                tracing::warn!(cause, "finished messages cannot be erased");
            }
            // A rewrite that fails may have written much.
            pause = if failure.is_some() {
                self.step() / 2
            } else {
                LOOK_EVERY_MAX
            };
            deadline.lock().failure = failure;
        }
    }

    async fn round(&self, deadline: &Mutex<Deadline>) -> Result<(), StorageError> {
        let now = self.now();
        let copy_bytes = self.copy_bytes().await;
        deadline.lock().copy_bytes = copy_bytes;
        let groups = self.purge_logs(now).await?;
        deadline.lock().note_look(groups, now);
        if deadline.lock().is_rewrite_due(self.now()) {
            let (done, flushed) = oneshot::channel();
            self.store.flush(Box::new(move |result| drop(done.send(result))));
            flushed.await.unwrap_or(Err(StorageError::Closed))?;
            let began = self.environment.clock.now();
            self.with_store(move |store| store.rewrite_files(copy_bytes)).await?;
            let seconds = self.environment.clock.now().since(began).as_secs_f64();
            tracing::info!(seconds, "the files are rewritten without finished messages");
            deadline.lock().note_rewrite();
        }
        let leftovers = self.with_store(|store| store.leftovers()).await?;
        deadline.lock().note_leftovers(leftovers);
        Ok(())
    }

    async fn copy_bytes(&self) -> u64 {
        let mut bytes = 0;
        if self.settings.copies_kept_for.is_some() {
            for handle in self.registry.all() {
                bytes += handle
                    .replica
                    .read_topic(|state| state.copies().bytes())
                    .await
                    .unwrap_or(0);
            }
        }
        bytes
    }

    async fn purge_logs(&self, now: u64) -> Result<BTreeMap<u64, Progress>, StorageError> {
        let mut groups = self.with_store(|store| store.groups()).await?;
        groups.retain(|group| *group != GroupId::METADATA);
        let mut looks = BTreeMap::new();
        for group in groups {
            looks.insert(group, self.begin_purge(group, now).await);
        }
        let ends = looks
            .iter()
            .filter_map(|(group, look)| Some((*group, look.as_ref().ok()?.purge_before)));
        let mut pending: BTreeMap<GroupId, LogIndex> = ends.collect();
        self.await_purges(&mut pending).await;
        for handle in pending.keys().filter_map(|group| self.registry.get(*group)) {
            handle.replica.hurry_purge().await;
        }
        self.await_purges(&mut pending).await;
        for group in pending.into_keys() {
            looks.insert(group, Err("its log is not purged yet".to_owned()));
        }
        let metadata = Arc::clone(&self.metadata.borrow());
        let mut names: BTreeMap<GroupId, String> = metadata
            .topics()
            .map(|(name, record)| (record.group, name.to_string()))
            .collect();
        let mut all = BTreeMap::new();
        for (group, look) in looks {
            let through = look.as_ref().map_or(0, |look| look.through);
            let cause = look.map_or_else(|cause| cause, |look| look.cause);
            let hindrance = Overdue {
                topic: names.remove(&group),
                cause,
            };
            all.insert(group.get(), Progress { through, hindrance });
        }
        Ok(all)
    }

    /// An error says why the group's log cannot be judged or purged.
    async fn begin_purge(&self, group: GroupId, now: u64) -> Result<TopicLook, String> {
        let not_running = || format!("its replica of group {group} is stored, and does not run");
        let handle = self.registry.get(group).ok_or_else(not_running)?;
        let leadership = handle.replica.leadership();
        let committed = handle.log.committed().map(|at| at.index);
        let kept_for = self.settings.copies_kept_for;
        let look = handle
            .replica
            .read_topic(move |state| TopicLook::of(state, kept_for, now))
            .await
            .ok_or_else(not_running)?;
        if !self.is_purged(group, look.purge_before) {
            let log = Arc::clone(&handle.log);
            let end = look.purge_before;
            let empty = TopicState::new(look.seq_base);
            let made = self
                .environment
                .run_blocking(move || checkpoint_before(end, &*log, empty))
                .await;
            if let Some(checkpoint) = made.map_err(|error| format!("its log cannot be read: {error}"))? {
                handle.replica.purge_up_to(checkpoint).await;
            }
        }
        // Otherwise messages may have ended of which this state knows nothing.
        let has_leader = leadership.leading && handle.reaches_quorum(&self.quorum) || handle.liveness.hears().is_some();
        if !has_leader || look.applied_term < Some(leadership.term) || look.applied < committed {
            return Err("the topic has no leader, or this replica does not follow it".to_owned());
        }
        Ok(look)
    }

    fn is_purged(&self, group: GroupId, before: LogIndex) -> bool {
        let last = self
            .registry
            .get(group)
            .and_then(|handle| handle.log.state().last_purged);
        last.map_or(LogIndex::new(0), |last| last.index.next()) >= before
    }

    /// Removes those that are purged within half a step.
    async fn await_purges(&self, pending: &mut BTreeMap<GroupId, LogIndex>) {
        let until = self.environment.clock.now() + (self.step() / 2).min(PURGE_AWAITED_MAX);
        loop {
            pending.retain(|group, before| !self.is_purged(*group, *before));
            if pending.is_empty() || self.environment.clock.now() >= until {
                return;
            }
            tokio::time::sleep(PURGES_CHECKED_EVERY).await;
        }
    }
}
