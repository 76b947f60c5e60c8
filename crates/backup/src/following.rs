//! `backup --follow`: makes restore points, and runs the tasks of the [`Schedule`] beside them.

use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior};

use crate::catalog::{Catalog, Point, name_at, taken_at};
use crate::cluster::AskedReport;
use crate::job::{BackupJob, Damaged, Unfinished};
use crate::manifest::{MANIFEST_FILE, StoredBackup, cluster_of};
use crate::observer::Made;
use crate::plan::is_awaited;
use crate::schedule::{Intervals, Schedule, Task};
use crate::sources::{CutOutcome, Moment, Sources};
use crate::stored::{forget_damaged, forget_missing};

/// Kubernetes kills after 30 s.
const CLEAN_UP_MAX: Duration = Duration::from_secs(20);
const ADDRESSES_MAX: usize = 100;

/// A task, with the job as it knows the nodes' addresses by now.
struct Assignment {
    job: BackupJob,
    task: Task,
}

/// How a task has ended.
enum Outcome {
    BackedUp {
        new: Box<StoredBackup>,
        outdated: Vec<String>,
    },
    BackupFailed,
    Deleted,
}

/// Makes restore points until `stop`.
///
/// # Errors
/// Only before the first restore point, or if a backup is [`Damaged`].
pub async fn follow(job: BackupJob, intervals: Intervals, stop: impl Future<Output = ()>) -> anyhow::Result<()> {
    // One task runs at a time.
    let (assignments, ordered) = mpsc::channel(1);
    let (outcomes, ended) = mpsc::channel(1);
    let mut points = PointMaker {
        sources: Sources::new(Rc::clone(&job.observer)),
        job,
        schedule: Schedule::new(intervals),
        started: Instant::now(),
        earlier: Vec::new(),
        unfinished: Unfinished::default(),
    };
    let mut unfinished = Unfinished::default();
    let result = tokio::select! {
        () = stop => Ok(()),
        Err(error) = Box::pin(points.run(intervals.point, assignments, ended)) => Err(error),
        Err(error) = Box::pin(run_tasks(ordered, outcomes, intervals.backup, &mut unfinished)) => Err(error),
    };
    points.sources.end().await;
    let cleaning = async {
        unfinished.remove(&points.job.target).await;
        points.unfinished.remove(&points.job.target).await;
    };
    drop(tokio::time::timeout(CLEAN_UP_MAX, cleaning).await);
    result
}

async fn run_tasks(
    mut assignments: mpsc::Receiver<Assignment>,
    outcomes: mpsc::Sender<Outcome>,
    period: Duration,
    unfinished: &mut Unfinished,
) -> anyhow::Result<()> {
    while let Some(Assignment { job, task }) = assignments.recv().await {
        let outcome = match task {
            Task::BackUp(point) => match unless_damaged(&job, job.back_up_until_good(Some(point), unfinished).await)? {
                Some(new) => {
                    let outdated = unless_damaged(&job, job.outdated(&new, period).await)?.unwrap_or_default();
                    Outcome::BackedUp {
                        new: Box::new(new),
                        outdated,
                    }
                }
                None => Outcome::BackupFailed,
            },
            Task::Delete(names) => {
                unless_damaged(&job, job.delete(&names).await)?;
                Outcome::Deleted
            }
        };
        // Without a receiver the follower is ending.
        drop(outcomes.send(outcome).await);
    }
    Ok(())
}

/// Only damage ends a follower. Any other error is noted, and becomes `None`.
fn unless_damaged<T>(job: &BackupJob, result: anyhow::Result<T>) -> anyhow::Result<Option<T>> {
    match result {
        Err(error) if !error.is::<Damaged>() => {
            job.observer.note(&format!("{error:#}"));
            Ok(None)
        }
        result => result.map(Some),
    }
}

struct PointMaker {
    job: BackupJob,
    schedule: Schedule,
    started: Instant,
    sources: Sources,
    /// What the next point need not send again. It goes into the backup of the first.
    earlier: Vec<StoredBackup>,
    /// The first backup, if the target had none.
    unfinished: Unfinished,
}

