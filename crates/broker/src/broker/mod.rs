//! The broker of a node: from a topic's name to its task on this node.
//!
//! [`Broker`] passes the requests of clients on to its parts. A part uses only earlier ones in this list:
//! 1. [`cluster`] reads the metadata, and asks the cluster as a whole.
//! 2. [`routes`] finds a topic's task on this node, or creates the topic.
//! 3. [`leaders`] asks a topic's leader, and the next one if that ends.
//!
//! [`hosting`] starts and ends the tasks; [`change`] is what people change, and [`overview`] what they see.
//! [`receiving`] serves consumers without a connection, [`forwarding`] a node with `--forward-to`, [`hosts`] the
//! cluster's side of that, and [`restoring`] adds a topic from a backup.

mod change;
mod cluster;
mod configuring;
mod deletion;
mod first_use;
mod forwarding;
mod hosting;
mod hosts;
mod leaders;
mod new_topics;
mod overview;
mod pipelining;
mod receiving;
mod restoring;
mod routes;
mod shared_limits;
mod subscribed_polls;
mod subscribing;
pub(crate) mod subscription_handle;

use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use nsquorum_access::Account;
use nsquorum_consensus::Cluster;
use nsquorum_environment::Environment;
use nsquorum_links::{Links, Receiver, Service};
use nsquorum_protocol::{ChannelName, GivenKeys, Headers, TopicName};
use nsquorum_storage::SpaceState;
use nsquorum_topic::NewMessage;
use parking_lot::RwLock;
use tokio::sync::{Semaphore, oneshot};

use crate::consuming::lockout::LastLockout;
use crate::discovery::known_channels::ChannelSource;
use crate::forwarding_state::forward_requests::Forwarding;
use crate::forwarding_state::host::Host;
use crate::limits::admission::bytes_of_publish;
use crate::limits::admission::{Admission, Admitted};
use crate::limits::allowances::Allowances;
use crate::limits::read_cache::ReadCache;
use crate::limits::shared_budget::SharedBudget;
use crate::peers::Peers;
use crate::publishing::limited_topics::LimitedTopics;
use crate::publishing::outages::Outages;
use crate::publishing::publish::{PublishError, PublishResult, PublishTicket};
use crate::publishing::publisher::Publisher;
use crate::publishing::spare_room::SpareRoom;
use crate::publishing::standstills::Standstills;
use crate::statistics::figures::FigureBoard;
use crate::statistics::idle_stats::IdleStats;
use crate::statistics::latency::LatencySettings;
use crate::topic_shared::topic_context::RUNS_MAX;
use crate::topic_shared::topic_input::{ClientRequest, Publish};
use crate::topic_task::WindowBudget;
use new_topics::NewGroups;
use routes::Routes;

pub use cluster::{ClusterHandle, Health, OtherNode};
pub use first_use::CreateError;
pub(crate) use forwarding::Outbox;
pub use forwarding::Unforwarded;
pub use leaders::Leaders;
pub use pipelining::PipelinedPublisher;
pub use receiving::{PollAnswer, Results};

/// Concurrent disk reads for all channels of a node. Each holds about 1 MiB, or one larger entry.
const DISK_READS_MAX: usize = 16;
/// Concurrent key lookups of a node that need a thread. A topic has one at a time.
const KEY_LOOKUPS_MAX: usize = 16;
/// What channels may read ahead, as a multiple of [`BrokerConfig::window_bytes_max`].
const READ_CACHE_WINDOWS: usize = 4;

