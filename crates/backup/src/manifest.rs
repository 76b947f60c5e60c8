//! What a backup or a restore point consists of. It is written last.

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
    pub bytes: u64,
    /// As the node gave it: tells the file from others of its name and length.
    mark: u32,
    /// Of all of it.
    pub crc32c: u32,
    /// Where a restore point has it. Without any it is whole, and in its node's folder.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub parts: Vec<Part>,
}

/// The bytes of a file from the end of the part before.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    /// The folder, within the backup, that has the node's folder.
    pub folder: String,
    pub end: u64,
    /// Of the file from its start to `end`.
    pub crc32c: u32,
}

impl FileEntry {
    pub fn new(file: &ListedFile, mut parts: Vec<Part>) -> Self {
        let (ListedFile { name, bytes, mark }, crc32c) = (file.clone(), parts.last().map_or(0, |last| last.crc32c));
        parts.pop_if(|last| last.folder.is_empty());
        Self {
            name,
            bytes,
            mark,
            crc32c,
            parts,
        }
    }

    /// The file's parts. A file that is stored whole has one.
    pub fn parts(&self) -> Vec<Part> {
        match self.parts.is_empty() {
            true => vec![Part {
                folder: String::new(),
                end: self.bytes,
                crc32c: self.crc32c,
            }],
            false => self.parts.clone(),
        }
    }

    /// The paths of the file's parts in this backup.
    pub fn paths(&self, backup: &str, node: u64) -> Vec<String> {
        self.parts()
            .iter()
            .map(|part| path_of(backup, &part.folder, node, &self.name))
            .collect()
    }
}

pub fn path_of(backup: &str, folder: &str, node: u64, file: &str) -> String {
    format!("{backup}/{folder}/{node}/{file}").replace("//", "/")
}

/// The files of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeEntry {
    pub node: u64,
    pub cluster: String,
    /// By name.
    pub files: Vec<FileEntry>,
}

impl NodeEntry {
    pub fn new(identity: &Identity) -> Self {
        Self {
            node: identity.node.get(),
            cluster: cluster_of(identity),
            files: Vec::new(),
        }
    }

    /// The entry of a file that has the same content.
    pub fn same(&self, file: &ListedFile) -> Option<&FileEntry> {
        self.named(&file.name)
            .filter(|entry| (entry.bytes, entry.mark) == (file.bytes, file.mark))
    }

    pub fn named(&self, name: &str) -> Option<&FileEntry> {
        self.files
            .get(self.files.binary_search_by(|file| file.name.as_str().cmp(name)).ok()?)
    }
}

pub fn cluster_of(identity: &Identity) -> String {
    identity.cluster.map_or_else(String::new, |cluster| cluster.to_string())
}

/// The name of a backup, and what it or one of its restore points has.
pub type NamedManifest = (String, Manifest);

/// A whole backup, or a restore point.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    format: u32,
    /// When it was begun.
    pub taken_at: String,
    /// Nothing that happened later is in it. Earlier releases do not say.
    pub frozen_at: Option<Timestamp>,
    /// Whether it is one cut across all topics.
    #[serde(default)]
    pub cut: bool,
    /// Damage was found in its files, which its restore points need too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub damaged: bool,
    pub nodes: Vec<NodeEntry>,
    /// Topics of which it may lack messages.
    #[serde(default)]
    pub incomplete_topics: Vec<String>,
}

impl Manifest {
    pub fn new(taken_at: String) -> Self {
        Self {
            format: FORMAT,
            taken_at,
            nodes: Vec::new(),
            frozen_at: None,
            cut: false,
            damaged: false,
            incomplete_topics: Vec::new(),
        }
    }

    pub fn add(&mut self, node: NodeEntry) -> anyhow::Result<()> {
        let is_of_one = self.nodes.iter().all(|known| known.cluster == node.cluster);
        ensure!(is_of_one, "the nodes belong to different clusters");
        let is_new = self.nodes.iter().all(|known| known.node != node.node);
        ensure!(is_new, "node {} was named twice", node.node);
        self.nodes.push(node);
        Ok(())
    }

    /// What the backup has of a node.
    pub fn node(&self, identity: &Identity) -> Option<&NodeEntry> {
        let is_it = |entry: &&NodeEntry| entry.node == identity.node.get() && entry.cluster == cluster_of(identity);
        self.nodes.iter().find(is_it)
    }

    pub fn time(&self) -> Timestamp {
        self.frozen_at.or(self.taken_at.parse().ok()).unwrap_or(Timestamp(0))
    }

    pub fn node_ids(&self) -> Vec<u64> {
        self.nodes.iter().map(|entry| entry.node).collect()
    }

    /// Every file, with the id of its node.
    pub fn files(&self) -> impl Iterator<Item = (u64, &FileEntry)> {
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

    pub fn cluster(&self) -> Option<&str> {
        self.nodes.first().map(|node| node.cluster.as_str())
    }

    pub fn is_complete(&self) -> bool {
        self.incomplete_topics.is_empty() && !self.damaged
    }

    /// Notes that it may lack messages of these topics, too.
    pub fn lacks(&mut self, topics: impl IntoIterator<Item = String>) {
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

    pub fn encode(&self) -> anyhow::Result<Bytes> {
        serde_json::to_vec_pretty(self)
            .map(Bytes::from)
            .context("names and numbers are JSON")
    }

    pub fn decode(text: &[u8]) -> anyhow::Result<Self> {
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
