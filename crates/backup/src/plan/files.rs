//! Which bytes of a node's files a backup or restore point has to send.

use std::collections::BTreeMap;

use nsquorum_api::cluster::ListedFile;
use nsquorum_storage::IDENTITY_FILE;

use crate::manifest::{FileEntry, NodeEntry, Part, StoredBackup};

/// A shorter last part of a growing file is sent again with what follows. This bounds the number of parts.
const PART_BYTES_MIN: u64 = 256 << 10;

/// How one file gets into a backup or restore point.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum FileStep {
    /// This backup already has the file, under this entry.
    Keep(FileEntry),
    /// Another backup has it whole at this path.
    Copy { from: String, crc32c: u32 },
    /// What follows these parts has to be sent.
    Send { stored: Vec<Part> },
}

/// One step for each of the `listed` files of a node, for the backup with the name `backup` or a restore point of it.
/// `earlier` has what the target holds, the preferred first.
pub(crate) fn files_to_send(
    node: u64,
    cluster: &str,
    listed: &[ListedFile],
    backup: &str,
    earlier: &[StoredBackup],
) -> Vec<FileStep> {
    let with_node = || {
        earlier
            .iter()
            .filter_map(|stored| Some((stored.name.as_str(), stored.manifest.node(node, cluster)?)))
    };
    // The identity changes with each start, at which a file may have lost its unsynced end.
    let identity = listed.iter().find(|file| file.name == IDENTITY_FILE);
    let own = with_node().find(|(name, _)| *name == backup).map(|(_, entry)| entry);
    let of_same_start = own.filter(|own| identity.is_some_and(|identity| own.same(identity).is_some()));
    let step = |file: &ListedFile| {
        if let Some((name, same)) = with_node().find_map(|(name, entry)| Some((name, entry.same(file)?))) {
            if name == backup {
                return FileStep::Keep(same.clone());
            }
            if let [whole] = &same.paths(name, node)[..] {
                return FileStep::Copy {
                    from: whole.clone(),
                    crc32c: same.crc32c,
                };
            }
        }
        let stored = of_same_start.map(|entry| stored_beginning(entry, file));
        FileStep::Send {
            stored: stored.unwrap_or_default(),
        }
    };
    listed.iter().map(step).collect()
}

/// The parts of a file that has only grown since.
fn stored_beginning(earlier: &NodeEntry, file: &ListedFile) -> Vec<Part> {
    let only_grows = file.name.ends_with(".log") || file.name.contains("/MANIFEST-");
    let mut parts = match earlier.named(&file.name) {
        Some(shorter) if only_grows && shorter.bytes < file.bytes => shorter.parts(),
        _ => return Vec::new(),
    };
    let last_start = parts.iter().nth_back(1).map_or(0, |part| part.end);
    parts.pop_if(|last| last.end < last_start + PART_BYTES_MIN);
    parts
}

/// Takes the files out of the manifest of which a part lacks its length in `lengths`. Returns those parts' paths.
pub(crate) fn forget_missing(backup: &mut StoredBackup, lengths: &BTreeMap<String, u64>) -> Vec<String> {
    let mut missing = Vec::new();
    for node in &mut backup.manifest.nodes {
        node.files.retain(|file| {
            let mut parts = file.lengths(&backup.name, node.node).into_iter();
            let Some((path, _)) = parts.find(|(path, bytes)| lengths.get(path) != Some(bytes)) else {
                return true;
            };
            missing.push(path);
            false
        });
    }
    missing
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::Manifest;

    const LOG: &str = "rocksdb/000004.log";

    /// The identity file of a start, and a write-ahead log of this length.
    fn listed(start: u32, log_bytes: u64) -> [ListedFile; 2] {
        let file = |name: &str, bytes, mark| ListedFile {
            name: name.to_owned(),
            bytes,
            mark,
        };
        [file(IDENTITY_FILE, 100, start), file(LOG, log_bytes, 0)]
    }

    fn backup_of(listed: &[ListedFile]) -> StoredBackup {
        let mut node = NodeEntry::new(1, "cluster".to_owned());
        node.files = listed.iter().map(|file| FileEntry::new(file, Vec::new())).collect();
        node.files.sort_by(|one, other| one.name.cmp(&other.name));
        let mut manifest = Manifest::new(String::new());
        manifest.nodes.push(node);
        StoredBackup {
            name: "backup".to_owned(),
            manifest,
        }
    }

    #[test]
    fn a_log_that_has_grown_is_continued_unless_the_node_has_restarted() {
        let earlier = [backup_of(&listed(1, PART_BYTES_MIN))];
        let step =
            |start| files_to_send(1, "cluster", &listed(start, 2 * PART_BYTES_MIN), "backup", &earlier).remove(1);
        assert!(matches!(step(1), FileStep::Send { stored } if stored.len() == 1));
        assert_eq!(step(2), FileStep::Send { stored: Vec::new() });
    }

    #[test]
    fn a_stored_file_that_is_too_short_counts_as_missing() {
        let mut backup = backup_of(&listed(1, 500));
        let log = format!("backup/1/{LOG}");
        let lengths = BTreeMap::from([(format!("backup/1/{IDENTITY_FILE}"), 100), (log.clone(), 499)]);
        assert_eq!(forget_missing(&mut backup, &lengths), [log]);
        assert_eq!(backup.manifest.nodes[0].files.len(), 1);
    }
}
