//! The first part of a planned stop. Consumers settle what they hold, and get nothing more. Publishes go on, because a
//! handler that is waited for may need one.

use std::time::Duration;

use tokio::sync::watch;

/// A consumer's connection ends within this time after its drain.
const CLOSING_TIME_MAX: Duration = Duration::from_secs(2);

/// The drain of a node's consumers; clones refer to the same.
#[derive(Clone, Debug)]
pub struct Drain {
    time: Duration,
    has_begun: watch::Sender<bool>,
}

/// The drain waits until every ticket is dropped.
#[derive(Clone, Debug)]
pub(crate) struct DrainTicket(watch::Receiver<bool>);

/// Why a node takes no consumer.
#[derive(Debug, thiserror::Error)]
#[error("this node is stopping, use another one")]
pub(crate) struct Draining;

impl Drain {
    /// A consumer gets up to `time`, which may be zero.
    pub fn new(time: Duration) -> Self {
        Self {
            time,
            has_begun: watch::Sender::new(false),
        }
    }

    pub(crate) fn time(&self) -> Duration {
        self.time
    }

    /// Lets a consumer in, unless the drain has begun.
    pub(crate) fn admit(&self) -> Result<DrainTicket, Draining> {
        let ticket = DrainTicket(self.has_begun.subscribe());
        if *ticket.0.borrow() {
            return Err(Draining);
        }
        Ok(ticket)
    }

    /// Begins the drain, and returns when the consumers are gone or have had their time.
    pub async fn run(&self) {
        if self.time.is_zero() {
            return;
        }
        self.has_begun.send_replace(true);
        if !self.has_begun.is_closed() {
            tracing::info!(up_to = ?self.time, "waiting for consumers to finish the messages that they hold");
        }
        drop(tokio::time::timeout(self.time + CLOSING_TIME_MAX, self.has_begun.closed()).await);
    }
}

impl DrainTicket {
    /// Returns when the drain has begun.
    pub(crate) async fn begun(mut self) {
        // An error is a node that is gone, which means the same.
        drop(self.0.wait_for(|has_begun| *has_begun).await);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;

    #[tokio::test(start_paused = true)]
    async fn a_drain_admits_nobody_and_ends_with_its_last_consumer() {
        let drain = Drain::new(Duration::from_secs(30));
        let ticket = drain.admit().unwrap();
        assert!(ticket.clone().begun().now_or_never().is_none());
        let mut running = std::pin::pin!(drain.run());
        assert!((&mut running).now_or_never().is_none());
        assert!(ticket.clone().begun().now_or_never().is_some());
        assert!(drain.admit().is_err());
        drop(ticket);
        assert!(running.now_or_never().is_some());
    }
}
