//! The backups and restore points of a place: which one is restored, and which ones `--keep` deletes.

use std::cmp::Reverse;
use std::num::NonZeroUsize;

use anyhow::{Context as _, anyhow};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use nsquorum_api::Timestamp;
use nsquorum_display::counted;

use crate::commands::typed::now;
use crate::complaint::complain;
use nsquorum_backup::manifest::{MANIFEST_FILE, Manifest, NamedManifest};
use nsquorum_backup::place::Place;

const CLOCK_ERROR_NANOS_MAX: u64 = 60_000_000_000;
const MANIFESTS_AT_ONCE: usize = 8;
/// The folder, within a backup, with the manifests of its restore points.
const POINTS: &str = "points";
const UNCUT: &str = "-uncut.json";

/// A backup's name and the text of its manifest, or why that cannot be read.
type Listed = (String, anyhow::Result<Vec<u8>>);

/// The backups that have a manifest.
#[derive(Debug, Default)]
pub(super) struct Catalog {
    /// The newest first, by the time in the manifest: people copy and rename backups.
    pub(super) readable: Vec<NamedManifest>,
    pub(super) unreadable: Vec<(String, anyhow::Error)>,
}

/// A restore point, as its name tells: there are thousands a day.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Point {
    pub(super) time: Timestamp,
    pub(super) is_cut: bool,
}

/// What is restored.
#[derive(Debug)]
pub(super) struct Choice {
    pub(super) place: Place,
    pub(super) backup: NamedManifest,
    /// Sentences about what may be newer.
    pub(super) passed_over: Vec<String>,
}

/// What the name of a backup that begins at this time starts with.
pub(super) fn name_at(time: &str) -> String {
    time.replace(['-', ':'], "")
}

/// Whether it still has the name that `backup` gave it.
fn has_own_name((name, manifest): &NamedManifest) -> bool {
    let rest = name.strip_prefix(&name_at(&manifest.taken_at));
    let is_number = |text: &str| text.parse::<u32>().is_ok();
    rest.is_some_and(|rest| rest.is_empty() || rest.strip_prefix('-').is_some_and(is_number))
}

async fn read_manifest(place: &Place, file: &str) -> anyhow::Result<Manifest> {
    let text = place.get(file).await?.context("it is missing");
    text.and_then(|text| Manifest::decode(&text))
        .with_context(|| place.path_of(file))
}

impl Point {
    /// Not every file system has colons.
    pub(super) fn path(self, backup: &str) -> String {
        format!(
            "{backup}/{POINTS}/{}{}",
            self.time.to_string().replace(':', "_"),
            if self.is_cut { ".json" } else { UNCUT }
        )
    }

    /// A backup's restore points, the oldest first.
    pub(super) async fn all(place: &Place, backup: &str) -> anyhow::Result<Vec<Self>> {
        let parse = |name: String| {
            let time = name.strip_suffix(UNCUT).or(name.strip_suffix(".json"))?;
            Some(Self {
                time: time.replace('_', ":").parse().ok()?,
                is_cut: !name.ends_with(UNCUT),
            })
        };
        Ok(place
            .list(&format!("{backup}/{POINTS}"))
            .await?
            .into_keys()
            .filter_map(parse)
            .collect())
    }

    pub(super) async fn read(self, place: &Place, backup: &str) -> anyhow::Result<NamedManifest> {
        Ok((backup.to_owned(), read_manifest(place, &self.path(backup)).await?))
    }
}

impl Choice {
    /// `address` names a place with backups, one backup, or one manifest.
    pub(super) async fn find(address: &str, until: Option<Timestamp>) -> anyhow::Result<Self> {
        let until = until.unwrap_or(Timestamp(u64::MAX));
        let file = std::fs::canonicalize(address).ok().filter(|path| path.is_file());
        let address = file.as_ref().and_then(|file| file.to_str()).unwrap_or(address);
        let point = address
            .rfind(&format!("/{POINTS}/"))
            .filter(|_| address.ends_with(".json"));
        if let Some(at) = address
            .strip_suffix(&format!("/{MANIFEST_FILE}"))
            .map(str::len)
            .or(point)
        {
            let place = Place::open(&address[..at])?;
            let readable = vec![(String::new(), read_manifest(&place, &address[at..]).await?)];
            return Catalog {
                readable,
                unreadable: Vec::new(),
            }
            .choose(place, Vec::new(), until)
            .await;
        }
        let (place, catalog) = Catalog::at(address).await?;
        let mut points = Vec::new();
        for (name, _) in catalog.readable.iter().filter(|(_, manifest)| !manifest.damaged) {
            match Point::all(&place, name).await {
                // The right to read a backup that was named is enough to restore it.
                Err(error) if name.is_empty() => complain(&format!("its restore points are left out: {error:#}")),
                all => points.extend(all?.into_iter().map(|point| (name.clone(), point))),
            }
        }
        catalog.choose(place, points, until).await
    }
}

