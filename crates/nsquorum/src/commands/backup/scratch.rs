//! Work on a temporary copy of a backup. The copy has all messages, so no signal may leave it behind.

use std::time::Duration;

use anyhow::anyhow;
use nsquorum_backup::Scratch;
use nsquorum_node::serve::Signals;

/// After a signal, a write that is under way has so long to end. Otherwise it could make the copy's folder again.
const LAST_WRITE_MAX: Duration = Duration::from_secs(1);

/// Runs the work, and deletes its folder. A signal ends the work with the error `interrupted`.
pub(super) fn with_scratch<T>(
    interrupted: &'static str,
    work: impl AsyncFnOnce(&Scratch) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let scratch = Scratch::default();
    let result = runtime.block_on(async {
        let mut signals = Signals::new()?;
        tokio::select! {
            result = Box::pin(work(&scratch)) => result,
            () = signals.received() => Err(anyhow!(interrupted)),
        }
    });
    runtime.shutdown_timeout(LAST_WRITE_MAX);
    result
}
