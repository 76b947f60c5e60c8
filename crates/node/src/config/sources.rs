//! The values that were given, by where they come from.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fmt;
use std::path::PathBuf;

use nsquorum_display::{shortened, visible};

use super::setting::{Setting, VARIABLE_PREFIX};

/// Names the configuration file.
pub const FILE_VARIABLE: &str = "NSQUORUM_CONFIG";
/// Variables that begin so are meant for a node, and ignoring one may leave it alone.
const SLIPS: [&str; 3] = ["CLUSTER_SEED", "CLUSTER_SECRET", "SEEDS"];
/// An unknown variable with one of these words was probably meant to guard the node.
const GUARD_WORDS: [&str; 16] = [
    "ACCOUNT",
    "ACCOUNTS",
    "ADMIN",
    "AUDIT",
    "AUTH",
    "CERT",
    "ENCRYPT",
    "ENCRYPTION",
    "ERASE",
    "NETWORK",
    "NETWORKS",
    "REQUIRE",
    "SECRET",
    "SSL",
    "TLS",
    "TOKENS",
];
/// The commands, the libraries and the log read these.
const OF_OTHERS: [&str; 7] = ["CONFIG", "LOG", "SERVER", "TIMEOUT", "TLS_CA", "TOKEN", "TOKEN_FILE"];
const MISTAKE_CHARS_MAX: usize = 400;
/// More are in a file that is no configuration.
const MISTAKES_SHOWN_MAX: usize = 50;

/// Where a value comes from. A later one beats an earlier one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Origin {
    /// Nobody has set it.
    Default,
    /// With the line, if it is known.
    File(PathBuf, Option<usize>),
    /// The environment.
    Variable,
    /// The command line.
    Flag,
}

/// All that is wrong with a configuration; shown one on each line.
#[derive(Debug, Default)]
pub struct Mistakes(BTreeSet<(Origin, String)>);

impl Mistakes {
    pub(super) fn add(&mut self, origin: Origin, text: &str) {
        self.0
            .insert((origin, visible(&shortened(text, MISTAKE_CHARS_MAX)).into_owned()));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl fmt::Display for Mistakes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (origin, text) in self.0.iter().take(MISTAKES_SHOWN_MAX) {
            match origin {
                Origin::File(path, Some(line)) => writeln!(f, "{}:{line}: {text}", path.display())?,
                Origin::File(path, None) => writeln!(f, "{}: {text}", path.display())?,
                Origin::Default | Origin::Variable | Origin::Flag => writeln!(f, "{text}")?,
            }
        }
        match self.0.len().saturating_sub(MISTAKES_SHOWN_MAX) {
            0 => Ok(()),
            more => writeln!(f, "and {more} more mistakes"),
        }
    }
}

/// See the module documentation.
#[derive(Debug, Default)]
pub struct Sources {
    /// By flag, the value that wins. `None` stands for one that was refused.
    pub(super) values: BTreeMap<&'static str, (Origin, Option<Vec<OsString>>)>,
    pub(super) mistakes: Mistakes,
    pub(super) warnings: Vec<String>,
    pub(super) has_file: bool,
    pub(super) is_in_podman: bool,
    /// Variables with the prefix that nothing reads.
    pub(super) unknown_variables: Vec<String>,
    /// The variables that are no settings, each with the setting that was probably meant.
    slips: Vec<(String, &'static Setting)>,
}

impl Sources {
    /// Checks a value, and keeps it unless one of a stronger origin is there.
    pub fn give(&mut self, setting: &'static Setting, origin: Origin, values: Vec<OsString>) {
        let name = match origin {
            Origin::File(..) => setting.key(),
            Origin::Variable => setting.variable(),
            Origin::Default | Origin::Flag => format!("--{}", setting.flag()),
        };
        let is_blank = values.iter().all(|value| value.is_empty());
        let values = setting.read(values);
        let is_none = values.as_ref().is_ok_and(Vec::is_empty);
        // A template's missing value must not cancel the file's seeds.
        if origin == Origin::Variable && (is_none || is_blank && values.is_err() && setting.may_be_left_empty()) {
            return self.warnings.push(format!("{name} is empty, and counts as not set"));
        }
        match &values {
            Err(why) => self.mistakes.add(origin.clone(), &format!("{name}: {why}")),
            Ok(_) if is_none => self.warnings.push(format!("{name} is empty, which means none")),
            Ok(_) => {}
        }
        if self.values.get(setting.flag()).is_none_or(|(other, _)| *other < origin) {
            self.values.insert(setting.flag(), (origin, values.ok()));
        }
    }