impl PointMaker {
    async fn run(
        &mut self,
        interval: Duration,
        assignments: mpsc::Sender<Assignment>,
        mut outcomes: mpsc::Receiver<Outcome>,
    ) -> anyhow::Result<Infallible> {
        let mut ticks = tokio::time::interval(interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let target = self.job.target.clone();
        loop {
            self.sources.keeping_alive(ticks.tick()).await;
            if let Ok(outcome) = outcomes.try_recv() {
                self.take(outcome);
            }
            let point = match target.writing(async || Box::pin(self.make_point()).await).await {
                Ok(point) => point,
                Err(error) if error.is::<Damaged>() || !self.schedule.has_begun() => return Err(error),
                Err(error) => {
                    self.job.observer.note(&format!("no restore point: {error:#}"));
                    continue;
                }
            };
            if let Some(task) = self.schedule.point_made(self.started.elapsed(), &point) {
                let job = self.job.clone();
                // Without a receiver the follower is ending.
                drop(assignments.send(Assignment { job, task }).await);
            }
            self.earlier = vec![point];
        }
    }

    fn take(&mut self, outcome: Outcome) {
        let now = self.started.elapsed();
        match outcome {
            Outcome::BackedUp { new, outdated } => {
                self.schedule.backup_made(new.name.clone(), outdated);
                self.earlier.insert(0, *new);
            }
            Outcome::BackupFailed => self.schedule.backup_failed(now),
            Outcome::Deleted => self.schedule.deletion_ended(now),
        }
    }

    /// First finds or makes a backup, if none of this cluster is known.
    async fn make_point(&mut self) -> anyhow::Result<StoredBackup> {
        self.forget_missing_files().await?;
        let mut moment = self.freeze().await?;
        let first = self.sources.frozen.first().context("no node is frozen")?;
        let cluster = cluster_of(&first.identity().await?);
        if self
            .earlier
            .first()
            .is_none_or(|last| last.manifest.cluster() != Some(&cluster))
        {
            let beginning = newest_or_new(&self.job, &cluster, &mut self.unfinished);
            self.earlier = vec![self.sources.keeping_alive(beginning).await?];
            moment = self.freeze().await?;
        }
        self.write_point(&moment).await
    }

    /// A point refers to the files of its backup, so it sends again those that have vanished.
    async fn forget_missing_files(&mut self) -> anyhow::Result<()> {
        let Some(last) = self.earlier.first_mut() else {
            return Ok(());
        };
        let missing = self
            .sources
            .keeping_alive(forget_missing(&self.job.target, last))
            .await?;
        if let Some(first) = missing.first() {
            let path = self.job.target.path_of(first);
            let count = missing.len();
            self.job.observer.note(&format!(
                "{path} is missing or has another length ({count} in all): new restore points do without it, and \
                 earlier ones may not be restored"
            ));
        }
        Ok(())
    }

    /// Freezes the same sources as last time, if they still make a cut.
    async fn freeze(&mut self) -> anyhow::Result<Moment> {
        let last = self.earlier.first().map(|last| &last.manifest);
        self.sources.preferred = last.map(|last| last.node_ids()).unwrap_or_default();
        if self.sources.node_ids() == self.sources.preferred
            && let Ok(CutOutcome::Made(moment)) = self.sources.cut().await
        {
            return Ok(moment);
        }
        let asked = self.job.cluster.report().await?;
        for source in last.iter().flat_map(|last| &last.nodes) {
            let bytes: u64 = source.files.iter().map(|file| file.bytes).sum();
            let copying = Duration::from_secs(bytes / self.job.rate.max(1));
            if self.schedule.waits_for_source(self.started.elapsed(), copying) && is_awaited(source.node, &asked.report)
            {
                bail!(
                    "waiting for node {}, because another one would have to be copied in full",
                    source.node
                );
            }
        }
        self.learn_addresses(&asked);
        self.sources.freeze(&self.job.cluster, &asked).await
    }

    /// Learns all nodes' addresses, to outlive any one node. The node that has answered is tried first next time.
    fn learn_addresses(&mut self, asked: &AskedReport) {
        let known = self.job.cluster.addresses().iter().cloned();
        let announced = asked.report.nodes.iter().filter_map(|node| node.http_address());
        let mut addresses = vec![asked.address.clone()];
        for address in known.chain(announced) {
            if !addresses.contains(&address) && addresses.len() < ADDRESSES_MAX {
                addresses.push(address);
            }
        }
        self.job.cluster = self.job.cluster.at(addresses);
    }

    async fn write_point(&mut self, moment: &Moment) -> anyhow::Result<StoredBackup> {
        let target = &self.job.target;
        let last = self.earlier.first().context("there is no backup")?;
        let name = last.name.clone();
        let folder = target
            .begin(&format!("{name}/parts/{}", name_at(&taken_at(moment.time))))
            .await?;
        let upload = self.job.upload(&name, &folder[name.len() + 1..], &self.earlier);
        // A restore point inherits its backup's `taken_at`, which tells when the next backup is due.
        let (manifest, transfer) = match upload
            .send_all(&self.sources, moment, last.manifest.taken_at.clone())
            .await
        {
            Ok(sent) => sent,
            Err(error) => {
                // The first error says more than a second one.
                drop(self.sources.keeping_alive(target.remove(&folder, MANIFEST_FILE)).await);
                return Err(error);
            }
        };
        let point = Point {
            order: manifest.order(),
            is_cut: manifest.cut,
        };
        target.put(&point.path(&name), manifest.encode()?, false).await?;
        if target.length(&format!("{name}/{MANIFEST_FILE}")).await?.is_none() {
            self.earlier.clear();
            bail!("{} was deleted or renamed", target.path_of(&name));
        }
        if manifest.is_complete() && manifest.cut {
            self.job
                .tell_nodes(&format!("?point={}&backup={}", manifest.as_of(), manifest.taken_at))
                .await;
        }
        self.job.observer.made(&Made {
            path: target.path_of(&point.path(&name)),
            manifest: &manifest,
            transfer,
            held_ms: moment.cut_held_ms,
        });
        Ok(StoredBackup { name, manifest })
    }
}

/// The newest restore point in the cluster's newest complete backup, or that backup, without the files that are
/// gone. Makes a backup if there is none.
async fn newest_or_new(job: &BackupJob, cluster: &str, unfinished: &mut Unfinished) -> anyhow::Result<StoredBackup> {
    let target = &job.target;
    let catalog = Catalog::of(target).await?;
    let Some(backup) = catalog.newest_complete(Some(cluster)) else {
        return job.back_up_until_good(None, unfinished).await;
    };
    let mut last = backup.clone();
    if let Some(point) = Point::all(target, &backup.name).await?.pop()
        && let Ok(point) = point.read(target, &backup.name).await
    {
        last = point;
    }
    forget_missing(target, &mut last).await?;
    if !target.is_trusted() {
        forget_damaged(target, &mut last).await;
    }
    Ok(last)
}
