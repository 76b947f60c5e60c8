//! Makes one whole backup, and deletes older ones.

use std::cell::Cell;
use std::num::NonZeroUsize;
use std::rc::Rc;
use std::time::Duration;

use anyhow::Context as _;
use nsquorum_api::cluster::{BACKUP_COMPLETE, Report};
use nsquorum_verify::VerifyOptions;

use super::catalog::{Catalog, name_at};
use super::checking::check_files;
use super::progress::{Progress, say};
use super::sending::Sending;
use super::sources::{LostSource, Sources};
use crate::commands::output::time;
use crate::commands::reaching::Nodes;
use crate::commands::typed::now;
use crate::complaint::complain;
use crate::privacy::KeyFile;
use nsquorum_backup::manifest::{MANIFEST_FILE, Manifest, NamedManifest};
use nsquorum_backup::place::Place;
use nsquorum_backup::stored::{changed_files, reusable};

/// A backup that was made, by its path. It counts as incomplete, so that `restore` and `--keep` prefer an older one.
#[derive(Debug, thiserror::Error)]
#[error("the backup is damaged: back up another node; `nsquorum verify {0}` says more")]
pub(super) struct Damaged(String);

/// What `backup` was told.
#[derive(Clone)]
pub(super) struct Maker {
    pub(super) place: Place,
    pub(super) nodes: Nodes,
    /// Read for each backup, because keys change.
    pub(super) keys: KeyFile,
    pub(super) has_keys: bool,
    /// The backup that is being written.
    pub(super) unfinished: Rc<Cell<Option<String>>>,
    pub(super) rate: u64,
    pub(super) keep: Option<NonZeroUsize>,
    pub(super) json: bool,
}

impl Maker {
    pub(super) fn sending<'a>(&'a self, backup: &'a str, folder: &'a str, before: &'a [NamedManifest]) -> Sending<'a> {
        Sending {
            place: &self.place,
            backup,
            folder,
            before,
            progress: Progress::new(self.rate, self.json),
            expects_encryption: self.has_keys,
        }
    }

    /// Prints what was made, and tells the nodes for their display.
    pub(super) async fn announce(&self, name: &str, manifest: &Manifest, sources: &Sources, progress: &Progress) {
        let path = self.place.path_of(name);
        let json = serde_json::json!({
            "path": path, "bytes_sent": progress.sent, "bytes_there_before": progress.kept,
            "incomplete_topics": manifest.incomplete_topics, "cut": manifest.cut, "time": manifest.time(),
            "held_ms": sources.last_cut.map(|cut| cut.held_ms),
        });
        let is_point = name.ends_with(".json");
        if manifest.is_complete() && (manifest.cut || !is_point) {
            let query = if is_point {
                format!("?point={}&backup={}", manifest.time(), manifest.taken_at)
            } else {
                String::new()
            };
            // Earlier releases do not have the route.
            drop(self.nodes.change(&format!("{BACKUP_COMPLETE}{query}")).await);
        }
        say(&if self.json {
            json.to_string()
        } else {
            format!("{path}: {}", progress.text())
        });
        manifest
            .warning()
            .as_deref()
            .into_iter()
            .chain(manifest.advice())
            .for_each(complain);
    }

    /// Makes a whole backup. With a `point` it prefers that point's nodes and reuses its files; otherwise it reuses
    /// the newest backup's files.
    pub(super) async fn back_up(&self, point: Option<NamedManifest>) -> anyhow::Result<NamedManifest> {
        let preferred = point.iter().flat_map(|(_, manifest)| manifest.node_ids()).collect();
        let (mut sources, mut before) = (
            Sources {
                preferred,
                ..Sources::default()
            },
            Vec::new(),
        );
        let newest = Catalog::of(&self.place).await?.readable.into_iter().next();
        // A bucket keeps checksums of its own, and is trusted unless damage may have been found there.
        let reads =
            matches!(self.place, Place::Folder(_)) || newest.as_ref().is_some_and(|(_, newest)| !newest.is_complete());
        if let Some(last) = point.or(newest) {
            before.push(reusable(&self.place, last, reads).await);
        }
        loop {
            let asked = self.nodes.report_with_address().await?;
            let made = self
                .place
                .writing(async || Box::pin(self.attempt(&mut sources, &asked, &before)).await)
                .await;
            let first = sources.frozen.first().map(|files| files.node);
            sources.end().await;
            match made.as_ref().map_err(|error| (error, error.downcast_ref())) {
                Err((error, Some(&LostSource(node)))) if Some(node) != first && !sources.avoided.contains(&node) => {
                    complain(&format!("{error:#}; beginning anew without that node"));
                    sources.avoided.push(node);
                }
                _ => return made,
            }
        }
    }

