//! `nsquorum backup`, `backups` and `restore`: the flags and the output of the crate `backup`.

mod choosing;
mod cluster;
mod listing;
mod one_topic;
mod restoring;
mod scratch;
mod terminal;
mod uploading;
mod verifying;

use std::num::NonZeroUsize;
use std::rc::Rc;
use std::time::Duration;

use clap::Args;
use nsquorum_backup::{BackupJob, Damaged, Intervals, Target, follow};
use nsquorum_node::cli::{parse_bytes, parse_duration};
use nsquorum_node::directory::privacy::KeyFile;
use nsquorum_node::process::complaint::complain;
use nsquorum_node::process::exit::Exit;
use nsquorum_node::serve::Signals;

use crate::commands::partial::Partial;
use crate::commands::reaching::AskedArgs;
pub(crate) use listing::{ListArgs, list};
pub(crate) use restoring::{RestoreArgs, restore};
use terminal::Terminal;
pub(crate) use verifying::{Verified, verify};

/// Each restore point holds back FINs for a moment.
const INTERVAL_MIN: Duration = Duration::from_secs(10);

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
    /// Afterwards delete all but so many of this cluster's backups there; never the newest complete one, nor one that
    /// was renamed.
    #[arg(long, value_name = "N")]
    keep: Option<NonZeroUsize>,
    /// Go on until Ctrl-C, and make restore points.
    #[arg(long)]
    follow: bool,
    /// The time between two restore points; at least 10s.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = interval, requires = "follow")]
    every: Duration,
    /// The time between two whole backups, which --keep counts.
    #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = interval, requires = "follow")]
    full_every: Duration,
    #[command(flatten)]
    keys: KeyFile,
    #[command(flatten)]
    partial: Partial,
    /// Print one JSON object for each backup and restore point.
    #[arg(long)]
    json: bool,
}

fn interval(text: &str) -> Result<Duration, String> {
    Some(parse_duration(text)?)
        .filter(|time| *time >= INTERVAL_MIN)
        .ok_or_else(|| format!("at least {INTERVAL_MIN:?}"))
}

/// Returns when the backup is on stable storage.
pub(crate) async fn run(args: BackupArgs) -> anyhow::Result<Exit> {
    let keys = args.keys;
    let job = BackupJob {
        cluster: Rc::new(args.asked.nodes()?),
        has_keys: !keys.read()?.is_empty(),
        read_keys: Rc::new(move || keys.read()),
        target: Target::open(&args.to)?,
        observer: Rc::new(Terminal::new(args.json)),
        rate: args.rate,
        keep: args.keep,
    };
    let ended = if args.follow {
        let intervals = Intervals {
            point: args.every,
            backup: args.full_every,
        };
        let mut signals = Signals::new()?;
        Box::pin(follow(job, intervals, signals.received()))
            .await
            .map(Exit::from)
    } else {
        let made = Box::pin(job.run()).await;
        made.map(|is_whole| args.partial.exit(is_whole))
    };
    ended.or_else(|error| {
        complain(&error.downcast::<Damaged>()?.to_string());
        Ok(Exit::ImpossibleData)
    })
}
