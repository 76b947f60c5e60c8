//! The way to the cluster, which all forwarders share. It asks who answers, and stores what [`Allegiance`] chooses.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use nsquorum_api::host_report::{Holdings, HostReport, Restores};
use nsquorum_consensus::HostsChange;
use nsquorum_environment::Monotonic;
use nsquorum_ids::{ClusterId, ClusterIdentity};
use tokio::sync::{Mutex, Notify, Semaphore};

use super::destination::Destination;
use crate::broker::Broker;
use crate::forwarding_state::allegiance::{Allegiance, Choice, Sighting};
use crate::forwarding_state::host::Host;

/// Requests of all topics that are under way. Each holds its messages in memory, and a connection.
pub const FORWARD_REQUESTS_MAX: usize = 32;

/// How long the forwarders share the result of asking all addresses.
const SURVEY_HOLDS_FOR: Duration = Duration::from_secs(1);
const SURVEY_EVERY: Duration = Duration::from_secs(10);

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
    allegiance: parking_lot::Mutex<Allegiance>,
    /// The addresses of the host's own cluster may have changed.
    addresses_changed: Notify,
}

impl<D: Destination> Uplink<D> {
    pub(super) fn new(broker: Broker, host: Arc<Host>, destination: D) -> Self {
        let mut allegiance = Allegiance::new(destination.address_count(), broker.environment().clock.now());
        if let Some(metadata) = broker.cluster().metadata() {
            for index in 0..destination.address_count() {
                if metadata.hosts().addresses().contains(&destination.address(index)) {
                    allegiance.recall_address(index);
                }
            }
        }
        Self {
            addresses_changed: Notify::new(),
            first_address: broker.environment().random.below(destination.address_count() as u64) as usize,
            allegiance: parking_lot::Mutex::new(allegiance),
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
            cluster: self.broker.cluster().followed_cluster(),
            holdings,
            keeps: self.host.keeps(),
            resent_for: None,
            cluster_processes: Vec::new(),
            processes: Vec::new(),
            rival: self.rival(),
            refused_channels: Vec::new(),
            stops: false,
        }
    }

    /// Returns when the cluster that has answered is this host's, and that is on disk.
    ///
    /// # Errors
    /// Why it is not.
    pub(super) async fn recognise(&self, address: usize, found: ClusterIdentity) -> Result<(), String> {
        if let Some(own) = self.broker.cluster().followed_cluster() {
            self.note(|allegiance| allegiance.note_answer(own, address, found, self.now()));
            if own == found {
                return Ok(());
            }
        }
        let mut last_refusal = self.last_refusal.lock().await;
        if self.broker.cluster().followed_cluster() == Some(found) {
            return Ok(());
        }
        if let Some(last) = &*last_refusal
            && self.now().since(last.at) < SURVEY_HOLDS_FOR
        {
            return Err(last.cause.clone());
        }
        let outcome = self.choose_cluster(address, found).await;
        *last_refusal = outcome.clone().err().map(|cause| Refusal { at: self.now(), cause });
        outcome
    }

    async fn choose_cluster(&self, address: usize, found: ClusterIdentity) -> Result<(), String> {
        let mut sightings = Vec::new();
        // An address that hangs need not delay a new host.
        if self.broker.cluster().followed_cluster().is_some() || found.id.is_drill() {
            sightings = self.survey().await;
        }
        if sightings.iter().all(|sighting| sighting.address != address) {
            sightings.push(Sighting {
                address,
                cluster: found,
                adopted_ago: None,
                recalled: Vec::new(),
            });
        }
        let metadata = self.broker.cluster().metadata().ok_or("this node is starting")?;
        let choice = self.allegiance.lock().choose(metadata.hosts(), &sightings, self.now());
        match choice {
            Choice::Stay => {}
            Choice::Follow(sighting) => self.follow(sighting).await?,
            Choice::Wait(cause) => return Err(cause),
        }
        if self.broker.cluster().followed_cluster() != Some(found) {
            return Err(format!("one of the addresses leads to another cluster ({})", found.id));
        }
        Ok(())
    }