    async fn attempt(
        &self,
        sources: &mut Sources,
        asked: &(String, Report),
        before: &[NamedManifest],
    ) -> anyhow::Result<NamedManifest> {
        let (place, report, begun) = (&self.place, &asked.1, time(now()));
        let name = place.begin(&name_at(&begun)).await?;
        let (mut backup, mut sending) = ((name.clone(), Manifest::new(begun)), self.sending(&name, "", before));
        self.unfinished.set(Some(name.clone()));
        let write = async {
            sources.freeze(&self.nodes, asked, &mut backup.1).await?;
            sending.send_all(sources, &mut backup.1).await?;
            sources.end().await;
            // A node's files may have damage that it has not found yet.
            let is_clean = matches!(place, Place::Bucket(_)) || self.is_clean(&mut backup).await?;
            // A topic that is younger than the backup may have no log in it yet.
            let topics = Vec::from_iter(report.topics.iter().map(|topic| topic.name.clone()));
            backup.1.incomplete_topics.retain(|topic| topics.contains(topic));
            backup.1.lacks(topics.into_iter().filter(|_| !is_clean));
            backup.1.damaged = !is_clean;
            self.write_manifest(&backup).await.map(|()| is_clean)
        };
        let written = write.await.context("there is no new backup");
        match written {
            Ok(_) => {
                self.unfinished.take();
                self.announce(&name, &backup.1, sources, &sending.progress).await;
            }
            Err(_) => self.remove_unfinished().await,
        }
        written?
            .then_some(backup)
            .ok_or_else(|| Damaged(place.path_of(&name)).into())
    }

    /// Removes a partly written backup, so that failures every night do not fill the disk.
    pub(super) async fn remove_unfinished(&self) {
        if let Some(name) = self.unfinished.take() {
            // The first error says more than a second one.
            drop(self.place.remove(&name, MANIFEST_FILE).await);
        }
    }

    async fn write_manifest(&self, (name, manifest): &NamedManifest) -> anyhow::Result<()> {
        self.place
            .put(&format!("{name}/{MANIFEST_FILE}"), manifest.encode()?, false)
            .await
    }

    async fn is_clean(&self, backup: &mut NamedManifest) -> anyhow::Result<bool> {
        let options = VerifyOptions {
            encryption: self.keys.read()?,
            ..VerifyOptions::default()
        };
        let checked = check_files(&self.place, backup, options)
            .await
            .context("the backup cannot be checked")?;
        if checked.nodes.iter().any(|node| node.is_locked) {
            complain("the files were checked; without --encryption-key-file the messages were not replayed");
        }
        Ok(checked.is_clean())
    }

    /// What `--keep` deletes, once the newest complete backup has been read back. Spares the restore points of as many
    /// `period`s.
    pub(super) async fn outdated(&self, new: &NamedManifest, period: Duration) -> anyhow::Result<Vec<String>> {
        let (Some(keep), place) = (self.keep, &self.place) else {
            return Ok(Vec::new());
        };
        let catalog = Catalog::of(place).await?;
        let (mut older, spared) = (
            catalog.beyond(keep, new),
            period.as_nanos().saturating_mul(keep.get() as u128 + 1),
        );
        older.retain(|(_, manifest)| u128::from(new.1.time().0.saturating_sub(manifest.time().0)) >= spared);
        let newest = catalog.newest_complete(new.1.cluster()).unwrap_or(new);
        let is_read = newest == new && matches!(place, Place::Folder(_));
        if !older.is_empty()
            && !is_read
            && let Some(file) = changed_files(place, newest).await?.first()
        {
            complain(&format!("{file} is missing, or has changed since the backup"));
            let mut damaged = newest.clone();
            damaged.1.damaged = true;
            // Earlier releases ignore `damaged`, and pass over a backup only if it lacks a topic.
            damaged.1.lacks(["all topics".to_owned()]);
            self.write_manifest(&damaged).await?;
            return Err(Damaged(place.path_of(&damaged.0)).into());
        }
        Ok(older.into_iter().map(|(name, _)| name.clone()).collect())
    }

    pub(super) async fn delete(&self, outdated: anyhow::Result<Vec<String>>) -> anyhow::Result<()> {
        let (place, left) = (&self.place, "the backup is made, but older ones are left");
        for name in &outdated.context(left)? {
            // What an interruption leaves must not be taken for a backup.
            place.remove(name, MANIFEST_FILE).await.context(left)?;
            complain(&format!("deleted {}", place.path_of(name)));
        }
        Ok(())
    }
}
