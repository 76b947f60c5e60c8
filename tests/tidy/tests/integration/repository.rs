//! The rules, asked of this repository.

use nsquorum_tidy::functions::{self, Exception};
use nsquorum_tidy::imports::{self, Circle};
use nsquorum_tidy::sources::{root, sources};
use nsquorum_tidy::{manifests, metrics, references, width};

/// Functions that are better in one piece.
const LONG_FUNCTIONS: &[Exception] = &[];

/// Modules that may import each other.
const CIRCLES: &[Circle] = &[];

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
    assert_none(imports::circles(&sources(&root()), CIRCLES));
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
