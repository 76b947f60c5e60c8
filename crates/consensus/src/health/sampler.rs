//! Measures this node, judges it, and publishes its report.

use std::sync::Arc;
use std::time::Duration;

use nsquorum_environment::Monotonic;
use nsquorum_ids::NodeId;
use nsquorum_storage::DiskActivity;
use tokio::sync::watch;

use super::board::HealthBoard;
use super::disk::DiskWatch;
use super::echoes::Echoes;
use super::link::LinkState;
use super::report::HealthReport;
use super::stop_mark::StopStage;
use super::survey::Survey;
use super::verdict::{Sickness, Verdict};
use super::verdict_rules::VerdictRules;
use crate::liveness::{HEARTBEAT_INTERVAL, LEADER_LEASE};
use crate::metadata::MetadataState;
use crate::raft::activity::Activity;
use crate::replicas::membership::Membership;

/// Of a longer gap between two looks only this much counts: the rest was a pause of this process.
const ELAPSED_MAX: Duration = HEARTBEAT_INTERVAL.saturating_mul(3);
/// A node without links looks only to name a hanging disk in its status.
const ALONE_INTERVAL: Duration = Duration::from_secs(2);

pub(crate) struct HealthSampler {
    board: Arc<HealthBoard>,
    activity: DiskActivity,
    proposing: Arc<Activity>,
    metadata: watch::Receiver<Arc<MetadataState>>,
    /// Of the metadata group.
    membership: watch::Receiver<Arc<Membership>>,
    disk: DiskWatch,
    rules: VerdictRules,
    /// What the rules said last.
    judged: Verdict,
    looked: Option<Monotonic>,
}

impl HealthSampler {
    pub(crate) fn new(
        board: Arc<HealthBoard>,
        activity: DiskActivity,
        proposing: Arc<Activity>,
        metadata: watch::Receiver<Arc<MetadataState>>,
        membership: watch::Receiver<Arc<Membership>>,
    ) -> Self {
        Self {
            rules: VerdictRules::new(board.me()),
            board,
            activity,
            proposing,
            metadata,
            membership,
            disk: DiskWatch::default(),
            judged: Verdict::Fit,
            looked: None,
        }
    }

    /// Samples a node without links, until `stop`.
    pub(crate) async fn run_alone(mut self, mut stop: watch::Receiver<bool>) {
        while tokio::time::timeout(ALONE_INTERVAL, stop.changed()).await.is_err() {
            self.conclude(HealthReport::default(), &[], ALONE_INTERVAL);
        }
    }

    /// Samples a node with links. To be called before each round of heartbeats.
    pub(crate) fn look(&mut self, now: Monotonic, echoes: &Echoes) {
        let before = self.looked.replace(now).unwrap_or(now);
        let elapsed = now.since(before).min(ELAPSED_MAX);
        let mut others: Vec<NodeId> = self.metadata.borrow().members().collect();
        others.retain(|node| *node != self.board.me());
        self.activity.set_probing(!others.is_empty());
        let mut report = HealthReport::default();
        for (node, link) in echoes.look(&others, now, elapsed) {
            if link != LinkState::Fast {
                report.doubtful_links.push(node);
            }
            if link == LinkState::Stuck {
                report.stuck_links.push(node);
            }
        }
        report.link_delays_ms = echoes.link_delays_ms(&others);
        let mut in_service = others.clone();
        in_service.retain(|node| !self.board.verdict(*node).is_withdrawn());
        self.rules.set_dead_link(echoes.has_dead_link(&in_service));
        self.conclude(report, &others, elapsed);
    }

    /// Adds the disk's state and the verdict to a report, and publishes it.
    fn conclude(&mut self, mut report: HealthReport, others: &[NodeId], elapsed: Duration) {
        let beat = self.proposing.load().beat.unwrap_or_default();
        metrics::gauge!("nsquorum_beat_seconds").set(beat.as_secs_f64());
        let me = self.board.me();
        let metadata = Arc::clone(&self.metadata.borrow());
        let membership = Arc::clone(&self.membership.borrow());
        report.disk = self.disk.look(elapsed, &self.activity.under_way());
        report.reaches_majority = self.board.has_majority_within(&membership, LEADER_LEASE);
        // Without a majority this node knows too little of the others to change its mind.
        if report.reaches_majority {
            let mut reports = self.board.reports_of(others);
            reports.insert(
                me,
                HealthReport {
                    verdict: self.judged,
                    ..report.clone()
                },
            );
            self.judged = self.rules.look(elapsed, &Survey::new(reports), &membership);
        }
        let is_being_removed =
            metadata.nodes.is_removed(me) || metadata.nodes.is_leaving(me) && metadata.removable_nodes().contains(&me);
        // Members of an older release may go on serving. They must not send this node clients, replicas or leaderships.
        // A new cluster has no topic, and its nodes must be fit for the first one.
        let waits_for_members = !metadata.may_serve() && metadata.topic_count() > 0 && !others.is_empty();
        report.verdict = if self.judged.is_withdrawn() {
            self.judged
        } else if !self.board.has_majority(&membership) {
            Verdict::NoMajority
        } else if is_being_removed || waits_for_members || self.board.stop_stage() == StopStage::Leaving {
            Verdict::Leaving
        } else {
            self.judged
        };
        let before = self.board.verdict(me);
        // A node that has just joined has not copied the membership yet.
        if report.verdict != before && !membership.voters().is_empty() {
            log_change(before, &report);
        }
        self.board.publish(report);
    }
}

fn log_change(before: Verdict, report: &HealthReport) {
    let verdict: &str = report.verdict.into();
    if matches!(report.verdict, Verdict::SlowDisk | Verdict::Sick(_) | Verdict::Out(_)) {
        tracing::warn!(verdict, disk = ?report.disk, stuck_links = ?report.stuck_links, "this node is not well");
    } else {
        tracing::info!(verdict, "this node's health has changed");
    }
    let cause = match report.verdict {
        Verdict::Out(Sickness::Disk) => "disk",
        Verdict::Out(Sickness::Link) => "link",
        Verdict::NoMajority => "no_majority",
        _ => return,
    };
    if !before.is_withdrawn() {
        metrics::counter!("nsquorum_node_outs_total", "cause" => cause).increment(1);
    }
}
