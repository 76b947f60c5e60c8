//! The task that hands one topic's messages to the cluster, one request at a time.

use std::sync::Arc;
use std::time::Duration;

use nsquorum_api::forward::{ForwardRequest, RefusedMessage};
use nsquorum_environment::{Clock, Environment, Monotonic};
use nsquorum_protocol::TopicName;
use tokio::sync::Semaphore;

use super::destination::{Destination, ForwardAttempt, ForwardFailure};
use super::retry::Retry;
use crate::broker::{Broker, Outbox};

/// Requests of all topics that are under way. Each holds its messages in memory, and a connection.
pub const FORWARD_REQUESTS_MAX: usize = 32;

/// How often the cluster hears of dead letters. An ephemeral topic ends when it has been idle for so long, and
/// refuses a publish in that moment. So this is not a round number, which a periodic producer would keep hitting.
const REPORT_EVERY: Duration = Duration::from_secs(53);

/// The pause while the topic has no leader here. It doubles, because a damaged topic never gets one.
const FIRST_LEADER_PAUSE: Duration = Duration::from_millis(2);
const LEADER_PAUSE_MAX: Duration = Duration::from_secs(1);

/// One failure is usual when a leader changes or an idle connection was closed.
const FAILURES_LOGGED_FROM: usize = 2;

/// Before a larger message, an empty request asks for the cluster's limit: a node may hang up before we read its
/// refusal.
const ASK_LIMIT_ABOVE_BYTES: usize = 1 << 20;

/// What the forwarders of all topics share.
pub(super) struct Uplink<D> {
    destination: D,
    /// Random, so that the hosts spread over the cluster's nodes.
    first_address: usize,
    turns: Semaphore,
}

impl<D: Destination> Uplink<D> {
    pub(super) fn new(destination: D, environment: &Environment) -> Self {
        Self {
            first_address: environment.random.below(destination.address_count() as u64) as usize,
            destination,
            turns: Semaphore::new(FORWARD_REQUESTS_MAX),
        }
    }
}

pub(super) struct Forwarder<D> {
    topic: TopicName,
    outbox: Outbox,
    uplink: Arc<Uplink<D>>,
    clock: Arc<dyn Clock>,
    retry: Retry,
    reported_at: Option<Monotonic>,
}

impl<D: Destination> Forwarder<D> {
    pub(super) fn new(broker: &Broker, topic: TopicName, uplink: Arc<Uplink<D>>) -> Self {
        Self {
            outbox: broker.outbox(topic.clone()),
            retry: Retry::new(uplink.destination.address_count(), uplink.first_address),
            topic,
            uplink,
            clock: Arc::clone(&broker.environment().clock),
            reported_at: None,
        }
    }

    /// Never returns.
    pub(super) async fn run(mut self) {
        let mut leader_pause = FIRST_LEADER_PAUSE;
        loop {
            let Some(backlog) = self.outbox.wait(REPORT_EVERY).await else {
                tokio::time::sleep(leader_pause).await;
                leader_pause = (2 * leader_pause).min(LEADER_PAUSE_MAX);
                continue;
            };
            leader_pause = FIRST_LEADER_PAUSE;
            let mut dead_letters = 0;
            let is_report_due = self
                .reported_at
                .is_none_or(|at| self.clock.now().since(at) >= REPORT_EVERY);
            if backlog.dead_letters > 0 && is_report_due {
                dead_letters = backlog.dead_letters;
            }
            if backlog.has_messages || dead_letters > 0 {
                let pause = self.forward_once(dead_letters).await;
                if !pause.is_zero() {
                    tokio::time::sleep(pause).await;
                }
            }
        }
    }

    /// Sends the oldest messages. Returns how long to wait before the next request.
    async fn forward_once(&mut self, dead_letters: u64) -> Duration {
        let uplink = Arc::clone(&self.uplink);
        // The semaphore is never closed.
        let _turn = uplink.turns.acquire().await;
        let mut request = self.outbox.read(self.retry.count_max()).await.unwrap_or_default();
        request.dead_letters = dead_letters;
        if request.messages.is_empty() && dead_letters == 0 {
            return Duration::ZERO;
        }
        match self.send(&request).await {
            Ok(refused) => {
                if dead_letters > 0 {
                    self.reported_at = Some(self.clock.now());
                }
                self.settle(request, refused);
            }
            Err(ForwardFailure::OtherNewest(newest)) => {
                self.outbox.compare(request.run, newest).await;
                return self.retry.was_told_newest();
            }
            Err(ForwardFailure::TooLarge(_)) if request.messages.len() > 1 => {
                self.retry.was_too_large(request.messages.len())
            }
            Err(ForwardFailure::TooLarge(reason)) if let [message] = &request.messages[..] => {
                let number = message.number;
                self.settle(request, vec![RefusedMessage { number, reason }]);
            }
            Err(ForwardFailure::TooLarge(cause) | ForwardFailure::Other(cause)) => {
                let pause = self.retry.failed();
                if self.retry.failures() == FAILURES_LOGGED_FROM {
                    tracing::warn!(topic = %self.topic, cause, "the cluster takes no messages; they wait on this disk");
                }
                self.outbox.fail(cause);
                uplink.destination.renew_credentials().await;
                return pause;
            }
        }
        Duration::ZERO
    }

    /// Returns the messages that the cluster refuses. It has all others.
    async fn send(&self, request: &ForwardRequest) -> Result<Vec<RefusedMessage>, ForwardFailure> {
        let destination = &self.uplink.destination;
        let attempt = ForwardAttempt {
            address: self.retry.address(),
            failures: self.retry.failures(),
        };
        if let [message] = &request.messages[..]
            && message.body.len() > ASK_LIMIT_ABOVE_BYTES
        {
            let limits = destination
                .send(attempt, &self.topic, &ForwardRequest::default())
                .await?;
            if message.body.len() as u64 > limits.max_msg_size {
                let reason = RefusedMessage::too_big(message.body.len(), limits.max_msg_size);
                return Err(ForwardFailure::TooLarge(reason));
            }
        }
        Ok(destination.send(attempt, &self.topic, request).await?.refused)
    }

    fn settle(&mut self, request: ForwardRequest, refused: Vec<RefusedMessage>) {
        if self.retry.failures() >= FAILURES_LOGGED_FROM {
            tracing::info!(topic = %self.topic, "the cluster takes messages again");
        }
        if let Some(last) = refused.last() {
            tracing::warn!(topic = %self.topic, count = refused.len(), last.reason, "the cluster refuses messages");
        }
        self.retry.succeeded();
        self.outbox.settle(request, refused);
    }
}
