//! What systemd is told, if it has started the node with `Type=notify`.

use std::time::Duration;

use sd_notify::NotifyState;

/// What a stop needs beside `--consumer-drain`.
const STOP_TIME: Duration = Duration::from_secs(20);

/// The start is over: the node serves, or it has done what it can do without other nodes. If the start lasted until
/// those are there, the first machine of a cluster would not finish booting.
pub(crate) fn started(status: &str) {
    notify(&[
        NotifyState::Ready,
        NotifyState::Status(&nsquorum_display::visible(status)),
    ]);
}

/// Has systemd wait for the drain of the consumers too, before it kills the process.
pub(crate) fn stopping(consumer_drain: Duration) {
    let micros = u32::try_from((consumer_drain + STOP_TIME).as_micros()).unwrap_or(u32::MAX);
    notify(&[
        NotifyState::Stopping,
        NotifyState::Status("stopping"),
        NotifyState::ExtendTimeoutUsec(micros),
    ]);
}

fn notify(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        tracing::warn!(%error, "cannot notify systemd at NOTIFY_SOCKET");
    }
}
