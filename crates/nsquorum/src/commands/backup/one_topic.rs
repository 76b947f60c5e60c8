//! `nsquorum restore --topic`: one topic of a backup, added to the running cluster.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Context as _, bail};
use clap::Args;
use nsquorum_api::ErrorCode;
use nsquorum_api::v1::{BeginRestore, FinishRestore, IdStep, RestoreSource};
use nsquorum_backup::{Choice, Manifest, Scratch, fetch, keys_of};
use nsquorum_display::{bytes, counted};
use nsquorum_node::cli::parse_bytes;
use nsquorum_node::process::complaint::complain;
use nsquorum_protocol::TopicName;
use nsquorum_recovery::{RecoveryError, TopicCopy};
use nsquorum_storage::EncryptionKeys;

use super::choosing::{PointArgs, refuse_changed};
use super::scratch::with_scratch;
use super::terminal::Terminal;
use super::uploading::{UploadNode, await_replicas};
use crate::commands::changing::HEADING;
use crate::commands::output::{json_line, print};
use crate::commands::reaching::{AskedArgs, Nodes, code_of};
use crate::commands::recover::NewClusterOutput;

/// The flags that a restore into a new directory would ignore.
pub(super) const FLAGS: [&str; 10] = [
    "topic",
    "new_name",
    "paused",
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
    /// Restore the topic with its channels paused, so that nothing is delivered before you have looked at it.
    #[arg(long, requires = "topic")]
    paused: bool,
    /// Upload at most this many bytes a second, at least 1MiB. A lower rate slows other topics less.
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

/// Returns when the topic has its replicas.
/// Returns whether nothing is known to be missing.
pub(super) fn restore(
    args: &TopicArgs,
    point: &PointArgs,
    keys: EncryptionKeys,
    output: &NewClusterOutput,
) -> anyhow::Result<bool> {
    let topic = args.topic.as_ref().context("name --topic or --data-path")?;
    if topic.is_ephemeral() {
        bail!("an ephemeral topic cannot be restored");
    }
    let restore = Restore {
        args,
        output,
        topic,
        name: args.new_name.as_ref().unwrap_or(topic),
        is_uploaded: Cell::new(false),
        no_resend: point.no_resend,
    };
    let interrupted = || {
        if restore.is_uploaded.get() {
            "interrupted after the upload; the restore may go on. See `nsquorum status` and `nsquorum topic list`"
        } else {
            "interrupted; nothing was restored"
        }
    };
    with_scratch(interrupted, async |scratch| {
        let choice = point.choose(output).await?;
        restore.run(&choice, keys, scratch).await
    })
}

/// The nodes check this too, but only during the upload, which a dry run leaves out.
async fn check_level(copy: &TopicCopy, nodes: &Nodes) -> anyhow::Result<()> {
    let level = copy.feature_level;
    if nodes.report().await?.feature_level < level.get() {
        bail!(
            "the backup needs feature level {level}: upgrade all nodes, and restart them without --hold-feature-level"
        );
    }
    Ok(())
}

struct Restore<'a> {
    args: &'a TopicArgs,
    output: &'a NewClusterOutput,
    /// The topic's name in the backup.
    topic: &'a TopicName,
    /// Its name in the cluster.
    name: &'a TopicName,
    /// From then on the topic may exist.
    is_uploaded: Cell<bool>,
    no_resend: bool,
}

