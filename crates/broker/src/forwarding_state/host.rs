//! What the tasks of a forwarding node share: the figures of its topics, and what it has heard of its cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use nsquorum_api::host_report::{ChannelOfTopic, LISTED_MAX, Restores};
use nsquorum_environment::{Clock, Monotonic};
use nsquorum_ids::ClusterId;
use nsquorum_protocol::{ChannelName, TopicName};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot, watch};

use super::forward_requests::{OutboxFigures, PostedFigures};

/// How long an unfinished confirmation is continued. With many topics it takes more than one `node check`.
const CONFIRMATION_CONTINUED_FOR: Duration = Duration::from_secs(30);
/// How long a refused channel, a changed cluster and an early release are shown.
const SHOWN_FOR: Duration = Duration::from_secs(86_400);
/// How long an incomplete resend is shown.
const INCOMPLETE_SHOWN_FOR: Duration = Duration::from_secs(7 * 86_400);
/// Reports fail for a moment whenever the cluster restarts.
const FAILURE_SHOWN_AFTER: Duration = Duration::from_secs(10);
/// Copies may take this much even on a full disk: releasing less frees no file.
const BYTES_ON_FULL_DISK: u64 = 4 << 20;
/// Callers that wait for a report. Further ones wait for room.
const REPORT_REQUESTS_MAX: usize = 64;

/// What a forwarding node is told.
#[derive(Clone, Debug)]
pub struct HostSettings {
    /// The id of its data directory.
    pub directory: ClusterId,
    /// Its name at the cluster.
    pub name: String,
    /// `--forward-keep`.
    pub keep_for: Option<Duration>,
    /// `--forward-keep-bytes`.
    pub keep_bytes: u64,
}

/// What a forwarding node warns of.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostWarnings {
    /// Why its reports fail.
    pub report_failure: Option<String>,
    /// Channels that it has refused, and that the cluster is not known to have.
    pub refused_channels: Vec<ChannelOfTopic>,
    /// Topics of which the cluster lacks messages whose copies were released.
    pub incomplete_topics: BTreeSet<String>,
    /// Topics of which another cluster has taken messages.
    pub stranded_topics: BTreeSet<String>,
    /// Those clusters.
    pub stranded_at: BTreeSet<ClusterId>,
    /// Whether it has copies of messages that only one of two clusters has taken.
    pub has_stranded_copies: bool,
    /// Topics whose copies the cluster cannot confirm, because the node has no right to them.
    pub forbidden_topics: Vec<String>,
    /// A second cluster of its lineage that answers.
    pub rival: Option<ClusterId>,
    /// Whether it has released copies before their time, for lack of room.
    pub lacks_room: bool,
}

/// One topic, as its leader and its forwarder have left it.
#[derive(Debug, Default)]
pub(crate) struct TopicProgress {
    pub(crate) posted: PostedFigures,
    /// After these restores the cluster has confirmed the topic's last mark.
    pub(crate) checked_for: Mutex<Option<Restores>>,
    /// Whether that check fails for lack of the right to the topic.
    pub(crate) is_forbidden: AtomicBool,
}

/// Asks for a report now.
pub(crate) struct ReportRequest {
    pub(crate) is_last: bool,
    /// Dropped if the node's cluster does not answer.
    pub(crate) answer: oneshot::Sender<Restores>,
}

struct Dated<T> {
    since: Monotonic,
    what: T,
}

#[derive(Default)]
struct Findings {
    rival: Option<ClusterId>,
    early_release_at: Option<Monotonic>,
    report_failure: Option<Dated<String>>,
    refused_channels: BTreeMap<ChannelOfTopic, Monotonic>,
}

/// A forwarding node.
pub struct Host {
    pub(crate) settings: HostSettings,
    /// As the cluster has last named them.
    pub(crate) restores: watch::Sender<Option<Restores>>,
    pub(crate) report_requests: tokio::sync::Mutex<mpsc::Receiver<ReportRequest>>,
    ask_for_report: mpsc::Sender<ReportRequest>,
    topics: Mutex<BTreeMap<TopicName, Arc<TopicProgress>>>,
    findings: Mutex<Findings>,
    confirming_since: Mutex<Option<Monotonic>>,
    spare_bytes: AtomicU64,
    clock: Arc<dyn Clock>,
}