    /// Asks all addresses who answers there.
    async fn survey(&self) -> Vec<Sighting> {
        let question = self.report_of(None);
        let asked_at = self.now();
        let addresses = 0..self.destination.address_count();
        let answers = join_all(addresses.map(|address| self.destination.report(address, &question))).await;
        let mut sightings = Vec::new();
        for (address, answer) in answers.into_iter().enumerate() {
            let Ok(answer) = answer else { continue };
            // An address that hangs must not make an adoption seem newer than it is.
            let waited = self.now().since(asked_at);
            sightings.push(Sighting {
                address,
                cluster: answer.cluster,
                adopted_ago: answer.adopted_ms_ago.map(|ms| Duration::from_millis(ms) + waited),
                recalled: answer.recalled,
            });
        }
        if let Some(own) = question.cluster
            && self.broker.cluster().followed_cluster() == Some(own)
        {
            self.note(|allegiance| allegiance.note_survey(own, &sightings, asked_at));
        }
        sightings
    }

    /// Also learns the addresses of the host's own cluster, and tells both clusters of each other. Never returns.
    pub(super) async fn watch_for_rivals(&self) {
        let mut news = self.host.restores.subscribe();
        loop {
            drop(tokio::time::timeout(SURVEY_EVERY, news.changed()).await);
            if self.destination.address_count() > 1 && self.host.is_reporting() {
                self.survey().await;
            }
            self.host.note_rival(self.rival());
        }
    }

    fn note(&self, news: impl FnOnce(&mut Allegiance)) {
        let mut allegiance = self.allegiance.lock();
        let before = allegiance.own_addresses().clone();
        news(&mut allegiance);
        if *allegiance.own_addresses() != before {
            self.addresses_changed.notify_one();
        }
    }

    /// Stores where the host's own cluster answers, so that the next process follows a restore there at once. It runs
    /// beside the forwarders, which must not wait for a full disk. Never returns.
    pub(super) async fn keep_addresses_stored(&self) {
        loop {
            drop(tokio::time::timeout(SURVEY_EVERY, self.addresses_changed.notified()).await);
            if let Some(change) = self.change_of_addresses().await
                && let Err(error) = self.broker.cluster().change_hosts(change).await
            {
                tracing::debug!(%error, "cannot store the cluster's addresses");
            }
        }
    }

    async fn change_of_addresses(&self) -> Option<HostsChange> {
        // While a move is under way, the addresses are those of the cluster that the host leaves.
        let _choosing = self.last_refusal.lock().await;
        let metadata = self.broker.cluster().metadata()?;
        let cluster = metadata.hosts().followed()?.id;
        let indexes = self.allegiance.lock().own_addresses().clone();
        let addresses = BTreeSet::from_iter(indexes.into_iter().map(|index| self.destination.address(index)));
        if *metadata.hosts().addresses() == addresses {
            return None;
        }
        Some(HostsChange::Addresses { cluster, addresses })
    }

    fn rival(&self) -> Option<ClusterId> {
        self.allegiance.lock().rival(self.now())
    }

    async fn follow(&self, sighting: &Sighting) -> Result<(), String> {
        let cluster = sighting.cluster;
        self.store(cluster, sighting.recalled.clone()).await?;
        self.allegiance.lock().note_move(sighting.address, self.now());
        self.addresses_changed.notify_one();
        tracing::info!(cluster = %cluster.id, lineage = %cluster.lineage, "this node's cluster");
        // All topics check their marks now. The next report corrects the count.
        self.host.note_restores(Restores {
            cluster: cluster.id,
            of_topics: 0,
        });
        self.host.check_marks_again();
        Ok(())
    }

    /// Takes the ids that `hosts adopt --resend` has named at a cluster. Returns whether they are news.
    pub(super) async fn note_recalled(
        &self,
        cluster: ClusterIdentity,
        recalled: Vec<ClusterId>,
    ) -> Result<bool, String> {
        let is_known = self
            .broker
            .cluster()
            .metadata()
            .is_none_or(|metadata| metadata.hosts().recalled() == recalled);
        if is_known {
            return Ok(false);
        }
        let _choosing = self.last_refusal.lock().await;
        if self.broker.cluster().followed_cluster() == Some(cluster) {
            self.store(cluster, recalled).await?;
        }
        Ok(true)
    }

    async fn store(&self, to: ClusterIdentity, recalled: Vec<ClusterId>) -> Result<(), String> {
        let change = HostsChange::Move { to, recalled };
        let stored = self.broker.cluster().change_hosts(change).await;
        stored.map_err(|error| format!("cannot store the cluster's id: {error}"))
    }
}