impl Restore<'_> {
    async fn run(&self, choice: &Choice, keys: EncryptionKeys, scratch: &Scratch) -> anyhow::Result<bool> {
        let Self { args, topic, name, .. } = *self;
        let manifest = &choice.backup.manifest;
        let nodes = args.asked.nodes()?;
        let refused = || format!("cannot restore {name}");
        let mut begin = BeginRestore {
            topic: name.to_string(),
            source: None,
            no_resend: self.no_resend,
            dry_run: true,
            reason: args.reason.clone(),
            unaudited: args.unaudited,
        };
        // Before the download, which may take hours.
        let chosen = UploadNode::choose(&nodes, &begin, &manifest.node_ids()).await;
        let is_taken = chosen.as_ref().err().and_then(code_of) == Some(ErrorCode::TopicExists);
        // Whoever is about to delete the topic that has the name must first learn whether the backup is good.
        let node = if args.dry_run && is_taken {
            UploadNode::any_of(&nodes)
        } else {
            chosen.with_context(refused)?
        };
        let mut warnings = check_encryption(choice, &keys, &nodes).await?;

        let mut copy = read_topic(choice, topic, keys, scratch).await?;
        check_level(&copy, &nodes).await.with_context(refused)?;
        let paused = args.paused.then(|| copy.pause());
        let lacks = warnings_of(choice, topic, &copy);
        let is_whole = lacks.is_empty();
        warnings.extend(lacks);
        warnings.extend(manifest.advice().map(str::to_owned));
        warnings.iter().for_each(|warning| complain(warning));
        self.output.say(&contents(topic, &copy.unfinished, copy.unclaimed));
        let as_of = manifest.as_of();
        if is_taken {
            self.output.say(&format!(
                "If the present {name} has dedup keys, replacing it forgets those of all messages since {as_of}. \
                 If a producer sends one of those again, it is delivered a second time, under a new id."
            ));
        }
        let has_channels = copy.has_lasting_channels();
        begin.source = Some(source_of(manifest, topic, &copy));
        begin.dry_run = args.dry_run;
        let begun = node.begin(&begin).await.with_context(refused)?;
        if begun.gives_new_ids {
            let warning =
                format!("the messages may get new ids: the cluster no longer knows which ids {name} has used");
            complain(&warning);
            warnings.push(warning);
        }
        self.output.say(if begun.hosts_resend {
            "Forwarding nodes with --forward-keep resend what came after the backup; `nsquorum hosts list` shows them. \
             A restore with --no-resend prevents that."
        } else {
            "Forwarding nodes resend nothing for this restore."
        });
        let json = serde_json::json!({
            "topic": name.as_str(), "done": !args.dry_run, "bytes": copy.bytes, "time": as_of, "cut": manifest.cut,
            "unfinished": copy.unfinished, "warnings": warnings, "paused": args.paused,
        });
        let was_paused = copy.was_paused;
        if let Some(upload) = begun.upload {
            self.upload(&node, &nodes, upload, copy).await?;
            let exception = if begun.hosts_resend {
                ", unless their forwarding node does"
            } else {
                ""
            };
            self.output.say(&format!(
                "Done: {name} is restored as of {as_of}. It has no later message: producers must send again \
                 what they published from then on{exception}."
            ));
            if let Some(channels) = paused {
                self.output.say(&how_to_unpause(name, &channels, has_channels));
            }
            if was_paused {
                self.output.say(&format!(
                    "The topic itself was paused in the backup, and stays so until `nsquorum topic unpause {name}`."
                ));
            }
        } else {
            self.output.say(&format!(
                "{name} would be restored as of {as_of}, from {} of log.\nThis was a dry run: nothing has changed.",
                bytes(copy.bytes)
            ));
        }
        if self.output.json {
            print(&json_line(&json)?)?;
        }
        Ok(is_whole)
    }

    async fn upload(&self, node: &UploadNode, nodes: &Nodes, upload: u64, copy: TopicCopy) -> anyhow::Result<()> {
        let terminal = Terminal::new(self.output.json);
        node.send(upload, copy, self.args.rate, &terminal).await?;
        self.is_uploaded.set(true);
        let finish = FinishRestore {
            topic: self.name.to_string(),
            upload,
            reason: self.args.reason.clone(),
            unaudited: self.args.unaudited,
        };
        await_replicas(&node.with_fallbacks(nodes), &finish, self.output).await
    }
}

/// `channels` are those that ran in the backup.
fn how_to_unpause(topic: &TopicName, channels: &[String], has_channels: bool) -> String {
    let mut text = "It is paused. Cancel again what was cancelled after the backup, then go on with:".to_owned();
    if !has_channels {
        text += &format!("\n  nsquorum topic unpause {topic}");
    } else if channels.is_empty() {
        return "All its channels were paused in the backup, and stay so.".to_owned();
    }
    for channel in channels {
        text += &format!("\n  nsquorum channel unpause {topic} {channel}");
    }
    text
}

/// Shows whether the backup is from before the mistake.
fn contents(topic: &TopicName, unfinished: &BTreeMap<String, u64>, unclaimed: u64) -> String {
    let mut text = if unfinished.is_empty() {
        format!("There, {topic} has no channel.")
    } else {
        format!("There, the channels of {topic} have:")
    };
    for (channel, count) in unfinished {
        text += &format!("\n  {channel}: {}", counted(*count, "unfinished message"));
    }
    if unclaimed > 0 {
        let messages = counted(unclaimed, "message");
        text += &format!("\nIts first lasting channel gets {messages} that only ephemeral channels have seen.");
    }
    text
}

/// Fails without a key of an encrypted backup. Warns if nodes would store its messages in the clear.
async fn check_encryption(choice: &Choice, keys: &EncryptionKeys, nodes: &Nodes) -> anyhow::Result<Vec<String>> {
    let needed = keys_of(&choice.target, &choice.backup).await.unwrap_or_default();
    if needed.is_empty() {
        return Ok(Vec::new());
    }
    let given = keys.fingerprints();
    if let Some(missing) = needed.iter().find(|key| !given.contains(key)) {
        bail!("the backup is encrypted with the key {missing}; name its file with --encryption-key-file");
    }
    let report = nodes.report().await?;
    let mut answering = report.nodes.iter().filter(|node| node.alive);
    if answering.any(|node| node.encryption_key.is_none()) {
        let warning = "the backup is encrypted, but this cluster has nodes that store the topic unencrypted";
        return Ok(vec![warning.to_owned()]);
    }
    Ok(Vec::new())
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
        id_offset: Some(copy.ids.offset()).filter(|offset| *offset > 0),
        replicas: copy.replicas,
        bytes: copy.bytes,
    }
}
