//! Raft groups over the node's one store: the metadata group, and a group per topic.
//!
//! This crate turns "an entry" into "an entry that a majority has on disk". It knows which groups exist (the metadata
//! group says so), starts and stops them, elects, and hands applied entries in order to whoever leads. It knows nothing
//! of consumers.
//!
//! A lone node is a cluster of one: the same code, with one voter. It has links if it may get company.
//!
//! The folders, in reading order:
//! - `replicas`: what is known of each replica and group: numbers, members, leaders, faults.
//! - `liveness`: who was heard and when; the nodes' clocks and free disk space.
//! - `raft`: openraft behind a small interface: its log, state machine, network and snapshots.
//! - `metadata`: the replicated state that says which nodes and topics exist, and where replicas belong.
//! - `registry`: the groups that run on this node.
//! - `health`: judges a node fit or sick, by its disk and its links.
//! - `peers`: what nodes say to each other about themselves, and about all groups at once.
//! - `elections`: who campaigns for which group, and when a leader hands over.
//! - `scrub`: reads all data slowly, and compares replicas.
//! - `erasing`: removes finished messages from the files by a deadline.
//! - `group`: starts, runs and stops the group of a topic, and is its interface to the broker.
//! - `mover`: moves replicas to the nodes that the metadata want, and replaces lost nodes.
//! - `cut`: a consistent snapshot across all topics, for a backup or restore point.
//! - `uploads`: adds one topic from a backup.
//! - `status`: the cluster as this node sees it, whether the node is ready, and whose turn it is to stop.
//! - `formation`: how empty nodes found a cluster, or join one.
//! - `node`: puts all this together, and is the [`Cluster`] that the broker uses.

mod cut;
mod elections;
mod erasing;
mod error;
mod formation;
mod group;
mod health;
#[cfg(any(test, fuzzing))]
pub mod hostile;
mod liveness;
mod metadata;
mod mover;
mod node;
mod peers;
mod raft;
mod registry;
mod replicas;
mod scrub;
mod status;
mod uploads;

pub use cut::{Cuts, Freezer, Hold};
pub use erasing::{EraseSettings, Erasure, Overdue, SWEPT_BYTES_MAX};
pub use error::{ConsensusError, Refusal};
pub use formation::{FormerNode, FoundCluster, Founded, JoinedCluster, Newcomer, find_cluster, join_cluster};
pub use futures_util::future::BoxFuture;
pub use group::channels::ChannelNames;
pub use group::{TopicEvent, TopicGroup, TopicHost, TopicLog, apply_for_key_rows, key_rows};
pub use health::{NodeHealth, Sickness, StopStage, Unfit, Verdict};
pub use liveness::identity::NodeIdentity;
pub use liveness::silent_since;
pub use liveness::wall_clocks::ClockError;
pub use metadata::beginning_anew::{NewBeginning, only_replica};
pub use metadata::{
    Adoption, FewCopies, FirstSetUp, Groups, HostRecord, Hosts, HostsChange, MetadataState, NodeDescription,
    NodeGuards, Nodes, OfflineMetadata, PinnedValue, Pins, ReceiptKey, Replicas, TopicRecord, UsedIds,
};
pub use node::cluster::{Cluster, NodeChange, PlacementChange};
pub use node::{ClusterNode, ClusterPeers, ConsensusOptions, PeerPlace};
pub use peers::reports::StopTurn;
pub use raft::activity::{BUSY_FROM_TOPICS, BUSY_LINGER, NodeLoad};
pub use raft::{CopyRate, Impossible, Machine, OpenError, checkpoint_before, replay};
pub use replicas::faults::ReplicaFault;
pub use replicas::locations::LeaderLocation;
pub use replicas::membership::{Membership, MembershipChange, MembershipError, Voters};
pub use replicas::replica_id::ReplicaId;
pub use replicas::voter_sets::VoterSets;
pub use status::serving::ServedTopics;
pub use status::{ClusterStatus, GroupStatus, Liveness, NodeStatus, ReplicaProgress, ReplicaStatus};
pub use uploads::{RECORD_HEADER_BYTES, UploadError, UploadSource, Uploads, push_record};