/// What a broker needs to run.
pub struct BrokerConfig {
    /// Clock, randomness, tasks.
    pub environment: Environment,
    /// Bytes of unanswered publishes, over all connections.
    pub publish_bytes_max: usize,
    /// Bytes of recent entries in memory, over all topics, for channels that lag.
    pub window_bytes_max: usize,
    /// Free disk space, as the store last saw it; cheap to call.
    pub space: Arc<dyn Fn() -> SpaceState + Send + Sync>,
    /// Which percentiles of the time from publish to FIN are measured for `/stats`; `None` for none.
    pub latency: Option<LatencySettings>,
    /// Messages that an ephemeral channel keeps for consumers without room (nsqd's mem-queue-size); beyond it the
    /// oldest are dropped.
    pub ephemeral_depth_max: u64,
    /// Knows which channels a topic has at other lookup services. Asked before the first message of a new topic is
    /// stored.
    pub known_channels: Option<Arc<dyn ChannelSource>>,
    /// How many topics each client may create within an hour by using them, at most: the more topics there are, the
    /// fewer. 0 for any number.
    pub new_topics_per_client: u32,
    /// How many replicas of topics fit into this node's memory. With so many, clients create no topic by using it.
    pub replicas_max: usize,
    /// Messages of all topics that are deferred, or came back and are remembered with their attempts: beyond it no more
    /// are deferred. Each takes about 300 bytes of memory. The same number separately limits the messages in flight in
    /// all topics that the node leads.
    pub set_aside_max: u64,
    /// How many bytes a topic's log must have before its few unfinished messages are written into it again, so that the
    /// rest can be deleted.
    pub retain_bytes_min: u64,
    /// `--erase-within`.
    pub erase_within: Option<Duration>,
}

struct Inner {
    config: BrokerConfig,
    cluster: Arc<ClusterHandle>,
    routes: Arc<Routes>,
    leaders: Leaders,
    admission: Admission,
    outages: Outages,
    limited_topics: LimitedTopics,
    spare_room: Arc<SpareRoom>,
    new_topics: Allowances,
    new_channels: Arc<Allowances>,
    runs: Arc<Semaphore>,
    disk_reads: Arc<Semaphore>,
    key_lookups: Arc<Semaphore>,
    read_cache: ReadCache,
    in_flight_budget: SharedBudget,
    blocked_budget: SharedBudget,
    calls_budget: SharedBudget,
    windows: WindowBudget,
    peers: OnceLock<Arc<Peers>>,
    new_groups: RwLock<NewGroups>,
    subscriptions: AtomicU64,
    publishers: AtomicU64,
    figures: FigureBoard,
    idle_stats: IdleStats,
    audit_topic: Arc<OnceLock<TopicName>>,
    last_lockout: LastLockout,
    standstills: Standstills,
    host: OnceLock<Arc<Host>>,
}

/// The broker of a node. Clones are handles to the same.
#[derive(Clone)]
pub struct Broker {
    inner: Arc<Inner>,
    /// The client whose allowance pays for the topics that this handle creates by first use.
    client: Option<IpAddr>,
    /// The account whose rights limit what this handle creates by first use.
    account: Option<Arc<Account>>,
    /// Where the client runs that publishes through this handle.
    machine: Option<IpAddr>,
}

impl Broker {
    /// A broker without topics. It serves once it has been given to the cluster as its
    /// [`TopicHost`](nsquorum_consensus::TopicHost) and the cluster to it.
    pub fn new(config: BrokerConfig) -> Self {
        let cluster = Arc::new(ClusterHandle::new(config.environment.clone()));
        let routes = Arc::new(Routes::new(Arc::clone(&cluster), config.environment.clone()));
        let inner = Inner {
            admission: Admission::new(config.publish_bytes_max, config.environment.clone()),
            outages: Outages::default(),
            limited_topics: LimitedTopics::default(),
            spare_room: Arc::default(),
            new_topics: Allowances::default(),
            new_channels: Arc::default(),
            runs: Arc::new(Semaphore::new(RUNS_MAX)),
            disk_reads: Arc::new(Semaphore::new(DISK_READS_MAX)),
            key_lookups: Arc::new(Semaphore::new(KEY_LOOKUPS_MAX)),
            read_cache: ReadCache::new(config.window_bytes_max.saturating_mul(READ_CACHE_WINDOWS)),
            in_flight_budget: SharedBudget::of_messages_in_flight(config.set_aside_max),
            blocked_budget: SharedBudget::of_blocked_bytes(),
            calls_budget: SharedBudget::of_calls(config.set_aside_max),
            windows: WindowBudget::new(config.window_bytes_max),
            config,
            leaders: Leaders::new(Arc::clone(&cluster), Arc::clone(&routes)),
            cluster,
            routes,
            peers: OnceLock::new(),
            new_groups: RwLock::default(),
            subscriptions: AtomicU64::new(1),
            publishers: AtomicU64::new(1),
            figures: FigureBoard::default(),
            idle_stats: IdleStats::default(),
            audit_topic: Arc::default(),
            last_lockout: LastLockout::default(),
            standstills: Standstills::default(),
            host: OnceLock::new(),
        };
        Self {
            inner: Arc::new(inner),
            client: None,
            account: None,
            machine: None,
        }
    }

