//! The echoes between this node and its peers.
//!
//! Each link gets an echo every second. While no node doubts any link, the links of a larger cluster take turns, so
//! that a node sends two echoes a second. A fault of all its links is then found as soon as among three nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use nsquorum_environment::Monotonic;
use nsquorum_ids::{GroupId, NodeId, NodeIncarnation};
use nsquorum_links::{Class, Frame, Lane, Links, Service};
use parking_lot::Mutex;

use super::board::{Contact, HealthBoard, NODES_MAX};
use super::link::{LinkState, LinkWatch};
use super::report::{EchoReceipt, HealthNews};
use crate::liveness::QuorumClock;

/// More than the largest packet of any usual network.
pub(crate) const ECHO_BYTES: usize = 16 << 10;
/// With more peers than this, links take turns.
const PEERS_WITHOUT_TURNS: usize = 2;
const TURN_EVERY: Duration = Duration::from_millis(500);
/// Used for nothing else, so an echo never waits for credit. The group id only tells it from [`Lane::NODE`].
const ECHO_LANE: Lane = Lane::new(Service::Node, GroupId::new(1));

#[derive(Clone, Copy)]
struct ArrivedEcho {
    sent: Monotonic,
    arrived: Monotonic,
}

#[derive(Default)]
struct Peer {
    incarnation: Option<NodeIncarnation>,
    link: LinkWatch,
    last_echo: Option<ArrivedEcho>,
    last_turn: Option<Monotonic>,
}

pub(crate) struct Echoes {
    links: Arc<dyn Links>,
    quorum: Arc<QuorumClock>,
    board: Arc<HealthBoard>,
    encode: fn(Monotonic) -> Frame,
    peers: Mutex<BTreeMap<NodeId, Peer>>,
}

impl Echoes {
    /// `encode` makes the frame of an echo that is sent at the given time.
    pub(crate) fn new(
        links: Arc<dyn Links>,
        quorum: Arc<QuorumClock>,
        board: Arc<HealthBoard>,
        encode: fn(Monotonic) -> Frame,
    ) -> Arc<Self> {
        Arc::new(Self {
            links,
            quorum,
            board,
            encode,
            peers: Mutex::default(),
        })
    }

    /// A peer's echo has arrived. Every following heartbeat confirms it.
    pub(crate) fn hear_echo(&self, from: NodeId, sent: Monotonic, now: Monotonic) {
        self.peers.lock().entry(from).or_default().last_echo = Some(ArrivedEcho { sent, arrived: now });
    }

    /// Takes what a peer's heartbeat says.
    pub(crate) fn hear_news(&self, from: NodeId, news: HealthNews, now: Monotonic) {
        for report in news.reports {
            self.board.hear(from, report);
        }
        let bytes_here = self.links.bulk_bytes_from(from);
        let mut peers = self.peers.lock();
        let Some(peer) = peers.get_mut(&from) else { return };
        peer.link.count_traffic(now, news.bulk_bytes, bytes_here);
        if let Some(receipt) = news.receipt {
            peer.link.confirm(now, receipt, self.quorum.round_trip_to(from));
        }
    }

    /// What the next heartbeat tells a peer.
    pub(crate) fn news_for(&self, to: NodeId, now: Monotonic) -> HealthNews {
        let last_echo = self.peers.lock().get(&to).and_then(|peer| peer.last_echo);
        HealthNews {
            reports: self.board.reports_for(to),
            receipt: last_echo.map(|echo| EchoReceipt {
                sent: echo.sent,
                held: now.since(echo.arrived),
            }),
            bulk_bytes: self.links.bulk_bytes_from(to),
        }
    }

    /// The recent delays of the links that have had any.
    pub(super) fn link_delays_ms(&self, others: &[NodeId]) -> BTreeMap<NodeId, u64> {
        let mut delays = BTreeMap::new();
        for (node, peer) in self.peers.lock().iter() {
            let millis = u64::try_from(peer.link.recent_delay().as_millis()).unwrap_or(u64::MAX);
            if millis > 0 && others.contains(node) {
                delays.insert(*node, millis);
            }
        }
        delays
    }

