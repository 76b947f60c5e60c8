//! How a node gets from its flags to its place in a cluster.
//!
//! A directory that has no cluster yet looks for one over links of its own, before the store is opened; what it finds
//! is written into the directory first. Then, as on every later start, the links are made anew under the identity that
//! the directory has.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context as _;
use nsquorum_consensus::{
    Cluster as _, ClusterNode, FoundCluster, Founded, Newcomer, PeerPlace, find_cluster, join_cluster,
};
use nsquorum_environment::{Environment, Spawn};
use nsquorum_ids::{ClusterId, FEATURE_LEVEL, GroupId, NodeId, NodeIncarnation};
use nsquorum_links::{
    ClusterSecret, GrpcLinks, GrpcOptions, IncarnationRecord, KnownIncarnations, Links, PeerAddress, PeerIdentity,
};
use nsquorum_storage::{
    Founding, Identity, Member, NodeDirectory, StoreOptions, has_no_peers, note_start, read_peer_incarnations,
    write_peer_incarnations,
};
use tokio::net::TcpListener;

use crate::cli::ServeArgs;
use crate::descriptors::DescriptorShares;
use crate::exit::Exit;
use crate::peer_port;
use crate::privacy::read_cluster_secret;
use crate::retiring::{retire_when_outdated, retire_when_outgrown, retire_when_sought};
use crate::stopped::Stopped;

/// Where a node with an empty directory gets its cluster from. One that has a cluster needs this no more.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Beginning {
    /// It is a cluster of one.
    Alone,
    /// It founds one together with the nodes at these addresses, its own included.
    Seeds(BTreeSet<String>),
    /// It joins that of a node at one of these addresses.
    Member(BTreeSet<String>),
}

/// What a node was told on its command line about others.
pub(crate) struct PeerSetup {
    /// This node's own, as peers reach it.
    pub(crate) address: String,
    beginning: Beginning,
    secret: Option<ClusterSecret>,
    /// Connections to the peer port that have proved nothing yet.
    strangers_max: usize,
    listener: std::net::TcpListener,
    pub(crate) environment: Environment,
}

fn usage(complaint: String) -> Stopped {
    Stopped {
        exit: Exit::Usage,
        cause: anyhow::Error::msg(complaint),
    }
}

impl Beginning {
    /// Checks the flags. `address` is the node's own.
    fn of(args: &ServeArgs, address: &str) -> Result<Self, Stopped> {
        let seeds: BTreeSet<String> = args.cluster_seeds.iter().cloned().collect();
        if seeds.is_empty() {
            let members: BTreeSet<String> = args.join.iter().filter(|member| *member != address).cloned().collect();
            return match (members.is_empty(), args.join.is_empty()) {
                (false, _) => Ok(Self::Member(members)),
                (true, true) => Ok(Self::Alone),
                (true, false) => Err(usage(format!("--join {address} names this node itself; name a member"))),
            };
        }
        if !seeds.contains(address) {
            let seeds = args.cluster_seeds.join(",");
            return Err(usage(format!(
                "this node's own address {address} is not one of --cluster-seeds {seeds}; \
                 name it with --peer-broadcast-address"
            )));
        }
        if let Some(expect) = args.cluster_expect
            && expect != seeds.len()
        {
            let found = seeds.len();
            return Err(usage(format!(
                "--cluster-expect {expect}, but --cluster-seeds names {found} nodes"
            )));
        }
        Ok(Self::Seeds(seeds))
    }
}

impl PeerSetup {
    /// Checks the flags. `listener` is the peer port, open; without it the node stays alone.
    pub(crate) fn new(
        args: &ServeArgs,
        shares: DescriptorShares,
        listener: Option<TcpListener>,
        environment: Environment,
    ) -> Result<Option<Self>, Stopped> {
        let Some(listener) = listener else {
            return match args.has_company() {
                true => Err(usage(
                    "--peer-address must not be empty: other nodes need it".to_owned(),
                )),
                false => Ok(None),
            };
        };
        let local = listener.local_addr().context("cannot read a socket's address")?;
        let address = peer_port::address(args, local);
        let beginning = Beginning::of(args, &address)?;
        let secret = args.cluster_secret_file.as_deref().map(read_cluster_secret);
        let listener = listener.into_std().context("cannot use the peer listener")?;
        Ok(Some(Self {
            address,
            beginning,
            secret: secret
                .transpose()
                .map_err(|error: anyhow::Error| usage(format!("{error:#}")))?,
            strangers_max: shares.unproven_peers,
            listener,
            environment,
        }))
    }

