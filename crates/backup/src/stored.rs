//! Reads the files of a backup or a restore point back from their target.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use futures_util::TryStreamExt as _;
use nsquorum_storage::{IDENTITY_FILE, Identity};

use crate::manifest::{FileEntry, StoredBackup};
use crate::plan;
use crate::target::{Folder, Target, Writing};

/// Reads a whole file. Returns the path of the first part that is missing or not what was written.
async fn read(
    target: &Target,
    backup: &str,
    node: u64,
    file: &FileEntry,
    mut copy: Option<&mut Writing>,
) -> anyhow::Result<Option<String>> {
    let mut end = 0;
    let mut sum = 0;
    for (part, path) in file.parts().iter().zip(file.paths(backup, node)) {
        let Some(mut reading) = target.read(&path).await? else {
            return Ok(Some(target.path_of(&path)));
        };
        while let Some(bytes) = reading.try_next().await? {
            end += bytes.len() as u64;
            sum = crc32c::crc32c_append(sum, &bytes);
            if let Some(copy) = &mut copy {
                copy.write(bytes).await?;
            }
        }
        if end != part.end || sum != part.crc32c {
            return Ok(Some(target.path_of(&path)));
        }
    }
    Ok((end != file.bytes || sum != file.crc32c).then(|| file.name.clone()))
}

/// The files that are missing or not what was written.
pub async fn changed_files(target: &Target, backup: &StoredBackup) -> anyhow::Result<Vec<String>> {
    let mut changed = Vec::new();
    for (node, file) in backup.manifest.files() {
        match read(target, &backup.name, node, file, None).await {
            Ok(part) => changed.extend(part),
            // An error of a disk is damage. One of a bucket is mostly the network's.
            Err(error) if matches!(target, Target::Folder(_)) => changed.push(format!("{} ({error:#})", file.name)),
            Err(error) => return Err(error),
        }
    }
    Ok(changed)
}

/// Takes the files out of the manifest that are missing by now, or have another length. Returns their paths.
pub(crate) async fn forget_missing(target: &Target, backup: &mut StoredBackup) -> anyhow::Result<Vec<String>> {
    let files = backup.manifest.files();
    let paths: Vec<String> = files.flat_map(|(node, file)| file.paths(&backup.name, node)).collect();
    // A node's folder, or `parts`.
    let top_folder = |path: &String| {
        let (top, _) = path.get(backup.name.len() + 1..)?.split_once('/')?;
        Some(format!("{}/{top}", backup.name))
    };
    let folders: BTreeSet<String> = paths.iter().filter_map(top_folder).collect();
    let lengths = target.lengths(&paths, &folders).await?;
    Ok(plan::forget_missing(backup, &lengths))
}

/// Takes the files out of the manifest whose content has changed, or cannot be read.
pub(crate) async fn forget_damaged(target: &Target, backup: &mut StoredBackup) {
    for node in &mut backup.manifest.nodes {
        for file in std::mem::take(&mut node.files) {
            if matches!(read(target, &backup.name, node.node, &file, None).await, Ok(None)) {
                node.files.push(file);
            }
        }
    }
}

/// The folder that has the nodes' directories, if they are whole in one.
pub fn in_place(target: &Target, backup: &StoredBackup) -> Option<PathBuf> {
    let Target::Folder(folder) = target else {
        return None;
    };
    // A restore point without parts has exactly its backup's files.
    let is_whole = backup.manifest.files().all(|(_, file)| file.parts.is_empty());
    is_whole.then(|| folder.path(&backup.name))
}

/// Makes the nodes' directories in an empty folder. Returns the [`changed_files`].
pub async fn assemble(target: &Target, backup: &StoredBackup, to: &Path) -> anyhow::Result<Vec<String>> {
    let destination = Folder(to.to_owned());
    let mut changed = Vec::new();
    for (node, file) in backup.manifest.files() {
        let path = format!("{node}/{}", file.name);
        let is_large = file.name.ends_with(".sst") || file.name.ends_with(".blob");
        let mut is_linked = false;
        if let (Target::Folder(folder), [whole]) = (target, &file.paths(&backup.name, node)[..])
            && is_large
        {
            is_linked = destination.refer(&path, folder.path(whole)).await.is_ok();
        }
        let mut copy = None;
        if !is_linked {
            copy = Some(Target::Folder(destination.clone()).create(&path).await?);
        }
        let read = read(target, &backup.name, node, file, copy.as_mut()).await;
        changed.extend(read.with_context(|| format!("cannot copy {path} to {}", to.display()))?);
    }
    Ok(changed)
}

/// The fingerprints of the keys that a restore needs, which each node's identity file names. `None` if one of these
/// files cannot be read.
pub async fn keys_of(target: &Target, backup: &StoredBackup) -> Option<BTreeSet<String>> {
    let mut keys = BTreeSet::new();
    for node in &backup.manifest.nodes {
        let mut text = Vec::new();
        for path in node.named(IDENTITY_FILE)?.paths(&backup.name, node.node) {
            text.extend(target.get(&path).await.ok()??);
        }
        let identity = Identity::parse(&text, Path::new(IDENTITY_FILE)).ok()?;
        keys.extend(identity.data_key.map(|key| key.fingerprint));
    }
    Some(keys)
}
