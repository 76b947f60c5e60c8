//! Which folders of a target are deleted. Backups of other clusters and renamed ones never are.

use std::num::NonZeroUsize;
use std::time::Duration;

use crate::catalog::{Catalog, begun_by_name};
use crate::manifest::StoredBackup;

/// By so much a folder without a manifest must be older than every kept backup. A younger one may still be written.
const UNFINISHED_AGE: Duration = Duration::from_secs(7 * 24 * 3600);

/// What `--keep` spares.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Retention {
    /// So many of the newest backups.
    pub(crate) keep: NonZeroUsize,
    /// The time between two whole backups of `--follow`; zero without it. The restore points of `keep` such periods
    /// stay, however many backups were made meanwhile.
    pub(crate) period: Duration,
}

/// The names of the folders that may go now that `new` is made. Never that one, or the newest complete backup.
pub(crate) fn backups_to_delete(catalog: &Catalog, new: &StoredBackup, retention: Retention) -> Vec<String> {
    let cluster = new.manifest.cluster();
    let newest_complete = catalog.newest_complete(cluster);
    let spared_nanos = retention
        .period
        .as_nanos()
        .saturating_mul(retention.keep.get() as u128 + 1);
    let mut names = Vec::new();
    let mut oldest_kept = new.manifest.as_of();
    for (rank, backup) in catalog.own(cluster).enumerate() {
        let age_nanos = u128::from(new.manifest.as_of().0.saturating_sub(backup.manifest.as_of().0));
        let is_spared = rank < retention.keep.get() || age_nanos < spared_nanos;
        if is_spared || backup.name == new.name || Some(backup) == newest_complete {
            oldest_kept = oldest_kept.min(backup.manifest.as_of());
        } else {
            names.push(backup.name.clone());
        }
    }
    let is_abandoned = |name: &&String| {
        begun_by_name(name)
            .is_some_and(|begun| Duration::from_nanos(oldest_kept.0.saturating_sub(begun.0)) >= UNFINISHED_AGE)
    };
    names.extend(catalog.unfinished.iter().filter(is_abandoned).cloned());
    names
}

/// The cluster's other damaged backups, of which a follower keeps none beside its newest attempt.
pub(crate) fn earlier_damaged<'a>(catalog: &'a Catalog, newest: &'a StoredBackup) -> impl Iterator<Item = &'a str> {
    let own = catalog.own(newest.manifest.cluster());
    let damaged = own.filter(|backup| backup.manifest.damaged && backup.name != newest.name);
    damaged.map(|backup| backup.name.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::tests::catalog;

    fn deleted(catalog: &Catalog, keep: usize, period_hours: u64) -> Vec<String> {
        let retention = Retention {
            keep: keep.try_into().unwrap(),
            period: Duration::from_secs(period_hours * 3600),
        };
        let names = backups_to_delete(catalog, &catalog.readable[0], retention);
        names.iter().map(|name| name[..8].to_owned()).collect()
    }

    #[test]
    fn keep_spares_the_newest_complete_backup_renamed_ones_and_other_clusters() {
        assert_eq!(deleted(&catalog(), 1, 0), ["20260104", "20260101"]);
        assert_eq!(deleted(&catalog(), 3, 0), ["20260101"]);
        assert!(deleted(&catalog(), 4, 0).is_empty());
    }

    #[test]
    fn a_follower_spares_the_restore_points_of_as_many_periods() {
        assert_eq!(deleted(&catalog(), 1, 24), ["20260101"]);
    }

    #[test]
    fn an_unfinished_folder_goes_when_it_is_a_week_older_than_every_kept_backup() {
        let mut catalog = catalog();
        for name in [
            "20251224T000000Z-7",
            "20251226T000000Z",
            "20251201T000000Z-mine",
            "photos",
        ] {
            catalog.add(name.to_owned(), Ok(None));
        }
        assert_eq!(deleted(&catalog, 4, 0), ["20251224"]);
    }
}
