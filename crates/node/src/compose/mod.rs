//! Putting a node together: store, links, groups, broker.

mod feature_level;
mod hanging_disk;
mod pins;
mod turning_away;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use nsquorum_broker::{Broker, BrokerConfig, ChannelSource, LatencySettings, NodeDescription};
use nsquorum_consensus::{
    Cluster as _, ClusterNode, ClusterPeers, ConsensusOptions, CopyRate, EraseSettings, NodeIdentity, Sickness, Verdict,
};
use nsquorum_environment::Environment;
use nsquorum_frontend::Backups;
use nsquorum_http::Listener;
use nsquorum_ids::FeatureLevel;
use nsquorum_monitor::Monitor;
use nsquorum_storage::{
    EncryptionKeys, Neighbours, NodeStore as _, RocksStore, StorageError, StoreOptions, note_removal,
};

use self::hanging_disk::{HANGS_AFTER, until_disk_hangs};
use self::turning_away::{turn_clients_away_while_opening, turn_clients_away_while_out};
use crate::cli::ServeArgs;
use crate::cluster::beginning::refuse_member;
use crate::cluster::rejoining::{DamageNotes, delete_former_nodes, rejoin_as_new_node};
use crate::cluster::retiring::retire_now;
use crate::cluster::second_cluster;
use crate::cluster::{PeerSetup, Peering};
use crate::directory::{download, receipt_key};
use crate::process::exit::Exit;
use crate::process::memory_limit;
use crate::process::stopped::Stopped;
use crate::shared_settings;

/// What a node is made from.
pub(crate) struct NodeSettings {
    data_path: PathBuf,
    keys: EncryptionKeys,
    neighbours: Neighbours,
    memory_budget: u64,
    open_files_max: usize,
    publish_timeout: Duration,
    refuse_publishes_below: u64,
    refuse_all_below: u64,
    latency: Option<LatencySettings>,
    ephemeral_depth_max: u64,
    topics_max: u64,
    replication_factor: u8,
    copy_rate: CopyRate,
    scrub_interval: Duration,
    erasing: Option<EraseSettings>,
    replace_after: Duration,
    close_consumers_after: Duration,
    held_level: Option<FeatureLevel>,
    damage_notes: DamageNotes,
    new_topics_per_client: u32,
    replicas_max: usize,
    known_channels: Option<Arc<dyn ChannelSource>>,
    monitor: nsquorum_monitor::Settings,
}

impl NodeSettings {
    /// From the flags. `open_files_max` is what the database may have open; `known_channels` says which channels a
    /// topic has elsewhere when it is new.
    pub(crate) fn of(
        args: &ServeArgs,
        open_files_max: usize,
        known_channels: Option<Arc<dyn ChannelSource>>,
        keys: EncryptionKeys,
    ) -> Self {
        Self {
            keys,
            data_path: args.data_path.clone(),
            neighbours: args.neighbours,
            memory_budget: args.memory_budget,
            open_files_max,
            publish_timeout: args.publish_timeout,
            refuse_publishes_below: args.disk_refuse_publishes_below,
            refuse_all_below: args.disk_refuse_all_below,
            latency: args.metrics.latency(),
            ephemeral_depth_max: args.session.mem_queue_size,
            topics_max: args.max_topics,
            replication_factor: args.replication_factor,
            copy_rate: args.copy_rate,
            scrub_interval: args.scrub_interval,
            erasing: args.erase_within.map(|within| EraseSettings {
                within,
                copies_kept_for: args.forward_keep,
            }),
            replace_after: args.replace_after,
            close_consumers_after: args.close_consumers_after,
            held_level: args.hold_feature_level,
            damage_notes: DamageNotes::of(args),
            new_topics_per_client: args.max_new_topics_per_client,
            replicas_max: memory_limit::replicas_max(args.memory_budget),
            known_channels,
            monitor: nsquorum_monitor::Settings {
                forward_to: args.forward_to.clone(),
                keeps_copies: args.forward_keep.is_some(),
                drains: args.forward_drain.is_some(),
                ..args.console.settings(args.msg_timeout)
            },
        }
    }

