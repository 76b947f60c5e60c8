//! openraft behind this crate's own small interface: its types, its log storage, its state machine, its network.
//!
//! Nothing above this module names an openraft type, and nothing on disk or on the wire is openraft's encoding, which
//! may change with any release (docs/internals/decisions/0001-openraft.md).

pub(crate) mod activity;
mod apply_lag;
mod beat;
mod calls;
mod candidates;
mod checkpoints;
mod confirmations;
mod copy_budget;
mod copying;
mod digests;
mod full_disk;
mod log_entry;
mod log_holds;
mod log_store;
mod lost_commits;
mod machine;
mod membership;
mod membership_change;
mod network;
#[cfg(test)]
mod network_tests;
mod replay;
mod replica;
mod responder;
mod role_changes;
mod serving;
mod snapshots;
mod state_machine;
mod types;
mod wire;

pub(crate) use calls::Calls;
pub(crate) use checkpoints::CheckpointBudget;
pub(crate) use confirmations::Confirmations;
pub(crate) use copy_budget::CopyBudget;
pub use copy_budget::CopyRate;
pub(crate) use digests::{DigestAnswer, DigestRequest, ENTRY_AWAITED_MAX};
pub(crate) use log_entry::Proposal;
pub(crate) use log_holds::LogHolds;
pub(crate) use log_store::RaftLog;
pub(crate) use lost_commits::LostCommits;
pub use machine::{Impossible, Machine};
pub(crate) use membership::{RaftMembership, decode_membership, encode_membership, encode_only_replica};
pub(crate) use network::{PeerNetworkFactory, Peers};
pub use replay::{checkpoint_before, replay};
pub(crate) use replica::{IncomingRequest, Leadership, RaftAnswerSender, Replica};
pub(crate) use responder::Callback;
pub(crate) use role_changes::RoleChanges;
pub(crate) use serving::Serving;
pub(crate) use state_machine::GroupStateMachine;
pub use state_machine::OpenError;
pub(crate) use types::RaftTypes;
pub(crate) use wire::{NoReplica, RaftAnswer, RaftRequest, call_of, is_answer, is_possible_term};

#[cfg(test)]
mod conformance;
