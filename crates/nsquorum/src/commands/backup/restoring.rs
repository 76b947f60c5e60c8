//! `nsquorum restore`: the directory of a new cluster, made of a backup.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use clap::Args;
use nsquorum_backup::{Choice, FileEntry, assemble, changed_files, in_place};
use nsquorum_display::counted;
use nsquorum_environment::Environment;
use nsquorum_node::directory::download::DOWNLOAD_FOLDER;
use nsquorum_node::directory::privacy::{KeyFile, is_root};
use nsquorum_node::process::complaint::complain;
use nsquorum_node::process::exit::Exit;
use nsquorum_node::shared_settings::describe_pins;
use nsquorum_recovery::{Occasion, RESTORE, RecoveryError, Survey, TopicRemains, begin_anew};
use nsquorum_storage::{
    DirectoryLock, EncryptionKeys, IDENTITY_FILE, Identity, create_folder, mark_unfinished, refuse_wrong_key,
};

use super::choosing::{PointArgs, refuse_changed};
use super::one_topic::{self, TopicArgs};
use crate::commands::new_directory::make_room;
use crate::commands::partial::Partial;
use crate::commands::recover::NewClusterOutput;

/// Flags of `restore`.
#[derive(Debug, Args)]
pub(crate) struct RestoreArgs {
    #[command(flatten)]
    point: PointArgs,
    /// The new node's data directory: missing or empty.
    #[arg(long, value_name = "DIR", required_unless_present = "topic", conflicts_with_all = one_topic::FLAGS)]
    data_path: Option<PathBuf>,
    /// Where other nodes will reach the new one: its address in --cluster-seeds, if it is to be started with them.
    #[arg(long, value_name = "HOST:PORT", value_parser = nsquorum_node::cli::address::of_peer, conflicts_with = "topic")]
    peer_broadcast_address: Option<String>,
    /// Give up this topic, whose data in the backup are damaged; may be repeated.
    #[arg(long, value_name = "TOPIC", conflicts_with = "topic")]
    without: Vec<String>,
    /// Make a cluster for a test, which no forwarding node takes for its own.
    #[arg(long, conflicts_with = "topic")]
    drill: bool,
    #[command(flatten)]
    partial: Partial,
    #[command(flatten)]
    keys: KeyFile,
    #[command(flatten)]
    output: NewClusterOutput,
    #[command(flatten)]
    one_topic: TopicArgs,
}

const COPY_BYTES: usize = 1 << 20;

/// Returns when a node can be started in the directory, or when the one topic has its replicas.
pub(crate) fn restore(args: &RestoreArgs) -> anyhow::Result<Exit> {
    let keys = args.keys.read()?;
    let is_whole = match &args.data_path {
        Some(data_path) => restore_cluster(args, data_path, keys)?,
        None => one_topic::restore(&args.one_topic, &args.point, keys, &args.output)?,
    };
    Ok(args.partial.exit(is_whole))
}

/// Returns whether nothing is known to be missing.
fn restore_cluster(args: &RestoreArgs, data_path: &Path, keys: EncryptionKeys) -> anyhow::Result<bool> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let choice = runtime.block_on(args.point.choose(&args.output))?;
    let Choice { target, backup, .. } = &choice;
    let restore = |folder: &Path, changed: Vec<String>| {
        refuse_changed(&changed)?;
        restored_from(folder, &choice, args, data_path, keys)
    };
    if let Some(folder) = in_place(target, backup) {
        return restore(&folder, runtime.block_on(changed_files(target, backup))?);
    }
    make_room(data_path, 0, RESTORE)?;
    // Download into the data directory: in a container it may be the only place with enough space.
    let folder = data_path.join(DOWNLOAD_FOLDER);
    if folder.exists() {
        fs::remove_dir_all(&folder).with_context(|| format!("cannot remove {}", folder.display()))?;
    }
    create_folder(&folder)?;
    let restored = runtime
        .block_on(assemble(target, backup, &folder))
        .and_then(|changed| restore(&folder, changed));
    let removed = fs::remove_dir_all(&folder).with_context(|| format!("cannot remove {}", folder.display()));
    restored.and_then(|is_whole| removed.map(|()| is_whole))
}

