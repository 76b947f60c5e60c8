//! Modules of a crate import each other in one direction. Then a file can be read after those that it uses.
//!
//! An import counts towards the file that defines the name, also if a parent module passes it on. A parent imports
//! what it uses of its children, too. The same holds for folders: of two neighbours, at most one uses the other. Tests
//! are left out.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::{Path, PathBuf};

use syn::visit::{self, Visit};

use crate::sources::Source;

/// Circles that are let be. A module is named by its path in the repository, without `.rs` or `/mod.rs`.
#[derive(Debug, Default)]
pub struct Exempt {
    /// These modules may use their own children, although the children use them.
    pub parents: &'static [&'static str],
    /// These modules may use neighbours that use them, as long as no circle of single files results.
    pub neighbours: &'static [&'static str],
}

/// Names from the root of the crate down, without `crate`.
type ModulePath = Vec<String>;

/// The other modules that each module imports from.
type Uses<'a> = BTreeMap<&'a ModulePath, BTreeSet<&'a ModulePath>>;

/// What a file says about modules.
#[derive(Default)]
struct Module {
    file: PathBuf,
    /// Everything of this crate that it names.
    named: BTreeSet<ModulePath>,
    /// What it passes on under a name of its own.
    passed_on: BTreeMap<String, ModulePath>,
    /// Modules that exist in tests only.
    of_tests: BTreeSet<ModulePath>,
}

/// Circles in all crates, a line for each: the shortest way round of each group of files, or of neighbouring files and
/// folders, that import each other.
///
/// # Panics
/// If a file is not Rust.
pub fn circles(sources: &[Source], exempt: &Exempt) -> Vec<String> {
    crates_of(sources)
        .values()
        .flat_map(|modules| circles_of_crate(modules, exempt))
        .collect()
}

/// Imports against the order of a folder's parts, a line for each. A part may use those before it in `parts`, which
/// has all files and folders in `folder`.
///
/// # Panics
/// If a file is not Rust, or `folder` has none.
pub fn against_order(sources: &[Source], folder: &str, parts: &[&str]) -> Vec<String> {
    let (root, parent) = place(&Path::new(folder).join("mod.rs")).expect("the folder is in a crate");
    let crates = crates_of(sources);
    let modules = &crates[&root];
    let part_of = |path: &ModulePath| path.strip_prefix(parent.as_slice())?.first().cloned();
    let rank_of = |part: &str| parts.iter().position(|listed| *listed == part);
    let mut found = Vec::new();
    for (path, used) in uses_in(modules) {
        let Some(part) = part_of(path) else { continue };
        let file = modules[path].file.display();
        let Some(rank) = rank_of(&part) else {
            found.push(format!("{file}: {part} has no place in the order"));
            continue;
        };
        for other in used.into_iter().filter_map(part_of) {
            if rank_of(&other) > Some(rank) {
                found.push(format!("{file} uses {other}, which comes after {part}"));
            }
        }
    }
    found
}

/// The modules of each crate, under its `src` folder.
fn crates_of(sources: &[Source]) -> BTreeMap<PathBuf, BTreeMap<ModulePath, Module>> {
    let mut crates: BTreeMap<PathBuf, BTreeMap<ModulePath, Module>> = BTreeMap::new();
    for source in sources.iter().filter(|source| source.has_extension("rs")) {
        if let Some((root, path)) = place(&source.path) {
            crates.entry(root).or_default().insert(path.clone(), read(source, path));
        }
    }
    crates
}

/// The `src` folder that a file belongs to, and its module's path.
fn place(file: &Path) -> Option<(PathBuf, ModulePath)> {
    let names: Vec<&str> = file.iter().filter_map(|name| name.to_str()).collect();
    let src = names.iter().position(|name| *name == "src")?;
    let mut path: ModulePath = names[src + 1..].iter().map(|name| (*name).to_owned()).collect();
    let name = path.pop()?;
    match name.strip_suffix(".rs")? {
        "mod" => {}
        "lib" | "main" if path.is_empty() => {}
        name => path.push(name.to_owned()),
    }
    Some((names[..=src].iter().collect(), path))
}

