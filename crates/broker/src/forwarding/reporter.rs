//! The task that tells the cluster how this host is, and so hears of restores while the host is idle.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use nsquorum_api::host_report::{Holdings, HostReport, Restores};
use nsquorum_environment::Monotonic;
use nsquorum_protocol::TopicName;

use super::copy_limits::Expiry;
use super::destination::Destination;
use super::uplink::Uplink;

const REPORT_EVERY: Duration = Duration::from_secs(10);
/// After news of a restore. The pause then doubles, so the cluster soon hears that the host has resent.
const FOLLOW_UP_AFTER: Duration = Duration::from_millis(500);
/// However often `node check` asks.
const PAUSE_MIN: Duration = Duration::from_millis(50);
/// How long the first report waits for the topics' figures.
const FIGURES_AWAITED_MAX: Duration = Duration::from_secs(5);

/// How many messages each topic had ever had at some time.
type PublishCounts = BTreeMap<TopicName, u64>;

pub(super) struct Reporter<'a, D> {
    uplink: &'a Uplink<D>,
    address: usize,
    /// At least one period old, or from the start.
    older_counts: PublishCounts,
    newer_counts: PublishCounts,
    counted_at: Monotonic,
}

impl<'a, D: Destination> Reporter<'a, D> {
    pub(super) fn new(uplink: &'a Uplink<D>) -> Self {
        Self {
            uplink,
            address: uplink.first_address,
            older_counts: PublishCounts::new(),
            newer_counts: PublishCounts::new(),
            counted_at: uplink.now(),
        }
    }

    /// Returns after the last report.
    pub(super) async fn run(mut self) {
        let uplink = self.uplink;
        let mut requests = uplink.host.report_requests.lock().await;
        self.await_figures().await;
        self.newer_counts = self.publish_counts();
        self.count_publishes();
        let mut expiry = Expiry::default();
        let mut waiting = Vec::new();
        let mut last_heard = None;
        let mut pause = FOLLOW_UP_AFTER;
        loop {
            waiting.extend(std::iter::from_fn(|| requests.try_recv().ok()));
            if uplink.now().since(self.counted_at) >= REPORT_EVERY {
                self.count_publishes();
            }
            let is_last = waiting.iter().any(|request| request.is_last);
            let outcome = self.report(is_last).await;
            uplink.host.note_report_failure(outcome.clone().err());
            for request in waiting.drain(..) {
                if let Ok(restores) = outcome {
                    // The caller may be gone.
                    _ = request.answer.send(restores);
                }
            }
            if is_last {
                return;
            }
            pause = (2 * pause).min(REPORT_EVERY);
            match outcome {
                Ok(restores) => {
                    expiry.release_confirmed(uplink, restores);
                    if last_heard.replace(restores) != Some(restores) {
                        pause = FOLLOW_UP_AFTER;
                    }
                }
                Err(_) => uplink.destination.renew_credentials().await,
            }
            tokio::time::sleep(PAUSE_MIN).await;
            waiting.extend(tokio::time::timeout(pause, requests.recv()).await.ok().flatten());
        }
    }

    async fn await_figures(&self) {
        let until = self.uplink.now() + FIGURES_AWAITED_MAX;
        let lacks_figures = || {
            self.uplink
                .host
                .topics()
                .values()
                .any(|topic| topic.figures().is_none())
        };
        while lacks_figures() && self.uplink.now() < until {
            tokio::time::sleep(PAUSE_MIN).await;
        }
    }

    fn publish_counts(&self) -> PublishCounts {
        let topics = self.uplink.host.topics().into_iter();
        topics
            .map(|(name, topic)| (name, topic.figures().map_or(u64::MAX, |figures| figures.published)))
            .collect()
    }

    fn count_publishes(&mut self) {
        let counts = self.publish_counts();
        self.older_counts = std::mem::replace(&mut self.newer_counts, counts);
        self.counted_at = self.uplink.now();
    }

    /// Tries each address once. A failure has all their causes, since only one may name the way out.
    async fn report(&mut self, is_last: bool) -> Result<Restores, String> {
        let address_count = self.uplink.destination.address_count();
        let mut causes = BTreeSet::new();
        for _ in 0..address_count {
            match self.report_to_address(is_last).await {
                Ok(restores) => return Ok(restores),
                Err(why) => _ = causes.insert(why),
            }
            self.address = (self.address + 1) % address_count;
        }
        Err(Vec::from_iter(causes).join("; "))
    }

    async fn report_to_address(&self, is_last: bool) -> Result<Restores, String> {
        let uplink = self.uplink;
        let report = self.present_report(is_last);
        let mut answer = uplink.destination.report(self.address, &report).await?;
        uplink.recognise(answer.cluster).await?;
        // A cluster does not record the report of another cluster's host.
        if report.cluster.is_some_and(|earlier| earlier != answer.cluster) {
            answer = uplink
                .destination
                .report(self.address, &self.present_report(is_last))
                .await?;
            uplink.recognise(answer.cluster).await?;
        }
        uplink.host.forget_refused_channels(&answer.existing_channels);
        let restores = answer.restores.ok_or("the cluster's node is not ready")?;
        uplink.host.note_restores(restores);
        Ok(restores)
    }

    fn present_report(&self, is_last: bool) -> HostReport {
        let host = &self.uplink.host;
        let warnings = host.warnings();
        let mut holdings = Holdings {
            incomplete_topics: warnings.incomplete_topics,
            ..Holdings::default()
        };
        let mut resent_for = *host.restores.borrow();
        for (name, topic) in host.topics() {
            // Before the figures: a topic is checked only when they show what it has reopened.
            resent_for.take_if(|restores| !topic.is_checked_for(*restores));
            let Some(figures) = topic.figures() else {
                // A topic that has had no leader for so long may have any backlog.
                holdings.is_behind |= is_last || self.older_counts.contains_key(&name);
                continue;
            };
            if figures.is_resending {
                resent_for = None;
            }
            let recent = figures
                .published
                .saturating_sub(self.older_counts.get(&name).copied().unwrap_or(0));
            holdings.is_behind |= figures.is_resending || figures.waiting > if is_last { 0 } else { recent };
            holdings.waiting += figures.waiting;
            holdings.dead_letters += figures.dead_letters;
        }
        HostReport {
            resent_for,
            refused_channels: warnings.refused_channels,
            stops: is_last,
            ..self.uplink.report_of(Some(holdings))
        }
    }
}