fn restored_from(
    backup: &Path,
    choice: &Choice,
    args: &RestoreArgs,
    data_path: &Path,
    keys: EncryptionKeys,
) -> anyhow::Result<bool> {
    let manifest = &choice.backup.manifest;
    let nodes = manifest.node_ids();
    let first = *nodes.first().context("the backup has no node")?;
    let first_files = manifest.files_of(first);
    let folder = |node: u64| backup.join(node.to_string());

    let mut directories = Vec::from_iter(nodes.iter().copied().map(folder));
    directories
        .iter()
        .try_for_each(|directory| refuse_wrong_key(directory, &keys))?;
    make_room(data_path, first_files.iter().map(|file| file.bytes).sum(), RESTORE)?;
    for directory in &directories {
        if !keys.is_empty() && backup.starts_with(data_path) && Identity::read(directory)?.data_key.is_none() {
            complain("the backup is not encrypted, so its download has put clear text on this disk");
        }
    }
    let survey = if can_be_copied(&folder(first), &keys)? {
        copy_node(first_files, &folder(first), data_path)?;
        args.output.say("Everything is copied. Checking it.");
        directories[0] = data_path.to_owned();
        let survey = Survey::of(&directories, &args.without, keys);
        survey.map_err(|error| blame_original(error, data_path, folder(first)))?
    } else {
        Survey::of(&directories, &args.without, keys)?.into_new(data_path.to_owned(), true)
    };
    let warnings = survey.topics().iter().flat_map(TopicRemains::warnings);
    let warnings: Vec<String> = warnings
        .chain(manifest.warning())
        .chain(choice.passed_over.clone())
        .collect();
    warnings.iter().for_each(|warning| complain(warning));
    manifest.advice().into_iter().for_each(complain);
    let topics = survey.topics().to_vec();
    let count = counted(topics.len() as u64, "topic");
    let address = args.peer_broadcast_address.clone();
    let occasion = Occasion::Restore {
        address,
        resends: !args.point.no_resend,
        is_drill: args.drill,
    };
    let pins = describe_pins(&survey.pins());
    let new = begin_anew(survey, occasion, &Environment::system())?;
    args.output.say(what_hosts_do(args));
    if let Some(pins) = pins {
        args.output.say(&pins);
    }
    let path = data_path.display();
    let owner = if is_root() {
        format!("\nThe files belong to root. If the node runs as another user, first: chown -R USER {path}")
    } else {
        String::new()
    };
    let start = match &new.address {
        Some(address) => format!("with the flags of the node at {address}"),
        None => "without --cluster-seeds and --cluster-expect (--join does not make it join)".to_owned(),
    };
    args.output.say(&format!(
        "Done: {count} in the new cluster {}. Start its node, {start}:\n  \
         nsquorum serve --data-path {path} [its other flags]{owner}\n\
         Do not restore on other nodes: each would be a cluster of its own. They join with empty directories.\n\
         Start those before the producers: a topic may refuse publishes until it has a second replica.",
        new.cluster
    ));
    let fields = serde_json::json!({
        "taken_at": manifest.taken_at, "time": manifest.as_of(), "cut": manifest.cut, "warnings": warnings,
    });
    args.output.report(&new, &topics, fields);
    Ok(warnings.is_empty())
}

/// Whether a node's files are encrypted as the new directory should be. A key file with several keys is being changed,
/// perhaps after a leak, so the new directory then gets a data key of its own.
fn can_be_copied(directory: &Path, keys: &EncryptionKeys) -> anyhow::Result<bool> {
    let of_directory = Identity::read(directory)?.data_key.map(|key| key.fingerprint);
    Ok(of_directory.as_slice() == keys.fingerprints())
}

/// The copy was checked against the backup's checksums, so its damage is that of the `original`.
fn blame_original(error: RecoveryError, copy: &Path, original: PathBuf) -> RecoveryError {
    match error {
        RecoveryError::Damaged { path, findings } if path == copy => RecoveryError::Damaged {
            path: original,
            findings,
        },
        other => other,
    }
}

const fn what_hosts_do(args: &RestoreArgs) -> &'static str {
    if args.drill {
        "This is a drill: forwarding nodes neither forward nor resend to this cluster, and a restore prefers other \
         backups to its own.\nFor a real cluster, empty the directory before its node starts, and restore again \
         without --drill."
    } else if args.point.no_resend {
        "Forwarding nodes take this cluster for their own, and resend nothing. For a test, use --drill."
    } else {
        "Forwarding nodes take this cluster for their own. Those with --forward-keep resend all that came after the \
         backup, mistakes too.\nTo prevent that, empty the directory before its node starts, and restore again with \
         --no-resend, or for a test with --drill."
    }
}

/// Copies the directory of a node.
fn copy_node(files: &[FileEntry], from: &Path, to: &Path) -> anyhow::Result<()> {
    let _lock = DirectoryLock::acquire(to)?;
    // First, so that no node starts before everything is there.
    mark_unfinished(to, Identity::read(from)?, RESTORE)?;
    // The spare identity of an encrypted backup is that of the old cluster.
    for file in files.iter().filter(|file| !file.name.starts_with(IDENTITY_FILE)) {
        let path = from.join(&file.name);
        copy(file, &path, &to.join(&file.name)).with_context(|| format!("cannot copy {}", path.display()))?;
    }
    let folders: BTreeSet<PathBuf> = files
        .iter()
        .filter_map(|file| Some(to.join(&file.name).parent()?.to_owned()))
        .collect();
    for folder in folders {
        let synced = File::open(&folder).and_then(|folder| folder.sync_all());
        synced.with_context(|| format!("cannot sync {}", folder.display()))?;
    }
    Ok(())
}

/// Copies a file durably, and checks that it is what was backed up. A node changes its files, so a second name will not
/// do.
fn copy(file: &FileEntry, from: &Path, to: &Path) -> anyhow::Result<()> {
    if let Some(parent) = to.parent() {
        fs::create_dir_all(parent)?;
    }
    let (mut reading, mut writing) = (File::open(from)?, File::create(to)?);
    let (mut part, mut sum, mut bytes) = (vec![0; COPY_BYTES], 0, 0);
    loop {
        let length = reading.read(&mut part)?;
        if length == 0 {
            break;
        }
        writing.write_all(&part[..length])?;
        sum = crc32c::crc32c_append(sum, &part[..length]);
        bytes += length as u64;
    }
    writing.sync_all()?;
    ensure!(
        (bytes, sum) == (file.bytes, file.crc32c),
        "it is damaged; name another backup with --from"
    );
    Ok(())
}