    pub(super) fn has_dead_link(&self, others: &[NodeId]) -> bool {
        let peers = self.peers.lock();
        others
            .iter()
            .filter_map(|node| peers.get(node))
            .any(|peer| peer.link.is_dead())
    }

    /// Whether the cluster has more than three nodes, and none of them doubts a link.
    pub(crate) fn is_large_and_well_linked(&self, peers: usize) -> bool {
        peers > PEERS_WITHOUT_TURNS && !self.board.has_doubtful_link()
    }

    /// Sends the echoes that are due, and returns how the link to each of the `others` is.
    pub(super) fn look(&self, others: &[NodeId], now: Monotonic, elapsed: Duration) -> BTreeMap<NodeId, LinkState> {
        let links = Arc::clone(&self.links.peers().borrow());
        let mut peers = self.peers.lock();
        // An echo is sent only once on a connection, and may arrive before this node knows anything of its sender.
        if peers.len() > NODES_MAX {
            peers.retain(|node, _| others.contains(node));
        }
        let takes_turns = self.is_large_and_well_linked(others.len());
        let turn = give_turn(&mut peers, others, now);
        let mut states = BTreeMap::new();
        for &node in others {
            let peer = peers.entry(node).or_default();
            let incarnation = self.board.incarnation_of(node);
            let contact = self.board.contact_with(node);
            // A link is not to blame while one of its ends is stopped, paused or cut off from the majority.
            if peer.incarnation != incarnation || contact == Contact::Lost {
                peer.link.forgive();
            }
            peer.incarnation = incarnation;
            let blamed = if contact == Contact::Fresh {
                elapsed
            } else {
                Duration::ZERO
            };
            let mut state = peer.link.look(now, blamed);
            if state == LinkState::Fast && !self.quorum.is_live(node) {
                state = LinkState::Doubtful;
            }
            states.insert(node, state);

            if takes_turns && turn != Some(node) && peer.link.skip_echo(now) {
                continue;
            }
            let epoch = links.get(&node).and_then(|link| link.epoch());
            let send = |sent| {
                self.links
                    .try_send(node, ECHO_LANE, Class::Bulk, (self.encode)(sent))
                    .ok()
            };
            peer.link.send_echo(now, epoch, send);
        }
        states
    }
}

/// The peer that has had no turn for longest, if the next turn is due.
fn give_turn(peers: &mut BTreeMap<NodeId, Peer>, others: &[NodeId], now: Monotonic) -> Option<NodeId> {
    let last_turn = |node: &NodeId| peers.get(node)?.last_turn;
    if others.iter().filter_map(last_turn).any(|at| now.since(at) < TURN_EVERY) {
        return None;
    }
    let next = others.iter().copied().min_by_key(last_turn)?;
    peers.entry(next).or_default().last_turn = Some(now);
    Some(next)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::liveness::HEARTBEAT_INTERVAL;

    #[test]
    fn fourteen_quick_links_take_turns_and_stay_fast() {
        let others: Vec<NodeId> = (1..=14).map(NodeId::new).collect();
        let mut peers: BTreeMap<NodeId, Peer> = others.iter().map(|node| (*node, Peer::default())).collect();
        let mut echoes = BTreeMap::<NodeId, u32>::new();
        for beat in 0..400 {
            let now = Monotonic::from_nanos(1) + HEARTBEAT_INTERVAL * beat;
            let turn = give_turn(&mut peers, &others, now);
            for (node, Peer { link, .. }) in &mut peers {
                if turn == Some(*node) || !link.skip_echo(now) {
                    link.send_echo(now, None, |_| None);
                    link.confirm(
                        now,
                        EchoReceipt {
                            sent: now,
                            held: Duration::ZERO,
                        },
                        Duration::ZERO,
                    );
                    *echoes.entry(*node).or_default() += 1;
                }
                assert_eq!(link.look(now, HEARTBEAT_INTERVAL), LinkState::Fast);
            }
        }
        assert!(
            echoes.values().all(|in_a_minute| (7..=10).contains(in_a_minute)),
            "{echoes:?}"
        );
    }
}
