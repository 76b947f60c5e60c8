//! `nsquorum backups`: what a place has.

use std::collections::BTreeSet;
use std::path::Path;

use clap::Args;
use nsquorum_api::Timestamp;
use nsquorum_storage::{IDENTITY_FILE, Identity};
use serde::Serialize;

use super::catalog::{Catalog, Point};
use crate::commands::output::{or_dash, print, table};
use crate::complaint::complain;
use nsquorum_backup::manifest::Manifest;
use nsquorum_backup::place::Place;

/// Flags of `backups`.
#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    /// The folder in which backups are, or one of them. Either may be in a bucket: s3://BUCKET/…
    place: String,
    /// List every restore point, not only the newest of each backup.
    #[arg(long)]
    all: bool,
    /// Print one JSON object for each line.
    #[arg(long)]
    json: bool,
}

#[derive(Serialize)]
struct Row<'a> {
    time: Timestamp,
    state: &'static str,
    /// Of a backup.
    points: Option<usize>,
    cluster: &'a str,
    path: String,
    /// The fingerprints of the keys that a restore needs; `null` if its files do not say.
    keys: Option<BTreeSet<String>>,
}

/// Each node's identity file names the key that its data are encrypted with.
async fn keys_of(place: &Place, backup: &str, manifest: &Manifest) -> Option<BTreeSet<String>> {
    let mut keys = BTreeSet::new();
    for node in &manifest.nodes {
        let mut text = Vec::new();
        for path in node.named(IDENTITY_FILE)?.paths(backup, node.node) {
            text.extend(place.get(&path).await.ok()??);
        }
        let identity = Identity::parse(&text, Path::new(IDENTITY_FILE)).ok()?;
        keys.extend(identity.data_key.map(|key| key.fingerprint));
    }
    Some(keys)
}

/// Reads the backups' manifests, and checks no file.
pub(crate) async fn list(args: ListArgs) -> anyhow::Result<()> {
    let (place, catalog) = Catalog::at(&args.place).await?;
    for (name, error) in &catalog.unreadable {
        complain(&format!("{}: {error:#}", place.path_of(name)));
    }
    let (mut rows, word) = (Vec::new(), |is_cut| if is_cut { "cut" } else { "no cut" });
    for (name, manifest) in catalog.readable.iter().rev() {
        let (points, cluster) = (Point::all(&place, name).await?, manifest.cluster().unwrap_or_default());
        let row = |time, state, points, name: &str, keys| Row {
            time,
            state,
            points,
            cluster,
            path: place.path_of(name),
            keys,
        };
        let state = if manifest.is_complete() {
            word(manifest.cut)
        } else {
            "incomplete"
        };
        let keys = keys_of(&place, name, manifest).await;
        rows.push(row(manifest.time(), state, Some(points.len()), name, keys));
        let newest = [points.last(), points.iter().rfind(|point| point.is_cut)];
        let shown = points.iter().filter(|point| args.all || newest.contains(&Some(point)));
        for point in shown {
            // A node may have restarted with a new key since the backup.
            let keys = match point.read(&place, name).await {
                Ok((_, manifest)) => keys_of(&place, name, &manifest).await,
                Err(_) => None,
            };
            rows.push(row(point.time, word(point.is_cut), None, &point.path(name), keys));
        }
    }
    anyhow::ensure!(!rows.is_empty(), "there is no backup in {}", args.place);
    if args.json {
        return rows.iter().try_for_each(|row| print(&serde_json::to_string(row)?));
    }
    let cells = |row: Row<'_>| {
        [
            row.time.to_string(),
            row.state.to_owned(),
            or_dash(row.points),
            format!("{:.8}", row.cluster),
            row.path,
            match row.keys {
                None => "unknown".to_owned(),
                Some(keys) if keys.is_empty() => "-".to_owned(),
                Some(keys) => Vec::from_iter(keys).join(","),
            },
        ]
    };
    print(&table(
        ["TIME", "STATE", "POINTS", "CLUSTER", "PATH", "KEYS"],
        rows.into_iter().map(cells),
    ))
}
