//! The files of the repository that people write.

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};

/// Folders that hold what tools made.
const FOREIGN: [&str; 5] = ["node_modules", "nsquorum-data", "corpus", "artifacts", "__pycache__"];

/// A file and what is in it.
#[derive(Debug)]
pub struct Source {
    /// From the root of the repository.
    pub path: PathBuf,
    /// All of it.
    pub text: String,
}

impl Source {
    /// Whether the file's name ends so, without the dot.
    pub fn has_extension(&self, extension: &str) -> bool {
        self.path.extension() == Some(OsStr::new(extension))
    }
}

/// The root of this repository.
///
/// # Panics
/// If neither cargo nor nextest runs the test.
pub fn root() -> PathBuf {
    // Not `env!`: clones share their builds, and each must check its own files.
    let here = std::env::var_os("CARGO_MANIFEST_DIR").expect("cargo names the crate's folder");
    Path::new(&here)
        .ancestors()
        .nth(2)
        .expect("this crate lies two folders below the root")
        .to_owned()
}

/// Cargo and Maven build into `target` beside their manifest. Any other folder of that name holds sources.
fn is_build_folder(path: &Path) -> bool {
    let is_beside = |manifest: &str| path.with_file_name(manifest).exists();
    path.ends_with("target") && (is_beside("Cargo.toml") || is_beside("pom.xml"))
}

/// All text files below a folder, in the order of their paths.
///
/// # Panics
/// If a folder or file cannot be read.
pub fn sources(root: &Path) -> Vec<Source> {
    let mut found = Vec::new();
    let mut folders = vec![root.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).expect("a readable folder") {
            let path = entry.expect("a readable folder").path();
            let name = path.file_name().and_then(OsStr::to_str).unwrap_or_default();
            if path.is_symlink() || name == ".git" || FOREIGN.contains(&name) || is_build_folder(&path) {
                continue;
            }
            if path.is_dir() {
                folders.push(path);
            } else if let Ok(text) = fs::read_to_string(&path) {
                let path = path.strip_prefix(root).expect("it lies below the root").to_owned();
                found.push(Source { path, text });
            }
        }
    }
    found.sort_by(|a, b| a.path.cmp(&b.path));
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_folders_of_cargo_and_maven_are_build_folders() {
        for folder in ["target", "fuzz/target", "tests/nsq/interop/java/target"] {
            assert!(is_build_folder(&root().join(folder)), "{folder}");
        }
    }

    #[test]
    fn a_module_named_target_is_read() {
        let found = sources(&root().join("crates/backup"));
        assert!(found.iter().any(|source| source.path.starts_with("src/target")));
    }
}