fn read(source: &Source, path: ModulePath) -> Module {
    let file = syn::parse_file(&source.text).expect("what the compiler takes");
    let module = Module {
        file: source.path.clone(),
        ..Module::default()
    };
    let mut children = BTreeSet::new();
    for item in &file.items {
        if let syn::Item::Mod(child) = item {
            children.insert([path.clone(), vec![child.ident.to_string()]].concat());
        }
    }
    let mut reader = Reader {
        here: path,
        children,
        first_names: BTreeSet::new(),
        module,
    };
    reader.visit_file(&file);
    let mut module = reader.module;
    for (name, origin) in &module.passed_on {
        if reader.first_names.contains(name) {
            module.named.insert(origin.clone());
        }
    }
    module
}

/// Walks through a file; `here` is the module that it is in.
struct Reader {
    here: ModulePath,
    /// The modules that the file declares.
    children: BTreeSet<ModulePath>,
    /// What its paths begin with. A name that is passed on may be among them.
    first_names: BTreeSet<String>,
    module: Module,
}

impl Reader {
    /// The path from the root of the crate; `None` for names of other crates and plain names.
    fn absolute(&self, names: &[String]) -> Option<ModulePath> {
        let mut from = self.here.clone();
        let mut names = names.iter().peekable();
        match names.next()?.as_str() {
            "crate" => from.clear(),
            "self" => {}
            "super" => _ = from.pop(),
            child => {
                from.push(child.to_owned());
                if !self.children.contains(&from) {
                    return None;
                }
            }
        }
        while names.next_if(|name| *name == "super").is_some() {
            from.pop();
        }
        from.extend(names.cloned());
        Some(from)
    }

    fn import(&mut self, tree: &syn::UseTree, before: &mut Vec<String>, is_passed_on: bool) {
        match tree {
            syn::UseTree::Path(path) => {
                before.push(path.ident.to_string());
                self.import(&path.tree, before, is_passed_on);
                before.pop();
            }
            syn::UseTree::Group(group) => {
                for tree in &group.items {
                    self.import(tree, before, is_passed_on);
                }
            }
            syn::UseTree::Name(name) => self.imported(&name.ident, &name.ident, before, is_passed_on),
            syn::UseTree::Rename(rename) => self.imported(&rename.ident, &rename.rename, before, is_passed_on),
            syn::UseTree::Glob(_) => self.module.named.extend(self.absolute(before)),
        }
    }

    fn imported(&mut self, name: &syn::Ident, here: &syn::Ident, before: &[String], is_passed_on: bool) {
        let mut names = before.to_vec();
        if name != "self" {
            names.push(name.to_string());
        }
        let Some(absolute) = self.absolute(&names) else {
            return;
        };
        if is_passed_on {
            self.module.passed_on.insert(here.to_string(), absolute);
        } else {
            self.module.named.insert(absolute);
        }
    }
}

impl<'ast> Visit<'ast> for Reader {
    fn visit_item_use(&mut self, item: &'ast syn::ItemUse) {
        if !is_for_tests(&item.attrs) {
            let is_passed_on = !matches!(item.vis, syn::Visibility::Inherited);
            self.import(&item.tree, &mut Vec::new(), is_passed_on);
        }
    }

    fn visit_item_mod(&mut self, item: &'ast syn::ItemMod) {
        self.here.push(item.ident.to_string());
        if is_for_tests(&item.attrs) {
            self.module.of_tests.insert(self.here.clone());
        } else {
            visit::visit_item_mod(self, item);
        }
        self.here.pop();
    }

    fn visit_path(&mut self, path: &'ast syn::Path) {
        let names: Vec<String> = path.segments.iter().map(|segment| segment.ident.to_string()).collect();
        if names.len() > 1 {
            self.module.named.extend(self.absolute(&names));
        }
        self.first_names.extend(names.into_iter().next());
        visit::visit_path(self, path);
    }
}

