//! Whether a backup can be restored.

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use nsquorum_recovery::{Verdict, judge};
use nsquorum_storage::IDENTITY_FILE;
use nsquorum_verify::{Report, VerifyOptions, verify};
use tempfile::TempDir;

use crate::manifest::{MANIFEST_FILE, StoredBackup};
use crate::stored::{assemble, changed_files, in_place};
use crate::target::Target;

/// What a backup holds.
#[derive(Debug)]
pub struct CheckedBackup {
    /// Files that are missing, or are not what was written.
    pub changed_files: Vec<String>,
    /// Of each node, if all files are there.
    pub nodes: Vec<Report>,
    /// What these reports mean together.
    pub verdict: Verdict,
}

impl CheckedBackup {
    /// Whether its files are intact, and so is each topic's longest log.
    pub fn is_good(&self) -> bool {
        self.changed_files.is_empty() && self.verdict.damaged.is_empty()
    }
}

/// A temporary folder that is made when it is first needed. Dropping it deletes it.
#[derive(Debug, Default)]
pub struct Scratch(OnceCell<TempDir>);

impl Scratch {
    fn path(&self) -> anyhow::Result<&Path> {
        if let Some(folder) = self.0.get() {
            return Ok(folder.path());
        }
        let folder = tempfile::tempdir().context("cannot make a temporary directory; TMPDIR says where")?;
        Ok(self.0.get_or_init(|| folder).path())
    }
}

/// Whether the path names a backup, or a folder or bucket with backups.
pub fn is_backup(path: &Path) -> bool {
    let has_manifest = |folder: PathBuf| folder.join(MANIFEST_FILE).exists();
    // A data directory may have a backup in it.
    let has_backups = || {
        !path.join(IDENTITY_FILE).exists()
            && path
                .read_dir()
                .into_iter()
                .flatten()
                .flatten()
                .any(|item| has_manifest(item.path()))
    };
    let is_manifest = path.is_file() && path.ancestors().take(3).any(|folder| has_manifest(folder.to_owned()));
    path.starts_with("s3:") || is_manifest || has_manifest(path.to_owned()) || has_backups()
}

/// The directories of a backup's nodes on this machine.
#[derive(Debug)]
pub struct FetchedBackup {
    /// Has a directory for each node, named by its id.
    pub folder: PathBuf,
    /// Files that are missing, or are not what was written.
    pub changed: Vec<String>,
}

/// Reads all files. A backup that is not whole in a folder is put together in `scratch`.
pub async fn fetch(target: &Target, backup: &StoredBackup, scratch: &Scratch) -> anyhow::Result<FetchedBackup> {
    if let Some(folder) = in_place(target, backup) {
        let changed = changed_files(target, backup).await?;
        return Ok(FetchedBackup { folder, changed });
    }
    let folder = scratch.path()?.to_owned();
    let changed = assemble(target, backup, &folder).await?;
    Ok(FetchedBackup { folder, changed })
}

/// [Fetches](fetch) and replays a backup, and notes in the manifest which topics have no whole log in it.
pub async fn check_files(
    target: &Target,
    backup: &mut StoredBackup,
    options: VerifyOptions,
    scratch: &Scratch,
) -> anyhow::Result<CheckedBackup> {
    let FetchedBackup { folder, changed } = fetch(target, backup, scratch).await?;
    let manifest = &mut backup.manifest;
    let mut nodes = Vec::new();
    if changed.is_empty() {
        for node in manifest.node_ids() {
            let directory = folder.join(node.to_string());
            let options = options.clone();
            nodes.push(tokio::task::spawn_blocking(move || verify(&directory, options)).await??);
        }
    }
    // A cut has all logs but those of ephemeral topics, and of topics that were just being created.
    if !manifest.cut {
        manifest.lacks(topics_without_log(&nodes));
    }
    let verdict = judge(&nodes);
    manifest.lacks(verdict.partly_copied.clone());
    Ok(CheckedBackup {
        changed_files: changed,
        nodes,
        verdict,
    })
}

/// Of the topics that every node names: others were made or deleted during the backup.
fn topics_without_log(nodes: &[Report]) -> Vec<String> {
    let groups = nodes.iter().flat_map(|node| &node.groups);
    let with_log: BTreeSet<_> = groups.filter_map(|group| group.last.and(Some(group.group))).collect();
    let named = nodes.iter().take(1).flat_map(|node| &node.topics);
    let lacking = named
        .filter(|(group, _)| !with_log.contains(*group) && nodes.iter().all(|node| node.topics.contains_key(*group)));
    lacking.map(|(_, name)| name.clone()).collect()
}

#[cfg(test)]
mod tests {
    use nsquorum_ids::GroupId;

    use super::*;

    #[test]
    fn a_topic_that_every_node_names_and_none_has_is_lacking() {
        let node = |topics: &[(u64, &str)]| Report {
            topics: topics
                .iter()
                .map(|(group, name)| (GroupId::new(*group), (*name).to_owned()))
                .collect(),
            ..Report::default()
        };
        let nodes = [
            node(&[(1, "orders"), (2, "deleted")]),
            node(&[(1, "orders"), (3, "new")]),
        ];
        assert_eq!(topics_without_log(&nodes), ["orders"]);
    }
}
