//! What a node knows of a topic, whether it leads or follows. It is handed from one role to the next.

use std::sync::Arc;
use std::time::Duration;

use nsquorum_consensus::{FirstSetUp, Hold, LeaderLocation};
use nsquorum_environment::Monotonic;
use nsquorum_ids::{FeatureLevel, Gap, GroupId, Term};
use nsquorum_protocol::TopicName;
use nsquorum_storage::SpaceState;
use nsquorum_topic::{MedianTime, MessageIds, SessionId};
use tokio::sync::Semaphore;

use super::known_nodes::KnownNodes;
use super::topic_input::PublishPlace;
use crate::limits::allowances::Allowances;
use crate::limits::read_cache::ReadCache;
use crate::limits::shared_budget::SharedBudget;
use crate::statistics::latency::LatencySettings;

/// Of all topics that a node leads, so many write old messages into their logs again at the same time: each holds about
/// a mebibyte in memory, and reads the disk.
pub(crate) const RUNS_MAX: usize = 8;

/// A topic's state takes so many deferred messages, and as many that came back, whatever memory the node has. Encoded
/// they take 16 and 27 bytes each, and a checkpoint holds 1 GiB.
pub(crate) const SET_ASIDE_MAX: u64 = 10_000_000;

/// Bounds of a topic at its leader.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LeaderLimits {
    /// Message bytes of one entry (one command larger than that goes alone).
    pub(crate) batch_bytes_max: usize,
    /// Entries under way at a time.
    pub(crate) proposals_max: usize,
    /// Deferred messages of the topic.
    pub(crate) deferred_max: u64,
    /// Deferred messages, and messages that came back and are remembered, of all topics whose log the node holds.
    pub(crate) node_set_aside_max: u64,
    /// Messages that came back and that the topic's state remembers, with their attempts and delays. Of further ones
    /// only the leader knows.
    pub(crate) requeued_max: u64,
    /// What the numbers that are finished out of order take in the encoded state; beyond it channels read nothing new
    /// until consumers have finished more.
    pub(crate) state_bytes_max: u64,
    /// How long a log must be before unfinished messages are written into it again.
    pub(crate) retain_bytes_min: u64,
    /// Between two looks at whether that is worth it.
    pub(crate) retain_look_every: Duration,
    /// `--erase-within`.
    pub(crate) erase_within: Option<Duration>,
    /// What the numbers of given-up messages take in the encoded state; beyond it the topic refuses publishes.
    pub(crate) given_up_bytes_max: u64,
    /// Deliveries of one channel before other work comes next.
    pub(crate) burst_max: usize,
    /// Messages that an ephemeral channel keeps for consumers without room.
    pub(crate) ephemeral_depth_max: u64,
    /// Channels of the topic.
    pub(crate) channels_max: usize,
    /// Channels of all topics whose log the node holds.
    pub(crate) node_channels_max: usize,
    /// Consumers, deliveries and events in one frame to a leader. None takes more than 230 bytes, and most take 30.
    pub(crate) frame_records_max: usize,
}

impl Default for LeaderLimits {
    fn default() -> Self {
        Self {
            batch_bytes_max: 1 << 20,
            proposals_max: 2,
            deferred_max: SET_ASIDE_MAX,
            node_set_aside_max: u64::MAX,
            requeued_max: SET_ASIDE_MAX,
            state_bytes_max: 32 << 20,
            retain_bytes_min: 32 << 20,
            retain_look_every: Duration::from_secs(1),
            erase_within: None,
            given_up_bytes_max: 32 << 20,
            burst_max: 1024,
            ephemeral_depth_max: 10_000,
            channels_max: 10_000,
            node_channels_max: 100_000,
            frame_records_max: 280_000,
        }
    }
}

/// Who may hold the topic's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Replicas {
    /// This node alone: it has a cluster for itself. No other node can take over, so publishes need no place in a
    /// session and are stored without one. They are never sent again, because nobody could tell whether they are stored
    /// already.
    One,
    /// Several nodes. A publish is sent to one leader after the other for as long as `publish_timeout`.
    Several { publish_timeout: Duration },
}

impl Replicas {
    pub(crate) const fn publish_timeout(self) -> Option<Duration> {
        match self {
            Self::One => None,
            Self::Several { publish_timeout } => Some(publish_timeout),
        }
    }
}

/// What does not change while the topic's task runs, except `replicas`.
#[derive(Clone, Debug)]
pub(crate) struct TopicSettings {
    pub(crate) name: TopicName,
    /// The publish session of this node.
    pub(crate) session: SessionId,
    /// A node that was alone may get company.
    pub(crate) replicas: Replicas,
    pub(crate) limits: LeaderLimits,
    /// Which latencies are measured, if any.
    pub(crate) latency: Option<LatencySettings>,
    /// Whether somebody can be asked for the channels of a new topic.
    pub(crate) asks_for_channels: bool,
}

/// The numbers that this node gives to what it says in a topic. None is given twice while its process lives: a late
/// answer must not be taken for another's.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NextNumbers {
    pub(crate) publish: u64,
    pub(crate) event: u64,
    pub(crate) question: u64,
    pub(crate) proposal: u64,
}