impl TopicProgress {
    /// `None` until the topic has had a leader.
    pub(crate) fn figures(&self) -> Option<OutboxFigures> {
        self.posted.lock().clone()
    }

    pub(crate) fn is_checked_for(&self, restores: Restores) -> bool {
        *self.checked_for.lock() == Some(restores)
    }
}

impl Host {
    pub(crate) fn new(settings: HostSettings, clock: Arc<dyn Clock>) -> Self {
        let (ask_for_report, report_requests) = mpsc::channel(REPORT_REQUESTS_MAX);
        Self {
            settings,
            restores: watch::Sender::new(None),
            report_requests: tokio::sync::Mutex::new(report_requests),
            ask_for_report,
            topics: Mutex::default(),
            findings: Mutex::default(),
            confirming_since: Mutex::default(),
            spare_bytes: AtomicU64::new(u64::MAX),
            clock,
        }
    }

    /// Whether it has `--forward-keep`.
    pub const fn keeps(&self) -> bool {
        self.settings.keep_for.is_some()
    }

    /// Says how much may be written before the disk refuses publishes. Copies give way beyond that.
    pub fn set_spare_bytes(&self, bytes: u64) {
        self.spare_bytes.store(bytes, Ordering::Relaxed);
    }

    /// What the copies of all topics may take now.
    pub(crate) fn copy_bytes_max(&self) -> u64 {
        if !self.keeps() {
            return 0;
        }
        let spare_bytes = self.spare_bytes.load(Ordering::Relaxed);
        self.settings.keep_bytes.min(spare_bytes.max(BYTES_ON_FULL_DISK))
    }

    pub(crate) fn progress_of(&self, topic: &TopicName) -> Arc<TopicProgress> {
        Arc::clone(self.topics.lock().entry(topic.clone()).or_default())
    }

    pub(crate) fn forget_topic(&self, topic: &TopicName) {
        self.topics.lock().remove(topic);
    }

    pub(crate) fn topics(&self) -> BTreeMap<TopicName, Arc<TopicProgress>> {
        self.topics.lock().clone()
    }

    pub(crate) fn note_restores(&self, restores: Restores) {
        self.restores
            .send_if_modified(|known| known.replace(restores) != Some(restores));
    }

    pub(crate) fn begin_confirmation(&self) {
        let now = self.clock.now();
        let mut since = self.confirming_since.lock();
        if since.is_some_and(|since| now.since(since) < CONFIRMATION_CONTINUED_FOR) {
            return;
        }
        *since = Some(now);
        self.check_marks_again();
    }

    /// A cluster that runs on an old copy of its data names no restore.
    pub(crate) fn check_marks_again(&self) {
        // Voids the answers that are under way.
        self.restores.send_modify(|_| {});
        for topic in self.topics().values() {
            *topic.checked_for.lock() = None;
        }
        // Wakes the forwarders.
        self.restores.send_modify(|_| {});
    }

    pub(crate) fn end_confirmation(&self) {
        *self.confirming_since.lock() = None;
    }

    /// Sends a report, and returns the restores that the node's cluster names in its answer.
    pub(crate) async fn report_now(&self, is_last: bool) -> Option<Restores> {
        let (answer, answered) = oneshot::channel();
        self.ask_for_report.send(ReportRequest { is_last, answer }).await.ok()?;
        answered.await.ok()
    }

    /// Sends the last report. The cluster forgets a host that has nothing left.
    pub async fn sign_off(&self) {
        self.report_now(true).await;
    }

    pub(crate) fn note_report_failure(&self, cause: Option<String>) {
        let failure = &mut self.findings.lock().report_failure;
        let since = failure.as_ref().map_or(self.clock.now(), |earlier| earlier.since);
        *failure = cause.map(|what| Dated { since, what });
    }

    pub(crate) fn is_reporting(&self) -> bool {
        self.findings.lock().report_failure.is_none()
    }

