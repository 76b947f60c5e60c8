//! How a node gets from its flags to its place in a cluster.
//!
//! A directory that has no cluster yet looks for one over links of its own, before the store is opened; what it finds
//! is written into the directory first. Then, as on every later start, the links are made anew under the identity that
//! the directory has.

pub(crate) mod beginning;
pub(crate) mod rejoining;
pub(crate) mod retiring;
pub(crate) mod second_cluster;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use nsquorum_consensus::{
    Cluster as _, ClusterNode, FoundCluster, Founded, MetadataState, Newcomer, NodeGuards, PeerPlace, find_cluster,
    join_cluster,
};
use nsquorum_environment::{Environment, Spawn};
use nsquorum_ids::{ClusterId, FeatureLevel, GroupId, NodeId, NodeIncarnation};
use nsquorum_links::{
    ClusterSecret, GrpcLinks, GrpcOptions, IncarnationRecord, KnownIncarnations, Links, PeerAddress, PeerIdentity,
    PeerState,
};
use nsquorum_storage::{
    Founding, Identity, Member, NodeDirectory, StoreOptions, has_no_peers, note_start, read_peer_incarnations,
    write_peer_incarnations,
};
use tokio::net::TcpListener;

use self::beginning::Beginning;
use self::retiring::{retire_now, retire_when_outdated, retire_when_outgrown, retire_when_sought};
use crate::cli::ServeArgs;
use crate::network::peer_port;
use crate::process::descriptors::DescriptorShares;
use crate::process::stopped::Stopped;
use crate::process::systemd;
use crate::shared_settings;

/// How long a founder looks for a cluster at the addresses of `--join` before it founds one.
const LOOK_BEFORE_FOUNDING: Duration = Duration::from_secs(5);
/// Members dial a missing one at least once a second.
const LISTEN_BEFORE_FOUNDING: Duration = Duration::from_secs(3);
/// A node that has no majority after this time says so, and then again and again.
const WAITING_AFTER: Duration = Duration::from_secs(3);
const SAY_WAITING_EVERY: Duration = Duration::from_secs(10);

/// What a node was told on its command line about others.
pub(crate) struct PeerSetup {
    /// This node's own, as peers reach it.
    pub(crate) address: String,
    beginning: Beginning,
    held_level: Option<FeatureLevel>,
    /// With a new directory.
    guards: NodeGuards,
    secret: Option<ClusterSecret>,
    /// Connections to the peer port that have proved nothing yet.
    strangers_max: usize,
    listener: std::net::TcpListener,
    pub(crate) environment: Environment,
    /// Tells HTTP clients what the node waits for.
    pub(crate) explain: Box<dyn Fn(&str) + Send + Sync>,
}

impl PeerSetup {
    /// Checks the flags. `listener` is the peer port, open; without it the node stays alone.
    pub(crate) fn new(
        args: &ServeArgs,
        shares: DescriptorShares,
        listener: Option<TcpListener>,
        secret: Option<ClusterSecret>,
        environment: Environment,
        explain: impl Fn(&str) + Send + Sync + 'static,
    ) -> Result<Option<Self>, Stopped> {
        let Some(listener) = listener else {
            return Ok(None);
        };
        let local = listener.local_addr().context("cannot read a socket's address")?;
        let address = peer_port::address(args, local);
        let beginning = Beginning::of(args, &address)?;
        let listener = listener.into_std().context("cannot use the peer listener")?;
        Ok(Some(Self {
            address,
            beginning,
            held_level: args.hold_feature_level,
            guards: shared_settings::guards(args, false),
            secret,
            strangers_max: shares.unproven_peers,
            listener,
            environment,
            explain: Box::new(explain),
        }))
    }

    pub(crate) fn newcomer(&self) -> Newcomer {
        Newcomer {
            level: self.held_level.unwrap_or(FeatureLevel::CURRENT),
            guards: self.guards.clone(),
            ..Newcomer::new(self.address.clone(), FeatureLevel::CURRENT)
        }
    }