    fn broker(&self, store: &RocksStore, environment: &Environment) -> Broker {
        let memory = usize::try_from(self.memory_budget).unwrap_or(usize::MAX);
        let space = store.clone();
        Broker::new(BrokerConfig {
            environment: environment.clone(),
            publish_bytes_max: memory / 4,
            window_bytes_max: memory / 8,
            space: Arc::new(move || space.space()),
            latency: self.latency.clone(),
            ephemeral_depth_max: self.ephemeral_depth_max,
            known_channels: self.known_channels.clone(),
            new_topics_per_client: self.new_topics_per_client,
            replicas_max: self.replicas_max,
            set_aside_max: self.memory_budget / BUDGET_BYTES_PER_SET_ASIDE,
            retain_bytes_min: RETAIN_BYTES_MIN,
            erase_within: self.erasing.map(|erasing| erasing.within),
        })
    }

    fn monitor(&self, store: &RocksStore, broker: &Broker) -> Monitor {
        let settings = nsquorum_monitor::Settings {
            is_drill: store.identity().cluster.is_some_and(nsquorum_ids::ClusterId::is_drill),
            ..self.monitor.clone()
        };
        Monitor::new(broker.clone(), settings)
    }

    /// Half of the memory for storage, a quarter for unanswered publishes, an eighth for what lagging channels read.
    fn store_options(&self, environment: Environment) -> StoreOptions {
        let mut options = StoreOptions::new(&self.data_path, environment).memory_budget(self.memory_budget / 2);
        options.keys = self.keys.clone();
        options.neighbours = self.neighbours;
        options.open_files_max = self.open_files_max;
        options.refuse_publishes_below_bytes = self.refuse_publishes_below;
        options.refuse_all_below_bytes = self.refuse_all_below;
        let damage_notes = self.damage_notes.clone();
        options.on_fatal = Arc::new(move |error: &StorageError| {
            tracing::error!(%error, "a write failed: the node stops, because nothing may be acknowledged any more");
            damage_notes.note(error);
            Exit::of_storage(error).now()
        });
        options
    }

    fn cluster_peers(&self, setup: &PeerSetup, peering: &Peering, store: &RocksStore) -> ClusterPeers {
        let directory = store.path().to_owned();
        ClusterPeers {
            links: peering.links(),
            members: peering.founders(),
            names_others: setup.names_others(),
            copy_rate: self.copy_rate,
            close_consumers_after: self.close_consumers_after,
            data_lost: Arc::new(move |by, group| {
                let why = format!("it lacks entries of group {group} that it had confirmed to node {by}");
                retire_now(&directory, why)
            }),
        }
    }
}

/// Log that a restart may have to replay, in bytes, at most.
const CHECKPOINT_BYTES_MAX: u64 = 64 << 20;
/// Below this checkpoints would cost more than they save.
const CHECKPOINT_BYTES_MIN: u64 = 1 << 20;

/// One message may be deferred, or come back, for this much of the memory budget: a million by default.
const BUDGET_BYTES_PER_SET_ASIDE: u64 = 256;

/// A shorter log is not worth the work.
const RETAIN_BYTES_MIN: u64 = 32 << 20;

/// Short, because consumers are still connected and may never leave a moment without a FIN.
const FLUSH_BEFORE_HAND_OVER: Duration = Duration::from_millis(200);

/// How long a stop waits for a disk for which the node is out of service already.
const HANGS_STILL_AFTER: Duration = Duration::from_secs(2);

/// How long a removed node still answers.
const TOLD_WITHIN: Duration = Duration::from_secs(2);

/// A running node.
pub(crate) struct Node {
    broker: Broker,
    cluster: Arc<ClusterNode>,
    peering: Option<Peering>,
    store: RocksStore,
    monitor: Monitor,
    reserve_bytes: u64,
}

pub(crate) fn was_removed() -> Stopped {
    Stopped {
        exit: Exit::DataLost,
        cause: anyhow::anyhow!(
            "this node was removed from the cluster; it can join again with an empty data directory"
        ),
    }
}

/// Resolves when the node does not belong to its cluster any more. The metadata say so. A node that was down when it
/// was removed gets no metadata any more; its peers tell it when it dials.
async fn removed(cluster: &ClusterNode, peering: &Peering) {
    let (node, mut metadata) = (cluster.identity().node, cluster.metadata());
    tokio::select! {
        // An error: the cluster is stopping.
        Ok(_) = metadata.wait_for(|metadata| metadata.nodes.is_removed(node)) => {}
        () = peering.removed() => {}
    }
    let directory = peering.directory.clone();
    if let Ok(Err(error)) = tokio::task::spawn_blocking(move || note_removal(&directory)).await {
        tracing::warn!(%error, "cannot note the removal, so `serve --check` will not find it");
    }
}

