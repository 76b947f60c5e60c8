//! Who may link, and what those get who may not.

#![allow(clippy::unwrap_used, clippy::disallowed_methods)]

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use nsquorum_ids::{GroupId, NodeId, NodeIncarnation};
use nsquorum_links::{
    Class, ClusterId, ClusterSecret, Evidence, GrpcOptions, Lane, Links, PeerAddress, PeerIdentity, Rejection, Service,
};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::support::diary::eventually;
use crate::support::process::{Node, bind, options, start, start_as};

const ONE: NodeId = NodeId::new(1);
const TWO: NodeId = NodeId::new(2);
const STRANGER: NodeId = NodeId::new(66);
const RAFT: Lane = Lane::new(Service::Raft, GroupId::new(1));
const FORMATION: Lane = Lane::new(Service::Formation, GroupId::METADATA);

/// A node of the cluster of ONE and TWO.
fn member(node: NodeId, start: u32) -> PeerIdentity {
    PeerIdentity {
        cluster: Some(ClusterId::new([1; 16])),
        node,
        incarnation: NodeIncarnation::of_start(start, 7),
    }
}

/// Of a node that knows who belongs to its cluster.
fn members_only() -> GrpcOptions {
    GrpcOptions {
        members: Some(BTreeSet::from([ONE, TWO])),
        ..options()
    }
}

