//! The metadata group: which nodes and topics exist, where replicas should be, and which ids are used.
//!
//! Commands and state are JSON: they are few and small, an operator can read them in a damaged directory, and serde's
//! field rules let a later version add fields. Maps are ordered, so equal states have equal bytes on all replicas.

mod balance;
pub(crate) mod beginning_anew;
mod choosing;
mod command;
mod copies;
mod first_set_up;
mod groups;
mod hosts;
mod ids;
mod levels;
mod machine;
mod moving;
mod nodes;
mod pending;
mod pins;
mod placement;
mod receipt_key;
mod repairing;
mod replay;
mod replicas;
mod state;
mod topic_record;

pub(crate) use command::{MetadataBatch, MetadataCommand, Remains, UploadedTopic};
pub use copies::FewCopies;
pub use first_set_up::FirstSetUp;
pub use groups::Groups;
pub use hosts::{Adoption, HostRecord, Hosts, HostsChange};
pub use ids::UsedIds;
pub(crate) use machine::MetadataMachine;
pub use nodes::{NodeDescription, Nodes};
pub(crate) use pending::PendingCommand;
pub use pins::{NodeGuards, PinnedValue, Pins};
pub use receipt_key::ReceiptKey;
pub use replay::OfflineMetadata;
pub(crate) use replicas::Moving;
pub use replicas::Replicas;
pub use state::MetadataState;
pub use topic_record::TopicRecord;