    fn links(&self, identity: PeerIdentity, incarnations: KnownIncarnations) -> Arc<GrpcLinks> {
        let options = GrpcOptions {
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

    /// The same socket again: whoever dials meanwhile waits in its queue.
    pub(crate) fn listener(&self) -> anyhow::Result<TcpListener> {
        let listener = self.listener.try_clone().context("cannot share the peer listener")?;
        TcpListener::from_std(listener).context("cannot use the peer listener")
    }

    /// The peer addresses on the command line.
    pub(crate) fn named_addresses(&self) -> &BTreeSet<String> {
        static NONE: BTreeSet<String> = BTreeSet::new();
        match &self.beginning {
            Beginning::Alone => &NONE,
            Beginning::Seeds(addresses) | Beginning::Member(addresses) => addresses,
        }
    }

    /// Returns when the directory has a cluster, or will have one of its own when it is opened with these options.
    pub(crate) async fn find_cluster(&self, options: &mut StoreOptions) -> Result<(), Stopped> {
        let addresses = self.named_addresses();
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
        let links = self.links_to(&identity, addresses);
        let (cluster, members) = self.ask_for_cluster(&links).await?;
        tracing::info!(%cluster, node = identity.node.get(), "found the cluster");
        let written = tokio::task::spawn_blocking(move || directory.found(cluster, members)).await;
        written.context("writing the directory's identity failed")??;
        links.stop();
        Ok(())
    }

    async fn ask_for_cluster(&self, links: &Arc<GrpcLinks>) -> anyhow::Result<(ClusterId, Vec<Member>)> {
        let listener = self.listener()?;
        let start = || links.start(listener);
        let (shared, address) = (Arc::clone(links) as Arc<dyn Links>, self.address.clone());
        if let Beginning::Seeds(seeds) = &self.beginning {
            let seeds = seeds.clone();
            let found = find_cluster(shared, start, address, seeds, FEATURE_LEVEL, &self.environment);
            match found.await {
                FoundCluster::Founded(founded) => return Ok((founded.cluster, founded.members)),
                FoundCluster::Joined(joined) => return Ok((joined.cluster, joined.others)),
            }
        }
        let joined = join_cluster(shared, start, Newcomer::new(address, FEATURE_LEVEL)).await;
        Ok((joined.cluster, joined.others))
    }

    /// Refuses a directory that is not the one that the command line means.
    fn check(&self, identity: &Identity) -> Result<(), Stopped> {
        let own = identity
            .members
            .iter()
            .find(|member| member.node == identity.node.get());
        let is_elsewhere = own.is_some_and(|own| own.address != self.address);
        let complaint = match &self.beginning {
            Beginning::Seeds(_) if identity.members.is_empty() => {
                "the data directory is a cluster of one; start it without --cluster-seeds, and let the others join it"
                    .to_owned()
            }
            Beginning::Seeds(_) if is_elsewhere => {
                format!(
                    "the data directory is not that of the node at {}; if it was moved there, start it without \
                     --cluster-seeds",
                    self.address
                )
            }
            // Right for the first node of a cluster, which others have joined.
            Beginning::Member(_) if identity.members.is_empty() => {
                tracing::info!("the data directory has a cluster, in which this node was the first: it stays there");
                return Ok(());
            }
            // It would wait for the others for ever, since these do not find it.
            Beginning::Alone if is_elsewhere && identity.members.len() > 1 => return refuse_member(identity),
            _ => return Ok(()),
        };
        Err(usage(complaint))
    }

    /// The node's place in the cluster that its directory names. Reads and writes the directory's record of other
    /// nodes' incarnations.
    pub(crate) fn peering(&self, directory: &Path, identity: &Identity) -> Result<Peering, Stopped> {
        let cluster = identity
            .cluster
            .context("a node that is given its peers has found its cluster")?;
        self.check(identity)?;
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
            has_no_peers: has_no_peers(directory, identity),
            named: match &self.beginning {
                Beginning::Member(addresses) => addresses.clone(),
                Beginning::Alone | Beginning::Seeds(_) => BTreeSet::new(),
            },
            address: self.address.clone(),
            known: members.clone(),
            founded: is_founder.then_some(Founded { cluster, members }),
            listener: parking_lot::Mutex::new(Some(self.listener()?)),
        })
    }
}

/// Refuses the directory of a cluster's member for a node that was started without its cluster: it would wait for the
/// others for ever.
pub(crate) fn refuse_member(identity: &Identity) -> Result<(), Stopped> {
    if identity.members.is_empty() {
        return Ok(());
    }
    let addresses: Vec<_> = identity.members.iter().map(|member| member.address.as_str()).collect();
    Err(usage(format!(
        "the data directory belongs to a cluster; start the node with --cluster-seeds {}",
        addresses.join(",")
    )))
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
    links: Arc<GrpcLinks>,
    incarnations: KnownIncarnations,
    directory: PathBuf,
    has_no_peers: bool,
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
