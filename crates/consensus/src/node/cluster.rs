//! The cluster as the broker uses it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use nsquorum_environment::WallTime;
use nsquorum_ids::{GroupId, NodeId};
use nsquorum_protocol::TopicName;
use nsquorum_storage::SpaceState;
use nsquorum_topic::Seq;
use tokio::sync::watch;

use crate::cut::Cuts;
use crate::erasing::Overdue;
use crate::error::ConsensusError;
use crate::group::channels::ChannelNames;
use crate::health::Verdict;
use crate::liveness::identity::NodeIdentity;
use crate::metadata::{FirstSetUp, HostsChange, MetadataState, TopicRecord};
use crate::peers::reports::StopTurn;
use crate::replicas::locations::LeaderLocation;
use crate::status::ClusterStatus;
use crate::status::serving::ServedTopics;
use crate::uploads::Uploads;

/// A change of what a node is to the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeChange {
    /// It should have no replicas of topics any more.
    Drain(NodeId),
    /// It may have some again, and stays if it was to leave.
    Undrain(NodeId),
    /// It is drained, and leaves the cluster for good when nothing is kept there any more.
    Remove(NodeId),
}

/// A change of where a topic's replicas should be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PlacementChange {
    /// So many of them, at least one.
    Count(u8),
    /// The replicas on some nodes go to others. Nothing happens if that does not fit where the topic is to be by then.
    Move {
        /// Nodes that have the topic.
        from: BTreeSet<NodeId>,
        /// Nodes that do not.
        to: BTreeSet<NodeId>,
    },
}