/// Whether an item exists in tests, or in fuzzing, only.
fn is_for_tests(attributes: &[syn::Attribute]) -> bool {
    attributes.iter().any(|attribute| match &attribute.meta {
        syn::Meta::List(list) if list.path.is_ident("cfg") => {
            let condition = list.tokens.to_string();
            condition == "test" || condition.starts_with("any (test")
        }
        _ => false,
    })
}

fn uses_in(modules: &BTreeMap<ModulePath, Module>) -> Uses<'_> {
    let of_tests: Vec<&ModulePath> = modules.values().flat_map(|module| &module.of_tests).collect();
    let is_of_tests = |path: &ModulePath| of_tests.iter().any(|test| path.starts_with(test));
    let mut uses = Uses::new();
    for (path, module) in modules.iter().filter(|(path, _)| !is_of_tests(path)) {
        let used = module.named.iter().filter_map(|named| definer(modules, named));
        uses.insert(path, used.filter(|used| *used != path).collect());
    }
    uses
}

fn circles_of_crate(modules: &BTreeMap<ModulePath, Module>, exempt: &Exempt) -> Vec<String> {
    let is_among = |listed: &[&str], path: &ModulePath| {
        let file = modules[path].file.with_extension("");
        let is_it = |name: &&str| file == Path::new(name) || file == Path::new(name).join("mod");
        listed.iter().any(is_it)
    };
    let mut of_files = uses_in(modules);
    let mut of_neighbours = between_neighbours(&of_files, modules);
    of_neighbours.retain(|path, _| !is_among(exempt.neighbours, path));
    for (path, used) in &mut of_files {
        if is_among(exempt.parents, path) {
            used.retain(|other| !other.starts_with(path));
        }
    }
    let mut found = Vec::new();
    let mut seen = BTreeSet::new();
    for uses in [of_files, of_neighbours] {
        for path in uses.keys() {
            let Some(circle) = shortest_circle(&uses, path) else {
                continue;
            };
            if circle.iter().any(|member| seen.contains(member)) {
                continue;
            }
            seen.extend(circle.iter().copied());
            let files: Vec<String> = circle
                .iter()
                .map(|path| modules[*path].file.display().to_string())
                .collect();
            found.push(format!("{} -> {}", files.join(" -> "), files[0]));
        }
    }
    found
}

/// Each import as one between two modules with the same parent: those in which its two ends lie.
fn between_neighbours<'a>(uses: &Uses<'a>, modules: &'a BTreeMap<ModulePath, Module>) -> Uses<'a> {
    let mut lifted = Uses::new();
    for (path, used) in uses {
        for other in used {
            let shared = path.iter().zip(*other).take_while(|(one, two)| one == two).count();
            let neighbour = |of: &ModulePath| Some(modules.get_key_value(of.get(..=shared)?)?.0);
            if let Some(from) = neighbour(path)
                && let Some(to) = neighbour(other)
            {
                lifted.entry(from).or_default().insert(to);
            }
        }
    }
    lifted
}

/// The module whose file defines what a path names.
fn definer<'a>(modules: &'a BTreeMap<ModulePath, Module>, named: &ModulePath) -> Option<&'a ModulePath> {
    let mut named = named.clone();
    // Names that are passed on in a circle do not compile; the bound is for what this reader misunderstands.
    for _ in 0..16 {
        let length = (0..=named.len())
            .rev()
            .find(|length| modules.contains_key(&named[..*length]))?;
        let (path, module) = modules.get_key_value(&named[..length])?;
        match named.get(length).and_then(|name| module.passed_on.get(name)) {
            Some(origin) => named = [origin.as_slice(), &named[length + 1..]].concat(),
            None => return Some(path),
        }
    }
    None
}

