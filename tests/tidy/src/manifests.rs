//! All test builds share their dependencies (see `tests/support/features`), and each crate has one integration test
//! program.

use std::collections::BTreeSet;
use std::path::Path;

use toml::Table;

use crate::sources::Source;

const FEATURES_MANIFEST: &str = "tests/support/features/Cargo.toml";
const FEATURES_CRATE: &str = "nsquorum-test-features";

/// The dependencies of one kind, such as `dev-dependencies`.
fn dependencies(manifest: &Source, kind: &str) -> Table {
    let mut table: Table = manifest.text.parse().expect("a manifest that cargo takes");
    table
        .remove(kind)
        .and_then(|found| found.try_into().ok())
        .unwrap_or_default()
}

/// Whether the file is the manifest of a crate in `crates/` or `tests/`.
fn is_member(source: &&Source) -> bool {
    let is_ours = source.path.starts_with("crates") || source.path.starts_with("tests");
    is_ours && source.path.ends_with("Cargo.toml") && source.path != Path::new(FEATURES_MANIFEST)
}

/// Dependencies that would give the tests of one crate other features than those of another.
///
/// # Panics
/// If a manifest is not TOML, or that of `tests/support/features` is missing.
pub fn unshared_features(sources: &[Source]) -> Vec<String> {
    let shared = sources
        .iter()
        .find(|source| source.path == Path::new(FEATURES_MANIFEST));
    let shared = shared.expect("the crate that unifies features");
    let mut found = Vec::new();
    for manifest in sources.iter().filter(is_member) {
        let path = manifest.path.display();
        if !dependencies(manifest, "dev-dependencies").contains_key(FEATURES_CRATE) {
            found.push(format!("{path}: add the dev-dependency {FEATURES_CRATE}"));
        }
        for (kind, shared_kind) in [
            ("dependencies", "dependencies"),
            ("dev-dependencies", "dependencies"),
            ("build-dependencies", "build-dependencies"),
        ] {
            let known = dependencies(shared, shared_kind);
            for (name, declared) in dependencies(manifest, kind) {
                if !name.starts_with("nsquorum-") && known.get(&name) != Some(&declared) {
                    found.push(format!(
                        "{path}: declare {name} as in [{shared_kind}] of {FEATURES_MANIFEST}"
                    ));
                }
            }
        }
    }
    found
}

/// Files that cargo would build as test programs beside a crate's `tests/integration`.
pub fn further_test_programs(sources: &[Source]) -> Vec<String> {
    let crates = sources
        .iter()
        .filter(is_member)
        .filter_map(|manifest| manifest.path.parent());
    let folders: BTreeSet<_> = crates.map(|folder| folder.join("tests")).collect();
    let is_further = |source: &&Source| {
        let mut below = folders
            .iter()
            .filter_map(|folder| source.path.strip_prefix(folder).ok());
        source.has_extension("rs") && below.any(|rest| !rest.starts_with("integration"))
    };
    let complaint = |source: &Source| format!("{}: make it a module of tests/integration", source.path.display());
    sources.iter().filter(is_further).map(complaint).collect()
}
