//! Work on a temporary copy of a backup. The copy has all messages, so no signal may leave it behind.

use std::time::Duration;

use anyhow::anyhow;
use nsquorum_backup::Scratch;
use nsquorum_node::serve::Signals;
use tokio::signal::unix::{SignalKind, signal};

/// After a signal, a write that is under way has so long to end. Otherwise it could make the copy's folder again.
const LAST_WRITE_MAX: Duration = Duration::from_secs(1);

/// Whether SIGHUP is ignored, as under `nohup`.
fn ignores_hangup() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    // SIGHUP is signal 1, the lowest bit.
    mask.is_none_or(|mask| mask & 1 == 1)
}

/// Waits until the terminal is closed, if that would end the process.
async fn hung_up() {
    if !ignores_hangup()
        && let Ok(mut hangup) = signal(SignalKind::hangup())
    {
        hangup.recv().await;
        return;
    }
    std::future::pending::<()>().await;
}

/// Runs the work, and deletes its folder. A signal ends the work with the error that `interrupted` gives.
pub(super) fn with_scratch<T>(
    interrupted: impl FnOnce() -> &'static str,
    work: impl AsyncFnOnce(&Scratch) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let scratch = Scratch::default();
    let result = runtime.block_on(async {
        let mut signals = Signals::new()?;
        tokio::select! {
            biased;
            () = hung_up() => {}
            () = signals.received() => {}
            result = Box::pin(work(&scratch)) => return result,
        }
        Err(anyhow!(interrupted()))
    });
    runtime.shutdown_timeout(LAST_WRITE_MAX);
    result
}
