//! `nsquorum restore --topic`: one topic of a backup, added to the running cluster.

use std::path::PathBuf;

use anyhow::{Context as _, bail};
use clap::Args;
use nsquorum_api::v1::{BeginRestore, FinishRestore, IdStep, RestoreSource};
use nsquorum_backup::{Choice, Manifest, Scratch, fetch};
use nsquorum_display::bytes;
use nsquorum_node::cli::parse_bytes;
use nsquorum_node::complaint::complain;
use nsquorum_protocol::TopicName;
use nsquorum_recovery::{RecoveryError, TopicCopy};
use nsquorum_storage::EncryptionKeys;

use super::choosing::{PointArgs, refuse_changed};
use super::scratch::with_scratch;
use super::terminal::Terminal;
use super::uploading::{UploadNode, await_replicas};
use crate::commands::changing::HEADING;
use crate::commands::output::print;
use crate::commands::reaching::AskedArgs;
use crate::commands::recover::NewClusterOutput;

/// The flags that a restore into a new directory would ignore.
pub(super) const FLAGS: [&str; 9] = [
    "topic",
    "new_name",
    "rate",
    "dry_run",
    "reason",
    "unaudited",
    "server",
    "http_address",
    "dir",
];

/// The flags of a restore into the running cluster.
#[derive(Debug, Args)]
pub(super) struct TopicArgs {
    /// Add only this topic to the running cluster, with its channels, settings and keys. Its name must be free.
    #[arg(long, value_name = "TOPIC")]
    topic: Option<TopicName>,
    /// Give the restored topic this name.
    #[arg(long = "as", value_name = "NAME", requires = "topic")]
    new_name: Option<TopicName>,
    /// Upload at most this many bytes a second, so that other topics do not notice; at least 1MiB.
    #[arg(long, value_name = "BYTES", default_value = "64MiB", value_parser = parse_bytes)]
    rate: u64,
    /// Check the backup and the cluster, and change nothing.
    #[arg(long, help_heading = HEADING)]
    dry_run: bool,
    /// Why, for the audit trail.
    #[arg(long, value_name = "TEXT", help_heading = HEADING)]
    reason: Option<String>,
    /// Go on although the audit trail cannot be written.
    #[arg(long, help_heading = HEADING)]
    unaudited: bool,
    #[command(flatten)]
    asked: AskedArgs,
}

/// Returns when the topic has its replicas and takes publishes.
pub(super) fn restore(
    args: &TopicArgs,
    point: &PointArgs,
    keys: EncryptionKeys,
    output: &NewClusterOutput,
) -> anyhow::Result<()> {
    let interrupted = "interrupted. If `nsquorum topic list` has the topic, it is complete and gets its replicas by \
                       itself; otherwise run this again";
    with_scratch(interrupted, async |scratch| {
        let choice = point.choose(output).await?;
        restore_from(&choice, args, keys, output, scratch).await
    })
}

async fn restore_from(
    choice: &Choice,
    args: &TopicArgs,
    keys: EncryptionKeys,
    output: &NewClusterOutput,
    scratch: &Scratch,
) -> anyhow::Result<()> {
    let manifest = &choice.backup.manifest;
    let topic = args.topic.as_ref().context("name --topic or --data-path")?;
    if topic.is_ephemeral() {
        bail!("an ephemeral topic cannot be restored");
    }
    let name = args.new_name.as_ref().unwrap_or(topic);
    let nodes = args.asked.nodes()?;
    let mut begin = BeginRestore {
        topic: name.to_string(),
        source: None,
        dry_run: true,
        reason: args.reason.clone(),
        unaudited: args.unaudited,
    };
    // Before the download, which may take hours.
    let node = UploadNode::choose(&nodes, &begin, &manifest.node_ids()).await?;

    let copy = read_topic(choice, topic, keys, scratch).await?;
    let warnings = warnings_of(choice, topic, &copy);
    warnings.iter().for_each(|warning| complain(warning));
    let size = copy.bytes;
    begin.source = Some(source_of(manifest, topic, &copy));
    begin.dry_run = args.dry_run;
    let as_of = manifest.as_of();
    if let Some(upload) = node.begin(&begin).await? {
        node.send(upload, copy, args.rate, &Terminal::new(output.json)).await?;
        let finish = FinishRestore {
            topic: begin.topic,
            upload,
            reason: begin.reason,
            unaudited: begin.unaudited,
        };
        await_replicas(&node.before(&nodes), &finish, output).await?;
        output.say(&format!(
            "Done: {name} is restored as of {as_of}, and takes publishes. It has no later message: producers must \
             send again what they published from then on."
        ));
    } else {
        output.say(&format!(
            "{name} would be restored as of {as_of}, from {} of log.\nThis was a dry run: nothing has changed.",
            bytes(size)
        ));
    }
    if output.json {
        let json = serde_json::json!({
            "topic": name.as_str(), "done": !args.dry_run, "bytes": size, "time": as_of, "cut": manifest.cut,
            "warnings": warnings,
        });
        print(&json.to_string())?;
    }
    Ok(())
}

async fn read_topic(
    choice: &Choice,
    topic: &TopicName,
    keys: EncryptionKeys,
    scratch: &Scratch,
) -> anyhow::Result<TopicCopy> {
    let fetched = fetch(&choice.target, &choice.backup, scratch).await?;
    refuse_changed(&fetched.changed)?;
    let nodes = choice.backup.manifest.node_ids().into_iter();
    let directories: Vec<PathBuf> = nodes.map(|node| fetched.folder.join(node.to_string())).collect();
    let topic = topic.clone();
    let copy = tokio::task::spawn_blocking(move || TopicCopy::of(&directories, &topic, keys)).await?;
    match copy {
        Err(error @ (RecoveryError::TopicMissing(_) | RecoveryError::TopicIncomplete(_))) => {
            bail!("the backup as of {} {error}", choice.backup.manifest.as_of())
        }
        copy => Ok(copy?),
    }
}

fn warnings_of(choice: &Choice, topic: &TopicName, copy: &TopicCopy) -> Vec<String> {
    let manifest = &choice.backup.manifest;
    let mut warnings = copy.warnings.clone();
    if manifest.incomplete_topics.iter().any(|name| name == topic.as_str()) {
        warnings.extend(manifest.warning());
    }
    warnings.extend(manifest.advice().map(str::to_owned));
    warnings.extend(choice.passed_over.clone());
    warnings
}

fn source_of(manifest: &Manifest, topic: &TopicName, copy: &TopicCopy) -> RestoreSource {
    let steps = copy.ids.steps().iter();
    RestoreSource {
        cluster: manifest.cluster().unwrap_or_default().to_owned(),
        topic: topic.to_string(),
        as_of: manifest.as_of(),
        seq_base: copy.seq_base.get(),
        id_steps: steps
            .map(|(seq, id)| IdStep {
                seq: seq.get(),
                id: *id,
            })
            .collect(),
        bytes: copy.bytes,
    }
}
