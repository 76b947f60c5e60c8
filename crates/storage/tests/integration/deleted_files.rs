//! Another program deletes or changes files of the database.

#![allow(clippy::unwrap_used)]

use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use bytes::Bytes;
use nsquorum_ids::LogIndex;
use nsquorum_storage::{Checkpoint, CheckpointSlot, GroupLog, NodeStore, RocksStore};

use crate::support::{DEADLINE, done, entries, ignore, open, options};

/// Parts of the names of the files that hold data.
const KINDS: [&str; 5] = [".log", ".sst", ".blob", "MANIFEST", "CURRENT"];

fn files(folder: &Path, kind: &str) -> Vec<PathBuf> {
    let all = fs::read_dir(folder).unwrap().map(|item| item.unwrap().path());
    all.filter(|path| path.file_name().unwrap().to_str().unwrap().contains(kind))
        .collect()
}

fn delete(folder: &Path, kind: &str) {
    let found = files(folder, kind);
    assert!(!found.is_empty(), "{kind}");
    found.iter().for_each(|path| fs::remove_file(path).unwrap());
}

#[allow(clippy::disallowed_methods, reason = "it waits for a real thread")]
fn until(what: &str, holds: impl Fn() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < DEADLINE, "in vain: {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

fn append(store: &RocksStore, indexes: std::ops::Range<u64>) {
    done(|completed| open(store, 7).append(entries(7, 1, indexes), completed));
}

/// A running store with entries 0..10 in tables, a checkpoint in a blob file, and entries 10..20 in its log.
fn running(directory: &Path) -> RocksStore {
    let store = RocksStore::open(options(directory)).unwrap();
    let checkpoint = Checkpoint {
        log_id: None,
        membership: "m".into(),
        state: Bytes::from(vec![5; 10_000]),
    };
    open(&store, 7).put_checkpoint(&[CheckpointSlot::Newest], checkpoint, ignore());
    append(&store, 0..10);
    drop(store.freeze(true, || {}).unwrap());
    append(&store, 10..20);
    let names = |folder: &str| -> Vec<_> {
        let all = KINDS[..4].iter().flat_map(|kind| files(&directory.join(folder), kind));
        all.map(|path| path.file_name().unwrap().to_str().unwrap().to_owned())
            .collect()
    };
    until("each file has its grave, and no other grave is left", || {
        let (first, graves) = (names("db"), names("graveyard"));
        first.len() == graves.len()
            && first
                .iter()
                .all(|name| graves.iter().any(|grave| grave.starts_with(name)))
    });
    store
}

fn assert_whole(directory: &Path, count: u64) {
    let store = RocksStore::open(options(directory)).unwrap();
    let log = open(&store, 7);
    let read = log.read(LogIndex::new(0), LogIndex::new(count), usize::MAX).unwrap();
    assert_eq!(read.len() as u64, count);
    assert_eq!(
        log.checkpoint(CheckpointSlot::Newest).unwrap().unwrap().state.len(),
        10_000
    );
}

#[test]
fn a_file_that_is_deleted_under_a_running_store_comes_back() {
    for kind in KINDS {
        let directory = tempfile::tempdir().unwrap();
        let store = running(directory.path());
        assert_eq!(
            store.deleted_files().saved,
            0,
            "the database's own deletions do not count"
        );
        let database = directory.path().join("db");
        let count = files(&database, kind).len();
        delete(&database, kind);
        append(&store, 20..30);
        until(kind, || store.deleted_files().saved == count as u64);
        assert_eq!(files(&database, kind).len(), count);
        assert!(store.lost_file().is_none());
        store.close().unwrap();
        assert_whole(directory.path(), 30);
    }
}

#[test]
fn a_file_that_is_deleted_while_the_store_is_closed_comes_back_at_the_start() {
    for kind in &KINDS[..4] {
        let directory = tempfile::tempdir().unwrap();
        running(directory.path()).close().unwrap();
        delete(&directory.path().join("db"), kind);
        assert_whole(directory.path(), 20);
    }
}

#[test]
fn no_grave_gets_a_name_in_a_copy_of_the_database() {
    let directory = tempfile::tempdir().unwrap();
    running(directory.path()).close().unwrap();
    let database = directory.path().join("db");
    let copy = directory.path().join("copy");
    for manifest in files(&database, "MANIFEST") {
        fs::copy(&manifest, &copy).unwrap();
        fs::rename(&copy, &manifest).unwrap();
    }
    delete(&database, ".sst");
    assert!(RocksStore::open(options(directory.path())).is_err());
    assert_eq!(files(&database, ".sst"), [] as [PathBuf; 0]);
}

#[test]
fn a_log_that_cannot_be_linked_back_is_flushed() {
    let without_grave: fn(&Path) = |directory| {
        delete(&directory.join("graveyard"), ".log");
        delete(&directory.join("db"), ".log");
    };
    let rotated: fn(&Path) = |directory| {
        for log in files(&directory.join("db"), ".log") {
            fs::write(directory.join("empty"), "").unwrap();
            fs::rename(directory.join("empty"), log).unwrap();
        }
    };
    // What the next write makes of a log that was emptied in place.
    let with_hole: fn(&Path) = |directory| {
        for log in files(&directory.join("db"), ".log") {
            let zeros = vec![0; usize::try_from(fs::metadata(&log).unwrap().len()).unwrap()];
            let log = fs::File::options().write(true).open(log).unwrap();
            log.write_all_at(&zeros, 0).unwrap();
        }
    };
    for spoil in [without_grave, rotated, with_hole] {
        let directory = tempfile::tempdir().unwrap();
        let store = running(directory.path());
        spoil(directory.path());
        until("the log is saved", || store.deleted_files().saved > 0);
        append(&store, 20..30);
        store.close().unwrap();
        assert_whole(directory.path(), 30);
    }
}

#[test]
fn a_log_that_is_deleted_as_soon_as_it_begins_is_missed() {
    let directory = tempfile::tempdir().unwrap();
    let store = running(directory.path());
    drop(store.freeze(true, || delete(&directory.path().join("db"), ".log")));
    append(&store, 20..30);
    until("the log is saved", || store.deleted_files().saved > 0);
    store.close().unwrap();
    assert_whole(directory.path(), 30);
}

#[test]
fn a_log_that_is_emptied_right_after_a_stop_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    running(directory.path()).close().unwrap();
    for log in files(&directory.path().join("db"), ".log") {
        fs::write(log, "").unwrap();
    }
    assert!(nsquorum_storage::inspect::check_before_recovery(directory.path()).is_err());
}