    /// A handle for one client: the topics that are created because it uses them are taken off its allowance. Clients
    /// that come through the file system, or whose address is not known, share the unspecified one.
    pub fn for_client(&self, address: IpAddr) -> Self {
        Self {
            inner: Arc::clone(&self.inner),
            client: Some(address),
            account: None,
            machine: self.machine,
        }
    }

    /// The same handle, which creates by first use only what this account may.
    pub fn for_account(self, account: Option<Arc<Account>>) -> Self {
        Self { account, ..self }
    }

    /// A handle for a producer on this machine. Its duplicates wait while a consumer there holds their originals.
    pub fn on_machine(self, machine: Option<IpAddr>) -> Self {
        Self { machine, ..self }
    }

    /// Gives the broker its cluster; the topics that arrive before wait.
    pub fn connect(&self, cluster: Arc<dyn Cluster>) {
        if let Some(peers) = self.inner.peers.get() {
            let watching = Arc::clone(peers).watch_leaders(Arc::downgrade(&cluster));
            self.inner.config.environment.spawn.spawn(Box::pin(watching));
        }
        self.inner.cluster.connect(cluster);
        self.inner.routes.create_awaited();
    }

    /// Makes the broker one of several nodes. To be called before it is given to the cluster and before the links
    /// start; a broker without links is alone. `publish_timeout` is how long it tries to have a publish stored, across
    /// leaders.
    ///
    /// # Panics
    /// When it is called twice.
    pub fn link(&self, links: Arc<dyn Links>, publish_timeout: Duration) {
        let peers = Arc::new(Peers::new(Arc::clone(&links), publish_timeout));
        assert!(
            self.inner.peers.set(Arc::clone(&peers)).is_ok(),
            "a broker has one set of links"
        );
        links.register(Service::Broker, Arc::clone(&peers) as Arc<dyn Receiver>);
        self.inner.config.environment.spawn.spawn(Box::pin(peers.watch()));
    }

    /// Hands messages to the topic's leader, creating the topic on first use. Never waits. The ticket resolves when
    /// they are safe. Calls made one after the other are stored in that order.
    pub fn publish(&self, topic: &TopicName, messages: Vec<NewMessage>, admitted: Option<Admitted>) -> PublishTicket {
        self.publish_with_keys(topic, GivenKeys::default(), messages, admitted, None)
    }

    /// For a connection, which has to end when one of its publishes fails: no later one is stored. Its producer waits
    /// for `timeout`, and a publish that is not proposed by then is shed, unless the producer has left.
    pub fn publisher(&self, timeout: Duration) -> Publisher {
        Publisher::new(self.inner.publishers.fetch_add(1, Ordering::Relaxed), timeout)
    }

    fn tcp_publisher(&self, timeout: Duration) -> Publisher {
        let connection = self.inner.publishers.fetch_add(1, Ordering::Relaxed);
        Publisher::with_spare_room(connection, timeout, Arc::clone(&self.inner.spare_room))
    }

