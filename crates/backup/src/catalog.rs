//! The backups and restore points that a target has.

use std::cmp::Reverse;

use anyhow::Context as _;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use nsquorum_api::Timestamp;

use crate::manifest::{MANIFEST_FILE, Manifest, StoredBackup};
use crate::target::Target;

const MANIFESTS_AT_ONCE: usize = 8;
/// The folder, within a backup, with the manifests of its restore points.
pub(crate) const POINTS: &str = "points";
const UNCUT: &str = "-uncut.json";

/// The folders of a target.
#[derive(Debug, Default)]
pub struct Catalog {
    /// The newest first, by the order in the manifest: people copy and rename backups.
    pub readable: Vec<StoredBackup>,
    /// The names of backups whose manifest cannot be read, each with the cause.
    pub unreadable: Vec<(String, anyhow::Error)>,
    /// The names of folders without a manifest.
    pub(crate) unfinished: Vec<String>,
}

/// A restore point, as its name tells: there are thousands a day.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Point {
    /// See [`Manifest::order`].
    pub order: Timestamp,
    /// Whether it is one cut across all topics.
    pub is_cut: bool,
}

/// A time as a manifest's `taken_at`, in whole seconds.
pub(crate) fn taken_at(time: Timestamp) -> String {
    format!("{:.19}Z", time.to_string())
}

/// What the name of a backup that begins at this time starts with.
pub(crate) fn name_at(taken_at: &str) -> String {
    taken_at.replace(['-', ':'], "")
}

/// When the backup in a folder was begun, if the folder has a name that `backup` gives.
pub(crate) fn begun_by_name(name: &str) -> Option<Timestamp> {
    let (time, number) = name.split_once('-').unwrap_or((name, "0"));
    if number.parse::<u32>().is_err() || time.len() != 16 || !time.is_ascii() {
        return None;
    }
    let date = format!("{}-{}-{}", &time[..4], &time[4..6], &time[6..8]);
    format!("{date}{}:{}:{}", &time[8..11], &time[11..13], &time[13..])
        .parse()
        .ok()
}

impl StoredBackup {
    /// Whether it still has the name that `backup` gave it.
    fn has_own_name(&self) -> bool {
        let rest = self.name.strip_prefix(&name_at(&self.manifest.taken_at));
        let is_number = |text: &str| text.parse::<u32>().is_ok();
        rest.is_some_and(|rest| rest.is_empty() || rest.strip_prefix('-').is_some_and(is_number))
    }
}

pub(crate) async fn read_manifest(target: &Target, file: &str) -> anyhow::Result<Manifest> {
    let text = target.get(file).await?.context("it is missing");
    text.and_then(|text| Manifest::decode(&text))
        .with_context(|| target.path_of(file))
}

impl Point {
    /// The name of its manifest. Not every file system has colons.
    pub fn path(self, backup: &str) -> String {
        let time = self.order.to_string().replace(':', "_");
        let ending = if self.is_cut { ".json" } else { UNCUT };
        format!("{backup}/{POINTS}/{time}{ending}")
    }

    /// A backup's restore points, the oldest first.
    pub async fn all(target: &Target, backup: &str) -> anyhow::Result<Vec<Self>> {
        let parse = |name: String| {
            let time = name.strip_suffix(UNCUT).or(name.strip_suffix(".json"))?;
            Some(Self {
                order: time.replace('_', ":").parse().ok()?,
                is_cut: !name.ends_with(UNCUT),
            })
        };
        let listed = target.list(&format!("{backup}/{POINTS}")).await?;
        Ok(listed.into_keys().filter_map(parse).collect())
    }

    /// Reads its manifest.
    pub async fn read(self, target: &Target, backup: &str) -> anyhow::Result<StoredBackup> {
        Ok(StoredBackup {
            name: backup.to_owned(),
            manifest: read_manifest(target, &self.path(backup)).await?,
        })
    }
}

impl Catalog {
    /// Adds a folder by the text of its manifest: `None` if it has none.
    pub(crate) fn add(&mut self, name: String, text: anyhow::Result<Option<Vec<u8>>>) {
        match text.and_then(|text| text.map(|text| Manifest::decode(&text)).transpose()) {
            Ok(Some(manifest)) => self.insert(StoredBackup { name, manifest }),
            Ok(None) => self.unfinished.push(name),
            Err(error) => self.unreadable.push((name, error)),
        }
    }

