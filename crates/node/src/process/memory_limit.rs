//! How much memory the process may use, and how many replicas of topics fit into it.

use std::path::Path;

use nsquorum_environment::cgroup_folders;

/// Resident memory of a replica whose topic has been busy and has a backlog. A new topic takes less, but nothing keeps
/// it from becoming busy.
const REPLICA_BYTES: u64 = 288 << 10;
/// What a node takes beside its memory budget and its topics.
const NODE_BYTES: u64 = 64 << 20;

/// How many replicas of topics a node with this process's memory can hold. Logs the limit, or why there is none.
pub(crate) fn replicas_max(memory_budget: u64) -> usize {
    let Some(limit_bytes) = limit_bytes(Path::new("/")) else {
        tracing::warn!("cannot read the size of the memory from /proc/meminfo: it does not limit new topics");
        return usize::MAX;
    };
    let topics_max = replicas_in(limit_bytes, memory_budget);
    tracing::info!(limit_bytes, topics_max, "the memory that this process may use");
    topics_max
}

fn replicas_in(limit_bytes: u64, memory_budget: u64) -> usize {
    // The budget is an upper bound. In a container that is no larger, a node must still be able to create topics.
    let reserved = memory_budget.saturating_add(NODE_BYTES).min(limit_bytes / 4 * 3);
    usize::try_from((limit_bytes - reserved) / REPLICA_BYTES).unwrap_or(usize::MAX)
}

/// The lowest of the machine's memory and the limits of the process's cgroups. `root` holds `proc` and `sys`.
pub(crate) fn limit_bytes(root: &Path) -> Option<u64> {
    let read = |path: &Path| std::fs::read_to_string(path).unwrap_or_default();
    let meminfo = read(&root.join("proc/meminfo"));
    let machine = meminfo.lines().find_map(|line| {
        let kib = line.strip_prefix("MemTotal:")?.trim().strip_suffix(" kB")?;
        kib.parse::<u64>().ok()?.checked_mul(1024)
    });
    let mut limits = Vec::from_iter(machine);
    for folder in cgroup_folders(root, "memory") {
        for file in ["memory.max", "memory.limit_in_bytes"] {
            limits.extend(read(&folder.join(file)).trim().parse::<u64>().ok());
        }
    }
    limits.into_iter().min()
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    fn limit_with(cgroup: &str, files: &[(&str, &str)]) -> Option<u64> {
        let root = tempfile::tempdir().unwrap();
        let of_process = [
            ("proc/meminfo", "MemTotal:  8388608 kB\n"),
            ("proc/self/cgroup", cgroup),
        ];
        for (name, content) in of_process.iter().chain(files) {
            let path = root.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, content).unwrap();
        }
        limit_bytes(root.path())
    }

    #[test]
    fn without_a_limit_the_machine_counts() {
        assert_eq!(
            limit_with("0::/\n", &[("sys/fs/cgroup/memory.max", "max\n")]),
            Some(8 * GIB)
        );
        let unlimited = [("sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n")];
        assert_eq!(limit_with("4:memory:/\n", &unlimited), Some(8 * GIB));
    }

    #[test]
    fn the_lowest_limit_of_a_cgroup_of_version_2_and_those_above_it_counts() {
        let files = [
            ("sys/fs/cgroup/system.slice/memory.max", "1073741824\n"),
            ("sys/fs/cgroup/system.slice/nsquorum.service/memory.max", "2147483648\n"),
            ("sys/fs/cgroup/other.slice/memory.max", "4096\n"),
        ];
        assert_eq!(limit_with("0::/system.slice/nsquorum.service\n", &files), Some(GIB));
    }

    #[test]
    fn a_container_finds_its_cgroup_of_version_1_at_the_top() {
        let files = [("sys/fs/cgroup/memory/memory.limit_in_bytes", "1073741824\n")];
        assert_eq!(
            limit_with("5:cpu:/other\n4:memory:/docker/4711\n0::/\n", &files),
            Some(GIB)
        );
    }

    #[test]
    fn topics_get_what_the_budget_leaves_and_at_least_a_quarter() {
        let budget = 256 << 20;
        assert_eq!(
            replicas_in(GIB, budget) as u64,
            (GIB - budget - NODE_BYTES) / REPLICA_BYTES
        );
        assert_eq!(replicas_in(budget, budget) as u64, budget / 4 / REPLICA_BYTES);
    }
}
