//! What an idle topic takes in memory. Three nodes with all their parts but sockets and disks run in this process, and
//! an allocator counts.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use nsquorum_broker::{AdminAction, Broker, BrokerConfig};
use nsquorum_consensus::{ClusterNode, ClusterPeers, ConsensusOptions, CopyRate, NodeIdentity};
use nsquorum_environment::Environment;
use nsquorum_ids::{NodeId, NodeIncarnation};
use nsquorum_links::{Links, MemoryMesh, MeshOptions, PeerIdentity};
use nsquorum_protocol::{ChannelName, TopicName};
use nsquorum_storage::{Durability, MemoryStore, SpaceState};
use nsquorum_topic::{LogTime, NewMessage};
use peak_alloc::PeakAlloc;

#[global_allocator]
static ALLOCATOR: PeakAlloc = PeakAlloc;

const NODES: [NodeId; 3] = [NodeId::new(1), NodeId::new(2), NodeId::new(3)];
/// On each node.
const TOPIC_BYTES_MAX: usize = 40 << 10;
const TOPICS: usize = 150;
/// Topics that are there before: what they take once is not counted.
const TOPICS_BEFORE: usize = 10;
/// A hang is a failure; anything below this is not.
const PATIENCE: Duration = Duration::from_secs(60);

async fn boot(mesh: &MemoryMesh, node: NodeId) -> Broker {
    let identity = NodeIdentity {
        node,
        incarnation: NodeIncarnation::new(1),
    };
    let links = mesh.join(PeerIdentity {
        cluster: None,
        node,
        incarnation: identity.incarnation,
    });
    let environment = Environment::system();
    let broker = Broker::new(BrokerConfig {
        new_topics_per_client: 0,
        set_aside_max: 1_000_000,
        retain_bytes_min: 32 << 20,
        ephemeral_depth_max: 10_000,
        known_channels: None,
        environment: environment.clone(),
        latency: None,
        publish_bytes_max: 64 << 20,
        window_bytes_max: 64 << 20,
        space: Arc::new(|| SpaceState::Ok),
    });
    let shared = Arc::clone(&links) as Arc<dyn Links>;
    broker.link(Arc::clone(&shared), PATIENCE);
    let options = ConsensusOptions {
        store: Arc::new(MemoryStore::new(Durability::Immediate)),
        environment,
        identity,
        checkpoint_bytes: 1 << 20,
        replace_after: Duration::ZERO,
    };
    let peers = ClusterPeers {
        links: shared,
        members: NODES.into_iter().collect(),
        copy_rate: CopyRate::UNLIMITED,
        data_lost: Arc::new(|by, group| panic!("node {by} misses confirmed entries of group {group}")),
    };
    let cluster = ClusterNode::join(options, peers, Arc::new(broker.clone()))
        .await
        .expect("a node starts");
    broker.connect(Arc::new(cluster));
    links.start();
    broker
}

/// Makes a topic with a channel, and a message that nobody has consumed yet.
async fn make(broker: &Broker, number: usize) {
    let topic: TopicName = format!("topic-{number}").parse().expect("a name");
    let message = NewMessage::new(Bytes::from_static(b"a message"), LogTime::new(1));
    let published = tokio::time::timeout(PATIENCE, broker.publish(&topic, vec![message], None));
    published.await.expect("in time").expect("stored");
    let channel: ChannelName = "ledger".parse().expect("a name");
    let created = broker.administer(&topic, AdminAction::CreateChannel(channel));
    created.await.expect("created");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_topic_takes_little_memory() {
    let mesh = MemoryMesh::new(MeshOptions::default());
    mesh.run(&Environment::system());
    let mut brokers = Vec::new();
    for node in NODES {
        brokers.push(boot(&mesh, node).await);
    }
    for number in 0..TOPICS_BEFORE {
        make(&brokers[number % NODES.len()], number).await;
    }
    let before = ALLOCATOR.current_usage();
    for number in TOPICS_BEFORE..TOPICS_BEFORE + TOPICS {
        make(&brokers[number % NODES.len()], number).await;
    }
    let per_topic = || ALLOCATOR.current_usage().saturating_sub(before) / TOPICS / NODES.len();
    // What is under way takes some, too.
    let settled = async {
        while per_topic() > TOPIC_BYTES_MAX {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    let is_settled = tokio::time::timeout(PATIENCE / 6, settled).await.is_ok();
    println!("an idle topic takes {} bytes on each node", per_topic());
    assert!(is_settled, "more than {TOPIC_BYTES_MAX}");
}
