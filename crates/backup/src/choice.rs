//! Which backup or restore point is restored.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use anyhow::anyhow;
use nsquorum_api::Timestamp;
use nsquorum_display::counted;
use nsquorum_ids::ClusterId;

use crate::catalog::{Catalog, POINTS, Point, name_at, read_manifest};
use crate::manifest::{MANIFEST_FILE, StoredBackup};
use crate::target::Target;

const CLOCK_ERROR_NANOS_MAX: u64 = 60_000_000_000;
const NO_LIMIT: Timestamp = Timestamp(u64::MAX);

/// What is restored.
#[derive(Debug)]
pub struct Choice {
    /// Where it is.
    pub target: Target,
    /// A backup, or one of its restore points.
    pub backup: StoredBackup,
    /// Sentences about what may be newer.
    pub passed_over: Vec<String>,
    /// Further sentences for the operator. They change no exit code.
    pub notes: Vec<String>,
    /// If the place has backups of unrelated clusters: a line for the newest backup of each cluster.
    pub unrelated: Vec<String>,
}

/// A restore point, with the name of its backup.
#[derive(Clone, Debug)]
pub(crate) struct ListedPoint {
    pub(crate) backup: String,
    pub(crate) point: Point,
}

/// What may be restored, the best first: the points, then the backup.
pub(crate) struct Candidates<'a> {
    pub(crate) points: Vec<ListedPoint>,
    pub(crate) backup: &'a StoredBackup,
}

impl<'a> Candidates<'a> {
    /// The newest complete backup, or else the newest one, and the points that are newer. Nothing is later than
    /// `until`, because nothing sorts before its own time.
    pub(crate) fn of(catalog: &'a Catalog, mut points: Vec<ListedPoint>, until: Timestamp) -> Option<Self> {
        let mut backups = catalog
            .readable
            .iter()
            .filter(|backup| backup.manifest.order() <= until);
        let complete = backups.clone().find(|backup| backup.manifest.is_complete());
        let after = complete.map(|backup| backup.manifest.order());
        points.retain(|listed| listed.point.order <= until && Some(listed.point.order) > after);
        points.sort_by_key(|listed| Reverse(listed.point.order));
        let backup = complete.or(backups.next())?;
        Some(Self { points, backup })
    }
}

fn is_of_drill(backup: &StoredBackup) -> bool {
    backup
        .manifest
        .cluster()
        .and_then(ClusterId::parse)
        .is_some_and(ClusterId::is_drill)
}

/// Where the name of a manifest begins, if the address is one.
fn manifest_in(address: &str) -> Option<usize> {
    if let Some(folder) = address.strip_suffix(&format!("/{MANIFEST_FILE}")) {
        return Some(folder.len());
    }
    address.strip_suffix(".json")?.rfind(&format!("/{POINTS}/"))
}

impl Choice {
    /// `address` names a target with backups, one backup, or one manifest. `now` is this machine's time.
    pub async fn find(address: &str, until: Option<Timestamp>, now: Timestamp) -> anyhow::Result<Self> {
        let until = until.unwrap_or(NO_LIMIT);
        let file = std::fs::canonicalize(address).ok().filter(|path| path.is_file());
        let address = file.as_ref().and_then(|file| file.to_str()).unwrap_or(address);
        if let Some(at) = manifest_in(address) {
            let target = Target::open(&address[..at])?;
            let mut catalog = Catalog::default();
            catalog.insert(StoredBackup {
                name: String::new(),
                manifest: read_manifest(&target, &address[at..]).await?,
            });
            return Self::among(target, catalog, Vec::new(), until, now).await;
        }
        let (target, mut catalog) = Catalog::at(address).await?;
        let mut points = Vec::new();
        let mut notes = Vec::new();
        if !catalog.readable.iter().all(is_of_drill)
            && let Some(drill) = catalog.readable.iter().find(|backup| is_of_drill(backup))
        {
            let path = target.path_of(&drill.name);
            notes.push(format!(
                "this place also has backups of a drill; to use those, name {path}"
            ));
            catalog.readable.retain(|backup| !is_of_drill(backup));
        }
        for backup in catalog.readable.iter().filter(|backup| !backup.manifest.damaged) {
            match Point::all(&target, &backup.name).await {
                Ok(all) => points.extend(all.into_iter().map(|point| ListedPoint {
                    backup: backup.name.clone(),
                    point,
                })),
                // The right to read a backup that was named is enough to restore it.
                Err(error) if backup.name.is_empty() => {
                    notes.push(format!("its restore points are left out: {error:#}"))
                }
                Err(error) => return Err(error),
            }
        }
        let mut choice = Self::among(target, catalog, points, until, now).await?;
        choice.notes.extend(notes);
        Ok(choice)
    }

