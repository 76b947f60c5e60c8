//! Groups of topics, and the interface to the broker above.
//!
//! One channel carries all events for the topic's task, in the order of the log: [`TopicEvent`]. They cannot be split
//! over two channels, because "became leader" and "was refused" have a meaning only at their place in the log.

pub(crate) mod channels;
pub(crate) mod command_proposals;
mod confirmation;
mod context;
mod events;
pub(crate) mod findings;
mod kept_leases;
mod key_rows;
pub(crate) mod leaderless;
mod leadership_hooks;
mod leading;
mod proposing;
mod purging;
mod running;
pub(crate) mod serving_level;
mod supervisor;
pub(crate) mod topic_groups;
mod topic_log;
mod topic_machine;
mod without_log;

pub(crate) use context::{GroupContext, PeerContext};
pub use events::{TopicEvent, TopicGroup, TopicHost, TopicLog};
pub(crate) use kept_leases::KeptLeases;
pub use key_rows::{apply_for_key_rows, key_rows};
pub(crate) use running::{RunningGroup, open_metadata, open_topic};
pub(crate) use without_log::{lost_topic, topic_elsewhere};