    pub(crate) fn note_rival(&self, rival: Option<ClusterId>) {
        self.findings.lock().rival = rival;
    }

    pub(crate) fn note_early_release(&self) {
        self.findings.lock().early_release_at = Some(self.clock.now());
    }

    /// A client wanted this channel here. It will miss messages unless the cluster has it.
    pub(crate) fn note_refused_channel(&self, topic: &TopicName, channel: &ChannelName) {
        if channel.is_ephemeral() {
            return;
        }
        let name = ChannelOfTopic {
            topic: topic.to_string(),
            channel: channel.to_string(),
        };
        let refused = &mut self.findings.lock().refused_channels;
        let has_room = refused.len() < LISTED_MAX || refused.contains_key(&name);
        if has_room && refused.insert(name, self.clock.now()).is_none() {
            tracing::warn!(%topic, %channel, "refused a channel or its consumer: they belong to the cluster");
        }
    }

    pub(crate) fn forget_refused_channels(&self, existing: &[ChannelOfTopic]) {
        self.findings
            .lock()
            .refused_channels
            .retain(|name, _| !existing.contains(name));
    }

    /// `stranded_at` names the cluster at which the messages of a taker are stranded, if they are.
    pub(crate) fn warnings(&self, stranded_at: impl Fn(ClusterId) -> Option<ClusterId>) -> HostWarnings {
        let now = self.clock.now();
        let of_topics = self.warnings_of_topics(stranded_at);
        let mut findings = self.findings.lock();
        findings.refused_channels.retain(|_, at| now.since(*at) < SHOWN_FOR);
        let lasting_failure = findings
            .report_failure
            .as_ref()
            .filter(|failure| now.since(failure.since) >= FAILURE_SHOWN_AFTER);
        HostWarnings {
            report_failure: lasting_failure.map(|failure| failure.what.clone()),
            refused_channels: findings.refused_channels.keys().cloned().collect(),
            rival: findings.rival,
            lacks_room: self.keeps() && findings.early_release_at.is_some_and(|at| now.since(at) < SHOWN_FOR),
            ..of_topics
        }
    }

    fn warnings_of_topics(&self, stranded_at: impl Fn(ClusterId) -> Option<ClusterId>) -> HostWarnings {
        let now = self.clock.wall().as_nanos();
        let mut warnings = HostWarnings::default();
        for (topic, progress) in self.topics() {
            let Some(figures) = progress.figures() else { continue };
            let found_ago = figures
                .incomplete_at
                .map(|at| Duration::from_nanos(now.saturating_sub(at.0)));
            if found_ago.is_some_and(|ago| ago < INCOMPLETE_SHOWN_FOR) {
                warnings.incomplete_topics.insert(topic.to_string());
            }
            if figures.copy_bytes > 0 && progress.is_forbidden.load(Ordering::Relaxed) {
                warnings.forbidden_topics.push(topic.to_string());
            }
            if !self.keeps() {
                continue;
            }
            for taker in figures.takers {
                let Some(cluster) = stranded_at(taker.lineage) else {
                    continue;
                };
                if taker.has_copies {
                    warnings.stranded_topics.insert(topic.to_string());
                    warnings.stranded_at.insert(cluster);
                    warnings.has_stranded_copies = true;
                } else {
                    warnings.incomplete_topics.insert(topic.to_string());
                }
            }
        }
        warnings
    }
}

#[cfg(test)]
mod tests {
    use nsquorum_environment::Environment;

    use super::*;

    #[tokio::test]
    async fn a_full_disk_leaves_room_for_some_copies_within_the_flag() {
        for (keep_bytes, room) in [(1 << 30, 4 << 20), (1 << 10, 1 << 10)] {
            let settings = HostSettings {
                directory: ClusterId::new([1; 16]),
                name: "web1".to_owned(),
                keep_for: Some(Duration::MAX),
                keep_bytes,
            };
            let host = Host::new(settings, Environment::system().clock);
            host.set_spare_bytes(0);
            assert_eq!(host.copy_bytes_max(), room);
        }
    }
}
