//! The interface between a topic's group and the broker: events one way, the log the other.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use futures_util::future::BoxFuture;
use nsquorum_environment::Monotonic;
use nsquorum_ids::{GroupId, LogIndex, Term};
use nsquorum_protocol::TopicName;
use nsquorum_storage::{Entry, KeyRow, KeyScan, StorageError};
use nsquorum_topic::{Applied, BatchView, TopicState};
use tokio::sync::mpsc;

use crate::error::Refusal;
use crate::raft::activity::NodeLoad;

/// What happened in a topic's group, in log order.
#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "nearly every event is the large one")]
pub enum TopicEvent {
    /// This node's LeaderStart was applied: it leads, and every earlier entry is in the state.
    LeaderStarted {
        /// The term that it leads in.
        term: Term,
        /// The state at this point; the receiver's own copy, kept up by applying the entries that follow.
        state: Box<TopicState>,
    },
    /// An entry was applied while this node leads.
    Applied {
        /// The whole entry; its bodies are slices of the same memory.
        entry: Entry,
        /// Its batch.
        batch: BatchView,
        /// What apply decided.
        applied: Applied,
    },
    /// This node does not lead any more: another leader has started, the term has ended, or no majority has answered
    /// for a lease. Proposals that are under way may still be appended; no event tells of them. A term that has ended
    /// never begins again.
    Deposed,
    /// This node's proposal was not appended.
    Refused {
        /// The ticket that was given with the proposal.
        ticket: u64,
        /// Why.
        refusal: Refusal,
    },
    /// This node's replica has ended, because its data are damaged. It does not lead again until the node is restarted.
    /// Another replica may lead.
    Quarantined,
}

/// The log of a topic's group, as its leader uses it.
pub trait TopicLog: Send + Sync {
    /// Proposes a batch (behind room for the entry header) for the given term. The outcome arrives as an event:
    /// applied, or refused with this ticket. Proposals made one after the other are appended in that order.
    fn propose(&self, term: Term, buffer: BytesMut, compresses: bool, ticket: u64) -> BoxFuture<'_, ()>;

    /// Whether this node leads in the term at this moment, as far as it can know: a majority has confirmed the term,
    /// and has answered without a break since. Cheap; asked before each burst of deliveries, because a process that was
    /// paused finds [`TopicEvent::Deposed`] only after it. After a break it asks the group, so call it again soon.
    fn leads(&self, _term: Term) -> bool {
        true
    }

    /// What this node has to do at this moment. Cheap.
    fn node_load(&self) -> NodeLoad {
        NodeLoad::default()
    }

    /// The round trip to the nearest majority, if that is distant. Cheap.
    fn round_trip(&self) -> Option<Duration> {
        None
    }

    /// Whether no other replica has a vote at this moment: nobody else could lead. Cheap.
    fn is_only_replica(&self) -> bool {
        false
    }

    /// When the wall clocks were read for this node's last LeaderStart; `None`: just now.
    fn clocks_read_at(&self) -> Option<Monotonic> {
        None
    }

    /// The log cannot be read here. A replica that can be read takes over, and this one does not lead again until the
    /// node is restarted. If there is no other replica, it goes on leading. The fault is logged either way.
    fn unreadable(&self, _cause: &str) {}

    /// Entries of `from..to` if all that is needed for `bytes_max` bytes is in memory.
    fn read_cached(&self, from: LogIndex, to: LogIndex, bytes_max: usize) -> Option<Vec<Entry>>;

    /// Entries of `from..to`, at least one if there is one, until `bytes_max`. May touch the disk: never call it on an
    /// async worker.
    fn read(&self, from: LogIndex, to: LogIndex, bytes_max: usize) -> Result<Vec<Entry>, StorageError>;

    /// What the index says of a dedup key, of all entries that this node has applied. May touch the disk.
    fn key(&self, key: &[u8]) -> Result<Option<KeyRow>, StorageError>;

    /// The same from memory. `None` if that would need the disk, or fails.
    fn key_cached(&self, _key: &[u8]) -> Option<Option<KeyRow>> {
        None
    }

    /// Whether it is encrypted on this node's disk.
    fn is_encrypted(&self) -> bool {
        false
    }

    /// A step through that index. Returns where the next one begins. May touch the disk.
    fn scan_keys(&self, scan: &mut KeyScan<'_>) -> Result<Option<Vec<u8>>, StorageError>;
}

/// A topic's group on this node.
#[derive(derive_more::Debug)]
#[debug("TopicGroup({name}, {group})")]
pub struct TopicGroup {
    /// The topic.
    pub name: TopicName,
    /// Its group.
    pub group: GroupId,
    /// The log.
    pub log: Arc<dyn TopicLog>,
    /// What happens in it.
    pub events: mpsc::UnboundedReceiver<TopicEvent>,
}

/// Serves the topics of the cluster to this node's clients: the broker.
pub trait TopicHost: Send + Sync + 'static {
    /// A topic's group runs, and its events have begun to arrive. If its data are damaged and it cannot be opened, this
    /// is called as well, and the first event is [`TopicEvent::Quarantined`]. A topic whose replicas are all on other
    /// nodes has no events.
    ///
    /// Called again for the same group when this node gets a replica of it, or has one no more: log and events take the
    /// place of the earlier ones, which are over.
    fn topic_started(&self, topic: TopicGroup);

    /// The topic was deleted: its group has stopped.
    fn topic_stopped(&self, name: &TopicName, group: GroupId);
}
