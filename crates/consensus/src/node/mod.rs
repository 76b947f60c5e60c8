//! The groups of this node: the metadata group, and every topic that it names.

pub(crate) mod cluster;
mod creating;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use nsquorum_environment::{Environment, WallTime};
use nsquorum_ids::{ClusterId, FeatureLevel, GroupId, LogIndex, NodeId};
use nsquorum_links::{Class, Lane, Links, Service};
use nsquorum_protocol::TopicName;
use nsquorum_storage::{GroupStore, Member, SpaceState, StorageError};
use nsquorum_topic::Seq;
use tokio::sync::{Semaphore, mpsc, watch};

use self::cluster::{Cluster, NodeChange, PlacementChange};
use self::creating::create_topic;
use crate::cut::Cuts;
use crate::elections::{Elections, Knowledge};
use crate::erasing::{self, EraseSettings, Erasing, Overdue};
use crate::error::ConsensusError;
use crate::formation::{Addresses, Admission, ClusterDoor, Founded};
use crate::group::channels::ChannelNames;
use crate::group::command_proposals::propose_commands;
use crate::group::findings;
use crate::group::leaderless::watch_leaderless;
use crate::group::serving_level::{spawn_at_serving_level, wait_for_serving_level};
use crate::group::topic_groups::TopicGroups;
use crate::group::{GroupContext, KeptLeases, PeerContext, TopicHost, open_metadata};
use crate::health::{Echoes, HealthBoard, HealthSampler, Verdict};
use crate::liveness::disk_space::DiskSpaces;
use crate::liveness::identity::NodeIdentity;
use crate::liveness::wall_clocks::WallClocks;
use crate::liveness::{HeardLeaders, QuorumClock};
use crate::metadata::{
    FirstSetUp, HostsChange, MetadataCommand, MetadataMachine, MetadataState, NodeDescription, NodeGuards,
    PendingCommand, TopicRecord,
};
use crate::mover::Mover;
use crate::peers::command_submission::{Commands, LeaderLink};
use crate::peers::reports::{Led, NodeReport, StopTurn};
use crate::peers::{CommandOutcome, NodeCalls, NodeFrame, NodeReceiver, RaftReceiver, Reporters};
use crate::raft::activity::Activity;
use crate::raft::{Calls, CheckpointBudget, CopyBudget, CopyRate, Peers};
use crate::registry::{GroupHandle, GroupRegistry};
use crate::replicas::locations::{LeaderLocation, LeaderLocations};
use crate::replicas::membership::{Membership, MembershipChange, MembershipError};
use crate::scrub::{Comparing, Scrub};
use crate::status::readiness::Readiness;
use crate::status::serving::{self, ServedTopics};
use crate::status::stops::Stops;
use crate::status::{ClusterStatus, StatusSources};
use crate::uploads::Uploads;

/// Metadata commands that wait in the inbox; beyond it their callers wait.
const COMMANDS_WAITING_MAX: usize = 4096;
/// Snapshots that this node sends at the same time, over all groups and peers.
const SNAPSHOTS_UNDER_WAY_MAX: usize = 4;

/// What consensus needs to run.
pub struct ConsensusOptions {
    /// The node's store.
    pub store: Arc<dyn GroupStore>,
    /// Clock, randomness, tasks.
    pub environment: Environment,
    /// Who this node is.
    pub identity: NodeIdentity,
    /// Log bytes, over all groups, that a restart may have to replay (kept within a factor of two).
    pub checkpoint_bytes: u64,
    /// A node that has not answered for so long is removed, if the others can take over what it has. Zero: never.
    pub replace_after: Duration,
    /// The node is busy while it proposes to so many topics in a short time. FINs and news of commits wait longer then.
    pub busy_from_topics: usize,
}

/// What a node of several needs beside its own options.
pub struct ClusterPeers {
    /// The links to the other nodes. They must not have started: the receivers of [`Service::Raft`] and
    /// [`Service::Node`] are registered here.
    pub links: Arc<dyn Links>,
    /// The storage nodes with which the cluster begins, this one included; the same on every node. Which replicas a
    /// group has later is in its own log. None for a node that has joined: it copies that log.
    pub members: BTreeSet<NodeId>,
    /// Whether its settings name other nodes, so that it is not meant to stay alone.
    pub names_others: bool,
    /// How fast this node sends its topics to learners.
    pub copy_rate: CopyRate,
    /// For how long this node keeps its consumers while it is cut off from the majority. Zero: for ever.
    pub close_consumers_after: Duration,
    /// Called when another node has found out that this one's log lacks entries that it had confirmed. This node has
    /// lost data and must not go on.
    pub data_lost: Arc<dyn Fn(NodeId, GroupId) + Send + Sync>,
}

