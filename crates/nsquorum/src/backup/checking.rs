//! `nsquorum verify` of a whole backup: whether it can be restored.

use std::path::Path;

use anyhow::Context as _;
use nsquorum_storage::IDENTITY_FILE;
use nsquorum_verify::{Outcome, Report, VerifyOptions, verify};

use super::manifest::MANIFEST_FILE;
use super::place::{BUCKET_SCHEME, is_intact, newest_in};
use super::restoring::{download, find};
use crate::exit::Exit;
use crate::stopped::Stopped;

/// What a backup holds.
#[derive(Debug)]
pub(crate) struct CheckedBackup {
    /// Files that are missing, or are not what was written.
    pub(crate) changed_files: Vec<String>,
    /// Of each node whose files are all there.
    pub(crate) nodes: Vec<Report>,
    /// Names the topics that were not backed up in full, if there are any.
    pub(crate) warning: Option<String>,
}

impl CheckedBackup {
    pub(crate) fn is_clean(&self) -> bool {
        self.changed_files.is_empty() && self.nodes.iter().all(|node| node.outcome() != Outcome::Damaged)
    }
}

/// Whether the path names a backup, or a folder or bucket with backups.
pub(crate) fn is_backup(path: &Path) -> bool {
    // A data directory may have a backup in it.
    let has_backups = || !path.join(IDENTITY_FILE).exists() && newest_in(path).is_ok_and(|newest| newest.is_some());
    path.to_string_lossy().starts_with(BUCKET_SCHEME) || path.join(MANIFEST_FILE).exists() || has_backups()
}

/// Checks the backup that `nsquorum restore` would take. One in a bucket is copied to the temporary directory first.
pub(crate) fn check(path: &Path, options: VerifyOptions) -> anyhow::Result<CheckedBackup> {
    if let Some(address) = path.to_string_lossy().strip_prefix(BUCKET_SCHEME) {
        let copy = tempfile::tempdir().context("cannot make a temporary directory; TMPDIR says where")?;
        download(address, copy.path())?;
        return check(copy.path(), options);
    }
    let (backup, manifest) = find(path)?;
    let (mut changed_files, mut nodes) = (Vec::new(), Vec::new());
    for node in &manifest.nodes {
        let (folder, before) = (backup.join(node.node.to_string()), changed_files.len());
        for file in &node.files {
            let path = folder.join(&file.name);
            if !is_intact(&path, file) {
                changed_files.push(path.display().to_string());
            }
        }
        if changed_files.len() == before {
            nodes.push(verify(&folder, options)?);
        }
    }
    Ok(CheckedBackup {
        changed_files,
        nodes,
        warning: manifest.warning(),
    })
}

/// Refuses a node's folder in a backup as a data directory. Opening it changes its files, which spoils the backup.
pub(crate) fn refuse_as_data_path(path: &Path) -> Result<(), Stopped> {
    if !path.join("..").join(MANIFEST_FILE).exists() || !path.join(IDENTITY_FILE).exists() {
        return Ok(());
    }
    Err(Stopped {
        exit: Exit::ForeignDirectory,
        cause: anyhow::anyhow!(
            "{} is part of a backup, and must not be changed: make a data directory of it with `nsquorum restore`",
            path.display()
        ),
    })
}
