//! Frozen files go into a backup or a restore point.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use nsquorum_api::cluster::ListedFile;
use tokio::time::Instant;

use crate::manifest::{FileEntry, Manifest, NodeEntry, Part, StoredBackup, cluster_of, path_of};
use crate::node_files::NodeFiles;
use crate::observer::{Observer, Transfer};
use crate::plan::{FileStep, files_to_send};
use crate::sources::{LostSource, Moment, Sources};
use crate::target::Target;

/// In bytes a second. Deleted files keep their space on the node while a backup runs.
const RATE_MIN: u64 = 1 << 20;

/// Where one backup or restore point goes, and how.
pub(crate) struct Upload<'a> {
    pub(crate) target: &'a Target,
    pub(crate) observer: &'a dyn Observer,
    pub(crate) backup: &'a str,
    /// For the new parts of a restore point; empty for the backup itself.
    pub(crate) folder: &'a str,
    /// What these have is not sent again.
    pub(crate) earlier: &'a [StoredBackup],
    /// Bytes a second.
    pub(crate) rate: u64,
    pub(crate) expects_encryption: bool,
}

/// Counts the bytes of an upload, and keeps to its rate.
struct Pace {
    begun: Instant,
    transfer: Transfer,
}

impl Upload<'_> {
    /// Makes all files durable, and returns their manifest.
    pub(crate) async fn send_all(
        &self,
        sources: &Sources,
        moment: &Moment,
        taken_at: String,
    ) -> anyhow::Result<(Manifest, Transfer)> {
        let mut manifest = Manifest::new(taken_at);
        manifest.cut = moment.cut_held_ms.is_some();
        manifest.incomplete_topics.clone_from(&moment.incomplete_topics);
        manifest.date(moment.time, self.earlier.iter().map(|earlier| &earlier.manifest));
        if manifest.order() != manifest.as_of() {
            let order = manifest.order();
            self.observer.note(&format!(
                "a clock was set back, so --until takes this only from {order} on"
            ));
        }
        let mut pace = Pace {
            begun: Instant::now(),
            transfer: Transfer::default(),
        };
        let expects_encryption = self.expects_encryption || sources.has_encrypted_nodes;
        let send = async {
            for files in &sources.frozen {
                let sent = self.send_node(files, expects_encryption, &mut pace).await;
                manifest.add(sent.map_err(|error| LostSource::blame(files.node, error))?)?;
            }
            self.target.sync(&format!("{}/{}", self.backup, self.folder)).await
        };
        let sent = sources.keeping_alive(send).await;
        self.observer.transfer_ended();
        sent.map(|()| (manifest, pace.transfer))
    }

    async fn send_node(
        &self,
        files: &NodeFiles,
        expects_encryption: bool,
        pace: &mut Pace,
    ) -> anyhow::Result<NodeEntry> {
        let identity = files.identity().await?;
        if expects_encryption && identity.data_key.is_none() {
            let node = identity.node;
            self.observer
                .note(&format!("node {node} is not encrypted, so this backup has clear text"));
        }
        let mut node = NodeEntry::new(identity.node.get(), cluster_of(&identity));
        let steps = files_to_send(node.node, &node.cluster, files.list(), self.backup, self.earlier);
        let mut unsent = Vec::new();
        for (file, step) in files.list().iter().zip(steps) {
            match self.without_sending(node.node, file, step).await {
                Ok(entry) => {
                    pace.transfer.kept += file.bytes;
                    node.files.push(entry);
                }
                Err(stored) => {
                    let stored_bytes = stored.last().map_or(0, |last| last.end);
                    pace.transfer.kept += stored_bytes;
                    pace.transfer.expected += file.bytes.saturating_sub(stored_bytes);
                    unsent.push((file, stored));
                }
            }
        }
        for (file, mut parts) in unsent {
            let last = parts.last().cloned().unwrap_or_default();
            parts.push(self.send(files, file, last, pace).await?);
            node.files.push(FileEntry::new(file, parts));
        }
        node.files.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(node)
    }

    /// The entry of a file that the target has. Otherwise the error has the parts behind which it must be sent.
    async fn without_sending(&self, node: u64, file: &ListedFile, step: FileStep) -> Result<FileEntry, Vec<Part>> {
        match step {
            FileStep::Keep(entry) => Ok(entry),
            FileStep::Send { stored } => Err(stored),
            FileStep::Copy { from, crc32c } => {
                let to = path_of(self.backup, self.folder, node, &file.name);
                // An object that has been archived cannot be copied, and is sent again.
                self.target.copy(&from, &to).await.map_err(|_| Vec::new())?;
                let whole = Part {
                    folder: self.folder.to_owned(),
                    end: file.bytes,
                    crc32c,
                };
                Ok(FileEntry::new(file, vec![whole]))
            }
        }
    }

    /// Sends what follows the part `last`, as a further part.
    async fn send(&self, files: &NodeFiles, file: &ListedFile, last: Part, pace: &mut Pace) -> anyhow::Result<Part> {
        let path = path_of(self.backup, self.folder, files.node, &file.name);
        let cannot = || format!("cannot write {}", self.target.path_of(&path));
        let mut part = Part {
            folder: self.folder.to_owned(),
            ..last
        };
        let mut writing = self.target.create(&path).await?;
        let copy = async {
            while part.end < file.bytes {
                let bytes = files.read(file, part.end).await?;
                let length = bytes.len() as u64;
                ensure!(
                    length > 0,
                    "{} ends at {} and not at {}",
                    file.name,
                    part.end,
                    file.bytes
                );
                part.end += length;
                part.crc32c = crc32c::crc32c_append(part.crc32c, &bytes);
                writing.write(bytes).await.with_context(cannot)?;
                self.count_sent(length, pace).await;
            }
            Ok(())
        };
        if let Err(error) = copy.await {
            writing.abandon().await;
            return Err(error);
        }
        writing.finish().await.with_context(cannot)?;
        Ok(part)
    }

    /// Returns when the next bytes may be sent.
    async fn count_sent(&self, bytes: u64, pace: &mut Pace) {
        pace.transfer.sent += bytes;
        let due = Duration::from_secs_f64(pace.transfer.sent as f64 / self.rate.max(RATE_MIN) as f64);
        tokio::time::sleep_until(pace.begun + due).await;
        self.observer.progress(pace.transfer);
    }
}