    pub(crate) fn insert(&mut self, backup: StoredBackup) {
        fn rank(backup: &StoredBackup) -> impl Ord + '_ {
            Reverse((backup.manifest.order(), &backup.manifest.taken_at, &backup.name))
        }
        let at = self.readable.partition_point(|other| rank(other) < rank(&backup));
        self.readable.insert(at, backup);
    }

    pub(crate) async fn of(target: &Target) -> anyhow::Result<Self> {
        // An archived or locked manifest makes its backup unreadable. Any other error of a bucket ends the listing.
        let is_denied = |error: &object_store::Error| matches!(error, object_store::Error::PermissionDenied { .. });
        let read = async |name: String| match target.get(&format!("{name}/{MANIFEST_FILE}")).await {
            Err(error) if !error.downcast_ref().is_none_or(is_denied) => Err(error),
            text => Ok((name, text)),
        };
        let listed = target.list("").await?.into_iter();
        let folders = listed.filter(|(_, bytes)| bytes.is_none()).map(|(name, _)| name);
        let texts: Vec<_> = stream::iter(folders)
            .map(read)
            .buffered(MANIFESTS_AT_ONCE)
            .try_collect()
            .await?;
        let mut catalog = Self::default();
        for (name, text) in texts {
            catalog.add(name, text);
        }
        Ok(catalog)
    }

    /// Opens an address that names a target with backups, or one backup, whose name is then empty.
    pub async fn at(address: &str) -> anyhow::Result<(Target, Self)> {
        let mut target = Target::open(address)?;
        if let Target::Bucket(bucket) = &mut target {
            bucket.fall_back_to_encoded_prefix().await?;
        } else {
            anyhow::ensure!(target.length("").await?.is_some(), "there is no folder {address}");
        }
        let Some(text) = target.get(MANIFEST_FILE).await? else {
            let catalog = Self::of(&target).await?;
            return Ok((target, catalog));
        };
        let mut catalog = Self::default();
        catalog.add(String::new(), Ok(Some(text)));
        Ok((target, catalog))
    }

    /// Renamed backups do not count.
    pub(crate) fn newest_complete<'a>(&'a self, cluster: Option<&'a str>) -> Option<&'a StoredBackup> {
        self.own(cluster).find(|backup| backup.manifest.is_complete())
    }

    /// A cluster's backups that nobody has renamed, the newest first.
    pub(crate) fn own<'a>(&'a self, cluster: Option<&'a str>) -> impl Iterator<Item = &'a StoredBackup> {
        let readable = self.readable.iter();
        readable.filter(move |backup| backup.has_own_name() && backup.manifest.cluster() == cluster)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use serde_json::json;

    use super::*;

    /// Backups of the first days of 2026, as an earlier release has written them.
    pub(crate) fn catalog() -> Catalog {
        let mut catalog = Catalog::default();
        for (name, day, cluster, incomplete) in [
            ("20260101T000000Z", 1, "ours", &[][..]),
            ("before-upgrade", 1, "ours", &[]),
            ("20260101T000000Z-copy", 1, "ours", &[]),
            ("20260102T000000Z", 2, "theirs", &[]),
            ("20260103T000000Z-2", 3, "ours", &[]),
            ("20260104T000000Z", 4, "ours", &["orders"]),
            ("20260105T000000Z", 5, "ours", &["orders"]),
        ] {
            let manifest = json!({
                "format": 1, "taken_at": format!("2026-01-0{day}T00:00:00Z"), "incomplete_topics": incomplete,
                "nodes": [{"node": 1, "cluster": cluster, "files": []}],
            });
            catalog.add(name.to_owned(), Ok(Some(manifest.to_string().into_bytes())));
        }
        for unreadable in ["20250101T000000Z", "20260106T000000Z"] {
            catalog.add(unreadable.to_owned(), Ok(Some(b"{".to_vec())));
        }
        catalog
    }

    #[test]
    fn only_a_name_that_backup_gives_has_a_time() {
        let time = "2026-01-03T04:05:06Z".parse().unwrap();
        let name = name_at(&taken_at(time));
        assert_eq!(
            [&name, &format!("{name}-12")].map(|name| begun_by_name(name)),
            [Some(time); 2]
        );
        for other in [
            "photos",
            "20260103T040506Z-copy",
            "2026010\u{e4}T04050Z",
            "20261303T040506Z",
        ] {
            assert_eq!(begun_by_name(other), None, "{other}");
        }
    }
}
