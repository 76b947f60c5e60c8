//! The task that hands one topic's messages to the cluster, one request at a time.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use nsquorum_api::forward::{ForwardAnswer, ForwardRequest, RefusedMessage};
use nsquorum_environment::Monotonic;
use nsquorum_ids::{ClusterId, Gap, Mark};
use nsquorum_protocol::TopicName;
use nsquorum_topic::Acknowledgement;

use super::destination::{Destination, ForwardAttempt, ForwardFailure};
use super::retry::Retry;
use super::uplink::Uplink;
use crate::broker::Outbox;
use crate::forwarding_state::allegiance::Allegiance;
use crate::forwarding_state::forward_requests::Keeping;
use crate::forwarding_state::host::TopicProgress;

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

const NAMELESS_CLUSTER: &str =
    "the node that answers names no cluster: upgrade the cluster before its forwarding nodes";

/// What has become of a request.
enum Outcome {
    /// The cluster has answered for its messages, and has confirmed its mark; or the topic is retired.
    Done,
    TryAgainAfter(Duration),
}

pub(super) struct Forwarder<D> {
    topic: TopicName,
    outbox: Outbox,
    uplink: Arc<Uplink<D>>,
    progress: Arc<TopicProgress>,
    keeps: bool,
    retry: Retry,
    reported_at: Option<Monotonic>,
}

impl<D: Destination> Forwarder<D> {
    pub(super) fn new(topic: TopicName, uplink: Arc<Uplink<D>>) -> Self {
        Self {
            outbox: uplink.broker.outbox(topic.clone()),
            retry: Retry::new(uplink.destination.address_count(), uplink.first_address),
            progress: uplink.host.progress_of(&topic),
            keeps: uplink.host.keeps() && !topic.is_ephemeral(),
            topic,
            uplink,
            reported_at: None,
        }
    }

    /// Never returns.
    pub(super) async fn run(mut self) {
        let mut leader_pause = FIRST_LEADER_PAUSE;
        let mut known_restores = self.uplink.host.restores.subscribe();
        loop {
            let restores = *known_restores.borrow_and_update();
            if !self.keeps {
                *self.progress.checked_for.lock() = restores;
            }
            let must_check = restores.is_some_and(|restores| !self.progress.is_checked_for(restores));
            let time_max = if must_check { Duration::ZERO } else { REPORT_EVERY };
            let backlog = tokio::select! {
                biased;
                backlog = self.outbox.wait(time_max, &self.progress.posted) => backlog,
                _ = known_restores.changed() => continue,
            };
            let Some(backlog) = backlog else {
                tokio::time::sleep(leader_pause).await;
                leader_pause = (2 * leader_pause).min(LEADER_PAUSE_MAX);
                continue;
            };
            leader_pause = FIRST_LEADER_PAUSE;
            let mut dead_letters = 0;
            let is_report_due = self
                .reported_at
                .is_none_or(|at| self.uplink.now().since(at) >= REPORT_EVERY);
            if backlog.dead_letters > 0 && is_report_due {
                dead_letters = backlog.dead_letters;
            }
            if backlog.has_messages || dead_letters > 0 || must_check {
                match self.forward_once(dead_letters, must_check).await {
                    Outcome::Done => {
                        self.progress.is_forbidden.store(false, Ordering::Relaxed);
                        let mut checked_for = self.progress.checked_for.lock();
                        // An answer from before the latest news confirms nothing.
                        if matches!(known_restores.has_changed(), Ok(false)) {
                            *checked_for = restores;
                        }
                    }
                    Outcome::TryAgainAfter(Duration::ZERO) => {}
                    Outcome::TryAgainAfter(pause) => tokio::time::sleep(pause).await,
                }
            }
        }
    }

    /// Sends the oldest messages. With `must_check` it asks about the topic's mark even if there are none.
    async fn forward_once(&mut self, dead_letters: u64, must_check: bool) -> Outcome {
        let uplink = Arc::clone(&self.uplink);
        // The semaphore is never closed.
        let _turn = uplink.turns.acquire().await;
        let Some(metadata) = uplink.broker.cluster().metadata() else {
            return Outcome::TryAgainAfter(FIRST_LEADER_PAUSE);
        };
        let cluster = metadata.hosts().followed();
        let mut lineage = None;
        let mut takers = Vec::new();
        if self.keeps {
            lineage = cluster.map(|cluster| cluster.lineage);
            takers = Allegiance::takers_to_resend(metadata.hosts());
        }
        drop(metadata);
        let Some(mut request) = self.outbox.read(self.retry.count_max(), lineage, takers).await else {
            return Outcome::TryAgainAfter(FIRST_LEADER_PAUSE);
        };
        request.dead_letters = dead_letters;
        request.expected.cluster = cluster.map(|cluster| cluster.id);
        if request.messages.is_empty() {
            if !must_check {
                request.expected.mark = None;
            }
            if dead_letters == 0 && request.expected.mark.is_none() {
                return Outcome::Done;
            }
        } else if self.keeps {
            // A mark tells the cluster that this host keeps copies. The default lies in no gap.
            request.expected.mark.get_or_insert_default();
        }
        let mut pause = Duration::ZERO;
        match self.send(&request).await {
            Ok(answer) => return self.take_answer(request, answer).await,
            Err(ForwardFailure::TooLarge(_)) if request.messages.len() > 1 => {
                self.retry.was_too_large(request.messages.len())
            }
            Err(ForwardFailure::TooLarge(reason)) if let [message] = &request.messages[..] => {
                let number = message.number;
                self.settle(request, vec![RefusedMessage { number, reason }], None);
            }
            Err(ForwardFailure::Forbidden(_)) if self.is_retired(&request) => {
                self.retry.succeeded();
                return Outcome::Done;
            }
            Err(failure) => {
                let is_forbidden = matches!(failure, ForwardFailure::Forbidden(_)) && request.messages.is_empty();
                self.progress
                    .is_forbidden
                    .fetch_or(is_forbidden && must_check, Ordering::Relaxed);
                let cause = failure.into_cause();
                pause = self.retry.failed();
                if self.retry.failures() == FAILURES_LOGGED_FROM && !is_forbidden {
                    tracing::warn!(topic = %self.topic, cause, "the cluster takes no messages; they wait on this disk");
                }
                self.outbox.fail(cause);
                uplink.destination.renew_credentials().await;
            }
        }
        Outcome::TryAgainAfter(pause)
    }

