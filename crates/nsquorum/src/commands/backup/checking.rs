//! `nsquorum verify` of a whole backup: whether it can be restored.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use nsquorum_api::Timestamp;
use nsquorum_storage::IDENTITY_FILE;
use nsquorum_verify::{Outcome, Report, VerifyOptions, verify};

use super::catalog::Choice;
use crate::complaint::complain;
use nsquorum_backup::manifest::{MANIFEST_FILE, NamedManifest};
use nsquorum_backup::place::Place;
use nsquorum_backup::stored::{assemble, changed_files, in_place};

/// What a backup holds.
#[derive(Debug)]
pub(crate) struct CheckedBackup {
    /// Files that are missing, or are not what was written.
    pub(crate) changed_files: Vec<String>,
    /// Of each node, if all files are there.
    pub(crate) nodes: Vec<Report>,
    /// Name the topics that were not backed up in full, and newer backups that were passed over.
    pub(crate) warnings: Vec<String>,
}

impl CheckedBackup {
    pub(crate) fn is_clean(&self) -> bool {
        self.changed_files.is_empty() && self.nodes.iter().all(|node| node.outcome() != Outcome::Damaged)
    }
}

/// Whether the path names a backup, or a folder or bucket with backups.
pub(crate) fn is_backup(path: &Path) -> bool {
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

/// Checks what `nsquorum restore` would take.
pub(crate) async fn check(
    address: &str,
    until: Option<Timestamp>,
    options: VerifyOptions,
) -> anyhow::Result<CheckedBackup> {
    let Choice {
        place,
        mut backup,
        passed_over,
    } = Choice::find(address, until).await?;
    complain(&format!(
        "checking {} as of {}",
        place.path_of(&backup.0),
        backup.1.time()
    ));
    backup.1.advice().into_iter().for_each(complain);
    let mut checked = check_files(&place, &mut backup, options).await?;
    checked.warnings.extend(passed_over);
    Ok(checked)
}

/// Reads all files, and notes in the manifest which topics have no log in them.
pub(super) async fn check_files(
    place: &Place,
    backup: &mut NamedManifest,
    options: VerifyOptions,
) -> anyhow::Result<CheckedBackup> {
    let copy;
    let (folder, changed_files) = match in_place(place, backup) {
        Some(folder) => (folder, changed_files(place, backup).await?),
        None => {
            copy = tempfile::tempdir().context("cannot make a temporary directory; TMPDIR says where")?;
            (copy.path().to_owned(), assemble(place, backup, copy.path()).await?)
        }
    };
    let (manifest, mut nodes) = (&mut backup.1, Vec::new());
    for node in manifest.nodes.iter().filter(|_| changed_files.is_empty()) {
        let (directory, options) = (folder.join(node.node.to_string()), options.clone());
        nodes.push(tokio::task::spawn_blocking(move || verify(&directory, options)).await??);
    }
    // A cut has all logs but those of ephemeral topics, and of topics that were just being created.
    if !manifest.cut {
        manifest.lacks(topics_without_log(&nodes));
    }
    Ok(CheckedBackup {
        changed_files,
        nodes,
        warnings: manifest.warning().into_iter().collect(),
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
