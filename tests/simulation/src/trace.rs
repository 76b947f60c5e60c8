//! What happened, line by line, with virtual time. Two runs of a seed have the same trace.

use std::fmt::{self, Arguments, Write as _};
use std::io::{self, Write};
use std::time::Duration;

use nsquorum_ids::NodeId;
use parking_lot::Mutex;
use tracing_subscriber::EnvFilter;

struct Trace {
    is_printed: bool,
    now: Duration,
    node: Option<NodeId>,
    lines: u64,
    hash: Hash,
    failures: Vec<String>,
}

/// FNV-1a of all that is written.
struct Hash(u64);

impl fmt::Write for Hash {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0 = text.bytes().fold(self.0, |hash, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3)
        });
        Ok(())
    }
}

/// One run a process, so one trace.
static TRACE: Mutex<Trace> = Mutex::new(Trace {
    is_printed: false,
    now: Duration::ZERO,
    node: None,
    lines: 0,
    hash: Hash(0xcbf2_9ce4_8422_2325),
    failures: Vec::new(),
});

/// What is left of a trace.
pub(crate) struct Summary {
    pub(crate) lines: u64,
    pub(crate) hash: u64,
    pub(crate) failures: Vec<String>,
}

/// Begins the trace. Also takes the log lines of the nodes, and every panic as a failure.
pub(crate) fn begin(is_printed: bool) {
    TRACE.lock().is_printed = is_printed;
    // openraft prints instants of the real clock, which differ from run to run.
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("info,openraft=off"));
    let subscriber = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(|| LogLine);
    // Without the names of modules, moving code leaves the trace's hash as it is.
    subscriber.with_target(false).without_time().with_ansi(false).init();
    std::panic::set_hook(Box::new(|panic| fail(format_args!("{panic}"))));
}

/// The time and the node of the lines that follow.
pub(crate) fn place(now: Duration, node: Option<NodeId>) {
    let mut trace = TRACE.lock();
    (trace.now, trace.node) = (now, node);
}

/// What time it is in the simulation.
pub(crate) fn now() -> Duration {
    TRACE.lock().now
}

/// Adds a line.
pub(crate) fn line(event: Arguments<'_>) {
    let mut trace = TRACE.lock();
    let (seconds, millis) = (trace.now.as_secs(), trace.now.subsec_millis());
    let node = trace.node.map_or(0, NodeId::get);
    trace.lines += 1;
    if trace.is_printed {
        println!("{seconds:>3}.{millis:03} {node} {event}");
    }
    // Most lines are read by nobody: they are not put together.
    write!(trace.hash, "{seconds}.{millis} {node} {event}").expect("a hash takes everything");
}

/// Something that must not happen.
pub(crate) fn fail(what: Arguments<'_>) {
    line(format_args!("FAILED: {what}"));
    let mut trace = TRACE.lock();
    let now = trace.now.as_secs_f64();
    trace.failures.push(format!("at {now:.3} s: {what}"));
}

pub(crate) fn has_failed() -> bool {
    !TRACE.lock().failures.is_empty()
}

pub(crate) fn summary() -> Summary {
    let mut trace = TRACE.lock();
    Summary {
        lines: trace.lines,
        hash: trace.hash.0,
        failures: std::mem::take(&mut trace.failures),
    }
}

/// A log line of a node.
struct LogLine;

impl Write for LogLine {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(bytes);
        // No fault here changes a state. The replica would be replaced, and nothing else would show it.
        let states_differ = ["differs from that of the majority", "states differ"]
            .iter()
            .any(|words| text.contains(words));
        let note = if states_differ { fail } else { line };
        note(format_args!("{}", text.trim_end()));
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
