//! The network as a step machine: who runs, what is cut, what is under way.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use nsquorum_environment::{Random, SeededRandom};
use nsquorum_ids::{ClusterId, NodeId};
use tokio::sync::watch;

use super::MeshOrder;
use super::delays::{BulkFault, Delays, Flight, Route};
use crate::outbox::Outbox;
use crate::receivers::Receivers;
use crate::{
    Class, Evidence, KnownIncarnations, Lane, Limits, LinkEpoch, PeerIdentity, PeerState, Peers, ProtocolVersions,
    Receiver, Rejection, Service,
};

/// One process that is or was a node, counted over the mesh.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Process(u64);

/// One thing for a receiver.
pub(super) enum Delivery {
    Up {
        peer: PeerIdentity,
        epoch: LinkEpoch,
    },
    Frame {
        from: PeerIdentity,
        epoch: LinkEpoch,
        lane: Lane,
        class: Class,
        to: NodeId,
        bytes: Bytes,
    },
    Down {
        node: NodeId,
        epoch: LinkEpoch,
        evidence: Evidence,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Joined,
    Running,
    Dead,
}

pub(super) struct Node {
    process: Process,
    identity: PeerIdentity,
    secret: String,
    stage: Stage,
    receivers: Arc<Receivers>,
    peers: watch::Sender<Arc<Peers>>,
    known: KnownIncarnations,
    /// Nodes that it links with no more.
    removed: BTreeSet<NodeId>,
}

struct Link {
    control: Outbox,
    bulk: Outbox,
    /// When a lane was last served, in steps.
    served: BTreeMap<(Class, Lane), u64>,
}

impl Link {
    const fn outbox(&mut self, class: Class) -> &mut Outbox {
        match class {
            Class::Control => &mut self.control,
            Class::Bulk => &mut self.bulk,
        }
    }
}

type Pair = (NodeId, NodeId);

/// See [`MeshOrder`].
enum Order {
    InTurn,
    Shuffled(SeededRandom),
    Delayed(Delays),
}

/// The network.
pub(super) struct Mesh {
    limits: Limits,
    order: Order,
    nodes: BTreeMap<NodeId, Node>,
    /// Links that are up, by sender and receiver.
    links: BTreeMap<Pair, Link>,
    /// What a sender finds out when it tries to link.
    cuts: BTreeMap<Pair, Evidence>,
    holds: BTreeSet<(Pair, Option<Lane>)>,
    /// Ups and downs that receivers have not heard of. They go before frames.
    events: VecDeque<(Arc<Receivers>, Delivery)>,
    /// What has arrived, by sender and receiver.
    bulk_bytes: BTreeMap<Pair, u64>,
    processes: u64,
    epochs: u64,
    steps: u64,
}

impl Mesh {
    pub(super) fn new(limits: Limits, order: MeshOrder) -> Self {
        Self {
            limits,
            order: match order {
                MeshOrder::InTurn => Order::InTurn,
                MeshOrder::Shuffled { seed } => Order::Shuffled(SeededRandom::new(seed)),
                MeshOrder::Delayed { seed, delay_max } => Order::Delayed(Delays::new(Some(seed), delay_max)),
                MeshOrder::Steady(delay) => Order::Delayed(Delays::new(None, delay)),
            },
            nodes: BTreeMap::new(),
            links: BTreeMap::new(),
            cuts: BTreeMap::new(),
            holds: BTreeSet::new(),
            events: VecDeque::new(),
            bulk_bytes: BTreeMap::new(),
            processes: 0,
            epochs: 0,
            steps: 0,
        }
    }

    pub(super) fn nodes(&self) -> Vec<NodeId> {
        self.nodes.keys().copied().collect()
    }

    /// Also gives the process that was the node before: its receivers may hold frames, whose credit comes back here
    /// when they are dropped.
    pub(super) fn join(
        &mut self,
        identity: PeerIdentity,
        secret: &str,
    ) -> (Process, watch::Receiver<Arc<Peers>>, Option<Node>) {
        self.kill(identity.node);
        self.processes += 1;
        let process = Process(self.processes);
        let (peers, watching) = watch::channel(Arc::new(Peers::new()));
        // As on disk: what a node knows of its peers outlives its process.
        let known = self.nodes.get(&identity.node).map(|before| before.known.clone());
        let before = self.nodes.insert(
            identity.node,
            Node {
                process,
                identity,
                secret: secret.to_owned(),
                stage: Stage::Joined,
                receivers: Arc::new(Receivers::default()),
                peers,
                known: known.unwrap_or_default(),
                removed: BTreeSet::new(),
            },
        );
        (process, watching, before)
    }

