//! From nsqd's options to the configuration of the node.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use nsquorum_node::cli::log_lines::LogStyle;
use nsquorum_node::config::{Capacity, Configuration, Origin, Sources};
use nsquorum_storage::{Neighbours, directory_among_neighbours};

use super::options::{NodeOption, NsqdOptions};
use super::values::NodeValue;
use crate::commands::go::Given;

/// nsqd takes an empty text for the default of these.
const EMPTY_IS_DEFAULT: [&str; 6] = [
    "data-path",
    "broadcast-address",
    "tls-cert",
    "tls-key",
    "tls-root-ca-file",
    "tls-min-version",
];

impl NsqdOptions {
    /// `flags` are the options of the command line, `given` also those of the file. An error says what cannot be.
    pub(super) fn configuration(&self, flags: &Given, given: &Given) -> Result<Configuration, String> {
        if !(0..1024).contains(&self.node_id) {
            return Err("--node-id must be [0,1024)".to_owned());
        }
        let mut sources = Sources::default();
        for NodeOption { setting, value, .. } in self.node.iter().filter(|option| given.has(option.setting.flag())) {
            let texts = match (setting.flag(), value) {
                ("max-deflate-level", NodeValue::Integer(..=0 | 10..)) => {
                    return Err("--max-deflate-level must be [1,9]".to_owned());
                }
                // nsqd takes what is negative for no queue in memory.
                ("mem-queue-size", NodeValue::Integer(..0)) => vec!["0".to_owned()],
                (flag, _) if EMPTY_IS_DEFAULT.contains(&flag) && value.texts() == [""] => continue,
                _ => value.texts(),
            };
            let file = Origin::File(PathBuf::from(&self.common.config), None);
            let origin = if flags.has(setting.flag()) { Origin::Flag } else { file };
            sources.give(setting, origin, texts.into_iter().map(OsString::from).collect());
        }
        sources.read_variables(std::env::vars_os());
        for experiment in &self.enable_experiment {
            match experiment.as_str() {
                flag @ "topology-aware-consumption" => sources.default_to(flag, "true"),
                other => {
                    return Err(format!(
                        "--enable-experiment {other}: there is only topology-aware-consumption"
                    ));
                }
            }
        }
        // nsqlookupd is another program, and may run beside this one.
        sources.default_to("lookup-http-address", "");
        sources.default_to("lookup-tcp-address", "");
        sources.default_to("consumer-drain", "0s");
        let of_cluster = ["cluster-seeds", "join", "cluster-secret-file", "peer-broadcast-address"];
        if !of_cluster.iter().any(|flag| sources.has(flag)) {
            sources.default_to("peer-address", "");
        }
        let is_open = !sources.has("admin-networks") && !sources.has("admin-tokens-file");
        sources.default_to("client-networks", "all");
        sources.default_to("pin-settings", "false");
        let has_level_by_variable = sources.has("log-level") && !flags.has("log-level");
        let mut configuration = Configuration::of(sources, Capacity::at).map_err(|mistakes| mistakes.to_string())?;
        let args = &mut configuration.args;
        args.access.is_as_in_nsqd = is_open;
        args.neighbours = Neighbours::Allowed;
        args.data_path = data_directory(&args.data_path)?;
        if !has_level_by_variable {
            args.log_level = self.common.log_level;
        }
        if args.log_style == LogStyle::Plain {
            args.log_style = self.common.log_style();
        }
        Ok(configuration)
    }
}

/// Unlike that of `serve`, the data path must exist: under nsqd's name a directory that is missing is a mistake, or a
/// disk that is.
fn data_directory(path: &Path) -> Result<PathBuf, String> {
    let cannot = |reason: &str| format!("failed to lock data-path: open {}: {reason}", path.display());
    match std::fs::metadata(path) {
        Ok(metadata) if metadata.is_dir() => directory_among_neighbours(path).map_err(|error| error.to_string()),
        Ok(_) => Err(cannot("not a directory")),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Err(cannot("no such file or directory")),
        Err(error) => Err(cannot(&error.to_string())),
    }
}