/// Where this node is, and what it knows of the others before the metadata tell it.
pub struct PeerPlace {
    /// `host:port` at which peers reach this node.
    pub address: String,
    /// Where other nodes were when this one was told last.
    pub known: Vec<Member>,
    /// Where the command line says that other nodes are.
    pub named: BTreeSet<String>,
    /// The cluster's founding, if this node took part in it.
    pub founded: Option<Founded>,
}

/// The groups of this node.
pub struct ClusterNode {
    identity: NodeIdentity,
    environment: Environment,
    store: Arc<dyn GroupStore>,
    locations: LeaderLocations,
    channels: ChannelNames,
    metadata: watch::Receiver<Arc<MetadataState>>,
    status: StatusSources,
    commands: Commands,
    calls: Option<Arc<Calls>>,
    readiness: Arc<Readiness>,
    cuts: Cuts,
    uploads: Uploads,
    stops: Arc<Stops>,
    erasing: Arc<parking_lot::Mutex<erasing::Stage>>,
    checkpoints: CheckpointBudget,
    is_leaderless: Arc<AtomicBool>,
    close_consumers_after: Duration,
    stop: watch::Sender<bool>,
    stopped: watch::Receiver<bool>,
}

impl ClusterNode {
    /// Starts a cluster of one. Opens the metadata group and recovers it; the metadata are complete when this returns.
    /// Every topic's group starts in the background once the cluster [may serve](MetadataState::may_serve), and `host`
    /// hears of each that runs.
    ///
    /// # Errors
    /// If the metadata group cannot be opened.
    pub async fn start(options: ConsensusOptions, host: Arc<dyn TopicHost>) -> Result<Self, ConsensusError> {
        let cluster = Self::open(options, None, host).await?;
        cluster.ready().await?;
        Ok(cluster)
    }

    /// Starts this node of a cluster of several. Start the links when this has returned. The metadata group serves as
    /// soon as a majority of the nodes runs; [`ClusterNode::ready`] waits for that. The topics' groups start once the
    /// cluster [may serve](MetadataState::may_serve).
    ///
    /// # Errors
    /// If the metadata group cannot be opened.
    ///
    /// # Panics
    /// If the links belong to another node than `options` names, there are members without that node, or the links have
    /// started.
    pub async fn join(
        options: ConsensusOptions,
        peers: ClusterPeers,
        host: Arc<dyn TopicHost>,
    ) -> Result<Self, ConsensusError> {
        let local = peers.links.local();
        assert!(
            (local.node, local.incarnation) == (options.identity.node, options.identity.incarnation),
            "the links are those of this node"
        );
        let has_joined = peers.members.is_empty();
        assert!(
            has_joined || peers.members.contains(&local.node),
            "this node is a member"
        );
        Self::open(options, Some(peers), host).await
    }

