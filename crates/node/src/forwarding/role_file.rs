//! The note that a directory is that of a forwarding node.
//!
//! Without `--forward-to` such a node would answer `OK` for messages that never reach the cluster.

use std::path::Path;

use nsquorum_storage::{ErrorClass, StorageError, replace_file};

use crate::cli::ServeArgs;
use crate::process::stopped::Stopped;

const NAME: &str = "nsquorum.forwarding";
const CONTENT: &[u8] = b"While this file exists, the node starts only with --forward-to.\n";

pub(crate) fn refuse_forgotten_flag(args: &ServeArgs) -> Result<(), Stopped> {
    let file = args.data_path.join(NAME);
    if args.forwards() || !file.exists() {
        return Ok(());
    }
    Err(Stopped::usage(format!(
        "the data directory is that of a forwarding node, and --forward-to is missing. To make it an ordinary node, \
         which drops its copies and forwards nothing, delete {}",
        file.display()
    )))
}

pub(super) fn write(directory: &Path) -> Result<(), StorageError> {
    if directory.join(NAME).exists() {
        return Ok(());
    }
    match replace_file(directory, NAME, CONTENT) {
        // A node must start on a full disk, to forward what it has.
        Err(error) if error.class() == ErrorClass::NoSpace => {
            tracing::warn!(%error, "cannot note that this is a forwarding node; the next start tries again");
            Ok(())
        }
        written => written,
    }
}