    pub(super) fn is_alive(&self, node: NodeId, process: Process) -> bool {
        self.nodes
            .get(&node)
            .is_some_and(|found| found.process == process && found.stage != Stage::Dead)
    }

    /// # Panics
    /// When a later process has taken the node's place: a test that goes on using an earlier one is mistaken.
    pub(super) fn identity(&self, node: NodeId, process: Process) -> PeerIdentity {
        let found = self.nodes.get(&node).filter(|found| found.process == process);
        found.expect("a later process is this node").identity
    }

    pub(super) fn register(&mut self, node: NodeId, process: Process, service: Service, receiver: Arc<dyn Receiver>) {
        let found = self.nodes.get(&node).filter(|found| found.process == process);
        let found = found.expect("a later process is this node");
        assert!(found.stage == Stage::Joined, "the links of node {node} have started");
        found.receivers.register(service, receiver);
    }

    pub(super) fn start(&mut self, node: NodeId, process: Process) {
        let found = self.nodes.get_mut(&node).filter(|found| found.process == process);
        let found = found.expect("a later process is this node");
        assert!(found.stage == Stage::Joined, "the links of node {node} have started");
        found.stage = Stage::Running;
        self.connect_all(node);
    }

    pub(super) fn adopt(&mut self, node: NodeId, process: Process, cluster: ClusterId) {
        if !self.is_alive(node, process) {
            return;
        }
        let Some(found) = self.nodes.get_mut(&node) else { return };
        match found.identity.cluster {
            Some(own) if own == cluster => return,
            Some(own) => panic!("node {node} of cluster {own} was to adopt cluster {cluster}"),
            None => found.identity.cluster = Some(cluster),
        }
        if found.stage == Stage::Running {
            self.disconnect_all(node, Evidence::Closed);
            self.connect_all(node);
        }
    }

    pub(super) fn refuse(&mut self, node: NodeId, process: Process, nodes: BTreeSet<NodeId>) {
        if self.is_alive(node, process)
            && let Some(found) = self.nodes.get_mut(&node)
        {
            let before = std::mem::replace(&mut found.removed, nodes.clone());
            for removed in nodes.difference(&before) {
                for pair in [(node, *removed), (*removed, node)] {
                    self.disconnect(pair, Evidence::Rejected(Rejection::Removed));
                    self.connect(pair);
                }
            }
        }
    }

    pub(super) fn kill(&mut self, node: NodeId) {
        self.disconnect_all(node, Evidence::Reset);
        if let Some(found) = self.nodes.get_mut(&node) {
            found.stage = Stage::Dead;
            // It does not hear of its own end.
            let receivers = Arc::clone(&found.receivers);
            self.events.retain(|(to, _)| !Arc::ptr_eq(to, &receivers));
            self.connect_all(node);
        }
    }

    pub(super) fn cut(&mut self, from: NodeId, to: NodeId, evidence: Evidence) {
        if from != to && self.cuts.insert((from, to), evidence) != Some(evidence) {
            self.disconnect((from, to), evidence);
            self.connect((from, to));
        }
    }

    pub(super) fn heal(&mut self, from: NodeId, to: NodeId) {
        if self.cuts.remove(&(from, to)).is_some() {
            self.connect((from, to));
        }
    }

    pub(super) fn heal_all(&mut self) {
        self.holds.clear();
        for pair in std::mem::take(&mut self.cuts).into_keys() {
            self.connect(pair);
        }
    }

    pub(super) fn break_link(&mut self, from: NodeId, to: NodeId, evidence: Evidence) {
        self.disconnect((from, to), evidence);
        self.connect((from, to));
    }

    pub(super) fn hold(&mut self, from: NodeId, to: NodeId, lane: Option<Lane>) {
        self.holds.insert(((from, to), lane));
    }

    pub(super) fn is_held(&self, from: NodeId, to: NodeId) -> bool {
        self.holds.contains(&((from, to), None))
    }

    pub(super) fn release(&mut self, from: NodeId, to: NodeId, lane: Option<Lane>) {
        self.holds.remove(&((from, to), lane));
    }

