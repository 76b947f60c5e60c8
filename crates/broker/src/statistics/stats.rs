//! What /stats shows, taken by the topic leader between two steps.

use nsquorum_protocol::{ChannelName, TopicName};

use super::latency::LatencySummary;
use crate::consuming::client_description::ClientDescription;
use crate::consuming::nearness::{DeliveriesByNearness, Nearness};
use crate::consuming::subscription::SubscriptionId;

/// One consumer of a channel.
#[derive(Clone, Debug, Default)]
pub struct SubscriptionStats {
    /// Which subscription.
    pub id: SubscriptionId,
    /// Who.
    pub client: std::sync::Arc<ClientDescription>,
    /// The last RDY.
    pub ready_count: u32,
    /// Messages it holds.
    pub in_flight_count: u64,
    /// Deliveries to it.
    pub message_count: u64,
    /// FINs from it.
    pub finish_count: u64,
    /// REQs from it.
    pub requeue_count: u64,
    /// How near it is to its node; `None` where no attention is paid to that.
    pub nearness: Option<Nearness>,
}

/// One channel.
#[derive(Clone, Debug)]
pub struct ChannelStats {
    /// Its name.
    pub name: ChannelName,
    /// Differs from that of each earlier channel of the name. 0 unless this node leads.
    pub incarnation: u64,
    /// Messages that wait (neither in flight nor deferred).
    pub depth: u64,
    /// Messages held by consumers.
    pub in_flight_count: u64,
    /// Messages that wait for their time.
    pub deferred_count: u64,
    /// Of an ordered channel: the part of the depth that is known to wait behind an earlier message of its key.
    pub blocked_count: Option<u64>,
    /// Messages that have reached the channel.
    pub message_count: u64,
    /// REQs.
    pub requeue_count: u64,
    /// Timeouts.
    pub timeout_count: u64,
    /// Messages finished at their sixth delivery or later.
    pub suspect_finish_count: u64,
    /// Deliveries since its leader leads, of those whose nearness is looked at.
    pub deliveries: DeliveriesByNearness,
    /// Whether it is paused.
    pub paused: bool,
    /// Its consumers, on all nodes.
    pub consumer_count: u64,
    /// Those that are connected to this node.
    pub clients: Vec<SubscriptionStats>,
    /// From publish to FIN; `None` if it is not measured.
    pub latency: Option<LatencySummary>,
}

/// What the keys of publishes came to, since the topic's leader leads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyCounts {
    /// Messages that were not stored again.
    pub duplicates: u64,
    /// Those of them whose bodies differed, under `dedup_conflict=ignore`.
    pub ignored_conflicts: u64,
    /// Messages that were stored without a key, under `missing_key=accept`.
    pub without_key: u64,
    /// Messages that were stored with a key that `xml:` took from an ambiguous or malformed body.
    pub doubtful: u64,
    /// Messages whose declared encoding disagrees with their bytes, and which are not doubtful for that.
    pub mislabelled: u64,
    /// Messages whose `einvoice` key has a seller's identifier that another seller may have too.
    pub weak_sellers: u64,
}

/// One topic.
#[derive(Clone, Debug)]
pub struct TopicStats {
    /// Its name.
    pub name: TopicName,
    /// Whether this node leads the topic. On the others every count but those of clients is 0.
    pub is_leader: bool,
    /// Messages that have not reached any channel (no channel yet, or topic paused).
    pub depth: u64,
    /// Messages ever published.
    pub message_count: u64,
    /// Their bytes.
    pub message_bytes: u64,
    /// Whether it is paused.
    pub paused: bool,
    /// Channels by name.
    pub channels: Vec<ChannelStats>,
    /// From publish to FIN, over all channels; `None` if it is not measured.
    pub latency: Option<LatencySummary>,
    /// Of a topic with a key rule.
    pub keys: Option<KeyCounts>,
}

impl TopicStats {
    /// The same as a follower shows it: without counts, because the leader's node shows those. Tools add up all nodes.
    pub(crate) fn elsewhere(self) -> Self {
        let channel = |channel: ChannelStats| ChannelStats {
            name: channel.name,
            depth: 0,
            in_flight_count: 0,
            deferred_count: 0,
            blocked_count: channel.blocked_count.map(|_| 0),
            message_count: 0,
            requeue_count: 0,
            timeout_count: 0,
            suspect_finish_count: 0,
            incarnation: 0,
            deliveries: DeliveriesByNearness::default(),
            paused: channel.paused,
            consumer_count: 0,
            clients: channel.clients,
            latency: None,
        };
        Self {
            name: self.name,
            is_leader: false,
            depth: 0,
            message_count: 0,
            message_bytes: 0,
            paused: self.paused,
            channels: self.channels.into_iter().map(channel).collect(),
            latency: None,
            keys: self.keys.map(|_| KeyCounts::default()),
        }
    }
}