    /// Boxed, so that Raft is compiled once in this crate and not again in every program that awaits this.
    fn open(
        options: ConsensusOptions,
        peers: Option<ClusterPeers>,
        host: Arc<dyn TopicHost>,
    ) -> BoxFuture<'static, Result<Self, ConsensusError>> {
        Box::pin(Self::open_groups(options, peers, host))
    }

    async fn open_groups(
        options: ConsensusOptions,
        peers: Option<ClusterPeers>,
        host: Arc<dyn TopicHost>,
    ) -> Result<Self, ConsensusError> {
        let environment = options.environment.clone();
        let me = options.identity.node;
        let founders = founders(me, peers.as_ref());
        let close_consumers_after = peers
            .as_ref()
            .map_or(Duration::ZERO, |peers| peers.close_consumers_after);

        let (published, metadata) = watch::channel(Arc::new(MetadataState::default()));
        let (applied_sender, applied) = watch::channel(LogIndex::default());
        let (here, asked) = mpsc::channel(COMMANDS_WAITING_MAX);
        let (announcements_sender, announcements) = mpsc::unbounded_channel();
        let (stop, stop_signal) = watch::channel(false);
        let (stopped_sender, stopped) = watch::channel(false);
        let calls = peers.as_ref().map(|peers| Calls::new(Arc::clone(&peers.links)));
        let start = u64::from(options.identity.incarnation.start());
        let (command_calls, report_calls) = (Arc::new(NodeCalls::new(start)), Arc::new(NodeCalls::new(start)));
        let mut context = group_context(&options, &founders, &metadata);
        findings::restore(&context).await?;
        if let (Some(peers), Some(calls)) = (&peers, &calls) {
            context.peers = Some(peer_context(&context, peers, calls, announcements_sender));
        }
        let machine = MetadataMachine::new(published, applied_sender);
        let group = Arc::new(open_metadata(&context, founders, machine).await?);
        let proposals = propose_commands(Arc::clone(&group), options.identity.incarnation, asked);
        environment.spawn.spawn(Box::pin(proposals));
        let (elections_stop, cuts) = (watch::channel(false), Cuts::new(context.clone()));
        let status = status_sources(&context, group.handle(), peers.as_ref(), &report_calls);
        let stops = Stops::new(status.clone());
        let sampler = sampler(&context, &group.handle());
        if let (Some(peers), Some(calls)) = (&peers, &calls) {
            let node_calls = (Arc::clone(&command_calls), Arc::clone(&report_calls));
            let echoes = echoes(&context, &peers.links);
            let receiver = node_receiver(&context, peers, node_calls, here.clone(), cuts.clone(), &echoes, &stops);
            peers.links.register(Service::Node, Arc::new(receiver));
            let elections = follow_groups(&context, &peers.links, calls, sampler, echoes, announcements);
            environment.spawn.spawn(Box::pin(elections.run(elections_stop.1)));
        } else {
            let sampling = sampler.run_alone(stop_signal.clone());
            environment.spawn.spawn(Box::pin(sampling));
        }

        let commands = Commands {
            me,
            here,
            elsewhere: peers.map(|peers| LeaderLink {
                links: peers.links,
                calls: command_calls,
            }),
            locations: context.locations.clone(),
            applied,
        };
        start_repairs(&context, &commands, &stop_signal, options.replace_after);
        let is_leaderless = watch_leaderless(&context, stop_signal.clone());
        let uploads = Uploads::start(context.clone(), commands.clone(), stop_signal.clone());
        let groups = TopicGroups::new(
            context.clone(),
            host,
            metadata.clone(),
            group,
            commands.clone(),
            elections_stop.0,
        );
        let following = groups.run(stop_signal, stopped_sender);
        environment.spawn.spawn(Box::pin(following));
        Ok(Self {
            identity: options.identity,
            environment,
            store: options.store,
            locations: context.locations,
            channels: context.channels,
            metadata,
            status,
            commands,
            calls,
            readiness: Arc::default(),
            erasing: Arc::default(),
            cuts,
            uploads,
            stops,
            checkpoints: context.checkpoints,
            is_leaderless,
            close_consumers_after,
            stop,
            stopped,
        })
    }

    /// Resolves when everything that was ever committed to the metadata is applied here: leading is not enough, a
    /// command of the current term has to be applied. Waits for a majority for as long as it takes.
    ///
    /// # Errors
    /// If the node is stopping.
    pub async fn ready(&self) -> Result<(), ConsensusError> {
        self.commands.clone().until_applied(MetadataCommand::Barrier).await
    }

    /// Lets every node know how clients reach this one. Resolves when that is applied here; waits for a majority as
    /// long as it takes, so this says as much as [`ClusterNode::ready`].
    ///
    /// # Errors
    /// When the node is stopping.
    pub async fn announce(&self, description: NodeDescription) -> Result<(), ConsensusError> {
        let node = self.identity.node.get();
        let command = MetadataCommand::AnnounceNode { node, description };
        self.commands.clone().until_applied(command).await
    }

    /// Lets every node know up to which feature level this one can apply entries
    /// ([`FeatureLevel::CURRENT`]). When all have said so, leaders write at that level. To be called when
    /// [`ClusterNode::ready`] or [`ClusterNode::announce`] has returned; nothing is proposed if the metadata says so
    /// already. Waits for a majority as long as it takes.
    ///
    /// # Errors
    /// [`ConsensusError::OldRelease`] if leaders write at a later level already, and when the node is stopping.
    pub async fn announce_level(&self, own: FeatureLevel) -> Result<(), ConsensusError> {
        self.knows_cluster_level(own)?;
        let node = self.identity.node;
        let said = self.metadata.borrow().nodes.level_of(node);
        if said == Some(own) {
            return Ok(());
        }
        let (node, level) = (node.get(), own.get());
        let command = MetadataCommand::AnnounceLevel { node, level };
        self.commands.clone().until_applied(command).await?;
        // Until then an earlier, higher announcement of this node counted, and another node may have raised the level.
        self.knows_cluster_level(own)
    }

    /// Resolves when the cluster [may serve](MetadataState::may_serve). Until then a node only announces itself and its
    /// level.
    ///
    /// # Errors
    /// When the node is stopping.
    pub async fn wait_for_serving_level(&self) -> Result<(), ConsensusError> {
        if wait_for_serving_level(self.metadata.clone(), self.stop.subscribe()).await {
            Ok(())
        } else {
            Err(ConsensusError::Stopped)
        }
    }

    /// Lets every node know where peers reach this one, up to which feature level it can apply entries, and how many
    /// replicas topics should have, as it was started. Waits for a majority as long as it takes.
    ///
    /// # Errors
    /// When the node is stopping.
    pub async fn announce_address(
        &self,
        address: String,
        own: FeatureLevel,
        replication_factor: u8,
    ) -> Result<(), ConsensusError> {
        let node = self.identity.node;
        let metadata = Arc::clone(&self.metadata.borrow());
        if metadata.nodes.address_of(node) == Some(&address)
            && metadata.nodes.factor_of(node) == Some(replication_factor)
        {
            return Ok(());
        }
        let command = MetadataCommand::AdmitNode {
            node: node.get(),
            address,
            level: own.get(),
            replication_factor: Some(replication_factor),
            replaces: None,
        };
        self.commands.clone().until_applied(command).await
    }

    /// Links this node with all others of its cluster, also with those that come later, and lets nodes with empty
    /// directories join through it. To be called once, before the links start.
    ///
    /// # Panics
    /// If the node has no links, or they have started.
    pub fn meet_peers(&self, place: PeerPlace) {
        let PeerPlace {
            address,
            known,
            named,
            founded,
        } = place;
        let reporters = self.status.reporters.as_ref();
        let links = &reporters.expect("a node that meets others has links").links;
        let clock = Arc::clone(&self.environment.clock);
        let addresses = Addresses::new(Arc::clone(links), clock, address.clone(), &known, named);
        let status = self.status.clone();
        let door = ClusterDoor {
            commands: self.commands.clone(),
            metadata: self.metadata.clone(),
            addresses: Arc::clone(&addresses),
            quorum: Arc::clone(&self.status.quorum),
            status: Arc::new(move || Box::pin(status.clone().gather(None))),
            own: Member {
                node: self.identity.node.get(),
                address,
            },
        };
        let spawn = &self.environment.spawn;
        Admission::register(links, Arc::clone(spawn), founded, Arc::new(door));
        spawn.spawn(Box::pin(addresses.follow(self.metadata.clone())));
    }

    /// Starts the scrub, which finds damage while other replicas are intact. Each pass reads all data and compares the
    /// topics' states with other nodes. `every` is the longest pause between passes. To be called once.
    pub fn scrub(&self, every: Duration) {
        let scrub = Scrub {
            store: Arc::clone(&self.store),
            registry: self.status.registry.clone(),
            environment: self.environment.clone(),
            checkpoints: self.checkpoints.clone(),
            last_work_mark: Default::default(),
            comparing: self.calls.clone().map(|calls| Comparing {
                me: self.identity.node,
                calls,
                registry: self.status.registry.clone(),
                metadata: self.metadata.clone(),
            }),
        };
        let scrubbing = scrub.run(every, self.stop.subscribe());
        self.environment.spawn.spawn(Box::pin(scrubbing));
    }

    /// Erases what has ended from this node's files, until the node stops.
    pub fn erase(&self, settings: EraseSettings) {
        let erasing = Erasing {
            settings,
            stage: Arc::clone(&self.erasing),
            store: Arc::clone(&self.store),
            registry: self.status.registry.clone(),
            metadata: self.metadata.clone(),
            clocks: Arc::clone(&self.status.clocks),
            quorum: Arc::clone(&self.status.quorum),
            environment: self.environment.clone(),
        };
        self.environment
            .spawn
            .spawn(Box::pin(erasing.run(self.stop.subscribe())));
    }

    /// Resolves when the scrub has found a damaged table file or damaged metadata, and the cluster can do without this
    /// node. A node reports its damage before it asks the others, so two damaged nodes never count on each other.
    pub async fn due_for_replacement(&self) -> StorageError {
        const ASK_EVERY: Duration = Duration::from_secs(2);
        let mut damage = self.status.registry.faults().node_damage();
        loop {
            let found = damage.wait_for(Option::is_some).await;
            let found = found.ok().and_then(|found| found.clone());
            if self.can_spare(self.identity.node).await {
                return found.expect("this node holds the sender");
            }
            tokio::time::sleep(ASK_EVERY).await;
        }
    }

    /// Whether the metadata and each topic of a damaged or dead node have a majority in sync on intact nodes.
    pub async fn can_spare(&self, node: NodeId) -> bool {
        let status = self.status.clone().gather(None).await;
        status.can_spare(node, &self.metadata.borrow())
    }

    fn knows_cluster_level(&self, own: FeatureLevel) -> Result<(), ConsensusError> {
        let cluster = self.metadata.borrow().feature_level();
        if own < cluster {
            return Err(ConsensusError::OldRelease { own, cluster });
        }
        Ok(())
    }

    /// Lets every node know how many topics there may be for clients to create another one by using it: this node was
    /// started with that number, and the lowest of all storage nodes counts. 0: clients create none. Waits for a
    /// majority as long as it takes.
    ///
    /// # Errors
    /// When the node is stopping.
    pub async fn announce_topic_limit(&self, topics: u64) -> Result<(), ConsensusError> {
        let node = self.identity.node;
        if self.metadata.borrow().nodes.topic_limit_of(node) == Some(topics) {
            return Ok(());
        }
        let node = node.get();
        let command = MetadataCommand::AnnounceTopicLimit { node, topics };
        self.commands.clone().until_applied(command).await
    }

    /// Tells the metadata with which settings this node was started, which may raise or remove pins. Waits for a
    /// majority as long as it takes.
    ///
    /// # Errors
    /// When the node is stopping.
    pub async fn announce_guards(&self, guards: NodeGuards) -> Result<(), ConsensusError> {
        let node = self.identity.node.get();
        if !self.metadata.borrow().pins().is_news(node, &guards) {
            return Ok(());
        }
        let command = MetadataCommand::AnnounceGuards { node, guards };
        self.commands.clone().until_applied(command).await
    }

    /// Proposes this key of receipts, unless the cluster has its own already. Waits for a majority, as long as it
    /// takes.
    ///
    /// # Errors
    /// When the node is stopping.
    pub async fn offer_receipt_key(&self, key: crate::ReceiptKey) -> Result<(), ConsensusError> {
        let has_one = self
            .metadata
            .borrow()
            .receipt_key()
            .is_some_and(|kept| kept.cluster == key.cluster);
        if has_one {
            return Ok(());
        }
        self.commands
            .clone()
            .until_applied(MetadataCommand::DrawReceiptKey { key })
            .await
    }

    /// Begins the node's stop: hands every leadership over, for at most two seconds. The groups go on running.
    ///
    /// If the stop `may_last`, the node is leaving from now on, so that it is not given leaderships again.
    pub async fn hand_over(&self, may_last: bool) {
        let stage = if may_last {
            crate::StopStage::Leaving
        } else {
            crate::StopStage::Claimed
        };
        self.status
            .health
            .stop_mark()
            .keep_until_exit(stage, self.status.clock.now());
        crate::elections::hand_over::hand_over_all(&self.status.registry, &self.status.quorum, &self.status.health)
            .await;
    }

    /// Hands every leadership over (for at most two seconds), then stops every group. What was acknowledged is on disk
    /// already. The links must go on until this returns.
    pub async fn stop(&self) {
        self.stop.send_replace(true);
        let mut stopped = self.stopped.clone();
        // An error means that the task has ended already.
        drop(stopped.wait_for(|stopped| *stopped).await);
    }

    /// Which replicas a group has, as this node's own replica knows, and changes of that. `None` if the group does not
    /// run here.
    pub fn membership(&self, group: GroupId) -> Option<watch::Receiver<Arc<Membership>>> {
        let handle = self.status.registry.get(group)?;
        Some(handle.membership.clone())
    }

    /// Changes the replicas of a group that this node leads. Waits for a quorum as long as it takes.
    ///
    /// Every new replica must run already, with its own copy of the group's log, however old, or with an empty one: a
    /// node does not begin a replica because of this. Data is not deleted either.
    ///
    /// # Errors
    /// If this node does not lead the group, or Raft refuses the change. After an error the change may have begun: the
    /// group's membership tells.
    pub async fn change_membership(&self, group: GroupId, change: MembershipChange) -> Result<(), MembershipError> {
        let handle = self.status.registry.get(group).ok_or(MembershipError::NotLeader)?;
        // Renews the lease, without which the leader of an idle group writes nothing.
        handle.replica.is_confirmed().await;
        handle.replica.change_membership(change).await
    }

    fn command(&self, command: MetadataCommand) -> BoxFuture<'static, Result<(), ConsensusError>> {
        Box::pin(self.commands.clone().submit(command))
    }
}

