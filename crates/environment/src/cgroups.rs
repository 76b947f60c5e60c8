//! Where the limits of this process's cgroups are.

use std::path::{Path, PathBuf};

/// The folders of all cgroups that limit the process by a controller, in either version. `root` holds `proc` and `sys`.
pub fn cgroup_folders(root: &Path, controller: &str) -> Vec<PathBuf> {
    let mut folders = Vec::new();
    let memberships = std::fs::read_to_string(root.join("proc/self/cgroup")).unwrap_or_default();
    for line in memberships.lines() {
        let mut fields = line.splitn(3, ':').skip(1);
        let mount = match fields.next() {
            Some("") => root.join("sys/fs/cgroup"),
            Some(names) if names.split(',').any(|name| name == controller) => {
                root.join("sys/fs/cgroup").join(controller)
            }
            _ => continue,
        };
        // Every cgroup above limits the process too. A container has its own cgroup mounted as the topmost one.
        let own = Path::new(fields.next().unwrap_or_default().trim_start_matches('/'));
        folders.extend(own.ancestors().map(|cgroup| mount.join(cgroup)));
    }
    folders
}
