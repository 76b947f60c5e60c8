//! What other users of the machine can read of a node: nothing.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use nsquorum_node_tests::{Disk, Node, NodeFlags, post};

/// Everything in a folder, and in its folders.
fn all_within(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let within = |path: PathBuf| match path.is_dir() {
        true => [all_within(&path), vec![path]].concat(),
        false => vec![path],
    };
    entries.flat_map(within).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_file_is_for_others_even_in_a_folder_that_is() {
    let disk = Disk::plain().unwrap();
    let data = disk.data();
    std::fs::create_dir_all(&data).unwrap();
    std::fs::set_permissions(&data, std::fs::Permissions::from_mode(0o755)).unwrap();
    let node = Node::start(&data, &NodeFlags::new(&[])).await.unwrap();
    assert_eq!(
        post(node.http(), "/pub?topic=invoices", b"EUR 1,200.00")
            .await
            .unwrap()
            .status,
        200
    );
    node.stop_cleanly().await.unwrap();
    let files = all_within(&data);
    assert!(
        files
            .iter()
            .any(|path| path.extension().is_some_and(|kind| kind == "log")),
        "{files:?}"
    );
    for path in files {
        let mode = std::fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o077, 0, "{} is {mode:o}", path.display());
    }
}
