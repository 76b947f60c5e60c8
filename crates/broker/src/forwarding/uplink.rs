//! The way to the cluster, which all forwarders share, and the choice of that cluster.
//!
//! A host stays with its cluster while any of its addresses answers as that one. Otherwise it follows a cluster of the
//! same lineage, or one that has adopted it. Without `--forward-keep` it also follows a stranger.
//!
//! An adoption counts only if the host has not heard from its own cluster since. Otherwise every restart of that
//! cluster would send the host away.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use nsquorum_api::host_report::{Holdings, HostReport, ReportAnswer, Restores};
use nsquorum_consensus::HostsChange;
use nsquorum_environment::Monotonic;
use nsquorum_ids::ClusterIdentity;
use tokio::sync::{Mutex, Semaphore};

use super::destination::Destination;
use crate::broker::Broker;
use crate::host::Host;

/// Requests of all topics that are under way. Each holds its messages in memory, and a connection.
pub const FORWARD_REQUESTS_MAX: usize = 32;

/// How long the forwarders share the result of asking all addresses.
const SURVEY_HOLDS_FOR: Duration = Duration::from_secs(1);

/// Why the host has not followed the cluster that it has found.
struct Refusal {
    at: Monotonic,
    cause: String,
}

pub(super) struct Uplink<D> {
    pub(super) broker: Broker,
    pub(super) host: Arc<Host>,
    pub(super) destination: D,
    /// Random, so that the hosts spread over the cluster's nodes.
    pub(super) first_address: usize,
    pub(super) turns: Semaphore,
    /// Held while the cluster is chosen.
    last_refusal: Mutex<Option<Refusal>>,
    started_at: Monotonic,
    /// When the host's own cluster has last answered.
    heard_at: parking_lot::Mutex<Option<Monotonic>>,
}

#[derive(Debug, PartialEq, Eq)]
enum Choice {
    Stay,
    Follow(ClusterIdentity),
    Stranger,
}

/// `found` has answered in place of `own`, and `answers` are those of all addresses. `own` has been silent for
/// `silence`.
fn choose(own: ClusterIdentity, found: ClusterIdentity, answers: &[ReportAnswer], silence: Duration) -> Choice {
    if answers.iter().any(|answer| answer.cluster.id == own.id) {
        return Choice::Stay;
    }
    let mut clusters = answers.iter().map(|answer| answer.cluster).chain([found]);
    let restored = clusters.find(|cluster| cluster.lineage == own.lineage);
    let adopts = |answer: &&ReportAnswer| {
        answer
            .adopted_ms_ago
            .is_some_and(|ms| Duration::from_millis(ms) < silence)
    };
    let adopting = answers.iter().find(adopts).map(|answer| answer.cluster);
    restored.or(adopting).map_or(Choice::Stranger, Choice::Follow)
}

impl<D: Destination> Uplink<D> {
    pub(super) fn new(broker: Broker, host: Arc<Host>, destination: D) -> Self {
        Self {
            first_address: broker.environment().random.below(destination.address_count() as u64) as usize,
            started_at: broker.environment().clock.now(),
            heard_at: parking_lot::Mutex::default(),
            broker,
            host,
            destination,
            turns: Semaphore::new(FORWARD_REQUESTS_MAX),
            last_refusal: Mutex::default(),
        }
    }

    pub(super) fn now(&self) -> Monotonic {
        self.broker.environment().clock.now()
    }

    /// A report without holdings only asks who answers.
    pub(super) fn report_of(&self, holdings: Option<Holdings>) -> HostReport {
        HostReport {
            directory: self.host.settings.directory,
            name: self.host.settings.name.clone(),
            cluster: self.broker.followed_cluster(),
            holdings,
            keeps: self.host.keeps(),
            resent_for: None,
            refused_channels: Vec::new(),
            stops: false,
        }
    }

    /// Returns when the cluster that has answered is this host's, and that is on disk.
    ///
    /// # Errors
    /// Why it is not.
    pub(super) async fn recognise(&self, found: ClusterIdentity) -> Result<(), String> {
        if self.broker.followed_cluster() == Some(found) {
            self.note_own_answer();
            return Ok(());
        }
        let mut last_refusal = self.last_refusal.lock().await;
        let own = match self.broker.followed_cluster() {
            None => return self.follow(found).await,
            Some(own) if own == found => return Ok(()),
            Some(own) => own,
        };
        if let Some(last) = &*last_refusal
            && self.now().since(last.at) < SURVEY_HOLDS_FOR
        {
            return Err(last.cause.clone());
        }
        let outcome = self.survey(own, found).await;
        *last_refusal = outcome.clone().err().map(|cause| Refusal { at: self.now(), cause });
        outcome
    }

