//! The task that tells the cluster how this host is, and so hears of restores while the host is idle.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use nsquorum_api::host_report::{Holdings, HostReport, LISTED_MAX, Restores};
use nsquorum_consensus::HostsChange;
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

/// Of the cluster's processes, and of the host's own. The oldest are forgotten.
const PROCESSES_MAX: usize = 32;
/// A full disk must not hold up the reports.
const STORING_TIME_MAX: Duration = Duration::from_secs(1);

/// How many messages each topic had ever had at some time.
type PublishCounts = BTreeMap<TopicName, u64>;

pub(super) struct Reporter<'a, D> {
    uplink: &'a Uplink<D>,
    address: usize,
    /// At least one period old, or from the start.
    older_counts: PublishCounts,
    newer_counts: PublishCounts,
    counted_at: Monotonic,
    /// See [`HostReport::cluster_processes`].
    cluster_processes: Vec<u64>,
    /// See [`HostReport::processes`].
    processes: Vec<u64>,
    /// Whether the last answer has made the topics check their marks.
    has_news: bool,
}

fn push_process(processes: &mut Vec<u64>, process: u64) {
    processes.push(process);
    processes.drain(..processes.len().saturating_sub(PROCESSES_MAX));
}

impl<'a, D: Destination> Reporter<'a, D> {
    pub(super) fn new(uplink: &'a Uplink<D>) -> Self {
        Self {
            uplink,
            address: uplink.first_address,
            older_counts: PublishCounts::new(),
            newer_counts: PublishCounts::new(),
            counted_at: uplink.now(),
            cluster_processes: Vec::new(),
            processes: Vec::new(),
            has_news: false,
        }
    }

    /// Returns after the last report.
    pub(super) async fn run(mut self) {
        let uplink = self.uplink;
        let mut requests = uplink.host.report_requests.lock().await;
        self.note_start().await;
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
                    if last_heard.replace(restores) != Some(restores) || self.has_news {
                        pause = FOLLOW_UP_AFTER;
                    }
                    self.forget_earlier_processes().await;
                }
                Err(_) => uplink.destination.renew_credentials().await,
            }
            tokio::time::sleep(PAUSE_MIN).await;
            waiting.extend(tokio::time::timeout(pause, requests.recv()).await.ok().flatten());
        }
    }

    async fn note_start(&mut self) {
        let broker = &self.uplink.broker;
        if let Some(metadata) = broker.cluster().metadata()
            && let Some(process) = broker.cluster().process()
        {
            self.processes = metadata.hosts().processes().to_vec();
            push_process(&mut self.processes, process);
            self.store_processes().await;
        }
    }

    /// They are named only once, because this host may be the clone of one that still runs.
    async fn forget_earlier_processes(&mut self) {
        if self.processes.len() > 1 {
            self.processes.drain(..self.processes.len() - 1);
            self.store_processes().await;
        }
    }

    /// After a failure the cluster may list this host under two names.
    async fn store_processes(&self) {
        let change = HostsChange::Processes(self.processes.clone());
        let storing = self.uplink.broker.cluster().change_hosts(change);
        drop(tokio::time::timeout(STORING_TIME_MAX, storing).await);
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

    async fn report_to_address(&mut self, is_last: bool) -> Result<Restores, String> {
        let uplink = self.uplink;
        let report = self.present_report(is_last);
        let mut answer = uplink.destination.report(self.address, &report).await?;
        uplink.recognise(self.address, answer.cluster).await?;
        // A cluster does not record the report of another cluster's host.
        if report.cluster.is_some_and(|earlier| earlier != answer.cluster) {
            answer = uplink
                .destination
                .report(self.address, &self.present_report(is_last))
                .await?;
            uplink.recognise(self.address, answer.cluster).await?;
        }
        uplink.host.forget_refused_channels(&answer.existing_channels);
        let restores = answer.restores.ok_or("the cluster's node is not ready")?;
        self.has_news = uplink.note_recalled(answer.cluster, answer.recalled).await?;
        if let Some(process) = answer
            .process
            .filter(|process| !self.cluster_processes.contains(process))
        {
            push_process(&mut self.cluster_processes, process);
            self.has_news = true;
        }
        if self.has_news {
            uplink.host.check_marks_again();
        }
        uplink.host.note_restores(restores);
        Ok(restores)
    }

    fn present_report(&self, is_last: bool) -> HostReport {
        let host = &self.uplink.host;
        let mut holdings = Holdings::default();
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
            holdings.has_copies |= figures.copy_bytes > 0;
            holdings.waiting += figures.waiting;
            holdings.dead_letters += figures.dead_letters;
        }
        // After the checks too, which may have found a loss.
        let warnings = self.uplink.broker.host_warnings();
        let incomplete = warnings.incomplete_topics.union(&warnings.stranded_topics);
        holdings.incomplete_topics = incomplete.take(LISTED_MAX).cloned().collect();
        holdings.stranded_at = warnings.stranded_at.into_iter().take(LISTED_MAX).collect();
        if let Some(erasure) = self.uplink.broker.erasure() {
            holdings.erase_within_seconds = Some(erasure.within_seconds);
            holdings.is_erase_overdue = !erasure.overdue.is_empty();
        }
        HostReport {
            resent_for,
            cluster_processes: self.cluster_processes.clone(),
            processes: self.processes.clone(),
            refused_channels: warnings.refused_channels,
            stops: is_last,
            ..self.uplink.report_of(Some(holdings))
        }
    }
}
