//! `nsquorum backup`: a running node's data, as they are at one moment, go somewhere else. `nsquorum restore` makes a
//! new cluster of them (docs/internals/decisions/0036).
//!
//! A backup is a folder with the time in its name. In it is a data directory for each node that was asked. Last of all
//! comes `backup.json`, which lists everything: without it the backup is not complete. Each backup is whole by itself.
//! What the one before it has already is not sent again.

mod checking;
mod coverage;
mod manifest;
mod node_files;
mod place;
mod progress;
mod restoring;

use std::path::PathBuf;

use anyhow::{Context as _, bail};
use clap::Args;
use nsquorum_environment::{Clock as _, SystemClock, rfc3339};
use nsquorum_verify::VerifyOptions;

use crate::cli::parse_bytes;
use crate::complaint::complain;
use crate::exit::Exit;
use crate::privacy::write_for_owner_only;
use crate::status::{AskedArgs, first_report};
pub(crate) use checking::{check, is_backup, refuse_as_data_path};
use coverage::Coverage;
use manifest::{Before, FileEntry, Manifest, NodeEntry};
use node_files::{ListedFile, NodeFiles};
use place::Place;
use progress::{Progress, say};
pub(crate) use restoring::{RestoreArgs, restore};

/// Flags of `backup`.
#[derive(Debug, Args)]
pub(crate) struct BackupArgs {
    /// The folder in which the backup gets a folder of its own, or s3://BUCKET/PREFIX. What the newest one there has is
    /// not sent again.
    #[arg(long, value_name = "DIR")]
    to: String,
    #[command(flatten)]
    asked: AskedArgs,
    /// Bytes a second that are read from the node at most, so that its clients do not notice; at least 1MiB.
    #[arg(long, value_name = "BYTES", default_value = "64MiB", value_parser = parse_bytes)]
    rate: u64,
}

/// Returns when the backup is complete and on stable storage.
pub(crate) async fn run(args: BackupArgs) -> anyhow::Result<Exit> {
    write_for_owner_only();
    let place = Place::open(&args.to).await?;
    let before = place.newest().await?;
    let (address, report) = first_report(&args.asked).await?;
    let (mut coverage, mut next) = (Coverage::new(report), Some(address));
    let now = rfc3339(SystemClock::new().wall().as_secs());
    let name = place.begin(&now.replace(['-', ':'], "")).await?;
    let mut progress = Progress::new(args.rate);
    let mut manifest = Manifest::new(now);
    let done = async {
        while let Some(address) = next {
            match back_up(&place, &name, before.as_ref(), &address, &mut progress).await {
                Ok(node) => {
                    coverage.take(node.node);
                    manifest.add(node)?;
                }
                // Others may have the same topics.
                Err(error) if !manifest.nodes.is_empty() => complain(&format!("{address}: {error:#}")),
                Err(error) => return Err(error),
            }
            next = coverage.next();
        }
        manifest.incomplete_topics = coverage.missing().into_iter().map(str::to_owned).collect();
        place.remove_others(&name, &manifest).await?;
        place.finish(&name, &manifest).await
    };
    if let Err(error) = done.await {
        // Otherwise a backup that fails every night fills the disk. The first error says more than a second one would.
        drop(place.remove(&name).await);
        return Err(error.context("there is no new backup"));
    }
    say(&format!("{}: {}", place.path_of(&name), progress.text()));
    if matches!(place, Place::Folder(_)) && !verify_new_backup(place.path_of(&name).into()).await? {
        return Ok(Exit::ImpossibleData);
    }
    let Some(warning) = manifest.warning() else {
        return Ok(Exit::Ok);
    };
    complain(&warning);
    Ok(Exit::Degraded)
}

/// Returns whether it is clean. A node's files may have damage that it has not found yet.
async fn verify_new_backup(backup: PathBuf) -> anyhow::Result<bool> {
    let advice = format!(
        "the backup is damaged: back up another node; `nsquorum verify {}` says more",
        backup.display()
    );
    let checked = tokio::task::spawn_blocking(move || check(&backup, VerifyOptions::default())).await?;
    let is_clean = checked.context("the backup cannot be checked")?.is_clean();
    if !is_clean {
        complain(&advice);
    }
    Ok(is_clean)
}

/// Backs one node up.
async fn back_up(
    place: &Place,
    name: &str,
    before: Option<&Before>,
    address: &str,
    progress: &mut Progress,
) -> anyhow::Result<NodeEntry> {
    let files = NodeFiles::freeze(address).await?;
    let sent = send_new(place, name, before, &files, progress).await;
    // A node that hears nothing lets its files go after a minute.
    let ended = files.end().await;
    let (mut node, known) = sent?;
    ended?;
    for (earlier, file) in known {
        let path = format!("{}/{}", node.node, file.name);
        place
            .copy(&format!("{earlier}/{path}"), &format!("{name}/{path}"))
            .await?;
        progress.kept(file.bytes);
        node.files.push(file);
    }
    node.files.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(node)
}

/// A file that the newest backup has, with that backup's name.
type KnownFile = (String, FileEntry);

/// Copies what the newest one lacks.
async fn send_new(
    place: &Place,
    name: &str,
    before: Option<&Before>,
    files: &NodeFiles,
    progress: &mut Progress,
) -> anyhow::Result<(NodeEntry, Vec<KnownFile>)> {
    let identity = files.identity().await?;
    let earlier = before.and_then(|(earlier, manifest)| Some((earlier, manifest.node(&identity)?)));
    let (mut node, mut known, mut new) = (NodeEntry::new(&identity), Vec::new(), Vec::new());
    for file in files.list() {
        let same = earlier.and_then(|(earlier, entry)| Some((earlier.clone(), entry.same(file)?.clone())));
        match same {
            Some(same) => known.push(same),
            None => new.push(file),
        }
    }
    progress.expect(new.iter().map(|file| file.bytes).sum());
    let folder = format!("{name}/{}", node.node);
    for file in new {
        node.files.push(send(place, &folder, files, file, progress).await?);
    }
    Ok((node, known))
}

/// Copies one file from the node.
async fn send(
    place: &Place,
    folder: &str,
    files: &NodeFiles,
    file: &ListedFile,
    progress: &mut Progress,
) -> anyhow::Result<FileEntry> {
    let mut writing = place.create(&format!("{folder}/{}", file.name)).await?;
    let (mut offset, mut sum) = (0, 0);
    while offset < file.bytes {
        let part = files.read(file, offset).await?;
        if part.is_empty() {
            bail!("{} ends at {offset} and not at {}", file.name, file.bytes);
        }
        offset += part.len() as u64;
        sum = crc32c::crc32c_append(sum, &part);
        let bytes = part.len() as u64;
        writing = writing.write(part).await?;
        progress.sent(bytes).await;
    }
    writing
        .finish()
        .await
        .with_context(|| format!("cannot store {}", file.name))?;
    Ok(FileEntry::new(file, sum))
}