async fn open_store(options: StoreOptions, clients: &Listener, has_peers: bool) -> Result<RocksStore, Stopped> {
    let opened = tokio::select! {
        opened = tokio::task::spawn_blocking(move || RocksStore::open(options)) => opened,
        never = turn_clients_away_while_opening(clients, has_peers) => match never {},
    };
    let store = opened.context("opening the store failed")??;
    let directory = store.path().to_owned();
    // The start does not wait for gigabytes.
    tokio::task::spawn_blocking(move || download::delete(&directory));
    Ok(store)
}

impl Node {
    /// Opens the data, finds the cluster and recovers; returns when every request can be answered.
    pub(crate) async fn open(
        settings: NodeSettings,
        peers: Option<PeerSetup>,
        clients: &Listener,
        description: NodeDescription,
        environment: Environment,
    ) -> Result<Self, Stopped> {
        let mut options = settings.store_options(environment.clone());
        let mut has_rejoined = false;
        if let Some(peers) = &peers {
            has_rejoined = rejoin_as_new_node(peers, options.directory.clone(), settings.replace_after).await?;
            peers.find_cluster(&mut options).await?;
        }
        let reserve_bytes = options.refuse_publishes_below_bytes;
        let store = open_store(options, clients, peers.as_ref().is_some_and(PeerSetup::names_others)).await?;
        let identity = NodeIdentity {
            node: store.identity().node,
            incarnation: store.identity().incarnation,
        };
        let broker = settings.broker(&store, &environment);
        let monitor = settings.monitor(&store, &broker);
        if has_rejoined {
            monitor.note_replacement();
        }
        let consensus = ConsensusOptions {
            store: Arc::new(store.clone()),
            environment: environment.clone(),
            identity,
            // The log that is not covered by a checkpoint is what memtables hold on to: it follows the same budget.
            checkpoint_bytes: (settings.memory_budget / 4).clamp(CHECKPOINT_BYTES_MIN, CHECKPOINT_BYTES_MAX),
            replace_after: settings.replace_after,
            busy_from_topics: nsquorum_consensus::BUSY_FROM_TOPICS,
        };
        let host = Arc::new(broker.clone());
        let (cluster, peering) = match &peers {
            None => {
                refuse_member(store.identity())?;
                let cluster = ClusterNode::start(consensus, host).await?;
                (Arc::new(cluster), None)
            }
            Some(setup) => {
                let peering = setup.peering(store.path(), store.identity())?;
                broker.link(peering.links(), settings.publish_timeout);
                monitor.link(peering.links());
                let peers = settings.cluster_peers(setup, &peering, &store);
                let cluster = ClusterNode::join(consensus, peers, host).await?;
                setup.retire_if_copy(&peering, &cluster).await;
                cluster.meet_peers(peering.place());
                (Arc::new(cluster), Some(peering))
            }
        };
        broker.connect(Arc::clone(&cluster) as Arc<dyn nsquorum_consensus::Cluster>);
        if let Some((peering, setup)) = peering.as_ref().zip(peers.as_ref()) {
            peering.start();
            tokio::select! {
                announced = cluster.announce(description) => announced?,
                () = removed(&cluster, peering) => return Err(was_removed()),
                never = peering.say_who_is_awaited(&cluster, setup) => match never {},
                never = turn_clients_away_while_out(&cluster, clients) => match never {},
            }
            peering.confirm(&cluster, environment.spawn.as_ref()).await;
        }
        let level = feature_level::announce(&cluster, settings.held_level).await?;
        if let Some((peering, setup)) = peering.as_ref().zip(peers.as_ref()) {
            tokio::select! {
                () = feature_level::wait_for_members(&cluster, peering, clients, &setup.explain) => {}
                () = removed(&cluster, peering) => return Err(was_removed()),
            }
            let address = setup.address.clone();
            cluster
                .announce_address(address, level, settings.replication_factor)
                .await?;
        }
        cluster.announce_topic_limit(settings.topics_max).await?;
        broker.note_old_topics();
        receipt_key::ensure(&cluster, store.identity().cluster).await?;
        if let Some((peering, id)) = peering.as_ref().zip(store.identity().cluster) {
            second_cluster::guard(&peering.links, id, &cluster, &broker, &monitor).await;
        }
        cluster.scrub(settings.scrub_interval);
        if let Some(erasing) = settings.erasing {
            cluster.erase(erasing);
        }
        delete_former_nodes(&store, &cluster, environment.spawn.as_ref()).await;
        Ok(Self {
            broker,
            cluster,
            peering,
            store,
            monitor,
            reserve_bytes,
        })
    }