    /// [Publishes](Self::publish) with keys that the producer gives. They hold for each of the messages.
    pub fn publish_with_keys(
        &self,
        topic: &TopicName,
        given: GivenKeys,
        messages: Vec<NewMessage>,
        admitted: Option<Admitted>,
        publisher: Option<&mut Publisher>,
    ) -> PublishTicket {
        let (answer, receiver) = oneshot::channel();
        self.send_publish(topic, self.new_publish(given, messages, admitted, publisher, answer));
        PublishTicket::new(receiver)
    }

    /// Publishes to one channel only: for the others the messages are finished as soon as they are stored. These are
    /// two steps. If the topic's leader changes in between, the other channels may get the messages too. Refused while
    /// the topic is paused, or if it has no such channel. Deferrals are ignored.
    pub fn publish_to_channel(
        &self,
        topic: &TopicName,
        channel: ChannelName,
        mut messages: Vec<NewMessage>,
        admitted: Option<Admitted>,
        publisher: Option<&mut Publisher>,
    ) -> PublishTicket {
        // Deferred messages do not come by reading the log. They could reach the other channels before they are
        // finished there.
        messages.iter_mut().for_each(|message| message.defer_ms = 0);
        let (answer, receiver) = oneshot::channel();
        let mut publish = self.new_publish(GivenKeys::default(), messages, admitted, publisher, answer);
        publish.only = Some(channel);
        self.send_publish(topic, publish);
        PublishTicket::new(receiver)
    }

    fn new_publish(
        &self,
        given: GivenKeys,
        messages: Vec<NewMessage>,
        admitted: Option<Admitted>,
        publisher: Option<&mut Publisher>,
        answer: oneshot::Sender<PublishResult>,
    ) -> Publish {
        let bytes = bytes_of_publish(&messages, &given);
        Publish {
            messages,
            only: None,
            given: GivenKeys {
                machine: self.machine,
                ..given
            },
            forwarding: self.forwards().then_some(Forwarding::Outbound),
            answer: answer.into(),
            connection_place: publisher.map(|publisher| publisher.next_place(bytes, self.environment().clock.now())),
            place: None,
            _room: admitted.into(),
        }
    }

    fn send_publish(&self, topic: &TopicName, publish: Publish) {
        if publish.given.header_bytes(publish.messages.len()) > Headers::BATCH_BYTES_MAX {
            publish.answer_client(Err(PublishError::BatchHeadersTooLong));
        } else if self.client.is_some() && self.inner.audit_topic.get() == Some(topic) {
            publish.answer_client(Err(PublishError::AuditTopic));
        } else {
            self.send(topic, ClientRequest::Publish(publish));
        }
    }

    /// They are noticed only while a task watches them.
    pub fn standstills(&self) -> &Standstills {
        &self.inner.standstills
    }

    /// This node lets no client in at the moment, so the leases over HTTP that it times cost no attempt.
    pub fn note_lockout(&self) {
        self.inner.last_lockout.note(self.environment().clock.now());
    }

    /// From now on no handle [for a client](Self::for_client) publishes to this topic. A second call changes nothing.
    pub fn reserve_for_audit(&self, topic: TopicName) {
        drop(self.inner.audit_topic.set(topic));
    }

    /// The cluster's metadata, and the requests that need no topic's leader.
    pub fn cluster(&self) -> &ClusterHandle {
        &self.inner.cluster
    }

    /// What a topic's leader answers.
    pub fn leaders(&self) -> &Leaders {
        &self.inner.leaders
    }

    /// The node's bound on bytes of unanswered publishes.
    pub fn admission(&self) -> &Admission {
        &self.inner.admission
    }

    /// The topics whose publishes fail at this node.
    pub fn outages(&self) -> &Outages {
        &self.inner.outages
    }

    /// Clock, randomness, tasks.
    pub fn environment(&self) -> &Environment {
        &self.inner.config.environment
    }
}