impl Cluster for ClusterNode {
    fn create_topic_once(
        &self,
        name: TopicName,
        request: Option<u64>,
    ) -> BoxFuture<'static, Result<(), ConsensusError>> {
        Box::pin(create_topic(
            name,
            request,
            None,
            self.status.clone(),
            self.commands.clone(),
        ))
    }

    fn create_with_set_up(
        &self,
        name: TopicName,
        set_up: FirstSetUp,
    ) -> BoxFuture<'static, Result<(), ConsensusError>> {
        let request = Some(set_up.mark().id);
        Box::pin(create_topic(
            name,
            request,
            Some(set_up),
            self.status.clone(),
            self.commands.clone(),
        ))
    }

    fn forget_set_up(&self, name: TopicName, group: GroupId) -> BoxFuture<'static, Result<(), ConsensusError>> {
        self.command(MetadataCommand::ForgetSetUp {
            name: name.as_str().to_owned(),
            group: group.get(),
        })
    }

    fn delete_topic(
        &self,
        name: TopicName,
        group: GroupId,
        last_seq: Seq,
        request: Option<u64>,
    ) -> BoxFuture<'static, Result<(), ConsensusError>> {
        let deletion = MetadataCommand::DeleteTopic {
            name: name.as_str().to_owned(),
            group: group.get(),
            last_seq: last_seq.get(),
        };
        // The topic's log has ended, so the topic must go even if the id is known.
        self.command(deletion.once(request.filter(|id| !self.metadata().borrow().has_executed(*id))))
    }

    fn tombstone_replica(
        &self,
        topic: TopicName,
        node: NodeId,
        since: WallTime,
        until: WallTime,
    ) -> BoxFuture<'static, Result<(), ConsensusError>> {
        self.command(MetadataCommand::TombstoneReplica {
            topic: topic.as_str().to_owned(),
            node: node.get(),
            since_ns: since.as_nanos(),
            until_ns: until.as_nanos(),
        })
    }

    fn change_hosts(&self, change: HostsChange) -> BoxFuture<'static, Result<(), ConsensusError>> {
        self.command(MetadataCommand::ChangeHosts(change))
    }

    fn dismiss_loss(&self, topic: &TopicName) -> BoxFuture<'static, Result<(), ConsensusError>> {
        self.command(MetadataCommand::DismissLoss {
            name: topic.to_string(),
        })
    }

    fn change_node(&self, change: NodeChange, request: Option<u64>) -> BoxFuture<'static, Result<(), ConsensusError>> {
        let drain = |node: NodeId, drains| MetadataCommand::DrainNode {
            node: node.get(),
            drains,
        };
        match change {
            NodeChange::Drain(node) => self.command(drain(node, true).once(request)),
            NodeChange::Remove(node) => self.command(MetadataCommand::RemoveNode { node: node.get() }.once(request)),
            NodeChange::Undrain(node) => {
                let was_draining = self.metadata.borrow().nodes.is_draining(node);
                let undrained = self.command(drain(node, false).once(request));
                let (commands, metadata) = (self.commands.clone(), self.metadata.clone());
                Box::pin(async move {
                    undrained.await?;
                    let state = Arc::clone(&metadata.borrow());
                    for place in state.moves_away_from(node).into_iter().filter(|_| was_draining) {
                        commands.clone().submit(state.command_for(place)).await?;
                    }
                    Ok(())
                })
            }
        }
    }

    fn place_topic(
        &self,
        topic: TopicName,
        group: GroupId,
        change: PlacementChange,
        request: Option<u64>,
    ) -> BoxFuture<'static, Result<(), ConsensusError>> {
        let (name, group) = (topic.as_str().to_owned(), group.get());
        let command = match change {
            PlacementChange::Count(replicas) => MetadataCommand::SetReplicas { name, group, replicas },
            PlacementChange::Move { from, to } => MetadataCommand::MoveReplicas {
                name,
                group,
                from: from.into_iter().map(NodeId::get).collect(),
                to: to.into_iter().map(NodeId::get).collect(),
                is_by_hand: true,
            },
        };
        self.command(command.once(request))
    }

    fn catch_up(&self) -> BoxFuture<'static, Result<(), ConsensusError>> {
        self.command(MetadataCommand::Barrier)
    }

    fn cuts(&self) -> &Cuts {
        &self.cuts
    }

    fn uploads(&self) -> &Uploads {
        &self.uploads
    }

    fn identity(&self) -> NodeIdentity {
        self.identity
    }

    fn leader(&self, group: GroupId) -> watch::Receiver<Option<LeaderLocation>> {
        self.locations.watch(group)
    }

    fn hurry(&self, group: GroupId) {
        let Some(reporters) = &self.status.reporters else {
            return;
        };
        if !self.status.registry.want(group, self.status.clock.now()) {
            return;
        }
        let frame = NodeFrame::Wanted { group }.encode();
        for node in self
            .status
            .nodes()
            .into_iter()
            .filter(|node| *node != self.identity.node)
        {
            // Lost frames do not matter: this is repeated as long as a client waits.
            _ = reporters
                .links
                .try_send(node, Lane::NODE, Class::Control, frame.clone());
        }
    }

    fn replicas(&self, topic: &TopicRecord) -> Vec<NodeId> {
        self.status.replicas_of(topic)
    }

    fn verdict(&self, node: NodeId) -> Verdict {
        self.status.verdict(node)
    }

    fn is_listed_for(&self, node: NodeId, topic: &TopicRecord) -> bool {
        serving::is_listed_for(&self.status, node, topic)
    }

    fn served_topics(&self) -> ServedTopics {
        serving::served_topics(&self.status, self.close_consumers_after)
    }

    fn silent_for(&self, node: NodeId) -> Duration {
        self.status.quorum.silent_for(node)
    }

    fn cut_off_groups(&self) -> BTreeSet<GroupId> {
        self.status.cut_off_groups()
    }

    fn space(&self, group: GroupId) -> SpaceState {
        self.status.space(group)
    }

    fn is_restoring(&self, group: GroupId) -> bool {
        let Self { status, metadata, .. } = self;
        // Only a restored cluster pays for the look at the group, which a leader takes at each step.
        let handle = status
            .waits_for_second_disk
            .then(|| status.registry.get(group))
            .flatten();
        let has_one_replica = group == GroupId::METADATA || handle.is_some_and(|handle| handle.decides_alone());
        status.is_restoring(group, &metadata.borrow(), has_one_replica)
    }

    fn wall_time(&self) -> WallTime {
        self.status.clocks.now(&self.metadata.borrow().nodes.voters())
    }

    fn channel_names(&self) -> ChannelNames {
        self.channels.clone()
    }

    fn metadata(&self) -> watch::Receiver<Arc<MetadataState>> {
        self.metadata.clone()
    }

    fn status_of(&self, only: Option<TopicName>) -> BoxFuture<'static, ClusterStatus> {
        Box::pin(self.status.clone().gather(only))
    }

    fn overdue_erasures(&self) -> Vec<Overdue> {
        self.erasing.lock().overdue(self.wall_time().as_nanos())
    }

    fn room_for_publishes(&self) -> u64 {
        self.store.room_for_publishes()
    }

    fn room_for_sweeps(&self) -> u64 {
        self.store
            .room_for_publishes()
            .saturating_sub(self.erasing.lock().copy_bytes())
    }

    fn readiness(&self) -> BoxFuture<'static, Result<(), String>> {
        let (readiness, sources, commands) = (Arc::clone(&self.readiness), self.status.clone(), self.commands.clone());
        let clock = Arc::clone(&self.environment.clock);
        Box::pin(async move {
            if let Some(why) = sources.verdict(sources.identity.node).why_not_ready() {
                return Err(why.to_owned());
            }
            if readiness.is_reached() {
                return Ok(());
            }
            // Older metadata might not name all that this node is to have.
            commands
                .submit(MetadataCommand::Barrier)
                .await
                .map_err(|error| error.to_string())?;
            let status = sources.clone().gather(None).await;
            let metadata = Arc::clone(&sources.metadata.borrow());
            readiness.judge(&status, &metadata, clock.now())
        })
    }

    fn ask_to_stop(&self, node: NodeId, may_claim: bool) -> BoxFuture<'static, StopTurn> {
        Box::pin(Arc::clone(&self.stops).ask(node, may_claim))
    }

    fn is_leaderless(&self) -> bool {
        // A node that is alone says what is wrong with each topic, and a restart by a probe would mend nothing.
        self.is_leaderless.load(Ordering::Relaxed) && !self.metadata.borrow().nodes.is_alone(self.identity.node)
    }
}