    /// Whether its flags name other nodes.
    pub(crate) fn names_others(&self) -> bool {
        self.named_addresses().iter().any(|other| *other != self.address)
    }

    fn links(&self, identity: PeerIdentity, incarnations: KnownIncarnations) -> Arc<GrpcLinks> {
        let options = GrpcOptions {
            own_address: self.address.clone(),
            secret: self.secret.clone(),
            strangers_max: self.strangers_max,
            incarnations,
            ..GrpcOptions::default()
        };
        GrpcLinks::new(identity, options, self.environment.clone())
    }

    /// Links of a node that looks for its cluster, to whoever is at these addresses.
    pub(crate) fn links_to<'a>(
        &self,
        identity: &Identity,
        addresses: impl IntoIterator<Item = &'a String>,
    ) -> Arc<GrpcLinks> {
        let links = self.links(identity_of(identity), KnownIncarnations::default());
        let others: BTreeSet<&String> = addresses.into_iter().filter(|other| **other != self.address).collect();
        links.set_peers(others.into_iter().map(PeerAddress::seed).collect());
        links
    }

    /// Retires the directory if its node still answers at the address that the cluster knows it by. Copies of a
    /// majority of the disks would otherwise admit each other.
    pub(crate) async fn retire_if_copy(&self, peering: &Peering, cluster: &ClusterNode) {
        let own = peering.links.local();
        let at_founding = peering.known.iter().find(|member| member.node == own.node.get());
        let recorded = cluster.metadata().borrow().nodes.address_of(own.node).cloned();
        let recorded = recorded.or_else(|| Some(at_founding?.address.clone()));
        let Some(recorded) = recorded.filter(|recorded| *recorded != self.address && !peering.has_no_peers) else {
            return;
        };
        // As a stranger, so that the question does not count as a start of this node.
        let stranger = PeerIdentity {
            cluster: None,
            node: NodeId::new(self.environment.random.next()),
            ..own
        };
        let there = self
            .links(stranger, KnownIncarnations::default())
            .who_is_at(&recorded)
            .await;
        if there.is_some_and(|there| (there.cluster, there.node) == (own.cluster, own.node)) {
            retire_now(
                &peering.directory,
                format!("its node still runs at {recorded}, so this is a copy"),
            );
        }
    }

    /// The same socket again: whoever dials meanwhile waits in its queue.
    pub(crate) fn listener(&self) -> anyhow::Result<TcpListener> {
        let listener = self.listener.try_clone().context("cannot share the peer listener")?;
        TcpListener::from_std(listener).context("cannot use the peer listener")
    }

    /// The peer addresses on the command line.
    pub(crate) fn named_addresses(&self) -> BTreeSet<String> {
        self.beginning.addresses()
    }

    /// Returns when the directory has a cluster, or will have one of its own when it is opened with these options.
    pub(crate) async fn find_cluster(&self, options: &mut StoreOptions) -> Result<(), Stopped> {
        let mut addresses = self.named_addresses();
        let mut is_expected = false;
        if !self.names_others()
            && let Some(member) = self.listen_for_members(&options.directory).await?
        {
            tracing::warn!(
                member,
                "this node has no data, and a cluster expects a member here: asking to join it"
            );
            addresses.insert(member);
            is_expected = true;
        }
        if addresses.is_empty() {
            return Ok(());
        }
        options.founding = Founding::Together;
        let options = options.clone();
        // Opening is a start of the node, with a write and a sync: not for a directory that has a cluster and is about
        // to be opened for good.
        let opened = tokio::task::spawn_blocking(move || match Identity::read(&options.directory) {
            Ok(identity) if identity.cluster.is_some() => Ok(None),
            _ => NodeDirectory::open(&options).map(Some),
        });
        let opened = opened.await.context("opening the directory failed")??;
        let Some(mut directory) = opened else {
            return Ok(());
        };
        let identity = directory.identity().clone();
        let awaited = addresses.iter().filter(|address| **address != self.address);
        let awaited: Vec<&str> = awaited.map(String::as_str).collect();
        if !awaited.is_empty() {
            let status = format!("waiting for {}", awaited.join(", "));
            (self.explain)(&status);
            systemd::started(&status);
        }
        let is_founder = !is_expected && self.is_founder(&identity).await?;
        let links = self.links_to(&identity, &addresses);
        let (cluster, members) = self.ask_for_cluster(&links, is_founder).await?;
        tracing::info!(%cluster, node = identity.node.get(), "this node has its cluster");
        if members
            .iter()
            .filter(|member| member.node != identity.node.get())
            .count()
            == 1
        {
            tracing::warn!(
                "a cluster of two keeps each topic on both nodes, and stops while either is down: add a third"
            );
        }
        let written = tokio::task::spawn_blocking(move || directory.found(cluster, members)).await;
        written.context("writing the directory's identity failed")??;
        links.stop();
        Ok(())
    }

    /// The address of a node that expects a member here, if the directory has no cluster. Without that wait, a grown
    /// cluster's first node would found another cluster when it has lost its disk.
    async fn listen_for_members(&self, directory: &Path) -> anyhow::Result<Option<String>> {
        let directory = directory.to_owned();
        let has_cluster = move || Identity::read(&directory).is_ok_and(|identity| identity.cluster.is_some());
        if self.secret.is_none() || self.environment.run_blocking(has_cluster).await {
            return Ok(None);
        }
        let stranger = PeerIdentity {
            cluster: None,
            node: NodeId::new(self.environment.random.next()),
            incarnation: NodeIncarnation::of_start(1, 0),
        };
        let links = self.links(stranger, KnownIncarnations::default());
        links.start(self.listener()?);
        let member = tokio::time::timeout(LISTEN_BEFORE_FOUNDING, links.invited()).await;
        links.stop();
        Ok(member.ok())
    }

    /// Whether this node is a seed, and no node of `--join` has a cluster. Without that look, a cluster's only seed
    /// would found another cluster when it has lost its disk.
    async fn is_founder(&self, identity: &Identity) -> anyhow::Result<bool> {
        let Beginning { seeds, join } = &self.beginning;
        if !seeds.contains(&self.address) {
            let (address, at) = (&self.address, self.named_addresses());
            tracing::info!(
                address,
                ?at,
                "this node is not among the seeds, so it asks to join a cluster"
            );
            return Ok(false);
        }
        // Seeds never found a cluster while one of them has one.
        if join.is_subset(seeds) {
            return Ok(true);
        }
        tracing::info!(at = ?join, "looking for a cluster before founding one");
        // A slow name server must not use up the time. The links find the answers in the cache.
        futures_util::future::join_all(join.iter().map(|address| nsquorum_dial::resolve(address))).await;
        let links = self.links_to(identity, join);
        links.start(self.listener()?);
        let mut peers = links.peers();
        let found = peers.wait_for(|peers| peers.values().any(PeerState::has_cluster));
        let is_founder = tokio::time::timeout(LOOK_BEFORE_FOUNDING, found).await.is_err();
        links.stop();
        Ok(is_founder)
    }

    async fn ask_for_cluster(
        &self,
        links: &Arc<GrpcLinks>,
        is_founder: bool,
    ) -> anyhow::Result<(ClusterId, Vec<Member>)> {
        let listener = self.listener()?;
        let start = || links.start(listener);
        let shared = Arc::clone(links) as Arc<dyn Links>;
        if is_founder {
            let seeds = self.beginning.seeds.clone();
            let found = find_cluster(shared, start, self.newcomer(), seeds, &self.environment);
            match found.await {
                FoundCluster::Founded(founded) => return Ok((founded.cluster, founded.members)),
                FoundCluster::Joined(joined) => return Ok((joined.cluster, joined.others)),
            }
        }
        let joined = join_cluster(shared, start, self.newcomer()).await;
        Ok((joined.cluster, joined.others))
    }

    /// The node's place in the cluster that its directory names. Reads and writes the directory's record of other
    /// nodes' incarnations.
    pub(crate) fn peering(&self, directory: &Path, identity: &Identity) -> Result<Peering, Stopped> {
        let cluster = identity
            .cluster
            .context("a node that is given its peers has found its cluster")?;
        let has_no_peers = has_no_peers(directory, identity);
        if self.beginning.is_new_cluster_despite_join(directory) {
            tracing::warn!(
                "this restored or recovered directory is a new cluster despite --join; other nodes must join it"
            );
        }
        self.beginning.check(directory, identity, &self.address)?;
        let me = identity.node;
        let mut members = identity.members.clone();
        if members.is_empty() {
            members.push(Member {
                node: me.get(),
                address: self.address.clone(),
            });
        }
        let is_founder = members.iter().any(|member| member.node == me.get());
        let record = LinkedDirectory {
            path: directory.to_owned(),
            identity: Identity {
                members: members.clone(),
                ..identity.clone()
            },
        };
        let incarnations = KnownIncarnations::kept(read_peer_incarnations(directory)?, record);
        let links = self.links(identity_of(identity), incarnations.clone());
        self.environment
            .spawn
            .spawn(Box::pin(retire_when_outdated(Arc::clone(&links), directory.to_owned())));
        Ok(Peering {
            links,
            incarnations,
            directory: directory.to_owned(),
            has_no_peers,
            is_sole_seed: self.beginning.seeds.iter().eq([&self.address]),
            named: self.beginning.join.clone(),
            address: self.address.clone(),
            known: members.clone(),
            founded: is_founder.then_some(Founded { cluster, members }),
            listener: parking_lot::Mutex::new(Some(self.listener()?)),
        })
    }
}

