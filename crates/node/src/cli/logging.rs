//! Logs on standard error.

use std::io::IsTerminal as _;

pub use nsquorum_frontend::LogLevel;
use tracing::{Level, Metadata};
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, fmt, reload};

use super::folding::Folding;
use super::log_lines::{GoLines, LogStyle};
use crate::process::complaint;
use crate::process::log_output::LogOutput;

/// What is logged, while the process runs.
pub struct LogFilter(Box<dyn Fn(EnvFilter) + Send + Sync>);

impl LogFilter {
    /// From now on this much is logged.
    pub(crate) fn set(&self, level: LogLevel) {
        (self.0)(filter(level));
    }
}

/// Starts logging. The variable `NSQUORUM_LOG` (in the form of `tracing`'s filters) goes before the flag.
pub fn start(level: LogLevel, style: &LogStyle) -> LogFilter {
    let filter = EnvFilter::try_from_env("NSQUORUM_LOG").unwrap_or_else(|_| filter(level));
    let (filter, handle) = reload::Layer::new(filter);
    let registry = tracing_subscriber::registry()
        .with(filter)
        .with(filter_fn(may_be_logged))
        .with(Folding::default());
    if *style == LogStyle::Json {
        complaint::use_json();
    }
    let output = LogOutput::standard_error();
    let lines = fmt::layer().with_writer(move || output.clone());
    // A second start (in tests) changes nothing.
    drop(match style {
        LogStyle::Plain => registry
            .with(lines.with_ansi(std::io::stderr().is_terminal()))
            .try_init(),
        LogStyle::Json => registry.with(lines.json().flatten_event(true)).try_init(),
        LogStyle::Go { prefix } => {
            let prefix = prefix.clone();
            registry
                .with(lines.with_ansi(false).event_format(GoLines { prefix }))
                .try_init()
        }
    });
    // An error says that another logger was there first.
    LogFilter(Box::new(move |filter| drop(handle.reload(filter))))
}

/// Whatever the filter asks, dependencies log nothing below info, because they would print entries and requests.
fn may_be_logged(line: &Metadata<'_>) -> bool {
    *line.level() <= Level::INFO || line.target().starts_with("nsquorum")
}

fn filter(level: LogLevel) -> EnvFilter {
    EnvFilter::new(match level {
        LogLevel::Debug => "debug",
        // What the Raft library logs is about its inside: a warning for every request that a frozen node does not
        // answer, an error for every call to a group that has just stopped. What follows from it is logged where it is
        // known: links, elections, and groups that end.
        LogLevel::Info => "info,openraft=off",
        LogLevel::Warn => "warn,openraft=off",
        LogLevel::Error | LogLevel::Fatal => "error,openraft=off",
    })
}