/// What a node's groups share. The caller adds the peers.
fn group_context(
    options: &ConsensusOptions,
    founders: &[NodeId],
    metadata: &watch::Receiver<Arc<MetadataState>>,
) -> GroupContext {
    let clock = &options.environment.clock;
    let me = options.identity.node;
    let clocks = WallClocks::new(Arc::clone(clock), me);
    let quorum = QuorumClock::new(Arc::clone(clock), me, founders.iter().copied());
    let spaces = DiskSpaces::with_store(me, Arc::clone(&options.store));
    GroupContext {
        store: Arc::clone(&options.store),
        environment: options.environment.clone(),
        identity: options.identity,
        locations: LeaderLocations::default(),
        channels: ChannelNames::default(),
        checkpoints: CheckpointBudget::new(options.checkpoint_bytes, Arc::clone(&spaces)),
        registry: GroupRegistry::default(),
        leaders: HeardLeaders::new(Arc::clone(clock)),
        health: HealthBoard::new(options.identity, Arc::clone(clock), &quorum, &spaces, &clocks),
        quorum,
        clocks,
        spaces,
        metadata: metadata.clone(),
        placement: Arc::new(metadata.clone()),
        peers: None,
        activity: Activity::new(clock, options.busy_from_topics),
        leases: KeptLeases::new(options.environment.clone()),
        config: GroupContext::raft_config(),
    }
}