/// The directory of a node that has links. Once another node knows of this one, the directory is that of a member:
/// starts that nobody has seen do not count any more.
struct LinkedDirectory {
    path: PathBuf,
    identity: Identity,
}

impl IncarnationRecord for LinkedDirectory {
    fn begin(&self) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        Ok(note_start(&self.path, &self.identity)?)
    }

    fn keep(&self, last: &BTreeMap<NodeId, NodeIncarnation>) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        Ok(write_peer_incarnations(&self.path, last)?)
    }
}

fn identity_of(identity: &Identity) -> PeerIdentity {
    PeerIdentity {
        cluster: identity.cluster,
        node: identity.node,
        incarnation: identity.incarnation,
    }
}

/// A node's place in its cluster.
pub(crate) struct Peering {
    pub(crate) links: Arc<GrpcLinks>,
    incarnations: KnownIncarnations,
    pub(crate) directory: PathBuf,
    has_no_peers: bool,
    /// Whether `--cluster-seeds` names this node alone.
    pub(crate) is_sole_seed: bool,
    /// The addresses of `--join`.
    named: BTreeSet<String>,
    address: String,
    known: Vec<Member>,
    founded: Option<Founded>,
    listener: parking_lot::Mutex<Option<TcpListener>>,
}

impl Peering {
    /// The links to the other nodes.
    pub(crate) fn links(&self) -> Arc<dyn Links> {
        Arc::clone(&self.links) as Arc<dyn Links>
    }

