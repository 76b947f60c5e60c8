//! Ends back-pressure that cannot help, on a connection whose topics have had timeouts lately.
//!
//! While go-nsq waits to write, it reads no answers, and after a second it closes the connection. So it would hear no
//! `OK`, and send everything again. Therefore a connection whose queue is too long to be served in time takes no more
//! commands. It discards what arrives, answers what it has taken, and closes.

use std::time::Duration;

use nsquorum_environment::Monotonic;

/// go-nsq's default.
pub(super) const WRITE_TIMEOUT: Duration = Duration::from_secs(1);
/// For how long the pace of the answers is measured: well within [`WRITE_TIMEOUT`].
const MEASURED_FOR: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Congestion {
    None,
    Measuring { until: Monotonic, answered_bytes: usize },
    Discarding,
}

impl Congestion {
    pub(super) fn measure_from(now: Monotonic) -> Self {
        Self::Measuring {
            until: now + MEASURED_FOR,
            answered_bytes: 0,
        }
    }

    /// Ends a measurement that is due. At the measured pace, `queued_bytes` must be answered within `timeout`.
    pub(super) fn conclude(&mut self, queued_bytes: usize, timeout: Duration, now: Monotonic) {
        if let Self::Measuring { until, answered_bytes } = *self
            && until <= now
        {
            let bytes_in_time = answered_bytes as f64 * timeout.div_duration_f64(MEASURED_FOR);
            *self = if bytes_in_time < queued_bytes as f64 {
                Self::Discarding
            } else {
                Self::None
            };
        }
    }

    pub(super) const fn note_ok(&mut self, bytes: usize) {
        if let Self::Measuring { answered_bytes, .. } = self {
            *answered_bytes += bytes;
        }
    }

    pub(super) const fn deadline(self) -> Option<Monotonic> {
        match self {
            Self::Measuring { until, .. } => Some(until),
            Self::None | Self::Discarding => None,
        }
    }
}