    /// Returns when the node may serve, as far as its cluster's pins are concerned.
    pub(crate) async fn meet_pins(
        &self,
        args: &ServeArgs,
        clients: &Listener,
        explain: impl Fn(&str),
    ) -> Result<(), Stopped> {
        // It may share a file or variables with the members, but not their guards.
        if args.forwards() {
            return Ok(());
        }
        let guards = shared_settings::guards(args, self.encryption_key().is_none());
        Ok(pins::meet(&self.cluster, args, &guards, clients, explain).await?)
    }

    /// All zeros for a directory that names no cluster.
    pub(crate) fn cluster_id(&self) -> nsquorum_ids::ClusterId {
        let none = nsquorum_ids::ClusterId::new([0; 16]);
        self.store.identity().cluster.unwrap_or(none)
    }

    /// The fingerprint of the key with which its directory is encrypted.
    pub(crate) fn encryption_key(&self) -> Option<String> {
        Some(self.store.identity().data_key.as_ref()?.fingerprint.clone())
    }

    /// The node's place among others, if there are any.
    pub(crate) const fn peering(&self) -> Option<&Peering> {
        self.peering.as_ref()
    }

    /// A handle to the monitor.
    pub(crate) fn monitor(&self) -> Monitor {
        self.monitor.clone()
    }

    /// The free space below which it refuses publishes.
    pub(crate) const fn reserve_bytes(&self) -> u64 {
        self.reserve_bytes
    }

    /// A handle to the store.
    pub(crate) fn store(&self) -> RocksStore {
        self.store.clone()
    }

    /// A handle to the broker.
    pub(crate) fn broker(&self) -> Broker {
        self.broker.clone()
    }

    /// Resolves when the node does not belong to its cluster any more.
    pub(crate) async fn removed(&self) {
        match &self.peering {
            Some(peering) => removed(&self.cluster, peering).await,
            None => std::future::pending().await,
        }
        // Whoever has asked this node for it hears that it is done.
        tokio::time::sleep(TOLD_WITHIN).await;
    }

    /// See [`ClusterNode::due_for_replacement`].
    pub(crate) async fn due_for_replacement(&self) -> Stopped {
        self.cluster.due_for_replacement().await.into()
    }

    /// To be called once.
    pub(crate) fn backups(&self) -> Backups {
        Backups::new(self.store.clone(), &self.broker)
    }

    /// Gives the leaderships to other nodes. This one goes on serving through them.
    pub(crate) async fn hand_over(&self, may_last: bool) {
        // Waiting FINs first: the next leader may be stopping too.
        drop(tokio::time::timeout(FLUSH_BEFORE_HAND_OVER, self.broker.flush()).await);
        self.cluster.hand_over(may_last).await;
    }

    /// Stops the groups and closes the store, or ends the process if the disk hangs. What was answered OK is on disk
    /// already.
    pub(crate) async fn stop(self) -> Result<(), Stopped> {
        let activity = nsquorum_storage::NodeStore::disk_activity(&self.store);
        let is_known_to_hang = self.cluster.verdict(self.cluster.identity().node) == Verdict::Out(Sickness::Disk);
        let patience = if is_known_to_hang {
            HANGS_STILL_AFTER
        } else {
            HANGS_AFTER
        };
        tokio::select! {
            stopped = self.stop_in_order() => stopped,
            () = until_disk_hangs(&activity, patience) => {
                tracing::error!("the disk hangs, so the node ends without closing its data; check the disk");
                // Returning would wait for the thread that hangs.
                Exit::WriteFailed.now()
            }
        }
    }

    async fn stop_in_order(self) -> Result<(), Stopped> {
        self.broker.flush().await;
        self.cluster.stop().await;
        if let Some(peering) = self.peering {
            peering.stop();
        }
        let store = self.store;
        let closed = tokio::task::spawn_blocking(move || store.close()).await;
        closed.context("closing the store failed")?.map_err(Stopped::from)
    }
}
