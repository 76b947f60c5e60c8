//! How far a backup is.

use std::io::{self, Write as _};
use std::time::{Duration, Instant};

use indicatif::ProgressBar;

use crate::commands::output::progress_bar;
use crate::complaint::complain;

/// Deleted files keep their space on the node while a backup runs.
const RATE_MIN: u64 = 1 << 20;
/// How often it is said how far the backup is.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// Counts bytes, keeps to the rate, and says how far it is.
#[derive(Debug)]
pub(super) struct Progress {
    rate: u64,
    begun: Instant,
    told: Instant,
    expected: u64,
    pub(super) sent: u64,
    pub(super) kept: u64,
    bar: ProgressBar,
    /// Standard output is kept for one object.
    json: bool,
}

impl Progress {
    pub(super) fn new(rate: u64, json: bool) -> Self {
        let now = Instant::now();
        Self {
            rate: rate.max(RATE_MIN),
            begun: now,
            told: now,
            expected: 0,
            sent: 0,
            kept: 0,
            bar: progress_bar(),
            json,
        }
    }

    /// So many bytes more will be sent.
    pub(super) fn expect(&mut self, bytes: u64) {
        self.expected += bytes;
        self.bar.inc_length(bytes);
    }

    /// So many bytes need not be sent.
    pub(super) fn kept(&mut self, bytes: u64) {
        self.kept += bytes;
    }

    /// So many bytes were sent. Returns when the next ones may be.
    pub(super) async fn sent(&mut self, bytes: u64) {
        self.sent += bytes;
        let due = Duration::from_secs_f64(self.sent as f64 / self.rate as f64);
        tokio::time::sleep(due.saturating_sub(self.begun.elapsed())).await;
        self.bar.inc(bytes);
        if self.bar.is_hidden() && self.told.elapsed() >= PROGRESS_INTERVAL {
            self.told = Instant::now();
            let tell = if self.json { complain } else { say };
            tell(&format!(
                "{} of {} sent",
                mebibytes(self.sent),
                mebibytes(self.expected)
            ));
        }
    }

    /// Takes the bar off the terminal.
    pub(super) fn end(&self) {
        self.bar.finish_and_clear();
    }

    pub(super) fn text(&self) -> String {
        format!("{} sent, {} there before", mebibytes(self.sent), mebibytes(self.kept))
    }
}

fn mebibytes(bytes: u64) -> String {
    // A small backup must not look empty.
    let digits = if (1..1 << 20).contains(&bytes) { 3 } else { 1 };
    format!("{:.digits$} MiB", bytes as f64 / f64::from(1 << 20))
}

pub(super) fn say(text: &str) {
    // Without standard output nobody can read it; the exit code says the rest.
    _ = writeln!(io::stdout().lock(), "{text}");
}
