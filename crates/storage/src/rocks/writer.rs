//! The one writer: a thread that turns what all groups submitted into one batch and one sync at a time.
//!
//! While a sync runs the next batch gathers in the inbox, so batches grow with the load and no timer is needed.
//! Completions are called from this thread, in order: handing them to another thread would cost a wake-up per batch and
//! could reorder them.
//!
//! Between groups: those with a vote waiting come first (an election must not wait behind a backlog), with everything
//! of theirs that was submitted before the vote. Then the others in turn, at least one operation and about 256 KiB
//! each, until about 4 MiB: a cycle stays short, and a group that floods the node cannot starve the rest. A checkpoint
//! is written chunk by chunk within these shares; its content is invisible until the slot record, in the last part,
//! refers to it.
//!
//! The first failed write ends it: the fatal hook, then the error to everybody, now and later. No retry: after a failed
//! sync the kernel may drop the dirty pages and let the next sync succeed.

mod batch;
mod engine;
mod queues;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use crossbeam_channel::{Receiver, TryRecvError};
use nsquorum_environment::Clock;
use nsquorum_ids::LogIndex;

use self::batch::{Batch, Engine, Gathering, put_committed};
pub(super) use self::engine::RocksEngine;
use self::queues::Queues;
use super::group::Group;
use super::job::{Change, Flush, Job, Message};
use super::writer_shared::WriterShared;
use crate::error::StorageError;

pub(super) struct Writer<E: Engine> {
    engine: E,
    inbox: Receiver<Message>,
    shared: Arc<WriterShared>,
    clock: Arc<dyn Clock>,
    queues: Queues,
    /// Flushes, with how many jobs had come before each.
    flushes: Vec<(u64, Flush)>,
    stopping: bool,
    cache_bytes_max: u64,
    /// Groups that have cached entries, the least recently appended first.
    recency: BTreeMap<u64, Arc<Group>>,
    appended: u64,
}

impl<E: Engine> Writer<E> {
    pub(super) fn new(
        engine: E,
        inbox: Receiver<Message>,
        shared: Arc<WriterShared>,
        clock: Arc<dyn Clock>,
        cache_bytes_max: u64,
    ) -> Self {
        Self {
            engine,
            inbox,
            shared,
            clock,
            queues: Queues::default(),
            flushes: Vec::new(),
            stopping: false,
            cache_bytes_max,
            recency: BTreeMap::new(),
            appended: 0,
        }
    }

    /// Works until it is told to stop, or all senders are gone.
    pub(super) fn run(mut self) {
        let _guard = PanicGuard(self.shared.clone());
        loop {
            let idle = self.queues.is_empty() && self.flushes.is_empty();
            if idle && !self.stopping {
                match self.inbox.recv() {
                    Ok(message) => self.accept(message),
                    Err(_) => self.stopping = true,
                }
            }
            self.drain_inbox();
            if self.queues.is_empty() && self.flushes.is_empty() && self.stopping {
                self.finish();
                return;
            }
            self.cycle();
        }
    }

    fn drain_inbox(&mut self) {
        while !self.stopping {
            match self.inbox.try_recv() {
                Ok(message) => self.accept(message),
                Err(TryRecvError::Empty) => return,
                Err(TryRecvError::Disconnected) => self.stopping = true,
            }
        }
    }

    fn accept(&mut self, message: Message) {
        match message {
            Message::Job(job) => self.queues.push(job),
            Message::Flush(flush) => self.flushes.push((self.queues.pushed(), flush)),
            Message::Failed(error) => self.fail_with_cause(&error),
            Message::Stop => self.stopping = true,
        }
    }

    /// Gathers, writes, completes.
    fn cycle(&mut self) {
        let mut gathering = Gathering::default();
        self.queues.gather(&mut gathering);
        let flushing = self.queues.is_empty() && !self.flushes.is_empty();
        let result = match self.shared.failure() {
            Some(error) => Err(error),
            None => {
                if flushing || !gathering.batch().writes.is_empty() {
                    put_committed(&self.shared, &mut gathering);
                }
                if gathering.batch().writes.is_empty() {
                    Ok(())
                } else {
                    self.write(gathering.batch())
                }
            }
        };
        if let Err(error) = &result {
            self.shared.fail(error);
        }
        self.complete(gathering.finish(), &result);
        self.complete_flushes(&result);
        self.evict();
    }

    #[allow(clippy::cast_precision_loss)]
    fn write(&self, batch: &Batch) -> Result<(), StorageError> {
        self.shared.writes_begun.fetch_add(1, Ordering::SeqCst);
        let start = self.clock.now();
        self.engine.write_synced(batch)?;
        let took = self.clock.now().since(start);
        metrics::counter!("nsquorum_storage_fsyncs_total").increment(1);
        metrics::counter!("nsquorum_storage_written_bytes_total").increment(batch.bytes);
        metrics::counter!("nsquorum_storage_written_entries_total").increment(batch.entries);
        metrics::counter!("nsquorum_storage_purged_entries_total").increment(batch.purged_entries);
        metrics::histogram!("nsquorum_storage_sync_seconds").record(took.as_secs_f64());
        metrics::histogram!("nsquorum_storage_batch_bytes").record(batch.bytes as f64);
        metrics::histogram!("nsquorum_storage_batch_entries").record(batch.entries as f64);
        Ok(())
    }