fn sampler(context: &GroupContext, metadata_group: &GroupHandle) -> HealthSampler {
    HealthSampler::new(
        Arc::clone(&context.health),
        context.store.disk_activity(),
        Arc::clone(&context.activity),
        context.metadata.clone(),
        metadata_group.membership.clone(),
    )
}

fn echoes(context: &GroupContext, links: &Arc<dyn Links>) -> Arc<Echoes> {
    let encode = |sent| NodeFrame::Echo { sent }.encode();
    Echoes::new(
        Arc::clone(links),
        Arc::clone(&context.quorum),
        Arc::clone(&context.health),
        encode,
    )
}

fn status_sources(
    context: &GroupContext,
    metadata_group: Arc<GroupHandle>,
    peers: Option<&ClusterPeers>,
    report_calls: &Arc<NodeCalls<NodeReport>>,
) -> StatusSources {
    let cluster = peers.and_then(|peers| peers.links.local().cluster);
    StatusSources {
        identity: context.identity,
        clock: Arc::clone(&context.environment.clock),
        metadata: context.metadata.clone(),
        metadata_group,
        registry: context.registry.clone(),
        quorum: Arc::clone(&context.quorum),
        clocks: Arc::clone(&context.clocks),
        spaces: Arc::clone(&context.spaces),
        health: Arc::clone(&context.health),
        reporters: peers.map(|peers| Reporters::new(&peers.links, Arc::clone(report_calls))),
        names_others: peers.is_some_and(|peers| peers.names_others),
        waits_for_second_disk: cluster.is_some_and(ClusterId::waits_for_second_disk),
    }
}

