//! Which backup or restore point `restore` takes.

use anyhow::{Context as _, bail};
use clap::Args;
use nsquorum_api::Timestamp;
use nsquorum_backup::Choice;
use nsquorum_node::process::complaint::complain;

use crate::commands::recover::NewClusterOutput;
use crate::commands::typed::{moment, now};

/// The flags that select a backup or restore point.
#[derive(Debug, Args)]
pub(super) struct PointArgs {
    /// A backup, or the folder in which backups are: the newest complete backup or restore point there is taken. Or
    /// the .json file of one. Each may be in a bucket: s3://BUCKET/…
    #[arg(long, value_name = "DIR")]
    from: String,
    /// Take nothing that happened after this time, such as 2027-01-12T09:41:00Z or 15m (ago).
    #[arg(long, value_name = "TIME", value_parser = moment)]
    until: Option<Timestamp>,
    /// Refuse to choose if --from has backups of unrelated clusters, as restore always does.
    #[arg(long = "one-cluster")]
    _one_cluster: bool,
    /// Forwarding nodes do not resend what came after the backup. For a rollback on purpose.
    #[arg(long)]
    pub(super) no_resend: bool,
}

impl PointArgs {
    /// Finds the backup or restore point, and prints its path and time.
    pub(super) async fn choose(&self, output: &NewClusterOutput) -> anyhow::Result<Choice> {
        let choice = Choice::find(&self.from, self.until, now()).await?;
        if !choice.unrelated.is_empty() {
            let newest = choice.unrelated.join("; ");
            bail!("this place has backups of unrelated clusters. Name one of these with --from: {newest}");
        }
        choice.notes.iter().for_each(|note| complain(note));
        let manifest = &choice.backup.manifest;
        let cluster = manifest.cluster().context("the backup has no node")?;
        let path = choice.target.path_of(&choice.backup.name);
        let is_named = choice.backup.name.is_empty();
        if !manifest.is_complete() && !is_named {
            bail!("this place has no complete backup. To restore what the newest has, name it with --from: {path}");
        }
        output.say(&format!("{path} of cluster {cluster}, as of {}", manifest.as_of()));
        Ok(choice)
    }
}

/// Fails if a file of the backup is missing, or is not what was written.
pub(super) fn refuse_changed(changed: &[String]) -> anyhow::Result<()> {
    if let Some(file) = changed.first() {
        bail!("{file} is damaged or missing; name another backup with --from, or a time with --until");
    }
    Ok(())
}
