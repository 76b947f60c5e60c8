//! Makes one whole backup, and deletes older ones.

use std::num::NonZeroUsize;
use std::rc::Rc;
use std::time::Duration;

use anyhow::Context as _;
use nsquorum_api::cluster::BACKUP_COMPLETE;
use nsquorum_storage::EncryptionKeys;
use nsquorum_verify::VerifyOptions;

use crate::catalog::{Catalog, Point, name_at, taken_at};
use crate::checking::{Scratch, check_files};
use crate::cluster::{AskedReport, Cluster};
use crate::manifest::{MANIFEST_FILE, StoredBackup};
use crate::observer::{Made, Observer};
use crate::plan::{Retention, backups_to_delete, earlier_damaged, first_sources};
use crate::sending::Upload;
use crate::sources::{LostSource, Sources};
use crate::stored::{changed_files, forget_damaged, forget_missing};
use crate::target::Target;

const OLDER_ARE_LEFT: &str = "the backup is made, but older ones are left";

/// A backup that was made, by its path. It counts as incomplete, so that `restore` and `--keep` prefer an older one.
#[derive(Debug, thiserror::Error)]
#[error("the backup is damaged: back up another node; `nsquorum verify {0}` says more")]
pub struct Damaged(String);

/// What `backup` was told.
#[derive(Clone)]
pub struct BackupJob {
    /// Where backups go.
    pub target: Target,
    /// Where they come from.
    pub cluster: Rc<dyn Cluster>,
    /// Who is told what happens.
    pub observer: Rc<dyn Observer>,
    /// Reads the key file. That is done for each backup, because keys change.
    pub read_keys: Rc<dyn Fn() -> anyhow::Result<EncryptionKeys>>,
    /// Whether a key file was named.
    pub has_keys: bool,
    /// Bytes a second that are read from the nodes at most.
    pub rate: u64,
    /// So many backups stay; all without it.
    pub keep: Option<NonZeroUsize>,
}

/// The name of the backup that is being written, for whoever interrupts that.
#[derive(Debug, Default)]
pub(crate) struct Unfinished(Option<String>);

impl Unfinished {
    /// Removes a partly written backup, so that failures every night do not fill the disk.
    pub(crate) async fn remove(&mut self, target: &Target) {
        if let Some(name) = &self.0 {
            // The first error says more than a second one.
            drop(target.remove(name, MANIFEST_FILE).await);
        }
        self.0 = None;
    }
}

impl BackupJob {
    /// Makes one backup, and deletes what `keep` does not spare. Returns whether it is a cut of all topics.
    ///
    /// # Errors
    /// [`Damaged`], or whatever has kept it from being made.
    pub async fn run(&self) -> anyhow::Result<bool> {
        let earlier = self.reusable(None).await?;
        let mut sources = Sources::new(Rc::clone(&self.observer));
        let new = self.back_up(&mut sources, &earlier, &mut Unfinished::default()).await?;
        if new.manifest.damaged {
            return Err(self.damaged(&new));
        }
        self.delete(&self.outdated(&new, Duration::ZERO).await?).await?;
        Ok(new.manifest.is_complete() && new.manifest.cut)
    }

    /// A follower's backup, with the nodes and the files of its last `point` if it has one. After a damaged backup it
    /// tries each other source once, and reuses no file.
    pub(crate) async fn back_up_until_good(
        &self,
        point: Option<StoredBackup>,
        unfinished: &mut Unfinished,
    ) -> anyhow::Result<StoredBackup> {
        let mut sources = Sources::new(Rc::clone(&self.observer));
        sources.preferred = point.iter().flat_map(|point| point.manifest.node_ids()).collect();
        let earlier = self.reusable(point).await?;
        let mut new = self.back_up(&mut sources, &earlier, unfinished).await?;
        while new.manifest.damaged {
            self.delete_earlier_damaged(&new).await;
            sources.avoided.extend(new.manifest.node_ids());
            let report = self.cluster.report().await?.report;
            sources.preferred = first_sources(&report, &[], &sources.avoided);
            if sources.preferred.is_empty() {
                return Err(self.damaged(&new));
            }
            let path = self.target.path_of(&new.name);
            self.observer.note(&format!("{path} is damaged; trying other nodes"));
            // Only its place in the order counts.
            let mut damaged = new.clone();
            damaged.manifest.nodes.clear();
            let again = self.back_up(&mut sources, &[damaged], unfinished).await?;
            // Only the damaged nodes have some topic.
            if !again.manifest.damaged && !again.manifest.is_complete() {
                return Err(self.damaged(&new));
            }
            new = again;
        }
        Ok(new)
    }