    /// A failed flush is only counted by the database, but a write after it gets its error, and so its class.
    fn fail_with_cause(&self, otherwise: &StorageError) {
        if self.shared.failure().is_none() {
            let cause = self.write(&Batch::default()).err();
            self.shared.fail(cause.as_ref().unwrap_or(otherwise));
        }
    }

    fn complete(&mut self, jobs: Vec<Job>, result: &Result<(), StorageError>) {
        for job in jobs {
            if result.is_ok() {
                self.note_written(&job);
            }
            let before = self.shared.pending_bytes.fetch_sub(job.bytes, Ordering::SeqCst);
            assert!(before >= job.bytes, "more pending bytes leave than ever came");
            let own = match (&job.change, result) {
                (_, Err(error)) | (Change::Refused(error), Ok(())) => Err(error.clone()),
                (_, Ok(())) => Ok(()),
            };
            job.complete(own);
        }
        #[allow(clippy::cast_precision_loss)]
        metrics::gauge!("nsquorum_storage_pending_bytes").set(self.shared.pending_bytes.load(Ordering::Relaxed) as f64);
    }

    /// What is on disk may leave the memory.
    fn note_written(&mut self, job: &Job) {
        if !job.keys.is_empty() {
            job.group.state.lock().keys.written(&job.keys);
        }
        match &job.change {
            Change::Append(ticket, _) => {
                self.appended += 1;
                let mut state = job.group.state.lock();
                state.on_disk = *ticket;
                self.recency.remove(&state.recency);
                state.recency = self.appended;
                self.recency.insert(self.appended, job.group.clone());
            }
            Change::Slots {
                content: Some(content), ..
            } => {
                let mut state = job.group.state.lock();
                for slot in state.slots.iter_mut().flatten() {
                    if slot
                        .unwritten
                        .as_ref()
                        .is_some_and(|(ticket, _)| *ticket <= content.ticket)
                    {
                        slot.unwritten = None;
                    }
                }
            }
            Change::Purge(up_to, range) => {
                self.shared.purge_marks.set(job.group.id, up_to.index);
                range
                    .iter()
                    .for_each(|(_, to)| self.shared.purged.add(job.group.id, *to));
            }
            Change::DeleteGroup => {
                self.shared.purge_marks.forget(job.group.id);
                self.shared.purged.add(job.group.id, LogIndex::new(u64::MAX));
                let recency = job.group.state.lock().recency;
                self.recency.remove(&recency);
            }
            _ => {}
        }
    }

    fn complete_flushes(&mut self, result: &Result<(), StorageError>) {
        if self.flushes.is_empty() {
            return;
        }
        let waiting = self.queues.oldest();
        for (before, flush) in std::mem::take(&mut self.flushes) {
            if waiting.is_none_or(|oldest| oldest >= before) {
                flush.complete(result.clone());
            } else {
                self.flushes.push((before, flush));
            }
        }
    }

    /// Entries beyond the node's bound leave, the least recently appended groups' first, each group's oldest first.
    fn evict(&mut self) {
        let cached = || self.shared.cached_bytes.load(Ordering::Relaxed);
        while cached() > self.cache_bytes_max {
            let Some((&recency, group)) = self.recency.first_key_value() else {
                return;
            };
            let mut state = group.state.lock();
            let on_disk = state.on_disk;
            while cached() > self.cache_bytes_max && state.cache.evict_one(on_disk).is_some() {}
            let emptied = cached() > self.cache_bytes_max;
            drop(state);
            if emptied {
                // Whatever is left here waits for the disk, and its write puts the group back.
                self.recency.remove(&recency);
            }
        }
    }

    /// The last commit marks, then nothing more: what is still in the inbox came after the end.
    fn finish(&mut self) {
        if self.shared.failure().is_none() {
            let mut gathering = Gathering::default();
            put_committed(&self.shared, &mut gathering);
            if !gathering.batch().writes.is_empty()
                && let Err(error) = self.write(gathering.batch())
            {
                self.shared.fail(&error);
            }
        }
        while let Ok(message) = self.inbox.try_recv() {
            drop(message);
        }
    }
}

/// A writer that panicked can never acknowledge anything: that is as fatal as a failed write.
struct PanicGuard(Arc<WriterShared>);

impl Drop for PanicGuard {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.fail(&StorageError::Io {
                doing: "write".into(),
                reason: "the writer thread panicked".into(),
            });
        }
    }
}