/// The shortest way from a module over its imports back to it.
fn shortest_circle<'a>(uses: &Uses<'a>, start: &'a ModulePath) -> Option<Vec<&'a ModulePath>> {
    let mut ways = VecDeque::from([vec![start]]);
    let mut seen = BTreeSet::new();
    while let Some(way) = ways.pop_front() {
        let last = way.last().expect("a way begins somewhere");
        for next in uses.get(last).into_iter().flatten() {
            if *next == start {
                return Some(way);
            }
            if seen.insert(*next) {
                ways.push_back([way.as_slice(), &[*next]].concat());
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sources(files: &[(&str, &str)]) -> Vec<Source> {
        let source = |(path, text): &(&str, &str)| Source {
            path: path.into(),
            text: (*text).to_owned(),
        };
        files.iter().map(source).collect()
    }

    fn found(files: &[(&str, &str)]) -> Vec<String> {
        circles(&sources(files), &Exempt::default())
    }

    #[test]
    fn a_parent_imports_what_it_uses_of_a_child() {
        let child = ("a/src/one/deep.rs", "use super::One; pub struct Deep(One);");
        for parent in [
            "use deep::Deep; mod deep; pub struct One;",
            "mod deep; pub struct One(deep::Deep);",
            "mod deep; pub use deep::Deep; pub struct One(Deep);",
        ] {
            assert_eq!(found(&[("a/src/one.rs", parent), child]).len(), 1, "{parent}");
        }
        let only_passing_on = ("a/src/one.rs", "mod deep; pub use deep::Deep; pub struct One;");
        assert!(found(&[only_passing_on, child]).is_empty());
    }

    #[test]
    fn a_folder_and_its_neighbour_do_not_use_each_other() {
        let files = [
            ("a/src/lib.rs", "mod one; mod two;"),
            ("a/src/one.rs", "use crate::two::Low; pub struct One(Low);"),
            ("a/src/two/mod.rs", "mod high; mod low; pub use low::Low;"),
            ("a/src/two/low.rs", "pub struct Low;"),
            ("a/src/two/high.rs", "use crate::one::One;"),
        ];
        assert_eq!(found(&files), ["a/src/one.rs -> a/src/two/mod.rs -> a/src/one.rs"]);
        assert!(found(&files[..4]).is_empty());
    }

    #[test]
    fn a_part_uses_only_earlier_parts() {
        let files = sources(&[
            ("a/src/whole/mod.rs", "mod one; mod two;"),
            ("a/src/whole/one.rs", "pub struct One;"),
            ("a/src/whole/two/mod.rs", "mod deep;"),
            ("a/src/whole/two/deep.rs", "use crate::whole::one::One;"),
        ]);
        assert!(against_order(&files, "a/src/whole", &["one", "two"]).is_empty());
        assert_eq!(
            against_order(&files, "a/src/whole", &["two", "one"]),
            ["a/src/whole/two/deep.rs uses one, which comes after two"]
        );
        assert_eq!(
            against_order(&files, "a/src/whole", &["two"]),
            ["a/src/whole/one.rs: one has no place in the order"]
        );
    }

    #[test]
    fn a_circle_is_found_also_through_names_that_are_passed_on() {
        let files = [
            ("a/src/lib.rs", "mod one; mod two; pub use two::Two;"),
            ("a/src/one.rs", "use crate::Two; pub struct One(Two);"),
            ("a/src/two/mod.rs", "mod deep; pub use deep::Two;"),
            ("a/src/two/deep.rs", "pub struct Two; fn f() { super::super::one::f() }"),
        ];
        assert_eq!(found(&files), ["a/src/one.rs -> a/src/two/deep.rs -> a/src/one.rs"]);
        assert!(found(&files[..3]).is_empty());
    }

    #[test]
    fn tests_may_import_what_they_test() {
        let files = [
            ("a/src/lib.rs", "mod one; #[cfg(test)] mod tests;"),
            (
                "a/src/one.rs",
                "#[cfg(test)] use crate::tests::help; pub struct One; #[cfg(test)] mod tests { use super::*; }",
            ),
            ("a/src/tests.rs", "use crate::one::One; pub fn help() {}"),
        ];
        assert!(found(&files).is_empty());
    }
}
