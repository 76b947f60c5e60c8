//! Nodes that a test starts and kills, and consumers of them.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use nsquorum_api::{Change, ChangeOptions, Effect};
use nsquorum_broker::{
    Broker, BrokerConfig, ChannelStats, ClientDescription, Delivery, ErrorCode, LeaseTable, PublishError,
    PublishTicket, SubscribeError, Subscription, SubscriptionEvent, SubscriptionOptions, TopicChange, TopicStats,
};
use nsquorum_consensus::{Cluster as _, ClusterNode, ClusterPeers, ConsensusOptions, CopyRate, NodeIdentity};
use nsquorum_environment::Environment;
use nsquorum_ids::{FeatureLevel, NodeId, NodeIncarnation};
use nsquorum_links::{Links, MemoryMesh, MeshOptions, PeerIdentity};
use nsquorum_protocol::{ChannelName, TopicName};
use nsquorum_storage::{Durability, GroupLog as _, MemoryStore, NodeStore as _, SpaceState};
use nsquorum_topic::{LogTime, NewMessage};
use nsquorum_virtual_time::{Process, environment};

pub(crate) const NODES: [NodeId; 3] = [NodeId::new(1), NodeId::new(2), NodeId::new(3)];
/// A hang is a failure; anything below this is not.
const PATIENCE: Duration = Duration::from_secs(60);

pub(crate) async fn within<F: Future>(future: F) -> F::Output {
    tokio::time::timeout(PATIENCE, future).await.expect("in time")
}

/// A node that runs, until it is dropped.
struct Node {
    _process: Process,
    broker: Broker,
    cluster: Arc<ClusterNode>,
    store: MemoryStore,
}

pub(crate) struct TestCluster {
    pub(crate) mesh: MemoryMesh,
    nodes: BTreeMap<NodeId, Node>,
}

impl TestCluster {
    /// Three nodes that have formed a cluster with one topic.
    pub(crate) async fn start() -> Self {
        let mesh = MemoryMesh::new(MeshOptions::default());
        mesh.run(&environment());
        let mut cluster = Self {
            mesh,
            nodes: BTreeMap::new(),
        };
        for node in NODES {
            cluster.boot(node).await;
        }
        for node in cluster.nodes.values() {
            within(node.cluster.announce_level(FeatureLevel::CURRENT))
                .await
                .expect("announced");
        }
        for node in cluster.nodes.values() {
            within(node.cluster.wait_for_serving_level()).await.expect("it runs");
        }
        let first = &cluster.nodes[&NODES[0]];
        within(async { while first.broker.create_topic(&topic()).await.is_err() {} }).await;
        cluster
    }

    async fn boot(&mut self, node: NodeId) {
        let identity = NodeIdentity {
            node,
            incarnation: NodeIncarnation::of_start(1, 0),
        };
        let links = self.mesh.join(PeerIdentity {
            cluster: None,
            node,
            incarnation: identity.incarnation,
        });
        let process = Process::start();
        let environment = environment();
        let shared = Arc::clone(&links) as Arc<dyn Links>;
        let store = MemoryStore::new(Durability::Immediate);
        let (opened, looked_at) = (store.clone(), store.clone());
        let starting = process.spawn(async move {
            let broker = Broker::new(BrokerConfig {
                erase_within: None,
                new_topics_per_client: 0,
                replicas_max: usize::MAX,
                set_aside_max: 1_000_000,
                retain_bytes_min: 32 << 20,
                ephemeral_depth_max: 10_000,
                known_channels: None,
                environment: environment.clone(),
                latency: None,
                publish_bytes_max: 64 << 20,
                window_bytes_max: 64 << 20,
                space: Arc::new(move || looked_at.space()),
            });
            broker.link(Arc::clone(&shared), PATIENCE);
            let options = ConsensusOptions {
                store: Arc::new(opened),
                environment,
                identity,
                checkpoint_bytes: 1 << 20,
                replace_after: Duration::ZERO,
                busy_from_topics: nsquorum_consensus::BUSY_FROM_TOPICS,
            };
            let peers = ClusterPeers {
                close_consumers_after: Duration::ZERO,
                names_others: true,
                links: shared,
                members: NODES.into_iter().collect(),
                copy_rate: CopyRate::UNLIMITED,
                data_lost: Arc::new(|by, group| panic!("node {by} misses confirmed entries of group {group}")),
            };
            let cluster = ClusterNode::join(options, peers, Arc::new(broker.clone()))
                .await
                .expect("a node starts");
            let cluster = Arc::new(cluster);
            broker.connect(Arc::clone(&cluster) as Arc<dyn nsquorum_consensus::Cluster>);
            (broker, cluster)
        });
        let (broker, cluster) = within(starting).await.expect("a node starts");
        links.start();
        let running = Node {
            _process: process,
            broker,
            cluster,
            store,
        };
        self.nodes.insert(node, running);
    }