impl Catalog {
    fn new(listed: Vec<Listed>) -> Self {
        let mut catalog = Self::default();
        for (name, text) in listed {
            match text.and_then(|text| Manifest::decode(&text)) {
                Ok(manifest) => catalog.readable.push((name, manifest)),
                Err(error) => catalog.unreadable.push((name, error)),
            }
        }
        catalog
            .readable
            .sort_by_cached_key(|(name, manifest)| Reverse((manifest.time(), manifest.taken_at.clone(), name.clone())));
        catalog
    }

    pub(super) async fn of(place: &Place) -> anyhow::Result<Self> {
        // An archived or locked manifest makes its backup unreadable. Any other error of a bucket ends the listing.
        let is_denied = |error: &object_store::Error| matches!(error, object_store::Error::PermissionDenied { .. });
        let read = async |(name, _): (String, _)| match place.get(&format!("{name}/{MANIFEST_FILE}")).await {
            Err(error) if !error.downcast_ref().is_none_or(is_denied) => Err(error),
            text => Ok(text.transpose().map(|text| (name, text))),
        };
        let folders = place.list("").await?.into_iter().filter(|(_, bytes)| bytes.is_none());
        let listed: Vec<_> = stream::iter(folders)
            .map(read)
            .buffered(MANIFESTS_AT_ONCE)
            .try_collect()
            .await?;
        Ok(Self::new(listed.into_iter().flatten().collect()))
    }

    /// The same for an address that may name one backup, whose name is then empty.
    pub(super) async fn at(address: &str) -> anyhow::Result<(Place, Self)> {
        let mut place = Place::open(address)?;
        match &mut place {
            Place::Bucket(bucket) => bucket.fall_back_to_encoded_prefix().await?,
            Place::Folder(_) => {
                _ = place
                    .length("")
                    .await?
                    .with_context(|| format!("there is no folder {address}"))?
            }
        }
        let catalog = match place.get(MANIFEST_FILE).await? {
            Some(text) => Self::new(vec![(String::new(), Ok(text))]),
            None => Self::of(&place).await?,
        };
        Ok((place, catalog))
    }

    /// The newest complete backup or cut restore point; if there is none, the newest backup.
    async fn choose(
        mut self,
        place: Place,
        mut points: Vec<(String, Point)>,
        until: Timestamp,
    ) -> anyhow::Result<Choice> {
        let oldest = self.readable.last().map(|(_, manifest)| manifest.time());
        let times = points
            .iter()
            .map(|(_, point)| point.time)
            .chain(self.readable.iter().map(|(_, manifest)| manifest.time()));
        let future = times
            .max()
            .filter(|newest| *newest > until && newest.0 > now().0 + CLOCK_ERROR_NANOS_MAX);
        let future =
            future.map(|newest| format!("passed over what is dated in the future, up to {newest}: a clock is wrong"));
        self.readable.retain(|(_, manifest)| manifest.time() <= until);
        let complete = self.readable.iter().find(|(_, manifest)| manifest.is_complete());
        let Some(mut backup) = complete.or(self.readable.first()).cloned() else {
            let none = format!("there is no complete backup in {}", place.path_of(""));
            return Err(match (oldest, self.unreadable.pop()) {
                (Some(oldest), _) => anyhow!("nothing is as old as {until}: the oldest backup is of {oldest}"),
                (None, Some((name, error))) => error.context(place.path_of(&name)).context(none),
                (None, None) => anyhow!(none),
            });
        };
        points.retain(|(_, point)| {
            point.time <= until && Some(point.time) > complete.map(|(_, manifest)| manifest.time())
        });
        points.sort_by_key(|(_, point)| Reverse(point.time));
        let mut unusable = Vec::new();
        for (name, point) in points {
            let uncut = || anyhow!("{} is no cut; name it to use it", place.path_of(&point.path(&name)));
            match if point.is_cut {
                point.read(&place, &name).await
            } else {
                Err(uncut())
            } {
                Ok(read) => {
                    backup = read;
                    break;
                }
                Err(error) if error.is::<object_store::Error>() => return Err(error),
                Err(error) => unusable.push(error),
            }
        }
        // Nodes that have lost their disks may have founded an empty cluster, which was backed up here, too.
        if let Some((other, _)) = self
            .readable
            .iter()
            .find(|(_, other)| other.cluster() != backup.1.cluster())
        {
            complain(&format!(
                "this place also has backups of another cluster; to use those, name {}",
                place.path_of(other)
            ));
        }
        let newer = self
            .readable
            .iter()
            .take_while(|other| **other != backup && other.1.time() >= backup.1.time());
        let incomplete = newer.map(|(name, manifest)| {
            let topics = manifest.incomplete_topics.join(", ");
            format!("passed over {name}, which is newer and incomplete ({topics}); name it to use it")
        });
        let unreadable = self
            .unreadable
            .iter()
            .filter(|(name, _)| *name >= name_at(&backup.1.taken_at));
        let unreadable = unreadable.map(|(name, error)| format!("passed over {name}, which may be newer: {error:#}"));
        let count = counted(unusable.len() as u64, "newer restore point");
        let points = unusable
            .first()
            .map(|newest| format!("passed over {count}. The newest: {newest:#}"));
        Ok(Choice {
            passed_over: incomplete.chain(unreadable).chain(points).chain(future).collect(),
            place,
            backup,
        })
    }