#[test]
fn a_log_that_is_emptied_after_a_kill_is_refused_however_young_it_was() {
    let directory = tempfile::tempdir().unwrap();
    let store = running(directory.path());
    let mark_at_kill = fs::read(directory.path().join("synced")).unwrap();
    store.close().unwrap();
    fs::write(directory.path().join("synced"), mark_at_kill).unwrap();
    for log in files(&directory.path().join("db"), ".log") {
        fs::write(log, "").unwrap();
    }
    assert!(nsquorum_storage::inspect::check_before_recovery(directory.path()).is_err());
}

#[test]
fn a_log_that_is_rotated_while_the_store_is_closed_comes_back_at_the_start() {
    let directory = tempfile::tempdir().unwrap();
    running(directory.path()).close().unwrap();
    for log in files(&directory.path().join("db"), ".log") {
        fs::remove_file(&log).unwrap();
        fs::write(log, "").unwrap();
    }
    assert_whole(directory.path(), 20);
}

#[test]
fn a_table_without_any_name_is_lost() {
    let directory = tempfile::tempdir().unwrap();
    let store = running(directory.path());
    until("the loss is reported", || {
        // The janitor may make the graves again between the two deletions.
        for folder in ["graveyard", "db"] {
            for table in files(&directory.path().join(folder), ".sst") {
                fs::remove_file(table).unwrap();
            }
        }
        store.lost_file().is_some()
    });
    assert!(store.lost_file().unwrap().to_string().contains(".sst is missing"));
}