    /// The process is gone.
    pub(crate) fn kill(&mut self, node: NodeId) {
        self.mesh.kill(node);
        drop(self.nodes.remove(&node).expect("runs"));
    }

    /// No other node can reach this one, nor can it reach them.
    pub(crate) fn isolate(&self, node: NodeId) {
        self.mesh.isolate(node);
    }

    pub(crate) fn heal_all(&self) {
        self.mesh.heal_all();
    }

    /// The last entry of the topic's log cannot be read on this node any more.
    pub(crate) fn damage(&self, node: NodeId) {
        let Node { cluster, store, .. } = &self.nodes[&node];
        let record = cluster.metadata().borrow().topic(&topic()).expect("the topic exists");
        let log = store.open_group(record.group).expect("it has a log");
        store.damage(record.group, log.state().last.expect("it is not empty").index);
    }

    /// What the node's disk has left from now on.
    pub(crate) fn set_space(&self, node: NodeId, space: SpaceState) {
        self.nodes[&node].store.set_space(space);
    }

    /// The node that leads the topic.
    pub(crate) async fn leader(&self) -> NodeId {
        let cluster = &self.nodes[&NODES[0]].cluster;
        let record = cluster.metadata().borrow().topic(&topic()).expect("the topic exists");
        let mut leader = cluster.leader(record.group);
        let location = within(leader.wait_for(Option::is_some))
            .await
            .expect("the group exists");
        location.expect("waited for it").node
    }

    pub(crate) fn broker(&self, node: NodeId) -> Broker {
        self.nodes[&node].broker.clone()
    }

    pub(crate) fn start_publish(&self, node: NodeId, bodies: &[&str]) -> PublishTicket {
        let message = |body: &&str| NewMessage::new(Bytes::copy_from_slice(body.as_bytes()), LogTime::new(1));
        let messages = bodies.iter().map(message).collect();
        self.nodes[&node].broker.publish(&topic(), messages, None)
    }

    pub(crate) async fn publish(&self, node: NodeId, bodies: &[&str]) -> Result<(), PublishError> {
        within(self.start_publish(node, bodies)).await
    }

    pub(crate) async fn publish_to(&self, node: NodeId, channel: &str, body: &str) -> Result<(), PublishError> {
        let message = NewMessage::new(Bytes::copy_from_slice(body.as_bytes()), LogTime::new(1));
        let broker = &self.nodes[&node].broker;
        within(broker.publish_to_channel(&topic(), name(channel), vec![message], None, None)).await
    }

    pub(crate) async fn subscribe(&self, node: NodeId, channel: &str, ready: u32) -> Consumer {
        let subscribed = within(self.start_subscribe(node, channel)).await;
        let subscription = subscribed.expect("subscribed");
        subscription.handle.ready(ready);
        Consumer {
            subscription,
            leases: LeaseTable::new(PATIENCE, PATIENCE),
            environment: self.nodes[&node].broker.environment().clone(),
        }
    }

    /// Resolves when the consumer is attached, or cannot be.
    pub(crate) fn start_subscribe(
        &self,
        node: NodeId,
        channel: &str,
    ) -> impl Future<Output = Result<Subscription, SubscribeError>> + use<> {
        let client = Arc::new(ClientDescription {
            client_id: "test".into(),
            hostname: "test".into(),
            user_agent: "test".into(),
            remote_address: "127.0.0.1:1".into(),
            ..ClientDescription::default()
        });
        let options = SubscriptionOptions {
            client,
            msg_timeout: PATIENCE,
            nearness: None,
        };
        let (broker, channel) = (self.nodes[&node].broker.clone(), name(channel));
        async move { broker.subscribe(&topic(), &channel, options).await }
    }

    pub(crate) async fn administer(&self, node: NodeId, action: TopicChange) -> Result<(), ErrorCode> {
        within(self.nodes[&node].broker.administer(&topic(), action))
            .await
            .map_err(|error| error.code)
    }

    /// From now on lookups list every node.
    pub(crate) async fn announce(&self) {
        for node in self.nodes.values() {
            within(node.cluster.announce(nsquorum_broker::NodeDescription::default()))
                .await
                .expect("announced");
        }
    }

    /// One of the requests of a click in nsqadmin.
    pub(crate) async fn click(&self, node: NodeId, action: TopicChange) -> Result<(), ErrorCode> {
        let options = nsquorum_api::ChangeOptions {
            nsqadmin_nodes: 1,
            ..nsquorum_api::ChangeOptions::OF_NSQD
        };
        let changed = self.nodes[&node]
            .broker
            .change(nsquorum_api::Change::Topic(topic(), action), options);
        within(changed).await.map(drop).map_err(|error| error.code)
    }

