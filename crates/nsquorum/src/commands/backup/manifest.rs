//! `backup.json`: what a backup consists of. It is written last.

use std::path::{Component, Path};

use anyhow::{Context as _, bail, ensure};
use nsquorum_api::cluster::ListedFile;
use nsquorum_storage::{Identity, refuse_later_version};
use serde::{Deserialize, Serialize};

pub(super) use crate::backup_guard::MANIFEST_FILE;
const FORMAT: u32 = 1;

/// A file of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FileEntry {
    /// Its path in the node's directory.
    pub(super) name: String,
    pub(super) bytes: u64,
    /// As the node gave it: tells the file from others of its name and length.
    mark: u32,
    /// Of all of it.
    pub(super) crc32c: u32,
}

impl FileEntry {
    pub(super) fn new(file: &ListedFile, crc32c: u32) -> Self {
        let ListedFile { name, bytes, mark } = file.clone();
        Self {
            name,
            bytes,
            mark,
            crc32c,
        }
    }
}

/// The files of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct NodeEntry {
    pub(super) node: u64,
    pub(super) cluster: String,
    pub(super) files: Vec<FileEntry>,
}

impl NodeEntry {
    pub(super) fn new(identity: &Identity) -> Self {
        Self {
            node: identity.node.get(),
            cluster: cluster_of(identity),
            files: Vec::new(),
        }
    }

    /// The entry of a file that has the same content.
    pub(super) fn same(&self, file: &ListedFile) -> Option<&FileEntry> {
        let is_same =
            |entry: &&FileEntry| (&entry.name, entry.bytes, entry.mark) == (&file.name, file.bytes, file.mark);
        self.files.iter().find(is_same)
    }
}

fn cluster_of(identity: &Identity) -> String {
    identity.cluster.map_or_else(String::new, |cluster| cluster.to_string())
}

/// A backup: its name and what it has.
pub(super) type Before = (String, Manifest);

/// A whole backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Manifest {
    format: u32,
    /// When it was begun.
    pub(super) taken_at: String,
    pub(super) nodes: Vec<NodeEntry>,
    /// Topics of which it may lack messages.
    #[serde(default)]
    pub(super) incomplete_topics: Vec<String>,
}

impl Manifest {
    pub(super) fn new(taken_at: String) -> Self {
        Self {
            format: FORMAT,
            taken_at,
            nodes: Vec::new(),
            incomplete_topics: Vec::new(),
        }
    }

    pub(super) fn add(&mut self, node: NodeEntry) -> anyhow::Result<()> {
        let is_of_one = self.nodes.iter().all(|known| known.cluster == node.cluster);
        ensure!(is_of_one, "the nodes belong to different clusters");
        let is_new = self.nodes.iter().all(|known| known.node != node.node);
        ensure!(is_new, "node {} was named twice", node.node);
        self.nodes.push(node);
        Ok(())
    }

    /// What the backup has of a node.
    pub(super) fn node(&self, identity: &Identity) -> Option<&NodeEntry> {
        let is_it = |entry: &&NodeEntry| entry.node == identity.node.get() && entry.cluster == cluster_of(identity);
        self.nodes.iter().find(is_it)
    }

    /// Whether it has the node whose folder this is.
    pub(super) fn has_node(&self, folder: &str) -> bool {
        self.nodes.iter().any(|node| node.node.to_string() == folder)
    }

    pub(super) fn cluster(&self) -> Option<&str> {
        self.nodes.first().map(|node| node.cluster.as_str())
    }

    pub(super) fn is_complete(&self) -> bool {
        self.incomplete_topics.is_empty()
    }

    /// Notes that it may lack messages of these topics, too.
    pub(super) fn lacks(&mut self, topics: impl IntoIterator<Item = String>) {
        self.incomplete_topics.extend(topics);
        self.incomplete_topics.sort();
        self.incomplete_topics.dedup();
    }

    /// For the operator, if topics are incomplete.
    pub(super) fn warning(&self) -> Option<String> {
        let topics = self.incomplete_topics.join(", ");
        (!topics.is_empty()).then(|| {
            format!(
                "the backup is incomplete, and an older one may have more. It has no intact copy of these topics that \
                 was in sync, so messages may be missing: {topics}"
            )
        })
    }

    pub(super) fn encode(&self) -> anyhow::Result<Vec<u8>> {
        serde_json::to_vec_pretty(self).context("names and numbers are JSON")
    }

    pub(super) fn decode(text: &[u8]) -> anyhow::Result<Self> {
        refuse_later_version(text, FORMAT, MANIFEST_FILE)?;
        let manifest: Self = serde_json::from_slice(text).context("the list of a backup cannot be read")?;
        ensure!(
            manifest.format == FORMAT,
            "the list of a backup has the format {}",
            manifest.format
        );
        let mut names = manifest
            .nodes
            .iter()
            .flat_map(|node| &node.files)
            .map(|file| &file.name);
        let leads_out = |name: &&String| {
            !Path::new(name)
                .components()
                .all(|part| matches!(part, Component::Normal(_)))
        };
        if let Some(name) = names.find(leads_out) {
            bail!("{name:?} is no file of a backup");
        }
        Ok(manifest)
    }
}