fn to_one(one: &Node) -> Vec<PeerAddress> {
    vec![PeerAddress::of(ONE, one.address.to_string())]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_no_member_is_not_linked_though_it_has_the_secret() {
    let one = start_as(member(ONE, 1), bind(), members_only(), Vec::new()).await;
    let stranger = start_as(member(STRANGER, 1), bind(), options(), to_one(&one)).await;
    stranger
        .until_down(ONE, Evidence::Rejected(Rejection::NotAMember))
        .await;
    let two = start_as(member(TWO, 1), bind(), options(), to_one(&one)).await;
    two.until_up(ONE).await;
    one.diary
        .until("a link", |events| (!events.is_empty()).then_some(()))
        .await;
    assert_eq!(one.diary.events().len(), 1, "of the member only");
    eventually("its address", || one.links.is_member_at(two.address.ip()).then_some(())).await;
    assert!(!one.links.is_member_at([192, 0, 2, 1].into()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_machine_of_a_member_that_is_down_is_known() {
    let absent = bind().local_addr().unwrap();
    let peers = vec![PeerAddress::of(ONE, absent.to_string())];
    let two = start_as(member(TWO, 1), bind(), options(), peers).await;
    eventually("its address", || two.links.is_member_at(absent.ip()).then_some(())).await;
}

/// A member that was believed to have been started so often would be refused with every true start.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_impossible_start_number_does_not_bar_the_member() {
    let one = start_as(member(ONE, 1), bind(), members_only(), Vec::new()).await;
    let impossible = |cluster| PeerIdentity {
        cluster,
        node: TWO,
        incarnation: NodeIncarnation::new(u64::MAX),
    };
    let of_the_cluster = impossible(member(TWO, 1).cluster);
    let false_two = start_as(of_the_cluster, bind(), options(), to_one(&one)).await;
    let refused = Evidence::Rejected(Rejection::ImpossibleIncarnation);
    false_two.until_down(ONE, refused).await;
    // It may ask for its cluster, and stands in nobody's way.
    let seeker = start_as(impossible(None), bind(), options(), to_one(&one)).await;
    seeker.until_up(ONE).await;
    let two = start_as(member(TWO, 3), bind(), options(), to_one(&one)).await;
    two.until_up(ONE).await;
    let outdated = futures_util::FutureExt::now_or_never(two.links.outdated());
    assert!(outdated.is_none(), "{outdated:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_a_cluster_may_ask_for_it_and_nothing_else() {
    let one = start_as(member(ONE, 1), bind(), members_only(), Vec::new()).await;
    let new = start(STRANGER, bind(), options(), to_one(&one)).await;
    new.until_up(ONE).await;
    // What is sent last comes in a later write than the first two.
    for (lane, arrived) in [(RAFT, 0), (FORMATION, 1), (FORMATION, 2)] {
        let sent = new.links.send(ONE, lane, Class::Control, vec![1].into()).await;
        sent.unwrap();
        one.formation.until_frames(FORMATION, Class::Control, arrived).await;
    }
    assert!(one.diary.frames(RAFT, Class::Control).is_empty());
    // A member that had a cluster does not look for one again: this is a copy of its first directory.
    let two = start_as(member(TWO, 1), bind(), options(), to_one(&one)).await;
    two.until_up(ONE).await;
    drop(two);
    let copy = start(TWO, bind(), options(), to_one(&one)).await;
    copy.until_down(ONE, Evidence::Rejected(Rejection::OldIncarnation))
        .await;
}

type Seen = Arc<Mutex<Vec<u8>>>;

async fn pass(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin, seen: Seen) {
    let mut buffer = vec![0; 64 << 10];
    while let Ok(read @ 1..) = from.read(&mut buffer).await {
        seen.lock().extend_from_slice(&buffer[..read]);
        if to.write_all(&buffer[..read]).await.is_err() {
            return;
        }
    }
}

/// Between a node and those who dial it: sees every byte.
async fn eavesdropper(target: std::net::SocketAddr) -> (String, Seen) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let seen = Seen::default();
    let sees = Arc::clone(&seen);
    tokio::spawn(async move {
        while let Ok((near, _)) = listener.accept().await {
            let (near_in, near_out) = near.into_split();
            let (far_in, far_out) = TcpStream::connect(target).await.unwrap().into_split();
            tokio::spawn(pass(near_in, far_out, Arc::clone(&sees)));
            tokio::spawn(pass(far_in, near_out, Arc::clone(&sees)));
        }
    });
    (address, seen)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_listens_on_the_way_reads_nothing() {
    const INVOICE: &[u8] = b"invoice 4711: EUR 1,200.00";
    let secret = Some(ClusterSecret::new(b"of all the cluster's nodes").unwrap());
    let with_secret = || GrpcOptions {
        secret: secret.clone(),
        ..options()
    };
    let one = start(ONE, bind(), with_secret(), Vec::new()).await;
    let (address, seen) = eavesdropper(one.address).await;
    let two = start(TWO, bind(), with_secret(), vec![PeerAddress::of(ONE, address)]).await;
    two.until_up(ONE).await;
    for class in Class::ALL {
        two.links.send(ONE, RAFT, class, INVOICE.to_vec().into()).await.unwrap();
        assert_eq!(one.diary.until_frames(RAFT, class, 1).await, [INVOICE]);
    }
    let seen = seen.lock();
    assert!(seen.len() > 2 * INVOICE.len(), "it was between them");
    for text in [INVOICE, b"nsquorum.peer"] {
        assert!(!seen.windows(text.len()).any(|bytes| bytes == text));
    }
}

/// Silent connections have 20 s here. A member does not wait for their end.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_crowd_of_strangers_keeps_no_member_out() {
    let patient = GrpcOptions {
        handshake_timeout: Duration::from_secs(20),
        ..options()
    };
    let one = start(ONE, bind(), patient, Vec::new()).await;
    let mut strangers = Vec::new();
    for _ in 0..300 {
        strangers.push(TcpStream::connect(one.address).await.unwrap());
    }
    // The first of them are cut, long before their time is over.
    assert!(!matches!(strangers[0].read(&mut [0]).await, Ok(1..)));
    let two = start(TWO, bind(), options(), to_one(&one)).await;
    two.until_up(ONE).await;
}

/// Whoever connects and does not prove anything is cut off, and what it said reaches nobody.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn strangers_are_cut_off() {
    let options = GrpcOptions {
        handshake_timeout: Duration::from_millis(100),
        ..options()
    };
    let one = start(ONE, bind(), options, Vec::new()).await;
    for greeting in [
        &b""[..],
        b"GET / HTTP/1.1\r\n\r\n",
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0",
    ] {
        let mut stranger = TcpStream::connect(one.address).await.unwrap();
        stranger.write_all(greeting).await.unwrap();
        let mut rest = Vec::new();
        let read = tokio::time::timeout(Duration::from_secs(20), stranger.read_to_end(&mut rest));
        // Closed or reset, as long as it is over.
        let _ = read.await.expect("the connection ended");
    }
    assert!(one.diary.events().is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_was_removed_while_it_did_not_run_is_told_so() {
    let one = start_as(member(ONE, 1), bind(), members_only(), Vec::new()).await;
    one.links.refuse(BTreeSet::from([TWO]));
    let two = start_as(member(TWO, 2), bind(), options(), to_one(&one)).await;
    assert_eq!(two.links.removed().await.node, ONE);
    two.until_down(ONE, Evidence::Rejected(Rejection::Removed)).await;
}

/// Otherwise it would keep its clients although no peer answers it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_removed_while_it_is_linked_is_told_so() {
    let one = start_as(member(ONE, 1), bind(), members_only(), Vec::new()).await;
    let two = start_as(member(TWO, 1), bind(), options(), to_one(&one)).await;
    two.until_up(ONE).await;
    one.links.refuse(BTreeSet::from([TWO]));
    assert_eq!(two.links.removed().await.node, ONE);
}