    /// Renamed backups do not count.
    pub(super) fn newest_complete<'a>(&'a self, cluster: Option<&'a str>) -> Option<&'a NamedManifest> {
        self.own(cluster).find(|(_, manifest)| manifest.is_complete())
    }

    /// A cluster's backups that nobody has renamed.
    fn own<'a>(&'a self, cluster: Option<&'a str>) -> impl Iterator<Item = &'a NamedManifest> {
        self.readable
            .iter()
            .filter(move |backup| has_own_name(backup) && backup.1.cluster() == cluster)
    }

    /// The backups beyond the `keep` newest of the cluster that the backup `new` is of. Never that one, the newest
    /// complete one, or one that somebody has given another name.
    pub(super) fn beyond<'a>(&'a self, keep: NonZeroUsize, new: &'a NamedManifest) -> Vec<&'a NamedManifest> {
        let own = self.own(new.1.cluster());
        let complete = self.newest_complete(new.1.cluster());
        own.skip(keep.get())
            .filter(|backup| Some(*backup) != complete && backup.0 != new.0)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn listed(name: &str, day: u32, cluster: &str, incomplete: &[&str]) -> Listed {
        let manifest = json!({
            "format": 1, "taken_at": format!("2026-01-0{day}"), "incomplete_topics": incomplete,
            "nodes": [{"node": 1, "cluster": cluster, "files": []}],
        });
        (name.to_owned(), Ok(manifest.to_string().into_bytes()))
    }

    fn catalog() -> Catalog {
        Catalog::new(vec![
            listed("20260101", 1, "ours", &[]),
            listed("before-upgrade", 1, "ours", &[]),
            listed("20260101-copy", 1, "ours", &[]),
            listed("20260102", 2, "theirs", &[]),
            listed("20260103-2", 3, "ours", &[]),
            listed("20260104", 4, "ours", &["orders"]),
            listed("20260105", 5, "ours", &["orders"]),
            ("20250101".to_owned(), Ok(b"{".to_vec())),
            ("20260106".to_owned(), Ok(b"{".to_vec())),
        ])
    }

    #[tokio::test]
    async fn the_newest_complete_backup_is_restored_and_newer_ones_are_named() {
        let choice = catalog()
            .choose(Place::open("here").unwrap(), Vec::new(), Timestamp(u64::MAX))
            .await
            .unwrap();
        assert_eq!(choice.backup.0, "20260103-2");
        let named: Vec<_> = choice.passed_over.iter().map(|text| &text[12..20]).collect();
        assert_eq!(named, ["20260105", "20260104", "20260106"]);
    }

    #[test]
    fn keep_spares_the_newest_complete_backup_renamed_ones_and_other_clusters() {
        let (catalog, new) = (catalog(), catalog().readable.remove(0));
        let beyond = |keep: usize| {
            Vec::from_iter(
                catalog
                    .beyond(keep.try_into().unwrap(), &new)
                    .iter()
                    .map(|(name, _)| name.clone()),
            )
        };
        assert_eq!(beyond(1), ["20260104", "20260101"]);
        assert_eq!(beyond(3), ["20260101"]);
        assert!(beyond(4).is_empty());
    }
}
