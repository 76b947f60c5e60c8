//! Simulated weeks of a follower: `plan` and `schedule` decide over a node and a target in memory, under faults.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use nsquorum_api::Timestamp;
use nsquorum_api::cluster::ListedFile;
use nsquorum_environment::{Random as _, SeededRandom};
use nsquorum_storage::IDENTITY_FILE;

use crate::catalog::{Catalog, Point, name_at, taken_at};
use crate::choice::{Candidates, ListedPoint};
use crate::manifest::{FileEntry, Manifest, NodeEntry, Part, StoredBackup, path_of};
use crate::plan::{FileStep, Retention, backups_to_delete, files_to_send, forget_missing};
use crate::schedule::{Intervals, Schedule, Task};

const HOUR: Duration = Duration::from_secs(3600);
const INTERVALS: Intervals = Intervals {
    point: HOUR,
    backup: Duration::from_secs(24 * 3600),
};
const KEEP: usize = 2;
const NODE: u64 = 1;
const CLUSTER: &str = "ours";
const START: Timestamp = Timestamp(1_800_000_000_000_000_000);

/// A stored piece of a node's file.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Object {
    /// Tells what was written into the file from what a later start of the node wrote at the same offsets.
    content: u64,
    start: u64,
    end: u64,
}

#[derive(Clone)]
struct NodeFile {
    content: u64,
    bytes: u64,
}

impl NodeFile {
    fn listed(&self, name: &str) -> ListedFile {
        ListedFile {
            name: name.to_owned(),
            bytes: self.bytes,
            mark: self.content as u32,
        }
    }
}

#[derive(Default)]
struct Follower {
    earlier: Vec<StoredBackup>,
    task: Option<Task>,
}

