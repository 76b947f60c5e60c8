//! The rules, asked of this repository.

use nsquorum_tidy::functions::{self, Exception};
use nsquorum_tidy::imports::{self, Exempt};
use nsquorum_tidy::sources::{root, sources};
use nsquorum_tidy::{manifests, metrics, references, width};

/// Functions that are better in one piece.
const LONG_FUNCTIONS: &[Exception] = &[];

/// Circles among files that are older than the check. Add none.
const CIRCLES: Exempt = Exempt {
    parents: &[
        "crates/backup/src/target",
        "crates/broker/src/broker",
        "crates/broker/src/wire",
        "crates/consensus/src/uploads",
        "crates/frontend/src/http",
        "crates/frontend/src/transport",
        "crates/links/src/memory",
        "crates/lookup/src/announcing",
        "crates/lookup/src/registrations",
        "crates/monitor/src/monitor",
        "crates/monitor/src/snapshot",
        "crates/nsquorum/src/commands/go",
        "crates/protocol/src/compression",
        "crates/topic/src/settings",
        "crates/topic/src/state",
        "tests/cluster/src/disasters",
        "tests/cluster/src/load",
        "tests/simulation/src/main",
        "tests/simulation/src/run",
    ],
    neighbours: &[
        "crates/consensus/src/faults",
        "crates/nsquorum/src/commands/reaching",
        "crates/storage/src/rocks",
    ],
};

fn assert_none(found: Vec<String>) {
    assert!(found.is_empty(), "{} findings:\n{}", found.len(), found.join("\n"));
}

#[test]
fn lines_fit_into_a_window() {
    assert_none(sources(&root()).iter().flat_map(width::too_wide).collect());
}

#[test]
fn functions_fit_on_a_screen() {
    let sources = sources(&root());
    let rust = sources.iter().filter(|source| source.has_extension("rs"));
    assert_none(
        rust.flat_map(|source| functions::too_long(source, LONG_FUNCTIONS))
            .collect(),
    );
}

#[test]
fn no_two_modules_import_each_other() {
    assert_none(imports::circles(&sources(&root()), &CIRCLES));
}

#[test]
fn the_parts_of_the_topic_leader_use_only_earlier_parts() {
    let parts = [
        "reads",
        "served_topic",
        "pipeline",
        "outputs",
        "shared",
        "delivery",
        "consumers",
        "publish",
        "retention",
        "outbox",
        "operations",
        "reports",
        "leader",
    ];
    assert_none(imports::against_order(
        &sources(&root()),
        "crates/broker/src/topic_leader",
        &parts,
    ));
}

#[test]
fn metrics_are_described() {
    let sources = sources(&root());
    let mut manual = sources
        .iter()
        .filter(|source| source.path.ends_with("docs/reference/metrics.md"));
    let manual = manual.next().expect("operators have a manual");
    let code = sources.iter().filter(|source| source.path.starts_with("crates"));
    let code = code.filter(|source| source.has_extension("rs"));
    assert_none(metrics::mismatches(code, manual));
}

#[test]
fn documents_that_are_named_exist() {
    let root = root();
    let sources = sources(&root);
    // The tests of these rules name documents of their own.
    let sources = sources.iter().filter(|source| !source.path.starts_with("tests/tidy"));
    assert_none(sources.flat_map(|source| references::dead(source, &root)).collect());
}

#[test]
fn all_tests_build_their_dependencies_with_the_same_features() {
    assert_none(manifests::unshared_features(&sources(&root())));
}

#[test]
fn each_crate_has_one_integration_test_program() {
    assert_none(manifests::further_test_programs(&sources(&root())));
}
