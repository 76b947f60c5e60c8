//! The broker of a node: from a topic's name to its leader, and from the leader to consumers.
//!
//! Every topic has a task on each node that holds its log. Its role there (`topic_task`) is that of the leader,
//! which decides, or of a follower, which stands for the leader towards this node's clients.
//!
//! The deciding parts are synchronous step machines (`step(now) -> outputs`): the `topic_leader`
//! (numbers, batches, dispatch), the `leader_proxy` of a leader elsewhere, and the lease table (who holds which
//! message until when). Thin async shells feed them and carry out what they decide. So every interleaving that a test
//! can write down can be replayed, and nothing here asks the system for the time.
//!
//! One message's way: [`Broker::publish`] -> the topic's inbox -> one batch of everything that waits -> one Raft entry
//! -> apply -> [`PublishTicket`] resolves; dispatch -> [`SubscriptionEvent::Deliver`] -> a frontend's [`LeaseTable`] ->
//! [`LeaseEvent`]s back to the leader -> finished ranges of a later batch.
//!
//! The folders, in reading order:
//! - `limits`: the bounds that all topics of a node share.
//! - `consuming`: consumers, their subscriptions and their leases.
//! - `publishing`: publishes and their answers, and which are too late and get shed.
//! - `statistics`: what `/stats`, the metrics and the console show.
//! - `administration`: what administrators ask of a topic's leader.
//! - `discovery`: what lookup services are told and asked.
//! - `forwarding_state`: what a forwarding node (a *host*) knows, and how it chooses its cluster.
//! - `topic_shared`: the inputs and the context of a topic's task, in any role.
//! - `wire`: the frames between a topic's leader and the other nodes.
//! - `peers`: the links that carry them.
//! - `topic_leader`: numbers, deduplicates and proposes publishes, drops late ones, and delivers messages.
//! - `leader_proxy`: stands for a leader on another node.
//! - `topic_task`: runs one of these two roles for each topic.
//! - `broker`: the [`Broker`], which finds a topic's task by its name.
//! - `forwarding`: the tasks by which a forwarding node sends its messages to the cluster.
//! - `cluster_tests`: random histories of one topic on three nodes.

mod administration;
mod broker;
#[cfg(test)]
mod cluster_tests;
mod consuming;
mod discovery;
mod forwarding;
mod forwarding_state;
#[cfg(test)]
mod histories;
mod leader_proxy;
mod limits;
mod peers;
mod publishing;
mod statistics;
mod topic_leader;
mod topic_shared;
mod topic_task;
mod wire;

pub use consuming::leases::{
    Delivery, DeliveryToken, Emptied, LeaseEvent, LeaseOutcome, LeaseStep, LeaseTable, NotHeld, OrphanedLeases,
    Settled, Settlement, Shortfall,
};
pub use discovery::hosted_topics::HostedTopics;
pub use discovery::known_channels::ChannelSource;
pub use forwarding::{
    Destination, FORWARD_REQUESTS_MAX, ForwardAttempt, ForwardFailure, forward_topics, release_all_copies,
};
pub use forwarding_state::forward_requests::FORWARD_CHANNEL;
pub use forwarding_state::host::{Host, HostSettings, HostWarnings};
pub use limits::admission::{Admission, Admitted, Arriving, publish_bytes};
pub use nsquorum_api::{Error, ErrorCode, TopicChange};
pub use nsquorum_consensus::{
    ClockError, ClusterStatus, Erasure, FewCopies, GroupStatus, HostRecord, HostsChange, LeaderLocation, Liveness,
    MetadataState, NodeDescription, NodeHealth, NodeIdentity, NodeStatus, Overdue, Pins, ReceiptKey, ReplicaFault,
    ReplicaProgress, ReplicaStatus, Sickness, StopStage, StopTurn, Unfit, UploadSource, Verdict, silent_since,
};
pub use statistics::figures::{
    ChannelFigures, FigureBoard, ForwardingFailure, Holder, Incident, KeyFaultFigures, Oldest, Posts, TopicFigures,
};
pub use statistics::latency::{LatencyPercentile, LatencySettings, LatencySummary, Quantile};

#[cfg(any(test, fuzzing))]
pub use wire::hostile;

pub use administration::message_history::{TraceRequest, Traced};
pub use administration::sifting::{SearchPlace, Sifted};
pub use broker::subscription_handle::{Subscription, SubscriptionHandle};
pub use broker::{
    Broker, BrokerConfig, ClusterHandle, CreateError, Health, Leaders, OtherNode, PipelinedPublisher, PollAnswer,
    Results, Unforwarded,
};
pub use consuming::client_description::ClientDescription;
pub use consuming::nearness::{DeliveriesByNearness, Nearness, Topology};
pub use consuming::poll::{Poll, Polled};
pub use consuming::subscription::{
    DeliveryReceiver, PREFETCH_WAIT_MAX, SubscribeError, SubscriptionEvent, SubscriptionId, SubscriptionOptions,
    UNWRITTEN_BYTES_MAX,
};
pub use nsquorum_ids::NodeId;
pub use publishing::outages::Outages;
pub use publishing::publish::{BadMessage, ForwardRefusal, MANY_MESSAGES, PublishError, PublishTicket, Receipt};
pub use publishing::publisher::Publisher;
pub use publishing::refused::{FORWARDER_AGENT, Refusals, RefusedPublishes};
pub use publishing::standstills::Standstills;
pub use publishing::timeouts::TimedOutPublishes;
pub use statistics::stats::{ChannelStats, KeyCounts, SubscriptionStats, TopicStats};