/// Keeps what this node finds of loss and damage, and lets the groups that it leads get the replicas that the metadata
/// want.
fn start_repairs(context: &GroupContext, commands: &Commands, stop: &watch::Receiver<bool>, replace_after: Duration) {
    let following = findings::follow(context.clone(), commands.clone(), stop.clone());
    spawn_at_serving_level(context, stop, following);
    if context.peers.is_some() {
        let mover = Mover::new(context, commands.clone(), context.metadata.clone(), replace_after);
        spawn_at_serving_level(context, stop, mover.run(stop.clone()));
    }
}

/// The nodes with which the cluster begins; none if this one joins it.
fn founders(me: NodeId, peers: Option<&ClusterPeers>) -> Vec<NodeId> {
    peers.map_or_else(|| vec![me], |peers| peers.members.iter().copied().collect())
}

fn peer_context(
    context: &GroupContext,
    peers: &ClusterPeers,
    calls: &Arc<Calls>,
    announcements: mpsc::UnboundedSender<Led>,
) -> PeerContext {
    let links = &peers.links;
    PeerContext {
        links: Arc::clone(links),
        network: Peers {
            calls: Arc::clone(calls),
            snapshots: Arc::new(Semaphore::new(SNAPSHOTS_UNDER_WAY_MAX)),
            copy_budget: CopyBudget::new(peers.copy_rate),
            data_lost: tell_of_lost_data(Arc::clone(links)),
            spaces: Arc::clone(&context.spaces),
            clock: Arc::clone(&context.environment.clock),
        },
        announcements,
    }
}