    fn damaged(&self, backup: &StoredBackup) -> anyhow::Error {
        Damaged(self.target.path_of(&backup.name)).into()
    }

    /// What need not be sent again: the intact files of `point`, or else of the newest backup.
    async fn reusable(&self, point: Option<StoredBackup>) -> anyhow::Result<Vec<StoredBackup>> {
        let newest = Catalog::of(&self.target).await?.readable.into_iter().next();
        let may_have_damage = newest.as_ref().is_some_and(|newest| !newest.manifest.is_complete());
        let Some(mut last) = point.or(newest) else {
            return Ok(Vec::new());
        };
        forget_missing(&self.target, &mut last).await?;
        if may_have_damage || !self.target.is_trusted() {
            forget_damaged(&self.target, &mut last).await;
        }
        Ok(vec![last])
    }

    /// Begins anew without a further source that is lost meanwhile. The result may be damaged.
    async fn back_up(
        &self,
        sources: &mut Sources,
        earlier: &[StoredBackup],
        unfinished: &mut Unfinished,
    ) -> anyhow::Result<StoredBackup> {
        loop {
            let asked = self.cluster.report().await?;
            let attempt = async || {
                let made = Box::pin(self.attempt(sources, &asked, earlier, unfinished)).await;
                unfinished.remove(&self.target).await;
                made
            };
            let made = self.target.writing(attempt).await;
            let first = sources.node_ids().first().copied();
            sources.end().await;
            let Err(error) = made else {
                return made;
            };
            match error.downcast_ref() {
                Some(&LostSource(node)) if Some(node) != first && !sources.avoided.contains(&node) => {
                    self.observer
                        .note(&format!("{error:#}; beginning anew without that node"));
                    sources.avoided.push(node);
                }
                _ => return Err(error),
            }
        }
    }

    async fn attempt(
        &self,
        sources: &mut Sources,
        asked: &AskedReport,
        earlier: &[StoredBackup],
        unfinished: &mut Unfinished,
    ) -> anyhow::Result<StoredBackup> {
        let begun = taken_at(asked.report.time);
        let name = self.target.begin(&name_at(&begun)).await?;
        unfinished.0 = Some(name.clone());
        let write = async {
            let moment = sources.freeze(&self.cluster, asked).await?;
            let (manifest, transfer) = self
                .upload(&name, "", earlier)
                .send_all(sources, &moment, begun)
                .await?;
            sources.end().await;
            let mut backup = StoredBackup {
                name: name.clone(),
                manifest,
            };
            backup.manifest.lineage = Some(asked.report.lineage.clone());
            self.warn_of_other_lineage(&backup).await;
            self.note_gaps(&mut backup, asked).await?;
            self.write_manifest(&backup).await?;
            unfinished.0 = None;
            if backup.manifest.is_complete() {
                self.tell_nodes("").await;
            }
            self.observer.made(&Made {
                path: self.target.path_of(&name),
                manifest: &backup.manifest,
                transfer,
                held_ms: moment.cut_held_ms,
            });
            anyhow::Ok(backup)
        };
        write.await.context("there is no new backup")
    }

    pub(crate) fn upload<'a>(&'a self, backup: &'a str, folder: &'a str, earlier: &'a [StoredBackup]) -> Upload<'a> {
        Upload {
            target: &self.target,
            observer: &*self.observer,
            backup,
            folder,
            earlier,
            rate: self.rate,
            expects_encryption: self.has_keys,
        }
    }

    /// For their `status`. `query` names a restore point.
    pub(crate) async fn tell_nodes(&self, query: &str) {
        // The backup is complete even if no node hears of it.
        drop(self.cluster.post(&format!("{BACKUP_COMPLETE}{query}")).await);
    }

