//! A node's configuration. A flag beats a variable, which beats the file, which beats the default.
//!
//! [`ServeArgs`] declares each setting once. Values from all sources become flags, so one parser reads them all.

pub mod credentials;
mod example;
mod file;
mod fitting;
mod flags;
mod setting;
mod sources;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};

use clap::{ArgMatches, FromArgMatches as _};

pub use example::example;
pub use file::{line_finder, read_text, scalar};
pub use fitting::Capacity;
pub use flags::ServeFlags;
pub use setting::Setting;
pub use sources::{FILE_VARIABLE, Mistakes, Origin, Sources};

use crate::cli::ServeArgs;
use crate::shared_settings;

/// A forwarding node lends its token to its callers, so by default only its own machine reaches it.
const FORWARDING_DEFAULTS: [(&str, &str); 6] = [
    ("client-networks", "all"),
    ("tcp-address", "127.0.0.1:4150"),
    ("http-address", "127.0.0.1:4151"),
    ("https-address", "127.0.0.1:4152"),
    ("lookup-http-address", ""),
    ("lookup-tcp-address", ""),
];

/// The settings that a node runs with.
#[derive(Debug)]
pub struct Configuration {
    /// The value of each setting.
    pub args: ServeArgs,
    /// For the log, which has not started while the settings are read.
    pub warnings: Vec<String>,
    /// The variables that begin like a setting's, and are none.
    pub unknown_variables: Vec<String>,
    /// The configuration file, if there is one.
    pub file: Option<PathBuf>,
    matches: ArgMatches,
}

impl Configuration {
    /// `capacity` is asked with the data path.
    pub fn of(mut sources: Sources, capacity: impl FnOnce(&Path) -> Capacity) -> Result<Self, Mistakes> {
        if sources.has("forward-to") {
            for (flag, value) in FORWARDING_DEFAULTS {
                sources.default_to(flag, value);
            }
        }
        let given = Self::parse(&sources).args;
        if given.has_accounts() {
            sources.default_to("client-networks", "all");
        }
        // Rootless Podman passes every visitor of a published port on from the container's own address.
        if sources.is_in_podman {
            sources.default_to("admin-networks", "localhost,cluster");
        }
        sources.judge_slips();
        let mut contradictions = given.contradictions();
        if let Some(complaint) = shared_settings::unknown_pin(&given) {
            contradictions.push((&["unpin"], complaint));
        }
        for (flags, complaint) in contradictions {
            let values: Vec<_> = flags.iter().filter_map(|flag| sources.values.get(flag)).collect();
            // A value that was refused counts as missing, which is no second mistake.
            if values.iter().all(|(_, values)| values.is_some()) {
                let origin = values.first().map_or(Origin::Default, |(origin, _)| origin.clone());
                sources.mistakes.add(origin, &complaint);
            }
        }
        if !sources.mistakes.is_empty() {
            return Err(sources.mistakes);
        }
        for (flag, bytes) in capacity(&given.data_path).exceeded_by(&given) {
            if !sources.has(flag) {
                sources.default_to(flag, &bytes.to_string());
                let shown = nsquorum_display::bytes(bytes);
                sources.warnings.push(format!(
                    "--{flag} is {shown}: the default is too large for this machine"
                ));
            }
        }
        let mut configuration = Self::parse(&sources);
        configuration
            .warnings
            .extend(configuration.args.doubts().map(str::to_owned));
        Ok(configuration)
    }

    fn parse(sources: &Sources) -> Self {
        let arguments = Setting::all().iter().flat_map(|setting| {
            let values = sources
                .values
                .get(setting.flag())
                .and_then(|(_, values)| values.as_ref());
            values.into_iter().flatten().map(|value| setting.argument(value))
        });
        let matches = setting::parser()
            .try_get_matches_from(arguments)
            .expect("each value was checked");
        let args = ServeArgs {
            given: sources
                .values
                .keys()
                .copied()
                .filter(|flag| sources.has(flag))
                .collect(),
            ..ServeArgs::from_arg_matches(&matches).expect("no setting is required")
        };
        Self {
            args,
            warnings: sources.warnings.clone(),
            unknown_variables: sources.unknown_variables.clone(),
            file: None,
            matches,
        }
    }

    /// The values of a setting as text; none if it was not given and has no default.
    pub(crate) fn texts(&self, setting: &Setting) -> Vec<String> {
        let id = setting.0.get_id().as_str();
        if setting.holds::<String>() {
            return self
                .matches
                .get_many::<String>(id)
                .into_iter()
                .flatten()
                .cloned()
                .collect();
        }
        let values = self.matches.get_raw(id).into_iter().flatten();
        values.map(|value| value.to_string_lossy().into_owned()).collect()
    }
}

/// Checks a file by itself, without flags and variables. Returns the number of its settings, and warnings.
pub fn check(path: &Path) -> Result<(usize, Vec<String>), Mistakes> {
    let mut sources = Sources::default();
    file::read(path, &mut sources);
    let count = sources.values.len();
    Configuration::of(sources, Capacity::at).map(|configuration| (count, configuration.warnings))
}

/// The settings of a file by itself, without flags and variables.
pub fn settings_in(path: &Path) -> Result<ServeArgs, Mistakes> {
    let mut sources = Sources::default();
    file::read(path, &mut sources);
    Ok(Configuration::of(sources, Capacity::at)?.args)
}
