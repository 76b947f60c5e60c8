//! What a backup or a restore point consists of. It is written last.
//!
//! A backup's folder is named after the time at which it began.
//!
//! | path in it | content |
//! |---|---|
//! | `NODE/` | the data directory of a node that is backed up |
//! | `backup.json` | the backup's manifest |
//! | `parts/TIME/NODE/` | the new files of one restore point, and the new ends of growing files |
//! | `points/TIME.json`, `points/TIME-uncut.json` | a restore point's manifest, with or without a consistent snapshot |
//!
//! A point lists all its files, so it needs no other point's manifest. A last part below 256 KiB is sent again with
//! what follows, so parts stay few. `restore` prints `as_of`, and `--keep` counts ages by it. `--until` goes by
//! `frozen_at`, which is also a point's `TIME`.

use std::path::{Component, Path};

use anyhow::{Context as _, bail, ensure};
use bytes::Bytes;
use nsquorum_api::Timestamp;
use nsquorum_api::cluster::ListedFile;
use nsquorum_storage::{Identity, refuse_later_version};
use serde::{Deserialize, Serialize};

/// The name of a backup's manifest.
pub const MANIFEST_FILE: &str = "backup.json";
const FORMAT: u32 = 1;

/// A file of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileEntry {
    /// Its path in the node's directory.
    pub name: String,
    /// Its length.
    pub bytes: u64,
    /// The CRC32C of its last 64 KiB, as the node gave it: tells the file from others of its name and length.
    mark: u32,
    /// Of all of it.
    pub crc32c: u32,
    /// Where a restore point has it. Without any it is whole, and in its node's folder.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) parts: Vec<Part>,
}

/// The bytes of a file from the end of the part before.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Part {
    /// The folder, within the backup, that has the node's folder.
    pub(crate) folder: String,
    pub(crate) end: u64,
    /// Of the file from its start to `end`.
    pub(crate) crc32c: u32,
}

impl FileEntry {
    pub(crate) fn new(file: &ListedFile, mut parts: Vec<Part>) -> Self {
        let crc32c = parts.last().map_or(0, |last| last.crc32c);
        parts.pop_if(|last| last.folder.is_empty());
        let ListedFile { name, bytes, mark } = file.clone();
        Self {
            name,
            bytes,
            mark,
            crc32c,
            parts,
        }
    }

    /// The file's parts. A file that is stored whole has one.
    pub(crate) fn parts(&self) -> Vec<Part> {
        if !self.parts.is_empty() {
            return self.parts.clone();
        }
        vec![Part {
            folder: String::new(),
            end: self.bytes,
            crc32c: self.crc32c,
        }]
    }

    /// The path and the length of each of the file's parts in this backup.
    pub(crate) fn lengths(&self, backup: &str, node: u64) -> Vec<(String, u64)> {
        let mut start = 0;
        let mut lengths = Vec::new();
        for part in self.parts() {
            lengths.push((
                path_of(backup, &part.folder, node, &self.name),
                part.end.saturating_sub(start),
            ));
            start = part.end;
        }
        lengths
    }

    /// The paths of the file's parts in this backup.
    pub(crate) fn paths(&self, backup: &str, node: u64) -> Vec<String> {
        self.parts()
            .iter()
            .map(|part| path_of(backup, &part.folder, node, &self.name))
            .collect()
    }
}

pub(crate) fn path_of(backup: &str, folder: &str, node: u64, file: &str) -> String {
    format!("{backup}/{folder}/{node}/{file}").replace("//", "/")
}

/// The files of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NodeEntry {
    pub(crate) node: u64,
    pub(crate) cluster: String,
    /// By name.
    pub(crate) files: Vec<FileEntry>,
}

impl NodeEntry {
    pub(crate) const fn new(node: u64, cluster: String) -> Self {
        Self {
            node,
            cluster,
            files: Vec::new(),
        }
    }

    /// The entry of a file that has the same content.
    pub(crate) fn same(&self, file: &ListedFile) -> Option<&FileEntry> {
        self.named(&file.name)
            .filter(|entry| (entry.bytes, entry.mark) == (file.bytes, file.mark))
    }

    pub(crate) fn named(&self, name: &str) -> Option<&FileEntry> {
        self.files
            .get(self.files.binary_search_by(|file| file.name.as_str().cmp(name)).ok()?)
    }
}

pub(crate) fn cluster_of(identity: &Identity) -> String {
    identity.cluster.map_or_else(String::new, |cluster| cluster.to_string())
}

/// A backup in a target, or one of its restore points.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredBackup {
    /// The backup's folder; empty if the target is that folder.
    pub name: String,
    /// What the backup or the restore point has.
    pub manifest: Manifest,
}

/// A whole backup, or a restore point.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    format: u32,
    /// When its whole backup was begun.
    pub taken_at: String,
    /// Its place in the order of the target. That is `as_of`, unless something older is dated later.
    pub(crate) frozen_at: Option<Timestamp>,
    /// Nothing that happened later is in it, by the cluster's clock. Earlier releases do not say.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) as_of: Option<Timestamp>,
    /// Whether it is one cut across all topics.
    #[serde(default)]
    pub cut: bool,
    /// Damage was found in its files, which its restore points need too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) damaged: bool,
    /// The cluster's first id. Restore points and earlier releases do not say.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) lineage: Option<String>,
    pub(crate) nodes: Vec<NodeEntry>,
    /// Topics of which it may lack messages.
    #[serde(default)]
    pub incomplete_topics: Vec<String>,
}