    /// Resolves when another node says that this one was removed from the cluster.
    pub(crate) async fn removed(&self) {
        self.links.removed().await;
    }

    /// The storage nodes with which the cluster began; none if this one joined it.
    pub(crate) fn founders(&self) -> BTreeSet<NodeId> {
        let founders = self.founded.iter().flat_map(|founded| &founded.members);
        founders.map(|member| NodeId::new(member.node)).collect()
    }

    /// Where this node is, and where others were.
    pub(crate) fn place(&self) -> PeerPlace {
        PeerPlace {
            address: self.address.clone(),
            known: self.known.clone(),
            named: self.named.clone(),
            founded: self.founded.clone(),
        }
    }

    /// Tells whether an address is that of another node.
    pub(crate) fn is_member_at(&self) -> impl Fn(IpAddr) -> bool + Send + Sync + use<> {
        let links = Arc::clone(&self.links);
        move |address| links.is_member_at(address)
    }

    /// Starts the links, once every receiver is registered.
    pub(crate) fn start(&self) {
        if let Some(listener) = self.listener.lock().take() {
            self.links.start(listener);
        }
    }

    /// The peer addresses of the founders, and of all nodes that the metadata know.
    fn addresses<'a>(&'a self, metadata: &'a MetadataState) -> BTreeMap<NodeId, &'a str> {
        let known = self
            .known
            .iter()
            .map(|member| (NodeId::new(member.node), member.address.as_str()));
        known.chain(metadata.nodes.addresses()).collect()
    }

