//! Clients that leave everything unread, or never send the last byte: the node's memory has a bound, and others are
//! served.
#![allow(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a test fails by panicking and says what it did"
)]

use std::time::Duration;

use nsquorum_client::{Connection, IdentifyOptions};
use nsquorum_node_tests::{Disk, Node, NodeFlags, count, get, until};
use nsquorum_protocol::TopicName;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

const MIB: u64 = 1 << 20;
const BUDGET: u64 = 64 * MIB;
/// Code, stacks, sockets, the allocator's slack; and what the consumers get before the node notices that they do not
/// read.
const BEYOND_THE_BUDGET: u64 = 200 * MIB;
const BODY_BYTES: usize = 1 << 20;

/// Sends this, and nothing more. Never reads.
async fn send(address: &str, bytes: &[u8]) {
    let mut stream = TcpStream::connect(address).await.unwrap();
    // The node may end the connection, or stop reading.
    drop(stream.write_all(bytes).await);
    std::future::pending::<()>().await;
}

/// A consumer that reads the answer to its SUB and nothing else.
async fn consume(address: &str, channel: usize) -> TcpStream {
    let mut stream = TcpStream::connect(address).await.unwrap();
    let commands = format!("  V2SUB orders deaf{channel}\nRDY 2500\n");
    stream.write_all(commands.as_bytes()).await.unwrap();
    let mut ok = [0; 10];
    stream.read_exact(&mut ok).await.unwrap();
    assert!(ok.ends_with(b"OK"), "{ok:?}");
    stream
}

async fn unread_bytes(node: &Node) -> anyhow::Result<f64> {
    let metrics = get(node.http(), "/metrics").await?;
    let mut lines = metrics.text.lines();
    let value = lines.find_map(|line| line.strip_prefix("nsquorum_unread_bytes "));
    Ok(value.map_or(Ok(0.0), str::parse)?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn greedy_clients_have_a_bound_and_others_are_served() {
    let clients = count("NSQUORUM_GREEDY_CLIENTS", 50) as usize;
    let disk = Disk::plain().unwrap();
    let flags = NodeFlags::new(&["--memory-budget", "64MiB"]);
    let node = Node::start(&disk.data(), &flags).await.unwrap();
    node.create("orders", &["ledger"]).await.unwrap();
    let mut deaf = Vec::new();
    for channel in 0..clients {
        deaf.push(consume(node.tcp(), channel).await);
    }
    let mut greedy = JoinSet::new();
    let size = (BODY_BYTES as u32).to_be_bytes();
    let identity = format!("{{\"client_id\":\"{}\"}}", "x".repeat(5 << 20));
    let identify = [
        b"  V2IDENTIFY\n",
        &(identity.len() as u32).to_be_bytes()[..],
        identity.as_bytes(),
    ]
    .concat();
    let publish = [b"  V2PUB orders\n", &size[..], &vec![7; BODY_BYTES - 1]].concat();
    let head = format!("POST /pub?topic=orders HTTP/1.1\r\nHost: x\r\nContent-Length: {BODY_BYTES}\r\n\r\n");
    let post = [head.as_bytes(), &vec![7; BODY_BYTES - 1]].concat();
    for _ in 0..clients {
        for (address, bytes) in [(node.tcp(), &identify), (node.tcp(), &publish), (node.http(), &post)] {
            let (address, bytes) = (address.to_owned(), bytes.clone());
            greedy.spawn(async move { send(&address, &bytes).await });
        }
    }

    let topic: TopicName = "orders".parse().unwrap();
    let connection = Connection::connect(node.tcp(), IdentifyOptions::default())
        .await
        .unwrap();
    let producer = connection.into_producer();
    let body = vec![7; 8 << 10];
    for _ in 0..2500 {
        producer.publish(&topic, &body).await.unwrap();
    }
    until("little is unread", Duration::from_secs(60), async || {
        Ok(unread_bytes(&node).await? <= (BUDGET / 8) as f64)
    })
    .await
    .unwrap();
    let (resident, peak) = node.resident().unwrap();
    println!(
        "figure: {clients} greedy clients of each of 4 kinds: RSS {} MiB, peak {} MiB with a budget of {} MiB",
        resident / MIB,
        peak / MIB,
        BUDGET / MIB
    );
    assert!(peak <= BUDGET + BEYOND_THE_BUDGET, "peak RSS is {} MiB", peak / MIB);
    greedy.shutdown().await;
    drop(deaf);
    node.stop_cleanly().await.unwrap();
}
