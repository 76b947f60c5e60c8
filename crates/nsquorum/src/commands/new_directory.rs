//! The directory that `restore` and `recover --into` fill.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, bail, ensure};
use nsquorum_node::directory::download::DOWNLOAD_FOLDER;
use nsquorum_node::directory::privacy::refuse_other_owner;
use nsquorum_storage::{DirectoryLock, IDENTITY_FILE, Identity, create_folder};

/// Makes the directory, or empties one in which `command` was cut off. Any other that is not empty is refused, and a
/// disk that has no room for so many bytes.
pub(super) fn make_room(path: &Path, bytes: u64, command: &str) -> anyhow::Result<()> {
    create_folder(path)?;
    let mut names = Vec::new();
    for item in fs::read_dir(path).with_context(|| format!("cannot read {}", path.display()))? {
        names.push(item?.file_name());
    }
    names.retain(|name| {
        [
            "LOCK",
            "lost+found",
            IDENTITY_FILE,
            &format!("{IDENTITY_FILE}.tmp"),
            DOWNLOAD_FOLDER,
        ]
        .iter()
        .all(|known| name != known)
    });
    let unfinished = match Identity::read(path) {
        Ok(identity) => identity.unfinished.is_some_and(|cut_off| cut_off.starts_with(command)),
        Err(_) => names.is_empty() && !path.join(IDENTITY_FILE).exists(),
    };
    ensure!(
        unfinished,
        "{} is not empty: a new cluster needs a missing or empty directory. If `{command}` has run there, it has ended, \
         even if it was cut off before it said so",
        path.display()
    );
    refuse_other_owner(path)?;
    let _lock = DirectoryLock::acquire(path)?;
    // The identity stays until the end: it says that this directory may be emptied, and that no node may start in it.
    for name in names {
        let old = path.join(name);
        let removed = if old.is_dir() {
            fs::remove_dir_all(&old)
        } else {
            fs::remove_file(&old)
        };
        removed.with_context(|| format!("cannot remove {}", old.display()))?;
    }
    let disk = rustix::fs::statvfs(path).with_context(|| format!("cannot ask for the space in {}", path.display()))?;
    let free = disk.f_bavail.saturating_mul(disk.f_frsize);
    if free < bytes {
        let mebibytes = |bytes: u64| bytes >> 20;
        let (needed, free) = (mebibytes(bytes), mebibytes(free));
        bail!(
            "{} has {free} MiB free, and the backup has {needed} MiB",
            path.display()
        );
    }
    Ok(())
}