    /// Lists nodes for an operator, by peer address and host name as far as those are known.
    pub(crate) fn names_of(&self, nodes: impl Iterator<Item = NodeId>, metadata: &MetadataState) -> String {
        let addresses = self.addresses(metadata);
        let mut names = Vec::new();
        for node in nodes {
            let mut name = match addresses.get(&node) {
                Some(address) => (*address).to_owned(),
                None => format!("node {node}"),
            };
            if let Some(described) = metadata.nodes.node(node) {
                name += &format!(" ({})", nsquorum_display::visible(&described.hostname));
            }
            names.push(name);
        }
        names.join(", ")
    }

    /// Says in the log, to HTTP clients and to systemd which nodes this one does not reach.
    pub(crate) async fn say_who_is_awaited(&self, cluster: &ClusterNode, setup: &PeerSetup) -> Infallible {
        tokio::time::sleep(WAITING_AFTER).await;
        loop {
            let (metadata, peers) = (cluster.metadata().borrow().clone(), self.links.peers().borrow().clone());
            let missing = self.addresses(&metadata).into_keys().filter(|node| {
                let is_linked = peers.get(node).is_some_and(|peer| peer.epoch().is_some());
                !is_linked && *node != cluster.identity().node && !metadata.nodes.is_removed(*node)
            });
            let status = match self.names_of(missing, &metadata).as_str() {
                "" => "waiting for the cluster's metadata; all known nodes are linked".to_owned(),
                missing => format!("waiting for a majority of the nodes; no link to {missing}"),
            };
            tracing::info!("{status}");
            (setup.explain)(&status);
            systemd::started(&status);
            tokio::time::sleep(SAY_WAITING_EVERY).await;
        }
    }

    /// To be called when the metadata are up to date, before the node serves. Notes this start, which clients will see
    /// even if no peer does, and from then on ends the node if it only takes itself for a cluster of one.
    pub(crate) async fn confirm(&self, cluster: &ClusterNode, spawn: &dyn Spawn) {
        // Without peers, opening the directory has noted the start. Noting it here would mark the node as a member.
        if !self.has_no_peers {
            // A failure is logged, and keeps the node from linking.
            self.incarnations.begin().await;
        }
        let metadata = cluster.metadata();
        let (links, directory) = (Arc::clone(&self.links), self.directory.clone());
        spawn.spawn(Box::pin(retire_when_sought(
            Arc::clone(&links),
            metadata.clone(),
            directory.clone(),
        )));
        if let Some(membership) = cluster.membership(GroupId::METADATA) {
            spawn.spawn(Box::pin(retire_when_outgrown(links, metadata, membership, directory)));
        }
    }

    /// Ends the links in good order.
    pub(crate) fn stop(&self) {
        self.links.stop();
    }
}