impl Manifest {
    pub(crate) fn new(taken_at: String) -> Self {
        Self {
            format: FORMAT,
            taken_at,
            nodes: Vec::new(),
            frozen_at: None,
            as_of: None,
            cut: false,
            damaged: false,
            lineage: None,
            incomplete_topics: Vec::new(),
        }
    }

    pub(crate) fn add(&mut self, node: NodeEntry) -> anyhow::Result<()> {
        let is_of_one = self.nodes.iter().all(|known| known.cluster == node.cluster);
        ensure!(is_of_one, "the nodes belong to different clusters");
        let is_new = self.nodes.iter().all(|known| known.node != node.node);
        ensure!(is_new, "node {} was named twice", node.node);
        self.nodes.push(node);
        Ok(())
    }

    /// What the backup has of a node.
    pub(crate) fn node(&self, node: u64, cluster: &str) -> Option<&NodeEntry> {
        self.nodes
            .iter()
            .find(|entry| entry.node == node && entry.cluster == cluster)
    }

    /// Of a whole backup: what it shares with the backups of the clusters that its own was restored from.
    pub(crate) fn lineage(&self) -> Option<&str> {
        self.lineage.as_deref().or(self.cluster())
    }

    /// By what backups and restore points are sorted. Newer data always have a later one.
    pub fn order(&self) -> Timestamp {
        self.frozen_at.or(self.taken_at.parse().ok()).unwrap_or(Timestamp(0))
    }

    /// Nothing that happened later is in it.
    pub fn as_of(&self) -> Timestamp {
        self.as_of.unwrap_or_else(|| self.order())
    }

    /// Dates it at the cluster's `time`, and sorts it behind all `earlier` ones even if a clock was set back.
    pub(crate) fn date<'a>(&mut self, time: Timestamp, earlier: impl Iterator<Item = &'a Self>) {
        let behind = earlier.map(|manifest| Timestamp(manifest.order().0.saturating_add(1)));
        self.frozen_at = behind.chain([time]).max();
        self.as_of = Some(time);
    }

    /// The files of one of its nodes.
    pub fn files_of(&self, node: u64) -> &[FileEntry] {
        let entry = self.nodes.iter().find(|entry| entry.node == node);
        entry.map_or(&[], |entry| &entry.files)
    }

    /// The nodes whose files it has. A restore begins with the first.
    pub fn node_ids(&self) -> Vec<u64> {
        self.nodes.iter().map(|entry| entry.node).collect()
    }

    /// Every file, with the id of its node.
    pub(crate) fn files(&self) -> impl Iterator<Item = (u64, &FileEntry)> {
        self.nodes
            .iter()
            .flat_map(|node| node.files.iter().map(|file| (node.node, file)))
    }

    /// For the operator. It changes no exit code.
    pub fn advice(&self) -> Option<&'static str> {
        (!self.cut).then_some(
            "this is no cut across the topics: the last seconds may be missing, and so may messages that consumers \
             were passing from one topic to another",
        )
    }

    /// The id of the cluster that it is of.
    pub fn cluster(&self) -> Option<&str> {
        self.nodes.first().map(|node| node.cluster.as_str())
    }

    /// Whether it has all topics, and no damage is known.
    pub fn is_complete(&self) -> bool {
        self.incomplete_topics.is_empty() && !self.damaged
    }

    /// Notes that it may lack messages of these topics, too.
    pub(crate) fn lacks(&mut self, topics: impl IntoIterator<Item = String>) {
        self.incomplete_topics.extend(topics);
        self.incomplete_topics.sort();
        self.incomplete_topics.dedup();
    }

    /// For the operator, if topics are incomplete.
    pub fn warning(&self) -> Option<String> {
        let topics = self.incomplete_topics.join(", ");
        (!topics.is_empty()).then(|| {
            format!(
                "the backup is incomplete, and an older one may have more. It has no intact copy of these topics that \
                 was in sync, so messages may be missing: {topics}"
            )
        })
    }

    pub(crate) fn encode(&self) -> anyhow::Result<Bytes> {
        serde_json::to_vec_pretty(self)
            .map(Bytes::from)
            .context("names and numbers are JSON")
    }

    pub(crate) fn decode(text: &[u8]) -> anyhow::Result<Self> {
        refuse_later_version(text, FORMAT, MANIFEST_FILE)?;
        let manifest: Self = serde_json::from_slice(text).context("the list of a backup cannot be read")?;
        ensure!(
            manifest.format == FORMAT,
            "the list of a backup has the format {}",
            manifest.format
        );
        let names = Vec::from_iter(
            manifest
                .files()
                .flat_map(|(_, file)| file.parts.iter().map(|part| &part.folder).chain([&file.name])),
        );
        let leads_out = |name: &&String| {
            !Path::new(name)
                .components()
                .all(|part| matches!(part, Component::Normal(_)))
        };
        if let Some(name) = names.into_iter().find(leads_out) {
            bail!("{name:?} is no file of a backup");
        }
        Ok(manifest)
    }
}