struct World {
    random: SeededRandom,
    has_faults: bool,
    steady: Duration,
    /// How far the cluster's clock is from the truth.
    clock_error: i64,
    files: BTreeMap<String, NodeFile>,
    objects: BTreeMap<String, Object>,
    backups: BTreeMap<String, Manifest>,
    points: Vec<StoredBackup>,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut world = Self {
            random: SeededRandom::new(seed),
            has_faults: true,
            steady: Duration::ZERO,
            clock_error: 0,
            files: BTreeMap::new(),
            objects: BTreeMap::new(),
            backups: BTreeMap::new(),
            points: Vec::new(),
        };
        world.restart_node();
        world
    }

    fn fault(&self, per_thousand: u64) -> bool {
        self.has_faults && self.random.below(1000) < per_thousand
    }

    fn now(&self) -> Timestamp {
        Timestamp((START.0 + self.steady.as_nanos() as u64).saturating_add_signed(self.clock_error))
    }

    fn new_file(&mut self, name: &str, bytes: u64) {
        let content = self.random.next();
        self.files.insert(name.to_owned(), NodeFile { content, bytes });
    }

    /// The log loses its unsynced end, and gets other bytes there.
    fn restart_node(&mut self) {
        self.new_file(IDENTITY_FILE, 100);
        let bytes = self.files.get("db/1.log").map_or(0, |log| log.bytes);
        self.new_file("db/1.log", bytes.saturating_sub(1000));
    }

    fn pass_an_hour(&mut self) {
        self.steady += HOUR;
        if self.fault(20) {
            self.restart_node();
        }
        self.files.get_mut("db/1.log").unwrap().bytes += 1 + self.random.below(400_000);
        if self.random.below(4) == 0 {
            self.new_file(&format!("db/{}.sst", self.random.below(6)), 1 << 20);
        }
        if self.fault(10) {
            self.clock_error = (self.random.below(12) as i64 - 6) * HOUR.as_nanos() as i64;
        }
        if self.fault(50) && !self.objects.is_empty() {
            let place = self.random.below(self.objects.len() as u64) as usize;
            let path = self.objects.keys().nth(place).unwrap().clone();
            self.objects.remove(&path);
        }
    }

    fn catalog(&self) -> Catalog {
        let mut catalog = Catalog::default();
        let folders: BTreeSet<&str> = self
            .objects
            .keys()
            .map(|path| path.split('/').next().unwrap())
            .collect();
        let unfinished = folders.into_iter().filter(|name| !self.backups.contains_key(*name));
        catalog.unfinished = unfinished.map(str::to_owned).collect();
        for (name, manifest) in self.backups.clone() {
            catalog.insert(StoredBackup { name, manifest });
        }
        catalog
    }

    fn forget_missing(&self, backup: &mut StoredBackup) {
        let lengths = self
            .objects
            .iter()
            .map(|(path, object)| (path.clone(), object.end - object.start));
        forget_missing(backup, &lengths.collect());
    }

    /// `None` if a write fails, which leaves what was written so far.
    fn upload(&mut self, name: &str, folder: &str, begun: String, earlier: &[StoredBackup]) -> Option<StoredBackup> {
        let listed: Vec<ListedFile> = self.files.iter().map(|(name, file)| file.listed(name)).collect();
        let mut node = NodeEntry::new(NODE, CLUSTER.to_owned());
        for (file, step) in listed.iter().zip(files_to_send(NODE, CLUSTER, &listed, name, earlier)) {
            let mut parts = Vec::new();
            let mut copied = None;
            match step {
                FileStep::Keep(entry) => {
                    node.files.push(entry);
                    continue;
                }
                FileStep::Copy { from, .. } => copied = self.objects.get(&from).cloned(),
                FileStep::Send { stored } => parts = stored,
            }
            if self.fault(20) {
                return None;
            }
            let sent = Object {
                content: self.files[&file.name].content,
                start: parts.last().map_or(0, |last| last.end),
                end: file.bytes,
            };
            self.objects
                .insert(path_of(name, folder, NODE, &file.name), copied.unwrap_or(sent));
            parts.push(Part {
                folder: folder.to_owned(),
                end: file.bytes,
                crc32c: 0,
            });
            node.files.push(FileEntry::new(file, parts));
        }
        let mut manifest = Manifest::new(begun);
        manifest.cut = true;
        manifest.add(node).unwrap();
        manifest.date(self.now(), earlier.iter().map(|earlier| &earlier.manifest));
        let name = name.to_owned();
        let made = StoredBackup { name, manifest };
        self.assert_has_present_files(&made);
        assert_eq!(made.manifest.as_of(), self.now());
        assert!(
            earlier
                .iter()
                .all(|earlier| earlier.manifest.order() < made.manifest.order())
        );
        Some(made)
    }

    /// The parts of each file are there, and together are the node's file.
    fn assert_has_present_files(&self, backup: &StoredBackup) {
        assert_eq!(backup.manifest.files().count(), self.files.len());
        for (node, entry) in backup.manifest.files() {
            let file = &self.files[&entry.name];
            let mut end = 0;
            for path in entry.paths(&backup.name, node) {
                let object = self.objects.get(&path).unwrap_or_else(|| panic!("{path} is missing"));
                assert!(
                    object.content == file.content && object.start == end,
                    "{path} does not fit"
                );
                end = object.end;
            }
            assert_eq!(end, file.bytes);
        }
    }

    fn back_up(&mut self, mut earlier: Vec<StoredBackup>) -> Option<StoredBackup> {
        earlier.iter_mut().for_each(|earlier| self.forget_missing(earlier));
        let begun = taken_at(self.now());
        let name = format!("{}-{}", name_at(&begun), self.random.below(1 << 30));
        let new = self.upload(&name, "", begun, &earlier)?;
        self.backups.insert(name, new.manifest.clone());
        Some(new)
    }

    fn delete(&mut self, names: &[String]) {
        let newest = self.catalog().readable.remove(0);
        for name in names {
            assert_ne!(*name, newest.name, "the newest good backup");
            assert_ne!(
                *name,
                self.points.last().unwrap().name,
                "the backup of the newest point"
            );
            self.backups.remove(name);
            self.points.retain(|point| point.name != *name);
            self.objects.retain(|path, _| !path.starts_with(&format!("{name}/")));
        }
    }

    fn run_task(&mut self, follower: &mut Follower, schedule: &mut Schedule) {
        match follower.task.take() {
            None => {}
            Some(Task::Delete(names)) => {
                self.delete(&names);
                schedule.deletion_ended(self.steady);
            }
            Some(Task::BackUp(point)) => {
                let Some(new) = self.back_up(vec![point]) else {
                    return schedule.backup_failed(self.steady);
                };
                let retention = Retention {
                    keep: KEEP.try_into().unwrap(),
                    period: INTERVALS.backup,
                };
                schedule.backup_made(new.name.clone(), backups_to_delete(&self.catalog(), &new, retention));
                follower.earlier.insert(0, new);
            }
        }
    }

    fn make_point(&mut self, follower: &mut Follower) -> Option<StoredBackup> {
        if follower.earlier.is_empty() {
            let last = match self.catalog().newest_complete(Some(CLUSTER)) {
                Some(newest) => self
                    .points
                    .iter()
                    .rfind(|point| point.name == newest.name)
                    .unwrap_or(newest)
                    .clone(),
                None => self.back_up(Vec::new())?,
            };
            follower.earlier.push(last);
        }
        self.forget_missing(&mut follower.earlier[0]);
        let last = &follower.earlier[0];
        let folder = format!("parts/{}", self.steady.as_secs());
        let point = self.upload(&last.name, &folder, last.manifest.taken_at.clone(), &follower.earlier)?;
        self.points.push(point.clone());
        follower.earlier = vec![point.clone()];
        Some(point)
    }

    fn assert_until_takes_nothing_later(&self) {
        let until = Timestamp(self.now().0 - self.random.below(48) * HOUR.as_nanos() as u64);
        let listed = |point: &StoredBackup| ListedPoint {
            backup: point.name.clone(),
            point: Point {
                order: point.manifest.order(),
                is_cut: true,
            },
        };
        let catalog = self.catalog();
        let Some(candidates) = Candidates::of(&catalog, self.points.iter().map(listed).collect(), until) else {
            return;
        };
        assert!(candidates.backup.manifest.as_of() <= until);
        if let Some(best) = candidates.points.first() {
            let mut points = self.points.iter();
            let point = points.find(|point| point.name == best.backup && point.manifest.order() == best.point.order);
            assert!(point.unwrap().manifest.as_of() <= until);
        }
    }
}

#[test]
fn weeks_of_faults_lose_no_file_of_a_point_and_leave_no_garbage() {
    for seed in 0..20 {
        let mut world = World::new(seed);
        let mut follower = Follower::default();
        let mut schedule = Schedule::new(INTERVALS);
        let mut points_without_faults = 0;
        for hour in 0..5 * 7 * 24 {
            world.has_faults = hour < 3 * 7 * 24;
            world.pass_an_hour();
            if world.fault(10) {
                follower = Follower::default();
                schedule = Schedule::new(INTERVALS);
            }
            world.run_task(&mut follower, &mut schedule);
            if let Some(point) = world.make_point(&mut follower) {
                follower.task = schedule.point_made(world.steady, &point);
                points_without_faults += usize::from(!world.has_faults);
            }
            world.assert_until_takes_nothing_later();
        }
        assert_eq!(points_without_faults, 2 * 7 * 24, "seed {seed}");
        let catalog = world.catalog();
        assert_eq!(catalog.unfinished, [""; 0], "seed {seed}");
        assert!(
            (KEEP + 1..=KEEP + 3).contains(&catalog.readable.len()),
            "seed {seed}: {:?}",
            world.backups.keys()
        );
    }
}
