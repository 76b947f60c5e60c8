//! The command line of `serve`.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches, value_parser};

use super::setting::Setting;
use super::sources::{FILE_VARIABLE, Mistakes, Origin, Sources};
use super::{Capacity, Configuration, file};
use crate::cli::log_lines::LogStyle;

/// The flags as they were typed. They are checked together with the variables and the file.
#[derive(Clone, Debug)]
pub struct ServeFlags(ArgMatches);

impl Args for ServeFlags {
    fn augment_args(command: Command) -> Command {
        let config = Arg::new("config")
            .long("config")
            .env(FILE_VARIABLE)
            .value_name("FILE")
            .value_parser(value_parser!(PathBuf))
            .help("A TOML file of settings. --msg-timeout beats NSQUORUM_MSG_TIMEOUT, which beats msg_timeout there");
        let check = Arg::new("check")
            .long("check")
            .action(ArgAction::SetTrue)
            .help("Start nothing. Exit with 2 if a value or a file would stop the start, or if the node was removed");
        let unchecked = |setting: &Setting| match setting.0.get_value_parser().possible_values() {
            // `--help` lists these.
            Some(_) => setting.0.clone(),
            None => setting.0.clone().value_parser(value_parser!(OsString)),
        };
        command.args([config, check]).args(Setting::all().iter().map(unchecked))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for ServeFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self(matches.clone()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.0.clone_from(matches);
        Ok(())
    }
}

impl ServeFlags {
    /// `--check`.
    pub fn only_checks(&self) -> bool {
        self.0.get_flag("check")
    }

    /// Whether the log is to be JSON. That is known also if other settings have mistakes.
    pub fn logs_json(&self) -> bool {
        let sources = self.with(std::env::vars_os());
        let Some((_, Some(values))) = sources.values.get("log-format") else {
            return false;
        };
        let is_json = |value: &OsString| LogStyle::parse(&value.to_string_lossy()) == Ok(LogStyle::Json);
        values.iter().any(is_json)
    }

    /// What the flags, the file that they name and the variables of this process say now.
    pub fn configuration(&self) -> Result<Configuration, Mistakes> {
        let mut configuration = Configuration::of(self.with(std::env::vars_os()), Capacity::at)?;
        configuration.file = self.0.get_one::<PathBuf>("config").cloned();
        Ok(configuration)
    }

    /// The flags, the file that they name, and the variables.
    pub(crate) fn with(&self, variables: impl IntoIterator<Item = (OsString, OsString)>) -> Sources {
        let mut sources = Sources::default();
        if let Some(path) = self.0.get_one::<PathBuf>("config") {
            sources.has_file = true;
            file::read(path, &mut sources);
        }
        for setting in Setting::all() {
            let id = setting.0.get_id().as_str();
            if self.0.value_source(id) == Some(ValueSource::CommandLine) {
                let values = self.0.get_raw(id).into_iter().flatten();
                sources.give(setting, Origin::Flag, values.map(OsString::from).collect());
            }
        }
        sources.read_variables(variables);
        sources
    }
}