    /// Replaces the declared default of the setting with this flag.
    pub fn default_to(&mut self, flag: &str, value: &str) {
        self.give(
            Setting::named(flag).expect("a declared flag"),
            Origin::Default,
            vec![value.into()],
        );
    }

    /// Whether the setting with this flag was given a value.
    pub fn has(&self, flag: &str) -> bool {
        self.values
            .get(flag)
            .is_some_and(|(_, values)| values.as_ref().is_none_or(|values| !values.is_empty()))
    }

    /// Takes the variables that name a setting. Others are noted if they are close to one.
    /// Give the flags first: a variable that a flag overrides is not checked.
    pub fn read_variables(&mut self, variables: impl IntoIterator<Item = (OsString, OsString)>) {
        for (name, value) in variables {
            let name = name.to_string_lossy();
            self.is_in_podman |= name == "container" && value == "podman";
            let Some(key) = name.strip_prefix(VARIABLE_PREFIX) else {
                continue;
            };
            if let Some(setting) = Setting::named(&key.to_lowercase()) {
                if matches!(self.values.get(setting.flag()), Some((Origin::Flag, _))) {
                    continue;
                }
                // A file of variables that was saved with CRLF leaves the CR in each value.
                let trimmed = value.to_str().map(str::trim);
                if trimmed.is_some_and(|text| text.contains(['\r', '\n'])) {
                    // The rest may be further variables, which are not set then.
                    let text = format!("{} has a line break", visible(&name));
                    self.mistakes.add(Origin::Variable, &text);
                    continue;
                }
                self.give(
                    setting,
                    Origin::Variable,
                    vec![trimmed.map_or(value.clone(), OsString::from)],
                );
            } else if is_near_file_variable(&name) && !value.is_empty() && !self.has_file {
                let text = format!("{} is no setting; did you mean {FILE_VARIABLE}?", visible(&name));
                self.mistakes.add(Origin::Variable, &text);
            } else if let Some(meant) = meant_by(key).filter(|_| !value.is_empty()) {
                self.slips.push((name.into_owned(), meant));
            } else if !value.is_empty() && !is_of_platform(key) && !OF_OTHERS.contains(&key) {
                self.note_unknown(&visible(&name), key);
            }
        }
    }

    fn note_unknown(&mut self, name: &str, key: &str) {
        let words = key.to_uppercase();
        if words.split('_').any(|word| GUARD_WORDS.contains(&word)) {
            let text = format!("{name} is no setting, and looks like a guard that would be missing: mend or unset it");
            self.mistakes.add(Origin::Variable, &text);
        } else {
            self.unknown_variables.push(name.to_owned());
        }
    }

    /// A misspelt variable is a mistake if it leaves its setting without a value, which may be a guard.
    pub(super) fn judge_slips(&mut self) {
        for (name, meant) in std::mem::take(&mut self.slips) {
            let text = format!("{} is no setting; did you mean {}?", visible(&name), meant.variable());
            match self.values.get(meant.flag()) {
                None | Some((Origin::Default, _)) => self.mistakes.add(Origin::Variable, &text),
                Some(_) => self.warnings.push(text),
            }
        }
    }
}

/// Such a slip would drop every guard of the file.
fn is_near_file_variable(name: &str) -> bool {
    let stem = name
        .strip_suffix("_FILE")
        .or(name.strip_suffix("_PATH"))
        .unwrap_or(name);
    name != FILE_VARIABLE && strsim::osa_distance(stem, FILE_VARIABLE) <= 1
}

/// Kubernetes makes such variables for each Service, and Docker for each linked container.
fn is_of_platform(key: &str) -> bool {
    key.starts_with("ENV_") || key.split('_').any(|word| matches!(word, "PORT" | "SERVICE"))
}

/// The setting that a variable is close to. `key` is its name without the prefix.
fn meant_by(key: &str) -> Option<&'static Setting> {
    if is_of_platform(key) {
        return None;
    }
    if let Some(file) = Setting::named(&format!("{}_file", key.to_lowercase())) {
        return Some(file);
    }
    if let Some(without_file) = key
        .strip_suffix("_FILE")
        .and_then(|key| Setting::named(&key.to_lowercase()))
    {
        return Some(without_file);
    }
    let meant = Setting::similar_to(key)?;
    let is_close = strsim::osa_distance(key, &meant.key().to_uppercase()) <= 2;
    (is_close || SLIPS.iter().any(|slip| key.starts_with(slip))).then_some(meant)
}
