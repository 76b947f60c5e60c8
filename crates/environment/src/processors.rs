//! How much processor time this process gets. The files that say so are in memory.

use std::path::Path;
use std::time::Duration;

use procfs::process::Process;
use rustix::thread::sched_getaffinity;
use rustix::time::{ClockId, clock_gettime};

use crate::cgroups::cgroup_folders;

/// Both times are sums over the threads of the process.
#[derive(Clone, Copy, Debug)]
pub struct ProcessorTimes {
    /// How long they have run.
    pub used: Duration,
    /// How long they have waited for a processor. It falls when a thread ends, and is 0 if the system does not say.
    pub waited: Duration,
    /// How many the process may use, by its affinity and its quota.
    pub cores: f64,
}

impl ProcessorTimes {
    pub(crate) fn now() -> Option<Self> {
        let threads = Process::myself().ok()?.tasks().ok()?.flatten();
        let waits_ns = threads.filter_map(|thread| Some(thread.schedstat().ok()?.run_delay));
        let affinity = f64::from(sched_getaffinity(None).ok()?.count());
        Some(Self {
            used: Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).ok()?,
            waited: Duration::from_nanos(waits_ns.sum()),
            cores: quota(Path::new("/")).map_or(affinity, |quota| quota.min(affinity)),
        })
    }
}

/// In cores. It can change while the process runs.
fn quota(root: &Path) -> Option<f64> {
    let folders = cgroup_folders(root, "cpu");
    folders.iter().filter_map(|folder| quota_of(folder)).reduce(f64::min)
}

/// Version 2 has the quota and its period in one file, and version 1 in two. No quota is `max` or `-1`.
fn quota_of(folder: &Path) -> Option<f64> {
    let files = ["cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us"];
    let text = String::from_iter(
        files
            .iter()
            .filter_map(|name| std::fs::read_to_string(folder.join(name)).ok()),
    );
    let mut numbers = text.split_whitespace().map(|word| word.parse::<u32>().ok());
    Some(f64::from(numbers.next()??) / f64::from(numbers.next()??))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_quota_of_either_version_counts_with_its_fraction() {
        let unlimited = ("cpu/cpu.cfs_quota_us", "-1\n");
        let period = ("cpu/cpu.cfs_period_us", "100000\n");
        for (cgroup, files, expected) in [
            (
                "0::/a\n",
                [("cpu.max", "max 100000\n"), ("a/cpu.max", "150000 100000\n")],
                Some(1.5),
            ),
            (
                "0::/a\n",
                [("cpu.max", "50000 100000\n"), ("a/cpu.max", "150000 100000\n")],
                Some(0.5),
            ),
            (
                "3:cpu,cpuacct:/docker/1\n",
                [("cpu/cpu.cfs_quota_us", "25000\n"), period],
                Some(0.25),
            ),
            ("3:cpu,cpuacct:/\n", [unlimited, period], None),
        ] {
            let root = tempfile::tempdir().unwrap();
            let files = files.map(|(name, text)| (format!("sys/fs/cgroup/{name}"), text));
            for (name, text) in files.into_iter().chain([("proc/self/cgroup".to_owned(), cgroup)]) {
                let path = root.path().join(name);
                std::fs::create_dir_all(path.parent().unwrap()).unwrap();
                std::fs::write(path, text).unwrap();
            }
            assert_eq!(quota(root.path()), expected);
        }
    }
}