/// Takes what other nodes say to this node as a whole. `commands` is where their metadata commands wait.
fn node_receiver(
    context: &GroupContext,
    peers: &ClusterPeers,
    (command_calls, report_calls): (Arc<NodeCalls<CommandOutcome>>, Arc<NodeCalls<NodeReport>>),
    commands: mpsc::Sender<PendingCommand>,
    cuts: Cuts,
    echoes: &Arc<Echoes>,
    stops: &Arc<Stops>,
) -> NodeReceiver {
    let stops = Arc::clone(stops);
    NodeReceiver {
        echoes: Arc::clone(echoes),
        health: Arc::clone(&context.health),
        stop_calls: stops.calls(),
        answer_stop: Box::new(move |from, question| Box::pin(Arc::clone(&stops).answer(from, question))),
        cut_calls: cuts.calls,
        cuts: Arc::new(move |step| Box::pin(Arc::clone(&cuts.here).answer(step))),
        links: Arc::clone(&peers.links),
        environment: context.environment.clone(),
        registry: context.registry.clone(),
        locations: context.locations.clone(),
        leaders: Arc::clone(&context.leaders),
        quorum: Arc::clone(&context.quorum),
        clocks: Arc::clone(&context.clocks),
        spaces: Arc::clone(&context.spaces),
        data_lost: Arc::clone(&peers.data_lost),
        command_calls,
        report_calls,
        commands,
    }
}

/// Takes requests of peers for this node's groups, and prepares their elections.
fn follow_groups(
    context: &GroupContext,
    links: &Arc<dyn Links>,
    calls: &Arc<Calls>,
    sampler: HealthSampler,
    echoes: Arc<Echoes>,
    announcements: mpsc::UnboundedReceiver<Led>,
) -> Elections {
    let raft_receiver = RaftReceiver {
        links: Arc::clone(links),
        environment: context.environment.clone(),
        calls: Arc::clone(calls),
        registry: context.registry.clone(),
    };
    links.register(Service::Raft, Arc::new(raft_receiver));
    Elections::new(
        Arc::clone(links),
        context.environment.clone(),
        context.registry.clone(),
        Arc::clone(calls),
        Knowledge {
            leaders: Arc::clone(&context.leaders),
            quorum: Arc::clone(&context.quorum),
            clocks: Arc::clone(&context.clocks),
            spaces: Arc::clone(&context.spaces),
            health: Arc::clone(&context.health),
            echoes,
            sampler,
            metadata: context.metadata.clone(),
        },
        announcements,
    )
}

/// Tells a peer that its log lacks what it had confirmed.
fn tell_of_lost_data(links: Arc<dyn Links>) -> Arc<dyn Fn(NodeId, GroupId) + Send + Sync> {
    Arc::new(move |peer, group| {
        tracing::error!(
            node = peer.get(),
            group = group.get(),
            "a node lacks entries that it had confirmed: its data are older than they were, or lost"
        );
        // Lost with the link: the next attempt to send it entries shows it again.
        _ = links.try_send(peer, Lane::NODE, Class::Control, NodeFrame::DataLost { group }.encode());
    })
}