#[derive(Debug)]
pub(crate) struct TopicContext {
    pub(crate) settings: TopicSettings,
    /// A later topic of the name has another.
    pub(crate) group: GroupId,
    pub(crate) nodes: KnownNodes,
    /// The highest term heard of. Frames of a lower one are ignored.
    pub(crate) term: Term,
    /// Where the leader is, as far as this node knows: of no earlier term than any before.
    pub(crate) leader: Option<LeaderLocation>,
    /// Since when the topic may have a leader that this node cannot reach, or since the subscriptions were closed for
    /// that reason. `None`: it has none.
    pub(crate) cut_off_since: Option<Monotonic>,
    /// Whether this node is out of service for the topic. As a follower it keeps no consumer then.
    pub(crate) is_out: bool,
    pub(crate) next: NextNumbers,
    /// Whether no other node has the log at the moment, as last looked at.
    pub(crate) is_only_replica: bool,
    /// Whether a majority has confirmed the leadership, as last looked at. If not, nothing is delivered, because
    /// another node may lead.
    pub(crate) is_confirmed: bool,
    /// Whether it is this node's `--audit-topic`, as last looked at.
    pub(crate) is_audit: bool,
    /// When this node last let no client in, as last looked at.
    pub(crate) last_lockout: Option<Monotonic>,
    /// Free disk space, as last looked at.
    pub(crate) space: SpaceState,
    /// The feature level at which a leader writes, as last looked at.
    pub(crate) feature_level: FeatureLevel,
    /// Whether the topic was restored from a backup and still lacks replicas, as last looked at.
    pub(crate) is_restoring: bool,
    /// Whether a node has acknowledged messages that the leader lacks, as last looked at.
    pub(crate) is_stopped: bool,
    /// What the nodes' wall clocks show, as last looked at.
    pub(crate) median: MedianTime,
    /// When they were read for the LeaderStart of a leadership that is about to begin; `None`: just now.
    pub(crate) clocks_read_at: Option<Monotonic>,
    /// Bytes of recent entries that may be held for channels that lag.
    pub(crate) window_bytes_max: usize,
    /// Channels of all topics whose log this node holds, as last looked at.
    pub(crate) node_channels: usize,
    /// Messages of all topics whose log this node holds that are deferred or came back, as last looked at.
    pub(crate) node_set_aside: u64,
    /// What clients have left of the channels that they may create in this topic.
    pub(crate) new_channels: Allowances,
    /// The same for all topics that this node leads.
    pub(crate) node_new_channels: Arc<Allowances>,
    /// Places of the topics that write old messages into their logs again, of all that this node leads.
    pub(crate) node_runs: Arc<Semaphore>,
    /// Bytes of the disk that neither publishes nor copies need.
    pub(crate) room_for_sweeps: u64,
    /// Bytes that may be written before publishes are refused. Only looked at while the topic has watched messages.
    pub(crate) room_for_publishes: u64,
    pub(crate) hold: Hold,
    pub(crate) read_cache: ReadCache,
    pub(crate) in_flight_budget: SharedBudget,
    pub(crate) blocked_budget: SharedBudget,
    pub(crate) calls_budget: SharedBudget,
    /// Which ids the messages have, as read when this node last began to lead.
    pub(crate) ids: MessageIds,
    /// What restores have lost. A group gets no further gaps once it runs.
    pub(crate) gaps: Vec<Gap>,
    /// The set-up that the metadata keep for the topic, for a leadership that is about to begin.
    pub(crate) first_set_up: Option<Box<FirstSetUp>>,
}

impl TopicContext {
    pub(crate) fn new(settings: TopicSettings) -> Self {
        Self {
            settings,
            group: GroupId::METADATA,
            nodes: KnownNodes::default(),
            term: Term::default(),
            leader: None,
            cut_off_since: None,
            is_out: false,
            next: NextNumbers {
                publish: 1,
                event: 1,
                question: 1,
                proposal: 0,
            },
            is_only_replica: false,
            is_confirmed: true,
            is_audit: false,
            last_lockout: None,
            space: SpaceState::Ok,
            feature_level: FeatureLevel::PREVIOUS,
            is_restoring: false,
            is_stopped: false,
            median: MedianTime::default(),
            clocks_read_at: None,
            window_bytes_max: 4 << 20,
            node_channels: 0,
            node_set_aside: 0,
            new_channels: Allowances::default(),
            node_new_channels: Arc::default(),
            node_runs: Arc::new(Semaphore::new(RUNS_MAX)),
            room_for_sweeps: u64::MAX,
            room_for_publishes: u64::MAX,
            hold: Hold::default(),
            read_cache: ReadCache::new(usize::MAX),
            in_flight_budget: SharedBudget::of_messages_in_flight(u64::MAX),
            blocked_budget: SharedBudget::of_blocked_bytes(),
            calls_budget: SharedBudget::of_calls(u64::MAX),
            ids: MessageIds::default(),
            gaps: Vec::new(),
            first_set_up: None,
        }
    }

    /// The place of the next publish of this node's clients.
    pub(crate) fn place_publish(&mut self, now: Monotonic) -> PublishPlace {
        let number = self.next.publish;
        self.next.publish += 1;
        let deadline = self.settings.replicas.publish_timeout().map(|timeout| now + timeout);
        PublishPlace { number, deadline }
    }

    /// This node has learned where the leader is. Returns whether that is new; what belongs to an earlier term is not.
    pub(crate) fn located(&mut self, leader: LeaderLocation) -> bool {
        let is_news = self.leader.is_none_or(|known| known.term < leader.term);
        if is_news {
            self.leader = Some(leader);
        }
        is_news
    }

    /// Whether the topic may have a leader that this node cannot reach has changed.
    pub(crate) fn cut_off(&mut self, is_cut_off: bool, now: Monotonic) {
        self.cut_off_since = is_cut_off.then(|| self.cut_off_since.unwrap_or(now));
    }

    /// A leader can be reached. A later cut begins to count from its own start.
    pub(crate) fn in_contact(&mut self, now: Monotonic) {
        self.cut_off_since = self.cut_off_since.map(|_| now);
    }
}
