//! Frozen files go into a backup or a restore point.

use anyhow::{Context as _, ensure};
use nsquorum_api::Timestamp;
use nsquorum_api::cluster::ListedFile;
use nsquorum_storage::{IDENTITY_FILE, Identity};

use super::node_files::NodeFiles;
use super::progress::Progress;
use super::sources::{LostSource, Sources};
use crate::complaint::complain;
use nsquorum_backup::manifest::{FileEntry, Manifest, NamedManifest, NodeEntry, Part, path_of};
use nsquorum_backup::place::Place;

/// A shorter last part of a growing file is sent again with what follows. This bounds the number of parts.
const PART_BYTES_MIN: u64 = 256 << 10;

pub(super) struct Sending<'a> {
    pub(super) place: &'a Place,
    pub(super) backup: &'a str,
    /// For the new parts of a restore point; empty for the backup itself.
    pub(super) folder: &'a str,
    /// What these have is not sent again.
    pub(super) before: &'a [NamedManifest],
    pub(super) progress: Progress,
    pub(super) expects_encryption: bool,
}

impl Sending<'_> {
    /// Makes all files durable, and adds them to the manifest.
    pub(super) async fn send_all(&mut self, sources: &Sources, manifest: &mut Manifest) -> anyhow::Result<()> {
        // Restores choose by time, so newer data must have a later time even if a clock was set back.
        if let Some(last) = self
            .before
            .iter()
            .map(|(_, before)| before.time())
            .max()
            .filter(|last| *last >= manifest.time())
        {
            complain(&format!(
                "a clock was set back, so this counts as made just after {last}"
            ));
            manifest.frozen_at = Some(Timestamp(last.0 + 1));
        }
        self.expects_encryption |= sources.has_encrypted_nodes;
        let send = async {
            for files in &sources.frozen {
                manifest.add(
                    self.send_node(files)
                        .await
                        .map_err(|error| LostSource::blame(files.node, error))?,
                )?;
            }
            self.place.sync(&format!("{}/{}", self.backup, self.folder)).await
        };
        let sent = sources.keeping_alive(send).await;
        self.progress.end();
        sent
    }

    async fn send_node(&mut self, files: &NodeFiles) -> anyhow::Result<NodeEntry> {
        let identity = files.identity().await?;
        if self.expects_encryption && identity.data_key.is_none() {
            complain(&format!(
                "node {} is not encrypted, so this backup has clear text",
                identity.node
            ));
        }
        // The identity changes with each start, at which a file may have lost its unsynced end.
        let own = self
            .before
            .iter()
            .filter(|(name, _)| name == self.backup)
            .find_map(|(_, manifest)| manifest.node(&identity));
        let same_start = own.filter(|node| {
            files
                .list()
                .iter()
                .any(|file| file.name == IDENTITY_FILE && node.same(file).is_some())
        });
        let (mut node, mut new) = (NodeEntry::new(&identity), Vec::new());
        for file in files.list() {
            if let Some(same) = self.reuse(&identity, file).await {
                self.progress.kept(file.bytes);
                node.files.push(same);
                continue;
            }
            let grows = file.name.ends_with(".log") || file.name.contains("/MANIFEST-");
            let shorter = same_start
                .and_then(|node| node.named(&file.name))
                .filter(|entry| grows && entry.bytes < file.bytes);
            let mut parts = shorter.map(FileEntry::parts).unwrap_or_default();
            let last_start = parts.iter().nth_back(1).map_or(0, |part| part.end);
            parts.pop_if(|last| last.end < last_start + PART_BYTES_MIN);
            let last = parts.last().cloned().unwrap_or_default();
            self.progress.kept(last.end);
            self.progress.expect(file.bytes.saturating_sub(last.end));
            new.push((file, parts, last));
        }
        for (file, mut parts, last) in new {
            parts.push(self.send(files, file, last).await?);
            node.files.push(FileEntry::new(file, parts));
        }
        node.files.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(node)
    }

    async fn reuse(&self, identity: &Identity, file: &ListedFile) -> Option<FileEntry> {
        let (earlier, same) = self
            .before
            .iter()
            .find_map(|(name, manifest)| Some((name, manifest.node(identity)?.same(file)?)))?;
        if earlier == self.backup {
            return Some(same.clone());
        }
        let node = identity.node.get();
        let [whole] = &same.paths(earlier, node)[..] else {
            return None;
        };
        // An object that has been archived cannot be copied, and is sent again.
        self.place
            .copy(whole, &path_of(self.backup, self.folder, node, &file.name))
            .await
            .ok()?;
        Some(FileEntry::new(
            file,
            vec![Part {
                folder: self.folder.to_owned(),
                end: file.bytes,
                crc32c: same.crc32c,
            }],
        ))
    }

    /// Sends what follows a part.
    async fn send(
        &mut self,
        files: &NodeFiles,
        file: &ListedFile,
        Part {
            mut end, mut crc32c, ..
        }: Part,
    ) -> anyhow::Result<Part> {
        let path = path_of(self.backup, self.folder, files.node, &file.name);
        let (mut writing, cannot) = (self.place.create(&path).await?, || {
            format!("cannot write {}", self.place.path_of(&path))
        });
        let copy = async {
            while end < file.bytes {
                let bytes = files.read(file, end).await?;
                let length = bytes.len() as u64;
                ensure!(length > 0, "{} ends at {end} and not at {}", file.name, file.bytes);
                (end, crc32c) = (end + length, crc32c::crc32c_append(crc32c, &bytes));
                writing.write(bytes).await.with_context(cannot)?;
                self.progress.sent(length).await;
            }
            Ok(())
        };
        if let Err(error) = copy.await {
            writing.abandon().await;
            return Err(error);
        }
        writing.finish().await.with_context(cannot)?;
        Ok(Part {
            folder: self.folder.to_owned(),
            end,
            crc32c,
        })
    }
}