    pub(crate) async fn change(
        &self,
        node: NodeId,
        change: Change,
        options: ChangeOptions,
    ) -> Result<Effect, ErrorCode> {
        within(self.nodes[&node].broker.change(change, options))
            .await
            .map_err(|error| error.code)
    }

    pub(crate) async fn catch_up(&self, node: NodeId) {
        within(self.nodes[&node].broker.cluster().catch_up())
            .await
            .expect("a majority answers");
    }

    /// `path` is that of the HTTP API, with a query that lacks the topic.
    pub(crate) async fn operate(&self, node: NodeId, path: &str) -> Result<Bytes, nsquorum_api::Error> {
        let request = format!("{path}&topic={}", topic()).parse().expect("a valid request");
        within(crate::operate(&self.nodes[&node].broker, request)).await
    }

    pub(crate) async fn channels(&self, node: NodeId) -> Vec<ChannelName> {
        within(self.nodes[&node].broker.channels(&topic()))
            .await
            .expect("the topic exists")
    }

    pub(crate) async fn stats(&self, node: NodeId) -> TopicStats {
        within(self.nodes[&node].broker.stats(Some(&topic()), None))
            .await
            .pop()
            .expect("the topic exists")
    }

    /// Waits until the node that leads shows this, and the others show no counts.
    pub(crate) async fn wait_for_stats(&self, holds: impl Fn(&TopicStats) -> bool) {
        within(async {
            loop {
                let mut all = Vec::new();
                for node in self.nodes.values() {
                    // A node that has not heard of the topic yet has none.
                    all.extend(node.broker.stats(Some(&topic()), None).await);
                }
                let (leaders, others): (Vec<_>, Vec<_>) = all.into_iter().partition(|stats| stats.is_leader);
                for stats in others {
                    let counts =
                        |channel: &ChannelStats| channel.depth + channel.in_flight_count + channel.message_count;
                    assert_eq!(stats.message_count + stats.channels.iter().map(counts).sum::<u64>(), 0);
                }
                if leaders.len() == 1 && holds(&leaders[0]) {
                    return;
                }
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        })
        .await;
    }

    /// Waits until the leader knows how many messages the node's consumer wants.
    pub(crate) async fn wait_for_ready(&self, node: NodeId, count: u32) {
        within(async {
            loop {
                let stats = self.stats(node).await;
                let mut clients = stats.channels.iter().flat_map(|channel| &channel.clients);
                if clients.any(|client| client.ready_count == count) {
                    return;
                }
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        })
        .await;
    }

    pub(crate) async fn create_topic(&self, node: NodeId) -> Result<(), ErrorCode> {
        within(self.nodes[&node].broker.create_topic(&topic()))
            .await
            .map_err(|error| error.code)
    }

    pub(crate) async fn tombstone(&self, through: NodeId, node: NodeId, lifetime: Duration) {
        let broker = &self.nodes[&through].broker;
        within(broker.cluster().tombstone(&topic(), node, lifetime))
            .await
            .expect("replicated");
    }

    pub(crate) fn has_topic(&self, node: NodeId) -> bool {
        self.nodes[&node].broker.cluster().has_topic(&topic())
    }
}

pub(crate) struct Consumer {
    subscription: Subscription,
    leases: LeaseTable,
    environment: Environment,
}

impl Consumer {
    pub(crate) async fn receive(&mut self) -> Delivery {
        match self.subscription.deliveries.next().await.expect("never disconnected") {
            SubscriptionEvent::Deliver(delivery) => {
                self.leases.delivered(&delivery, self.environment.clock.now());
                delivery
            }
            SubscriptionEvent::Emptied | SubscriptionEvent::TooLate(_) => panic!("emptied"),
        }
    }

    /// Resolves when the subscription is closed. Nothing may come before that.
    pub(crate) async fn closed(&mut self) {
        let event = self.subscription.deliveries.next().await;
        assert!(event.is_none(), "{event:?}");
    }

    pub(crate) async fn receive_within(&mut self, wait: Duration) -> Option<Delivery> {
        tokio::time::timeout(wait, self.receive()).await.ok()
    }

    /// So many messages it wants at a time.
    pub(crate) fn ready(&self, count: u32) {
        self.subscription.handle.ready(count);
    }

    pub(crate) fn requeue(&mut self, delivery: &Delivery) {
        let event = self.leases.requeue(delivery.token.seq, 0).expect("held");
        self.subscription.handle.events(vec![event]);
    }

    pub(crate) fn finish(&mut self, delivery: &Delivery) {
        let event = self.leases.finish(delivery.token.seq).expect("held");
        self.subscription.handle.events(vec![event]);
    }
}

pub(crate) fn topic() -> TopicName {
    TopicName::try_from("invoices").expect("valid")
}

pub(crate) fn name(channel: &str) -> ChannelName {
    ChannelName::try_from(channel).expect("valid")
}