    async fn survey(&self, own: ClusterIdentity, found: ClusterIdentity) -> Result<(), String> {
        let question = self.report_of(None);
        let addresses = 0..self.destination.address_count();
        let answers = join_all(addresses.map(|address| self.destination.report(address, &question))).await;
        let answers: Vec<ReportAnswer> = answers.into_iter().flatten().collect();
        let is_first_move = answers.len() == self.destination.address_count() && !self.has_left(found);
        match choose(own, found, &answers, self.silence(is_first_move)) {
            Choice::Stay => self.note_own_answer(),
            Choice::Follow(cluster) => self.follow(cluster).await?,
            Choice::Stranger if self.host.keeps() && self.has_left(found) => {
                return Err(format!(
                    "this node's earlier cluster ({}) answers in place of its present one. After `nsquorum hosts adopt \
                     {}` there, this node returns, and resends what its present cluster has taken",
                    found.id, own.id
                ));
            }
            Choice::Stranger if self.host.keeps() => {
                return Err(format!(
                    "an unrelated cluster ({}) answers in place of this node's. Restore a backup there, or admit this \
                     node there with `nsquorum hosts adopt {}`",
                    found.id, own.id
                ));
            }
            Choice::Stranger => {
                tracing::warn!(cluster = %found.id, earlier = %own.id, "an unrelated cluster answers, and gets the messages");
                self.follow(found).await?;
                self.host.note_changed_cluster(found.id);
            }
        }
        if self.broker.followed_cluster() != Some(found) {
            return Err(format!("one of the addresses leads to another cluster ({})", found.id));
        }
        Ok(())
    }

    fn note_own_answer(&self) {
        *self.heard_at.lock() = Some(self.now());
    }

    /// For how long the own cluster has not answered. A host cannot know that for the time before its start. It counts
    /// that time only in a first move: all addresses answer, and lead to a cluster that the host has never left.
    fn silence(&self, is_first_move: bool) -> Duration {
        let heard_at = *self.heard_at.lock();
        match heard_at {
            Some(heard_at) => self.now().since(heard_at),
            None if is_first_move => Duration::MAX,
            None => self.now().since(self.started_at),
        }
    }

    fn has_left(&self, cluster: ClusterIdentity) -> bool {
        let metadata = self.broker.metadata();
        metadata.is_some_and(|metadata| metadata.hosts().has_left(cluster.lineage))
    }

    async fn follow(&self, cluster: ClusterIdentity) -> Result<(), String> {
        let stored = self.broker.change_hosts(HostsChange::Follow(cluster)).await;
        stored.map_err(|error| format!("cannot store the cluster's id: {error}"))?;
        self.note_own_answer();
        tracing::info!(cluster = %cluster.id, lineage = %cluster.lineage, "this node's cluster");
        // All topics check their marks now. The next report corrects the count.
        self.host.note_restores(Restores {
            cluster: cluster.id,
            of_topics: 0,
        });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use nsquorum_ids::ClusterId;

    use super::*;

    const fn cluster(id: u8, lineage: u8) -> ClusterIdentity {
        ClusterIdentity {
            id: ClusterId::new([id; 16]),
            lineage: ClusterId::new([lineage; 16]),
        }
    }

    #[test]
    fn a_host_prefers_its_cluster_then_its_lineage_then_an_adoption_since_its_cluster_fell_silent() {
        let own = cluster(1, 1);
        let restored = cluster(2, 1);
        let adopting = cluster(3, 3);
        let stranger = cluster(4, 4);
        let answers = [stranger, adopting, restored, own].map(|cluster| ReportAnswer {
            cluster,
            adopted_ms_ago: (cluster == adopting).then_some(5_000),
            restores: None,
            existing_channels: Vec::new(),
        });
        let choices = [1, 2, 3, 4].map(|count| choose(own, stranger, &answers[..count], Duration::from_secs(6)));
        assert_eq!(
            choices,
            [
                Choice::Stranger,
                Choice::Follow(adopting),
                Choice::Follow(restored),
                Choice::Stay
            ]
        );
        assert_eq!(
            choose(own, stranger, &answers[..2], Duration::from_secs(4)),
            Choice::Stranger
        );
    }
}
