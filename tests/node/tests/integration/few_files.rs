//! A node that may open few files, and clients that take as many of them as they can.
//!
//! Alone in its program: the limit is that of the test, too.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use nsquorum_client::{Connection, IdentifyOptions, Producer};
use nsquorum_node_tests::{Disk, Node, NodeFlags};
use nsquorum_protocol::TopicName;
use rustix::process::{Resource, Rlimit, setrlimit};
use tokio::net::TcpStream;

const FILES: u64 = 512;
/// More than the node takes, and fewer than the test may have.
const SILENT: usize = 400;
/// Several memtables and files of the database.
const MESSAGES: usize = 2000;

async fn producer(node: &Node) -> Producer {
    Connection::connect(node.tcp(), IdentifyOptions::default())
        .await
        .unwrap()
        .into_producer()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn storage_has_its_files_whoever_connects() {
    let few = Rlimit {
        current: Some(FILES),
        maximum: Some(FILES),
    };
    setrlimit(Resource::Nofile, few).unwrap();
    let disk = Disk::plain().unwrap();
    let flags = NodeFlags::new(&["--memory-budget", "16MiB"]);
    let mut node = Node::start(&disk.data(), &flags).await.unwrap();
    let before = producer(&node).await;
    let mut silent = Vec::new();
    for _ in 0..SILENT {
        silent.push(TcpStream::connect(node.tcp()).await.unwrap());
    }
    let topic: TopicName = "orders".parse().unwrap();
    let body = vec![7; 60_000];
    for _ in 0..MESSAGES {
        before.publish(&topic, &body).await.unwrap();
    }
    for number in 0..20 {
        let topic: TopicName = format!("new{number}").parse().unwrap();
        producer(&node).await.publish(&topic, b"x").await.unwrap();
    }
    assert_eq!(node.ended().unwrap(), None);
    node.until_ping(200).await.unwrap();
    drop(silent);
    node.stop_cleanly().await.unwrap();
}
