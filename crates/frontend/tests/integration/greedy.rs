//! Clients that want more than their share, or take nothing of what they get.

use std::time::Duration;

use nsquorum_frontend::TcpServer;
use nsquorum_http::{Port, PortRoom};
use tokio::io::AsyncReadExt as _;

use crate::node::{Client, Settings, TestNode, ok, publish, within};

const MIB: usize = 1 << 20;

/// Waits until something is so.
async fn until(is_so: impl Fn() -> bool) {
    let waiting = async {
        while !is_so() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    within(waiting).await;
}

#[tokio::test]
async fn who_never_sends_the_last_byte_holds_up_nobody_and_is_bounded() {
    let node = TestNode::with(Settings {
        publish_bytes_max: 8 * MIB,
        ..Settings::default()
    })
    .await;
    node.warm_up().await;
    let large = publish(&vec![b'x'; MIB]);
    let mut slow = tokio::task::JoinSet::new();
    for _ in 0..50 {
        let mut client = Client::open(&node).await;
        let most = large[..large.len() - 1].to_vec();
        slow.spawn(async move {
            client.send(&most).await;
            std::future::pending::<()>().await;
        });
    }
    let admission = node.broker.admission();
    until(|| admission.used_bytes() >= MIB).await;
    let mut client = Client::open(&node).await;
    for _ in 0..100 {
        client.publish(b"small").await;
        assert_eq!(client.frame().await, Some(ok()));
        assert!(admission.used_bytes() <= 4 * MIB);
    }
    slow.shutdown().await;
    client.send(&large).await;
    assert_eq!(client.frame().await, Some(ok()));
    until(|| admission.used_bytes() == 0).await;
}

#[tokio::test]
async fn consumers_that_read_nothing_are_bounded_and_others_get_everything() {
    const BOUND: usize = 8 * MIB;
    const DEAF: usize = 50;
    let node = TestNode::with(Settings {
        unread_bytes_max: BOUND,
        ..Settings::default()
    })
    .await;
    let mut deaf = Vec::new();
    for number in 0..DEAF {
        deaf.push(Client::subscribed(&node, &format!("deaf{number}"), 2500).await);
    }
    let mut good = Client::subscribed(&node, "good", 5).await;
    let mut producer = Client::open(&node).await;
    let memory = &node.config.client_memory;
    for number in 1..=12 {
        producer.publish(&vec![b'x'; MIB]).await;
        assert_eq!(producer.frame().await, Some(ok()));
        let (seq, _, body) = good.message().await;
        assert_eq!((seq, body.len()), (number, MIB));
        good.send(format!("FIN {seq:016x}\n").as_bytes()).await;
        // What the leader gives, and what the output takes, with one message more for each.
        assert!(memory.unread_bytes() <= DEAF * 4 * MIB);
    }
    until(|| memory.unread_bytes() <= BOUND).await;
    producer.publish(b"last").await;
    assert_eq!(producer.frame().await, Some(ok()));
    assert_eq!(good.message().await.2, b"last");
}

#[tokio::test]
async fn silent_connections_do_not_fill_the_port() {
    let node = TestNode::start().await;
    node.warm_up().await;
    let listener = nsquorum_http::bind("127.0.0.1:0".parse().expect("an address")).expect("a port");
    let address = listener.local_addr().expect("bound");
    let port = Port {
        room: PortRoom::of_its_own(3),
        ..listener.into()
    };
    let server = TcpServer::new(node.broker.clone(), node.config.clone(), node.registry.clone());
    tokio::spawn(server.serve(port, node.stopped.clone()));
    let mut consumer = Client::at(address).await;
    consumer.send(b"SUB t c\nRDY 1\n").await;
    assert_eq!(consumer.frame().await, Some(ok()));
    assert_eq!(consumer.message().await.0, 1);
    let mut silent = tokio::task::JoinSet::new();
    for _ in 0..5 {
        let mut stream = tokio::net::TcpStream::connect(address).await.expect("somebody listens");
        silent.spawn(async move { stream.read_u8().await.is_err() });
    }
    // There is room for two.
    for _ in 0..3 {
        let has_ended = within(silent.join_next()).await.expect("one of them");
        assert!(has_ended.expect("no panic"));
    }
    let mut producer = Client::at(address).await;
    producer.publish(b"x").await;
    assert_eq!(producer.frame().await, Some(ok()));
    consumer.send(b"FIN 0000000000000001\n").await;
    assert_eq!(consumer.message().await.0, 2, "it was not in the way");
}