    async fn among(
        target: Target,
        mut catalog: Catalog,
        points: Vec<ListedPoint>,
        until: Timestamp,
        now: Timestamp,
    ) -> anyhow::Result<Self> {
        let of_backups = catalog.readable.iter().map(|backup| backup.manifest.order());
        let newest = points.iter().map(|listed| listed.point.order).chain(of_backups).max();
        let Some(candidates) = Candidates::of(&catalog, points, until) else {
            return Err(nothing_in(&target, &mut catalog, until));
        };
        let mut backup = candidates.backup.clone();
        let mut unusable = Vec::new();
        for ListedPoint { backup: name, point } in candidates.points {
            if !point.is_cut {
                unusable.push(anyhow!(
                    "{} is no cut; name it to use it",
                    target.path_of(&point.path(&name))
                ));
                continue;
            }
            match point.read(&target, &name).await {
                Ok(read) => {
                    backup = read;
                    break;
                }
                Err(error) if error.is::<object_store::Error>() => return Err(error),
                Err(error) => unusable.push(error),
            }
        }
        catalog.readable.retain(|other| other.manifest.order() <= until);
        let mut choice = Self {
            unrelated: newest_of_unrelated(&catalog, &target),
            passed_over: newer_backups(&catalog, &backup),
            notes: Vec::new(),
            target,
            backup,
        };
        if let Some(newest) = unusable.first() {
            let count = counted(unusable.len() as u64, "newer restore point");
            choice
                .passed_over
                .push(format!("passed over {count}. The newest: {newest:#}"));
        }
        choice.note_future(newest.unwrap_or(now), until, now);
        choice.note_other_cluster(&catalog);
        Ok(choice)
    }

    fn note_future(&mut self, newest: Timestamp, until: Timestamp, now: Timestamp) {
        let is_future = |time: Timestamp| time.0 > now.0.saturating_add(CLOCK_ERROR_NANOS_MAX);
        if newest > until && is_future(newest) {
            let text = format!("passed over what is dated in the future, up to {newest}: a clock is wrong");
            self.passed_over.push(text);
        }
        if until > newest && until != NO_LIMIT {
            let when = if until > now {
                "in the future"
            } else {
                "later than the newest backup or restore point"
            };
            self.notes.push(format!(
                "--until {until} is {when}, so it leaves nothing out. A time without a zone is UTC; give a local \
                 time with its offset, as in 2027-01-12T09:41:00+01:00"
            ));
        }
        let as_of = self.backup.manifest.as_of();
        if is_future(as_of) {
            self.notes.push(format!(
                "{as_of} is in the future, so a clock is wrong: it does not tell from when on producers must send again"
            ));
        }
    }

    /// Nodes that have lost their disks may have founded an empty cluster, which was backed up here, too.
    fn note_other_cluster(&mut self, catalog: &Catalog) {
        let mut backups = catalog.readable.iter();
        if let Some(other) = backups.find(|other| other.manifest.cluster() != self.backup.manifest.cluster()) {
            let path = self.target.path_of(&other.name);
            self.notes.push(format!(
                "this place also has backups of another cluster; to use those, name {path}"
            ));
        }
    }
}

fn newest_of_unrelated(catalog: &Catalog, target: &Target) -> Vec<String> {
    let lineages: BTreeSet<_> = catalog
        .readable
        .iter()
        .map(|backup| backup.manifest.lineage())
        .collect();
    if lineages.len() < 2 {
        return Vec::new();
    }
    let mut clusters = BTreeSet::new();
    let mut lines = Vec::new();
    for backup in &catalog.readable {
        let cluster = backup.manifest.cluster();
        if clusters.insert(cluster) {
            let newest = catalog.newest_complete(cluster).unwrap_or(backup);
            lines.push(format!(
                "{} of cluster {}",
                target.path_of(&newest.name),
                cluster.unwrap_or_default()
            ));
        }
    }
    lines
}

fn nothing_in(target: &Target, catalog: &mut Catalog, until: Timestamp) -> anyhow::Error {
    if let Some(oldest) = catalog.readable.last() {
        return anyhow!(
            "nothing is as old as {until}: the oldest backup is of {}",
            oldest.manifest.order()
        );
    }
    let none = format!("there is no complete backup in {}", target.path_of(""));
    match catalog.unreadable.pop() {
        Some((name, error)) => error.context(target.path_of(&name)).context(none),
        None => anyhow!(none),
    }
}

/// A sentence for each backup that is newer than the chosen one, or may be.
fn newer_backups(catalog: &Catalog, chosen: &StoredBackup) -> Vec<String> {
    let mut sentences = Vec::new();
    let backups = catalog.readable.iter();
    for newer in backups.take_while(|other| *other != chosen && other.manifest.order() >= chosen.manifest.order()) {
        let name = &newer.name;
        let topics = newer.manifest.incomplete_topics.join(", ");
        sentences.push(format!(
            "passed over {name}, which is newer and incomplete ({topics}); name it to use it"
        ));
    }
    for (name, error) in &catalog.unreadable {
        if *name >= name_at(&chosen.manifest.taken_at) {
            sentences.push(format!("passed over {name}, which may be newer: {error:#}"));
        }
    }
    sentences
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::tests::catalog;

    async fn choice_at(now: &str) -> Choice {
        let target = Target::open("here").unwrap();
        let choice = Choice::among(target, catalog(), Vec::new(), Timestamp(u64::MAX), now.parse().unwrap());
        choice.await.unwrap()
    }

    #[tokio::test]
    async fn the_newest_complete_backup_is_restored_and_newer_ones_are_named() {
        let choice = choice_at("2026-02-01T00:00:00Z").await;
        assert_eq!(choice.backup.name, "20260103T000000Z-2");
        let named: Vec<_> = choice.passed_over.iter().map(|text| &text[12..20]).collect();
        assert_eq!(named, ["20260105", "20260104", "20260106"]);
        assert!(!choice.notes.concat().contains("future"));
    }

    #[tokio::test]
    async fn a_time_in_the_future_is_warned_of_without_until() {
        let notes = choice_at("2026-01-02T00:00:00Z").await.notes;
        assert!(notes.concat().contains("in the future"), "{notes:?}");
    }
}
