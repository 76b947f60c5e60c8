//! When `backup --follow` makes a whole backup, turns to it, and deletes older ones. Time is an input.
//!
//! Restore points go into the folder of the newest backup. A new backup is made beside them. Older backups are deleted
//! only when a point has been made in the new one: until then the newest point is in the old folder.

use std::time::Duration;

use nsquorum_api::Timestamp;

use crate::manifest::StoredBackup;

/// A source is waited for as long as copying another one would take, but at most so long.
const SOURCE_AWAITED_MAX: Duration = Duration::from_secs(300);
/// Between two attempts at a whole backup.
const PAUSE_MAX: Duration = Duration::from_secs(600);

/// `--every` and `--full-every`.
#[derive(Clone, Copy, Debug)]
pub struct Intervals {
    /// Between two restore points.
    pub point: Duration,
    /// Between two whole backups.
    pub backup: Duration,
}

/// Work that runs beside the restore points, one at a time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Task {
    /// Make a whole backup, with the nodes and the files of this restore point.
    BackUp(StoredBackup),
    /// Delete these folders.
    Delete(Vec<String>),
}

#[derive(Debug, PartialEq, Eq)]
enum Phase {
    /// No task runs. A backup may begin from this time on.
    Idle {
        from: Duration,
    },
    Working,
    /// A new backup waits for its first restore point.
    AwaitingFirstPoint {
        backup: String,
        outdated: Vec<String>,
    },
}

/// See the module documentation. Times are those of a steady clock since the follower has started.
#[derive(Debug)]
pub(crate) struct Schedule {
    intervals: Intervals,
    phase: Phase,
    /// After the next backup that fails.
    pause: Duration,
    last_point_at: Option<Duration>,
}

impl Schedule {
    pub(crate) const fn new(intervals: Intervals) -> Self {
        Self {
            intervals,
            phase: Phase::Idle { from: Duration::ZERO },
            pause: intervals.point,
            last_point_at: None,
        }
    }

    /// Whether a restore point has been made. Until then a failure is a mistake of the set-up, and ends the follower.
    pub(crate) const fn has_begun(&self) -> bool {
        self.last_point_at.is_some()
    }

    /// Whether a point is left out because its source is away, rather than taken from a node that needs `copying`.
    pub(crate) fn waits_for_source(&self, now: Duration, copying: Duration) -> bool {
        let Some(last) = self.last_point_at else {
            return false;
        };
        let late = now.saturating_sub(last).saturating_sub(self.intervals.point);
        late < copying.min(SOURCE_AWAITED_MAX)
    }

    /// A restore point is on stable storage. Returns the task to begin now.
    pub(crate) fn point_made(&mut self, now: Duration, point: &StoredBackup) -> Option<Task> {
        self.last_point_at = Some(now);
        let task = match &mut self.phase {
            Phase::Idle { from } if *from <= now && is_backup_due(point, self.intervals.backup) => {
                Task::BackUp(point.clone())
            }
            Phase::AwaitingFirstPoint { backup, outdated } if *backup == point.name => {
                Task::Delete(std::mem::take(outdated))
            }
            // The new backup has gone before its first point, so nothing is outdated.
            Phase::AwaitingFirstPoint { .. } => {
                self.phase = Phase::Idle { from: now };
                return None;
            }
            Phase::Idle { .. } | Phase::Working => return None,
        };
        self.phase = Phase::Working;
        Some(task)
    }

    /// The next restore point goes into this new backup. `outdated` may be deleted after that.
    pub(crate) fn backup_made(&mut self, backup: String, outdated: Vec<String>) {
        self.phase = Phase::AwaitingFirstPoint { backup, outdated };
        self.pause = self.intervals.point;
    }

    pub(crate) fn backup_failed(&mut self, now: Duration) {
        self.phase = Phase::Idle { from: now + self.pause };
        self.pause = self.pause.saturating_mul(2).min(PAUSE_MAX);
    }

    /// What could not be deleted is outdated again after the next backup.
    pub(crate) fn deletion_ended(&mut self, now: Duration) {
        self.phase = Phase::Idle { from: now };
    }
}

/// By the cluster's clock. A backup that is dated far in the future is due too.
fn is_backup_due(point: &StoredBackup, interval: Duration) -> bool {
    let Ok(Timestamp(begun)) = point.manifest.taken_at.parse() else {
        return true;
    };
    Duration::from_nanos(point.manifest.as_of().0.abs_diff(begun)) >= interval
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::taken_at;
    use crate::manifest::Manifest;

    const INTERVALS: Intervals = Intervals {
        point: Duration::from_secs(30),
        backup: Duration::from_secs(1000),
    };

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    /// Of a backup that was begun at the cluster's second `begun`.
    fn point(backup: &str, begun: u64, seconds: u64) -> StoredBackup {
        let mut manifest = Manifest::new(taken_at(Timestamp(begun * 1_000_000_000)));
        manifest.date(Timestamp(seconds * 1_000_000_000), [].into_iter());
        let name = backup.to_owned();
        StoredBackup { name, manifest }
    }

    fn with_backup_running() -> Schedule {
        let mut schedule = Schedule::new(INTERVALS);
        assert_eq!(schedule.point_made(at(0), &point("old", 0, 999)), None);
        assert!(matches!(
            schedule.point_made(at(30), &point("old", 0, 1000)),
            Some(Task::BackUp(_))
        ));
        schedule
    }

    #[test]
    fn older_backups_are_deleted_only_after_a_point_in_the_new_one() {
        let mut schedule = with_backup_running();
        assert_eq!(schedule.point_made(at(60), &point("old", 0, 1030)), None);
        schedule.backup_made("new".to_owned(), vec!["old".to_owned()]);
        let task = schedule.point_made(at(90), &point("new", 1000, 1060));
        assert_eq!(task, Some(Task::Delete(vec!["old".to_owned()])));
    }

    #[test]
    fn nothing_is_deleted_if_the_new_backup_has_gone() {
        let mut schedule = with_backup_running();
        schedule.backup_made("new".to_owned(), vec!["old".to_owned()]);
        assert_eq!(schedule.point_made(at(60), &point("old", 0, 1030)), None);
        assert!(matches!(
            schedule.point_made(at(90), &point("old", 0, 1060)),
            Some(Task::BackUp(_))
        ));
    }

    #[test]
    fn the_pause_after_a_failed_backup_doubles_up_to_its_bound() {
        let mut schedule = with_backup_running();
        let due = point("old", 0, 1000);
        for pause in [30, 60, 120, 240, 480, 600, 600] {
            schedule.backup_failed(at(0));
            assert_eq!(schedule.point_made(at(pause - 1), &due), None);
            assert!(schedule.point_made(at(pause), &due).is_some());
        }
    }

    #[test]
    fn a_backup_that_is_dated_in_the_future_is_replaced() {
        assert!(
            Schedule::new(INTERVALS)
                .point_made(at(0), &point("old", 5000, 10))
                .is_some()
        );
    }

    #[test]
    fn a_source_is_awaited_as_long_as_copying_another_would_take() {
        let mut schedule = Schedule::new(INTERVALS);
        assert!(!schedule.waits_for_source(at(0), at(100)));
        schedule.point_made(at(0), &point("old", 0, 0));
        assert!(schedule.waits_for_source(at(129), at(100)) && !schedule.waits_for_source(at(130), at(100)));
        assert!(!schedule.waits_for_source(at(330), at(10_000)));
    }
}