    pub(super) fn outbox(&mut self, from: NodeId, process: Process, to: NodeId, class: Class) -> Option<&mut Outbox> {
        if !self.is_alive(from, process) {
            return None;
        }
        self.links.get_mut(&(from, to)).map(|link| link.outbox(class))
    }

    pub(super) fn credit(&mut self, from: NodeId, to: NodeId, class: Class, epoch: LinkEpoch, lane: Lane, bytes: u64) {
        if let Some(link) = self.links.get_mut(&(from, to))
            && link.outbox(class).epoch() == Some(epoch)
        {
            let credited = link.outbox(class).credit(lane, bytes);
            assert!(credited.is_ok(), "a frame's credit came back twice");
        }
    }

    pub(super) fn bulk_bytes(&self, from: NodeId, to: NodeId) -> u64 {
        self.bulk_bytes.get(&(from, to)).copied().unwrap_or(0)
    }

    pub(super) fn set_bulk_fault(&mut self, from: NodeId, to: NodeId, fault: Option<BulkFault>) {
        let Order::Delayed(delays) = &mut self.order else {
            panic!("frames take no time in this mesh");
        };
        delays.set_fault((from, to), fault);
    }

    pub(super) fn is_idle(&self) -> bool {
        let is_quiet = match &self.order {
            Order::InTurn | Order::Shuffled(_) => true,
            Order::Delayed(delays) => delays.is_idle(|route| is_held(&self.holds, route)),
        };
        self.events.is_empty() && self.deliverable().next().is_none() && is_quiet
    }

    /// Time passes for frames under way. Without delays it does not matter.
    pub(super) fn advance(&mut self, by: Duration) {
        if let Order::Delayed(delays) = &mut self.order {
            delays.advance(by);
        }
    }

    /// The next thing to deliver, and to whom.
    pub(super) fn next(&mut self) -> Option<(Arc<Receivers>, Delivery)> {
        if let Some(event) = self.events.pop_front() {
            return Some(event);
        }
        let flight = match &self.order {
            Order::InTurn => {
                let route = self.deliverable().min_by_key(|Route { pair, class, lane }| {
                    (*class, self.links[pair].served.get(&(*class, *lane)).copied(), *pair)
                })?;
                self.take(route)?
            }
            Order::Shuffled(random) => {
                let choices: Vec<_> = self.deliverable().collect();
                let drawn = random.below(choices.len() as u64);
                let route = *choices.get(usize::try_from(drawn).ok()?)?;
                self.take(route)?
            }
            Order::Delayed(_) => self.receive_delayed()?,
        };
        let Route { pair, class, lane } = flight.route;
        if class == Class::Bulk {
            *self.bulk_bytes.entry(pair).or_default() += flight.bytes.len() as u64;
        }
        let from = self.nodes.get(&pair.0)?.identity;
        let receivers = Arc::clone(&self.nodes.get(&pair.1)?.receivers);
        let delivery = Delivery::Frame {
            from,
            epoch: flight.epoch,
            lane,
            class,
            to: pair.1,
            bytes: flight.bytes,
        };
        Some((receivers, delivery))
    }

    /// Takes the next frame of a route out of its sender's queue.
    fn take(&mut self, route: Route) -> Option<Flight> {
        self.steps += 1;
        let link = self.links.get_mut(&route.pair)?;
        link.served.insert((route.class, route.lane), self.steps);
        let outbox = link.outbox(route.class);
        Some(Flight {
            route,
            epoch: outbox.epoch()?,
            bytes: outbox.take_frame(route.lane)?,
        })
    }

    /// Sends all that is queued on its way, then looks what has arrived.
    fn receive_delayed(&mut self) -> Option<Flight> {
        loop {
            let queued: Vec<Route> = self.deliverable().collect();
            let flights: Vec<Flight> = queued.into_iter().filter_map(|route| self.take(route)).collect();
            let Order::Delayed(delays) = &mut self.order else {
                return None;
            };
            if flights.is_empty() {
                return delays.receive(|route| is_held(&self.holds, route));
            }
            flights.into_iter().for_each(|flight| delays.send(flight));
        }
    }

    fn deliverable(&self) -> impl Iterator<Item = Route> + '_ {
        let routes = self.links.iter().flat_map(|(pair, link)| {
            let route = |class| {
                move |lane| Route {
                    pair: *pair,
                    class,
                    lane,
                }
            };
            let control = link.control.ready().map(route(Class::Control));
            control.chain(link.bulk.ready().map(route(Class::Bulk)))
        });
        routes.filter(|route| !is_held(&self.holds, route))
    }

