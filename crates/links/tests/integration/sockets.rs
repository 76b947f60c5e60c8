//! What only links between processes show: how connections end, and which nodes link.

#![allow(clippy::unwrap_used, clippy::disallowed_methods)]

use std::collections::BTreeMap;
use std::time::Duration;

use nsquorum_ids::{NodeId, NodeIncarnation};
use nsquorum_links::{
    Class, ClusterId, ClusterSecret, Evidence, GrpcOptions, IncarnationRecord, KnownIncarnations, Lane, Links,
    PeerAddress, PeerIdentity, PeerState, ProtocolVersions, Rejection, SendError, Service,
};
use tokio::net::{TcpListener, TcpSocket};

use crate::support::diary::{Event, eventually};
use crate::support::process::{Node, bind, identity, options, start, start_as};

const ONE: NodeId = NodeId::new(1);
const TWO: NodeId = NodeId::new(2);
const RAFT: Lane = Lane::new(Service::Raft, nsquorum_ids::GroupId::new(1));

async fn two() -> (Node, Node) {
    let (first, second) = (bind(), bind());
    let address = |listener: &std::net::TcpListener| listener.local_addr().unwrap().to_string();
    // Every node gets the same list, its own address included.
    let seeds = vec![PeerAddress::seed(address(&first)), PeerAddress::seed(address(&second))];
    let one = start(ONE, first, options(), seeds.clone()).await;
    let two = start(TWO, second, options(), seeds).await;
    one.until_up(TWO).await;
    two.until_up(ONE).await;
    (one, two)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_process_is_refused() {
    let (one, mut two) = two().await;
    two.kill();
    one.until_down(TWO, Evidence::Refused).await;
    one.diary
        .until("the end of the incoming link", |events| {
            matches!(
                events.last(),
                Some(Event::Down(TWO, _, Evidence::Reset | Evidence::Closed))
            )
            .then_some(())
        })
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_absent_peer_is_dialled_as_soon_as_it_dials() {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let patient = GrpcOptions {
        backoff_min: Duration::from_secs(3600),
        backoff_max: Duration::from_secs(3600),
        ..options()
    };
    let peers = vec![PeerAddress::of(TWO, socket.local_addr().unwrap().to_string())];
    let one = start(ONE, bind(), patient, peers).await;
    one.until_down(TWO, Evidence::Refused).await;
    let listener = socket.listen(8).unwrap().into_std().unwrap();
    let peers = vec![PeerAddress::of(ONE, one.address.to_string())];
    let _two = start(TWO, listener, options(), peers).await;
    one.until_up(TWO).await;
}

/// The peer has been restarted in between, and knows the later incarnation from its disk.
struct NoDisk;

impl IncarnationRecord for NoDisk {
    fn begin(&self) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        Ok(())
    }

    fn keep(&self, _last: &BTreeMap<NodeId, NodeIncarnation>) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_on_an_older_copy_of_its_data_hears_so_from_members_only() {
    let secret = |text: &str| Some(ClusterSecret::new(text.as_bytes()).unwrap());
    let member = |node, incarnation| PeerIdentity {
        cluster: Some(ClusterId::new([1; 16])),
        incarnation,
        ..identity(node)
    };
    let start = NodeIncarnation::of_start;
    let (first, second) = (bind(), bind());
    let address = first.local_addr().unwrap().to_string();
    let knows = GrpcOptions {
        secret: secret("the secret of the cluster"),
        incarnations: KnownIncarnations::kept(BTreeMap::from([(TWO, start(3, 1))]), NoDisk),
        ..options()
    };
    let copy_at = PeerAddress::of(TWO, second.local_addr().unwrap().to_string());
    let one = start_as(member(ONE, start(1, 1)), first, knows, vec![copy_at]).await;
    for (own_secret, is_told) in [("the secret of the cluster", true), ("the secret of somebody", false)] {
        let options = GrpcOptions {
            secret: secret(own_secret),
            ..options()
        };
        let peers = vec![PeerAddress::of(ONE, address.clone())];
        let copy = start_as(member(TWO, start(3, 2)), bind(), options, peers).await;
        if is_told {
            assert_eq!(copy.links.outdated().await.node, ONE);
            copy.until_down(ONE, Evidence::Rejected(Rejection::OldIncarnation))
                .await;
        } else {
            copy.until_down(ONE, Evidence::Rejected(Rejection::WrongSecret)).await;
            assert!(futures_util::FutureExt::now_or_never(copy.links.outdated()).is_none());
        }
        assert!(copy.diary.events().is_empty());
    }
    // What redialling shows when the copy has ended says less.
    one.until_down(TWO, Evidence::Rejected(Rejection::OldIncarnation)).await;
    drop(second);
    let now = start_as(
        member(TWO, start(4, 9)),
        bind(),
        GrpcOptions {
            secret: secret("the secret of the cluster"),
            ..options()
        },
        vec![PeerAddress::of(ONE, address)],
    )
    .await;
    now.until_up(ONE).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_process_that_stops_says_goodbye() {
    let (one, two) = two().await;
    two.links.stop();
    let seen = eventually("down", || match one.state(TWO) {
        Some(PeerState::Down { evidence, last }) => Some((evidence, last)),
        _ => None,
    })
    .await;
    assert!(matches!(seen.0, Evidence::Closed | Evidence::Refused), "{seen:?}");
    assert_eq!(seen.1, Some(identity(TWO)));
    let evidence = one
        .diary
        .until("the end of the incoming link", |events| match events.last() {
            Some(Event::Down(TWO, _, evidence)) => Some(*evidence),
            _ => None,
        })
        .await;
    assert_eq!(evidence, Evidence::Closed);
}

/// A dying process still owns its listener: connections to it are reset, then refused. The refusal must be seen
/// although it comes late.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn resets_after_a_link_broke_are_probed_until_the_refusal() {
    let (one, mut two) = two().await;
    let address = two.address;
    two.kill();
    // In its place: accepts and closes at once, for a while.
    let dying = eventually("the port is free", || std::net::TcpListener::bind(address).ok()).await;
    dying.set_nonblocking(true).unwrap();
    let dying = TcpListener::from_std(dying).unwrap();
    let mut probes = 0;
    while probes < 20 {
        drop(dying.accept().await.unwrap());
        probes += 1;
    }
    drop(dying);
    one.until_down(TWO, Evidence::Refused).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_address_that_leads_here_is_left_alone() {
    let (one, two) = two().await;
    assert_eq!(one.state(ONE), None);
    assert_eq!(two.state(TWO), None);
    assert!(
        one.diary
            .events()
            .iter()
            .all(|event| matches!(event, Event::Up(peer, _) if peer.node == TWO))
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn peers_come_and_go_by_configuration() {
    let (one, two) = two().await;
    let address = two.address.to_string();
    let before = one.state(TWO);
    // Metadata names the node behind the seed: its link stays.
    one.links.set_peers(vec![PeerAddress::of(TWO, address.clone())]);
    assert_eq!(one.state(TWO), before);
    one.links.set_peers(Vec::new());
    eventually("forgotten", || one.state(TWO).is_none().then_some(())).await;
    let sent = one.links.try_send(TWO, RAFT, Class::Control, vec![1].into());
    assert_eq!(sent, Err(SendError::Down(TWO)));
    // The other direction is not this node's to end.
    two.links.send(ONE, RAFT, Class::Control, vec![2].into()).await.unwrap();
    one.diary.until_frames(RAFT, Class::Control, 1).await;

    one.links
        .set_peers(vec![PeerAddress::of(NodeId::new(7), address.clone())]);
    one.until_down(NodeId::new(7), Evidence::Rejected(Rejection::OtherNode))
        .await;
    one.links.set_peers(vec![PeerAddress::of(TWO, address)]);
    one.until_up(TWO).await;
    eventually("forgotten", || one.state(NodeId::new(7)).is_none().then_some(())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_at_two_addresses_has_one_link() {
    let listener = bind();
    let port = listener.local_addr().unwrap().port();
    let two = start(TWO, listener, options(), Vec::new()).await;
    let twice = vec![
        PeerAddress::seed(format!("127.0.0.1:{port}")),
        PeerAddress::seed(format!("localhost:{port}")),
    ];
    let one = start(ONE, bind(), options(), twice).await;
    one.until_up(TWO).await;
    let present = one.state(TWO);
    // Long enough for the other address to be tried several times.
    tokio::time::sleep(Duration::from_millis(2_500)).await;
    assert_eq!(one.state(TWO), present, "the second address disturbed the first");
    let ups = two.diary.events().len();
    assert!(ups <= 3, "{ups} links and ends of links");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_secret_nothing_leaves_the_machine() {
    // Documentation addresses: nobody is there, and nobody must be asked.
    let peers = vec![PeerAddress::of(TWO, "192.0.2.1:4152")];
    let one = start(ONE, bind(), options(), peers).await;
    one.until_down(TWO, Evidence::Rejected(Rejection::SecretRequired)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_secret_on_one_side_only_is_refused() {
    let with = GrpcOptions {
        secret: Some(ClusterSecret::new(b"known to one of them").unwrap()),
        ..options()
    };
    let two = start(TWO, bind(), with, Vec::new()).await;
    let peers = vec![PeerAddress::of(TWO, two.address.to_string())];
    let one = start(ONE, bind(), options(), peers).await;
    one.until_down(TWO, Evidence::Rejected(Rejection::WrongSecret)).await;
    assert!(two.diary.events().is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_link_while_they_are_one_round_apart_in_a_change_of_the_secret() {
    let [old, new] = [[1; 16], [2; 16]].map(|bytes| ClusterSecret::new(&bytes).unwrap());
    let rounds = [
        old.clone(),
        old.clone().also_accepting(&new),
        new.clone().also_accepting(&old),
        new,
    ];
    let of = |round: usize| GrpcOptions {
        secret: Some(rounds[round].clone()),
        ..options()
    };
    for (dials, answers) in [(0, 1), (1, 2), (2, 1), (3, 2), (0, 2), (3, 1)] {
        let two = start(TWO, bind(), of(answers), Vec::new()).await;
        let one = start(
            ONE,
            bind(),
            of(dials),
            vec![PeerAddress::of(TWO, two.address.to_string())],
        )
        .await;
        if dials.abs_diff(answers) == 1 {
            one.until_up(TWO).await;
        } else {
            one.until_down(TWO, Evidence::Rejected(Rejection::WrongSecret)).await;
        }
    }
}

fn speaking(lowest: u32, highest: u32) -> GrpcOptions {
    GrpcOptions {
        versions: ProtocolVersions { lowest, highest },
        secret: Some(ClusterSecret::new(b"of all the cluster's nodes").unwrap()),
        ..options()
    }
}

/// In an upgrade old and new nodes dial each other.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn neighbouring_releases_link_with_the_version_that_both_speak() {
    let (old, new) = (bind(), bind());
    let address = |listener: &std::net::TcpListener| listener.local_addr().unwrap().to_string();
    let seeds = vec![PeerAddress::seed(address(&old)), PeerAddress::seed(address(&new))];
    let old = start(ONE, old, speaking(1, 2), seeds.clone()).await;
    let new = start(TWO, new, speaking(2, 3), seeds).await;
    for (node, peer) in [(&old, TWO), (&new, ONE)] {
        node.until_up(peer).await;
        assert!(matches!(node.state(peer), Some(PeerState::Up { version: 2, .. })));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn releases_that_are_too_far_apart_are_told_which_to_upgrade() {
    let old = start(TWO, bind(), speaking(1, 2), Vec::new()).await;
    let peers = vec![PeerAddress::of(TWO, old.address.to_string())];
    let new = start(ONE, bind(), speaking(3, 4), peers).await;
    let versions = |lowest, highest| ProtocolVersions { lowest, highest };
    let refused = Evidence::Rejected(Rejection::Version {
        own: versions(3, 4),
        peer: versions(1, 2),
    });
    new.until_down(TWO, refused).await;
    assert!(refused.to_string().contains("upgrade the peer too"));
    assert!(old.diary.events().is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_later_start_is_a_copy_while_the_present_one_stays_linked() {
    let member = |node, start| PeerIdentity {
        cluster: Some(ClusterId::new([1; 16])),
        node,
        incarnation: NodeIncarnation::of_start(start, 1),
    };
    let options = || GrpcOptions {
        silence_max: Duration::from_secs(3),
        handshake_timeout: Duration::from_secs(60),
        ..options()
    };
    let one = start_as(member(ONE, 1), bind(), options(), Vec::new()).await;
    let start = |start| {
        start_as(
            member(TWO, start),
            bind(),
            options(),
            vec![PeerAddress::of(ONE, one.address.to_string())],
        )
    };
    let mut original = start(1).await;
    original.until_up(ONE).await;
    let mut copy = start(5).await;
    copy.until_down(ONE, Evidence::Rejected(Rejection::OldIncarnation))
        .await;
    assert!(original.state(ONE).unwrap().epoch().is_some());
    copy.kill();
    original.kill();
    start(2).await.until_up(ONE).await;
}