    /// Notes in the manifest what a new backup lacks. A node's files may have damage that it has not found yet.
    async fn note_gaps(&self, backup: &mut StoredBackup, asked: &AskedReport) -> anyhow::Result<()> {
        if !self.target.is_trusted() {
            let options = VerifyOptions {
                encryption: (self.read_keys)()?,
                ..VerifyOptions::default()
            };
            let checked = check_files(&self.target, backup, options, &Scratch::default()).await;
            let checked = checked.context("the backup cannot be checked")?;
            if checked.nodes.iter().any(|node| node.is_locked) {
                self.observer
                    .note("the files were checked; without --encryption-key-file the messages were not replayed");
            }
            checked.verdict.notes.iter().for_each(|note| self.observer.note(note));
            backup.manifest.damaged = !checked.is_good();
        }
        // A topic that is younger than the backup may have no log in it yet.
        let topics: Vec<String> = asked.report.topics.iter().map(|topic| topic.name.clone()).collect();
        backup.manifest.incomplete_topics.retain(|topic| topics.contains(topic));
        if backup.manifest.damaged {
            backup.manifest.lacks(topics);
        }
        Ok(())
    }

    /// Nodes that have lost their disks may have founded an empty cluster, whose backups would hide the good ones.
    async fn warn_of_other_lineage(&self, new: &StoredBackup) {
        let Ok(catalog) = Catalog::of(&self.target).await else {
            return;
        };
        if let Some(other) = catalog
            .readable
            .iter()
            .find(|other| other.manifest.lineage() != new.manifest.lineage())
        {
            let path = self.target.path_of(&other.name);
            self.observer.note(&format!(
                "{path} is of an unrelated cluster. If this cluster has lost its data, restore that backup"
            ));
        }
    }

    async fn write_manifest(&self, backup: &StoredBackup) -> anyhow::Result<()> {
        let path = format!("{}/{MANIFEST_FILE}", backup.name);
        self.target.put(&path, backup.manifest.encode()?, false).await
    }

    /// What `keep` deletes, once the newest complete backup has been read back. `period` is that of [`Retention`].
    pub(crate) async fn outdated(&self, new: &StoredBackup, period: Duration) -> anyhow::Result<Vec<String>> {
        let Some(keep) = self.keep else {
            return Ok(Vec::new());
        };
        let catalog = Catalog::of(&self.target).await.context(OLDER_ARE_LEFT)?;
        let outdated = backups_to_delete(&catalog, new, Retention { keep, period });
        let newest = catalog.newest_complete(new.manifest.cluster()).unwrap_or(new);
        let was_just_read = newest == new && !self.target.is_trusted();
        if outdated.is_empty() || was_just_read {
            return Ok(outdated);
        }
        let changed = changed_files(&self.target, newest).await.context(OLDER_ARE_LEFT)?;
        let Some(file) = changed.first() else {
            return Ok(outdated);
        };
        self.observer
            .note(&format!("{file} is missing, or has changed since the backup"));
        let mut damaged = newest.clone();
        damaged.manifest.damaged = true;
        self.write_manifest(&damaged).await.context(OLDER_ARE_LEFT)?;
        Err(self.damaged(&damaged))
    }

    pub(crate) async fn delete(&self, names: &[String]) -> anyhow::Result<()> {
        for name in names {
            // What an interruption leaves must not be taken for a backup.
            self.target.remove(name, MANIFEST_FILE).await.context(OLDER_ARE_LEFT)?;
            self.observer.note(&format!("deleted {}", self.target.path_of(name)));
        }
        Ok(())
    }

    /// A follower that is started again and again must not fill the target. A backup that has restore points was good
    /// once, and stays.
    async fn delete_earlier_damaged(&self, newest: &StoredBackup) {
        let deleting = async {
            let catalog = Catalog::of(&self.target).await?;
            for name in earlier_damaged(&catalog, newest) {
                if Point::all(&self.target, name).await?.is_empty() {
                    self.delete(&[name.to_owned()]).await?;
                }
            }
            anyhow::Ok(())
        };
        if let Err(error) = deleting.await {
            self.observer.note(&format!("{error:#}"));
        }
    }
}