    fn connect_all(&mut self, node: NodeId) {
        for other in self.nodes() {
            if other != node {
                self.connect((node, other));
                self.connect((other, node));
            }
        }
    }

    fn disconnect_all(&mut self, node: NodeId, evidence: Evidence) {
        for other in self.nodes() {
            self.disconnect((node, other), evidence);
            self.disconnect((other, node), evidence);
        }
    }

    /// Tries to make a link, as its sender would.
    fn connect(&mut self, pair: Pair) {
        if self.links.contains_key(&pair) {
            return;
        }
        let (Some(from), Some(to)) = (self.nodes.get(&pair.0), self.nodes.get(&pair.1)) else {
            return;
        };
        if from.stage != Stage::Running {
            return;
        }
        let outcome = if let Some(evidence) = self.cuts.get(&pair) {
            Err(*evidence)
        } else if to.stage != Stage::Running {
            Err(Evidence::Refused)
        } else {
            admit(from, to).map_err(Evidence::Rejected)
        };
        let (peer, dialler) = (to.identity, from.identity);
        match outcome {
            Err(evidence) => self.show(pair, |last| PeerState::Down { evidence, last }),
            Ok(()) => {
                self.epochs += 1;
                let epoch = LinkEpoch::new(self.epochs);
                let mut link = Link {
                    control: Outbox::new(self.limits.control),
                    bulk: Outbox::new(self.limits.bulk),
                    served: BTreeMap::new(),
                };
                link.control.open(epoch);
                link.bulk.open(epoch);
                self.links.insert(pair, link);
                if let Some(to) = self.nodes.get(&pair.1) {
                    let receivers = Arc::clone(&to.receivers);
                    self.events
                        .push_back((receivers, Delivery::Up { peer: dialler, epoch }));
                }
                self.show(pair, |_| PeerState::Up {
                    identity: peer,
                    epoch,
                    version: ProtocolVersions::OWN.highest,
                });
            }
        }
    }

    fn disconnect(&mut self, pair: Pair, evidence: Evidence) {
        let Some(mut link) = self.links.remove(&pair) else {
            return;
        };
        if let Order::Delayed(delays) = &mut self.order {
            delays.lose(pair);
        }
        let epoch = link.control.epoch();
        // Shown before senders hear of it: who hears `Down` and then waits for the peer to be up must not find the old
        // link.
        self.show(pair, |last| PeerState::Down { evidence, last });
        link.control.close();
        link.bulk.close();
        if let (Some(epoch), Some(to)) = (epoch, self.nodes.get(&pair.1)) {
            let node = pair.0;
            let down = Delivery::Down { node, epoch, evidence };
            self.events.push_back((Arc::clone(&to.receivers), down));
        }
    }

    /// Tells the sender of a pair how its link is; the closure gets who was there last.
    fn show(&mut self, (from, to): Pair, state: impl FnOnce(Option<PeerIdentity>) -> PeerState) {
        let Some(node) = self.nodes.get(&from) else { return };
        node.peers.send_if_modified(|peers| {
            let before = peers.get(&to).copied();
            let last = match before {
                Some(PeerState::Up { identity, .. }) => Some(identity),
                Some(PeerState::Down { last, .. }) => last,
                Some(PeerState::Connecting) | None => None,
            };
            let after = state(last);
            if before == Some(after) {
                return false;
            }
            Arc::make_mut(peers).insert(to, after);
            true
        });
    }
}

fn is_held(holds: &BTreeSet<(Pair, Option<Lane>)>, route: &Route) -> bool {
    holds.contains(&(route.pair, None)) || holds.contains(&(route.pair, Some(route.lane)))
}

/// Whether two nodes that run link. If so, they remember each other.
fn admit(from: &Node, to: &Node) -> Result<(), Rejection> {
    if from.secret != to.secret {
        return Err(Rejection::WrongSecret);
    }
    if let (Some(a), Some(b)) = (from.identity.cluster, to.identity.cluster)
        && a != b
    {
        return Err(Rejection::OtherCluster);
    }
    if from.removed.contains(&to.identity.node) || to.removed.contains(&from.identity.node) {
        return Err(Rejection::Removed);
    }
    to.known.learn(from.identity)?;
    from.known.learn(to.identity)
}