    /// For a topic to which the host has lost its right: whether it has nothing that the cluster could need.
    fn is_retired(&self, request: &ForwardRequest) -> bool {
        let has_tried_all = self.retry.failures() >= self.uplink.destination.address_count();
        let has_copies = self.progress.figures().is_none_or(|figures| figures.copy_bytes > 0);
        has_tried_all && !has_copies && request.messages.is_empty() && request.dead_letters == 0
    }

    fn take_gap(&mut self, lineage: ClusterId, mark: Mark, gap: Gap) -> Outcome {
        let topic = &self.topic;
        *self.progress.checked_for.lock() = None;
        let metadata = self.uplink.broker.cluster().metadata();
        if let Some(taker) = metadata.and_then(|metadata| Allegiance::taker_of(metadata.hosts(), mark, &gap)) {
            tracing::warn!(%topic, %taker, "the cluster lacks messages that another one has taken");
            self.outbox.strand(taker, lineage, gap);
        } else {
            if !self.retry.has_met_gap() {
                tracing::warn!(%topic, "the cluster has gone back, and lacks messages; resending the copies");
            }
            self.outbox.resend(lineage, gap);
        }
        Outcome::TryAgainAfter(self.retry.met_gap(gap))
    }

    async fn take_answer(&mut self, request: ForwardRequest, answer: ForwardAnswer) -> Outcome {
        if let Some(cluster) = answer.cluster {
            // The host has just begun to follow that cluster.
            if request.expected.excludes(cluster) {
                return Outcome::TryAgainAfter(self.retry.was_corrected());
            }
            if let Some(gap) = answer.gap {
                return self.take_gap(cluster.lineage, request.expected.mark.unwrap_or_default(), gap);
            }
        }
        if let Some(newest) = answer.newest {
            self.outbox.compare(request.run, newest).await;
            return Outcome::TryAgainAfter(self.retry.was_corrected());
        }
        if request.dead_letters > 0 {
            self.reported_at = Some(self.uplink.now());
        }
        let keep = match (answer.cluster, answer.mark) {
            (Some(cluster), Some(mark)) if self.keeps => Some(Keeping {
                acknowledgement: Acknowledgement {
                    lineage: cluster.lineage,
                    mark,
                },
                skipped: answer.skipped.into_iter().collect(),
                ignored: answer.ignored.into_iter().collect(),
                originals: answer.originals,
            }),
            _ => None,
        };
        self.settle(request, answer.refused, keep);
        Outcome::Done
    }

    /// Sends a request without messages to the cluster that `request` is meant for.
    async fn probe(&self, request: &ForwardRequest) -> Result<ForwardAnswer, ForwardFailure> {
        let mut question = ForwardRequest::default();
        question.expected.cluster = request.expected.cluster;
        self.ask_own_cluster(&question).await
    }

    async fn send(&self, request: &ForwardRequest) -> Result<ForwardAnswer, ForwardFailure> {
        if let [message] = &request.messages[..]
            && message.body.len() > ASK_LIMIT_ABOVE_BYTES
        {
            let limits = self.probe(request).await?;
            if message.body.len() as u64 > limits.max_msg_size {
                let reason = RefusedMessage::too_big(message.body.len(), limits.max_msg_size);
                return Err(ForwardFailure::TooLarge(reason));
            }
        }
        self.ask_own_cluster(request).await
    }

    /// Fails unless the cluster that answers is this host's, or becomes it.
    async fn ask_own_cluster(&self, request: &ForwardRequest) -> Result<ForwardAnswer, ForwardFailure> {
        let attempt = ForwardAttempt {
            address: self.retry.address(),
            failures: self.retry.failures(),
        };
        let answer = self.uplink.destination.send(attempt, &self.topic, request).await?;
        let cluster = answer
            .cluster
            .ok_or_else(|| ForwardFailure::Other(NAMELESS_CLUSTER.to_owned()))?;
        let recognised = self.uplink.recognise(attempt.address, cluster).await;
        recognised.map_err(ForwardFailure::Other)?;
        Ok(answer)
    }

    fn settle(&mut self, request: ForwardRequest, refused: Vec<RefusedMessage>, keep: Option<Keeping>) {
        if self.retry.failures() >= FAILURES_LOGGED_FROM {
            tracing::info!(topic = %self.topic, "the cluster takes messages again");
        }
        if let Some(last) = refused.last() {
            tracing::warn!(topic = %self.topic, count = refused.len(), last.reason, "the cluster refuses messages");
        }
        self.retry.succeeded();
        self.outbox.settle(request, refused, keep);
    }
}
