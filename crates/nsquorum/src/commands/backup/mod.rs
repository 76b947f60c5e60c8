//! `nsquorum backup`: a running node's data, as they are at one moment, go somewhere else. `nsquorum restore` makes a
//! new cluster of them (docs/internals/decisions/0036).
//!
//! A backup is a folder with the time in its name. In it is a data directory for each node that was asked. Last of all
//! comes `backup.json`, which lists everything: without it the backup is not complete. Each backup is whole by itself.
//! What the one before it has already is not sent again. Its restore points are further such lists in `points`, and
//! what they add is in `parts`.

mod catalog;
mod checking;
mod following;
mod listing;
mod making;
mod node_files;
mod progress;
mod restoring;
mod sending;
mod sources;

use std::num::NonZeroUsize;
use std::time::Duration;

use clap::Args;

use crate::cli::{parse_bytes, parse_duration};
use crate::commands::reaching::AskedArgs;
use crate::complaint::complain;
use crate::exit::Exit;
use crate::privacy::{KeyFile, write_for_owner_only};
pub(crate) use checking::{CheckedBackup, check, is_backup};
pub(crate) use listing::{ListArgs, list};
use making::{Damaged, Maker};
use nsquorum_backup::place::Place;
pub(crate) use restoring::{RestoreArgs, restore};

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
    write_for_owner_only();
    let maker = Maker {
        nodes: args.asked.nodes()?,
        has_keys: !args.keys.read()?.is_empty(),
        keys: args.keys,
        unfinished: Default::default(),
        place: Place::open(&args.to)?,
        rate: args.rate,
        keep: args.keep,
        json: args.json,
    };
    let make = async {
        if args.follow {
            return following::follow(maker, args.every, args.full_every)
                .await
                .map(Exit::from);
        }
        let new = maker.back_up(None).await?;
        maker.delete(maker.outdated(&new, Duration::ZERO).await).await?;
        Ok(if new.1.is_complete() { Exit::Ok } else { Exit::Degraded })
    };
    Box::pin(make).await.or_else(|error| {
        complain(&error.downcast::<Damaged>()?.to_string());
        Ok(Exit::ImpossibleData)
    })
}