/// The cluster, seen from one of its nodes.
pub trait Cluster: Send + Sync {
    /// Creates a topic, unless it exists. Resolves when the creation is on a majority's disks.
    fn create_topic(&self, name: TopicName) -> BoxFuture<'static, Result<(), ConsensusError>> {
        self.create_topic_once(name, None)
    }

    /// The same for an administrator. `request`, here and below, is an id under which the change takes effect at most
    /// once.
    fn create_topic_once(
        &self,
        name: TopicName,
        request: Option<u64>,
    ) -> BoxFuture<'static, Result<(), ConsensusError>>;

    /// Creates a topic that stores no message before this set-up. Nothing happens if the topic exists.
    fn create_with_set_up(&self, name: TopicName, set_up: FirstSetUp)
    -> BoxFuture<'static, Result<(), ConsensusError>>;

    /// Drops the metadata's copy of the set-up, which the topic's group has applied.
    fn forget_set_up(&self, name: TopicName, group: GroupId) -> BoxFuture<'static, Result<(), ConsensusError>>;

    /// Deletes a topic whose group has applied its deletion; `last_seq` is the last number that it used.
    fn delete_topic(
        &self,
        name: TopicName,
        group: GroupId,
        last_seq: Seq,
        request: Option<u64>,
    ) -> BoxFuture<'static, Result<(), ConsensusError>>;

    /// Hides this replica of the topic from those who look the topic up, until `until`. Resolves when that is on a
    /// majority's disks and applied here.
    fn tombstone_replica(
        &self,
        topic: TopicName,
        node: NodeId,
        since: WallTime,
        until: WallTime,
    ) -> BoxFuture<'static, Result<(), ConsensusError>>;

    /// Notes what a node is to be from now on. The rest follows by itself.
    fn change_node(&self, change: NodeChange, request: Option<u64>) -> BoxFuture<'static, Result<(), ConsensusError>>;

    /// Notes where the replicas of a topic should be, if it still is this group. They are moved by whoever leads it.
    fn place_topic(
        &self,
        topic: TopicName,
        group: GroupId,
        change: PlacementChange,
        request: Option<u64>,
    ) -> BoxFuture<'static, Result<(), ConsensusError>>;

    /// Changes what is known of forwarding nodes.
    fn change_hosts(&self, change: HostsChange) -> BoxFuture<'static, Result<(), ConsensusError>>;

    /// Takes a topic off the list of those that a restore has lost.
    fn dismiss_loss(&self, topic: &TopicName) -> BoxFuture<'static, Result<(), ConsensusError>>;

    /// Resolves when everything that was in the metadata before this was called is applied here.
    fn catch_up(&self) -> BoxFuture<'static, Result<(), ConsensusError>>;

    /// This node's part in the cuts of backups.
    fn cuts(&self) -> &Cuts;

    /// The topics that are being restored through this node.
    fn uploads(&self) -> &Uploads;

    /// This node.
    fn identity(&self) -> NodeIdentity;

    /// Where a group's leader is, as far as this node knows, and changes of it: `None` until somebody leads. Known on
    /// every node, replica of the group or not. Terms only rise; the channel ends when the group is deleted.
    fn leader(&self, group: GroupId) -> watch::Receiver<Option<LeaderLocation>>;

    /// A client here waits for the group's leader. All nodes open and elect such groups before others. Call it again as
    /// long as the client waits.
    fn hurry(&self, group: GroupId);

    /// The nodes whose replicas of the topic vote, ascending, as far as this node knows: by its own replica, or,
    /// without one, as the metadata want it. Do not ask while the metadata is borrowed.
    fn replicas(&self, topic: &TopicRecord) -> Vec<NodeId>;

    /// How a node is, this one included. Asks no other node.
    fn verdict(&self, node: NodeId) -> Verdict;

    /// Whether lookups should send the topic's consumers to a node. Do not ask while the metadata is borrowed.
    fn is_listed_for(&self, node: NodeId, topic: &TopicRecord) -> bool;

    /// The topics whose consumers may stay at this node.
    fn served_topics(&self) -> ServedTopics;

    /// How long a node has not answered this one; since this node began, if it never did. Nothing for this node.
    fn silent_for(&self, node: NodeId) -> Duration;

    /// The groups that may have a leader that this node cannot reach. That is so if three things hold: this node has a
    /// replica and no contact with a leader; it and the replicas that answer it are a majority; and a replica is silent
    /// whose process is not known to be gone.
    fn cut_off_groups(&self) -> BTreeSet<GroupId>;

    /// What the disks of a group's replicas allow its leader: what those of a quorum have left, at least. If too few
    /// replicas answer for a quorum, that is taken for enough, because they may come back. Cheap to call.
    fn space(&self, group: GroupId) -> SpaceState;

    /// Whether a restored topic takes no publish yet, because `OK` would mean fewer disks than it should. That holds
    /// for a topic that was added to this cluster until it has its replicas. In a cluster that was restored from a
    /// backup of several nodes, it holds while the topic has one replica and should have more. Only the node with that
    /// replica can tell. Asked about the metadata group, it answers for a new topic with one replica. Do not ask while
    /// the metadata is borrowed.
    fn is_restoring(&self, group: GroupId) -> bool;

    /// The median of the nodes' wall clocks, for times that nodes tell each other.
    fn wall_time(&self) -> WallTime;

    /// The channels of the topics whose replicas this node holds, as applied here.
    fn channel_names(&self) -> ChannelNames;

    /// The metadata as applied here.
    fn metadata(&self) -> watch::Receiver<Arc<MetadataState>>;

    /// The cluster as this node sees it: who answers, who leads, where replicas are. Asks the other nodes, and takes
    /// two seconds at most.
    fn status(&self) -> BoxFuture<'static, ClusterStatus> {
        self.status_of(None)
    }

    /// The cluster's [status](Self::status). With `only`, other topics are left out, and cost no time.
    fn status_of(&self, only: Option<TopicName>) -> BoxFuture<'static, ClusterStatus>;

    /// What this node has not erased in time. Empty without `--erase-within`.
    fn overdue_erasures(&self) -> Vec<Overdue>;

    /// Bytes that may be written before publishes are refused.
    fn room_for_publishes(&self) -> u64;

    /// Bytes that may be written before publishes are refused, or a forwarding node releases copies. 0 while unknown.
    fn room_for_sweeps(&self) -> u64;

    /// Whether the replicas that this node had at its start, or replaces, vote and are in sync; else what it waits for.
    /// Asks the other nodes until that was so once. From then on only the node's [`Verdict`] counts.
    fn readiness(&self) -> BoxFuture<'static, Result<(), String>>;

    /// Asks once whether a node may stop, and marks it as waiting for some seconds. A node that gets its turn is
    /// [leaving](Verdict::Leaving). Without `may_claim` it only waits.
    fn ask_to_stop(&self, node: NodeId, may_claim: bool) -> BoxFuture<'static, StopTurn>;

    /// Whether there are topics, and none of them has had a leader for some seconds.
    fn is_leaderless(&self) -> bool;
}
