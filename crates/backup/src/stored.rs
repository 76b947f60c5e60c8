//! Reads the files of a backup or a restore point back from their place.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};

use super::manifest::{FileEntry, NamedManifest};
use crate::place::{Folder, Place, Writing};

const LENGTHS_AT_ONCE: usize = 16;

/// Reads a whole file. Returns the path of the first part that is missing or not what was written.
async fn read(
    place: &Place,
    backup: &str,
    (node, file): (u64, &FileEntry),
    mut copy: Option<&mut Writing>,
) -> anyhow::Result<Option<String>> {
    let (mut end, mut sum) = (0, 0);
    for (part, path) in file.parts().iter().zip(file.paths(backup, node)) {
        let mut reading = place.read(&path).await?;
        while let Some(reading) = &mut reading
            && let Some(bytes) = reading.try_next().await?
        {
            (end, sum) = (end + bytes.len() as u64, crc32c::crc32c_append(sum, &bytes));
            if let Some(copy) = &mut copy {
                copy.write(bytes).await?;
            }
        }
        if reading.is_none() || (end, sum) != (part.end, part.crc32c) {
            return Ok(Some(place.path_of(&path)));
        }
    }
    Ok(((end, sum) != (file.bytes, file.crc32c)).then(|| file.name.clone()))
}

/// The files that are missing or not what was written.
pub async fn changed_files(place: &Place, (name, manifest): &NamedManifest) -> anyhow::Result<Vec<String>> {
    let mut changed = Vec::new();
    for (node, file) in manifest.files() {
        changed.extend(match (read(place, name, (node, file), None).await, place) {
            (Err(error), Place::Folder(_)) => Some(format!("{} ({error:#})", file.name)),
            (read, _) => read?,
        });
    }
    Ok(changed)
}

/// The same backup without the files that are missing by now and, if it `reads` them, those that are damaged.
pub async fn reusable(place: &Place, (name, mut manifest): NamedManifest, reads: bool) -> NamedManifest {
    for node in &mut manifest.nodes {
        let check = async |file: FileEntry| {
            let mut bytes = 0;
            for path in file.paths(&name, node.node) {
                bytes += place.length(&path).await.ok()??;
            }
            (bytes == file.bytes && (!reads || read(place, &name, (node.node, &file), None).await.ok()?.is_none()))
                .then_some(file)
        };
        let checked: Vec<_> = stream::iter(std::mem::take(&mut node.files))
            .map(check)
            .buffered(if reads { 1 } else { LENGTHS_AT_ONCE })
            .collect()
            .await;
        node.files.extend(checked.into_iter().flatten());
    }
    (name, manifest)
}

/// The folder that has the nodes' directories, if they are whole in one.
pub fn in_place(place: &Place, (name, manifest): &NamedManifest) -> Option<PathBuf> {
    let Place::Folder(folder) = place else { return None };
    // A restore point without parts has exactly its backup's files.
    manifest
        .files()
        .all(|(_, file)| file.parts.is_empty())
        .then(|| folder.path(name))
}

/// Makes the nodes' directories in an empty folder. Returns the [`changed_files`].
pub async fn assemble(place: &Place, (name, manifest): &NamedManifest, to: &Path) -> anyhow::Result<Vec<String>> {
    let (target, mut changed) = (Folder(to.to_owned()), Vec::new());
    for (node, file) in manifest.files() {
        let (path, is_large) = (
            format!("{node}/{}", file.name),
            file.name.ends_with(".sst") || file.name.ends_with(".blob"),
        );
        let mut copy = match (place, &file.paths(name, node)[..]) {
            (Place::Folder(folder), [whole]) if is_large && target.refer(&path, folder.path(whole)).await.is_ok() => {
                None
            }
            _ => Some(Place::Folder(target.clone()).create(&path).await?),
        };
        let read = read(place, name, (node, file), copy.as_mut()).await;
        changed.extend(read.with_context(|| format!("cannot copy {path} to {}", to.display()))?);
    }
    Ok(changed)
}
