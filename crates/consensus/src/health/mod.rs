//! One verdict for each node, from whether its disk and its links get work done.
//!
//! With each heartbeat a node measures its [`disk`] and its [`link`]s, and applies the [`verdict_rules`] to the
//! [`report`]s of all nodes. Heartbeats carry the reports to the [`board`] of every other node. Leading, readiness,
//! lookup, the placement of replicas and the status all read that board.
//!
//! A sick node withdraws only while a majority without it is not stuck ([`survey`]). So overload, or a fault
//! that all nodes share, puts no node out. No lease depends on a verdict: a wrong verdict costs elections, never data.

mod board;
mod disk;
mod echoes;
mod link;
mod link_history;
mod probation;
mod report;
mod sampler;
mod stop_mark;
mod survey;
mod verdict;
mod verdict_rules;

pub(crate) use board::HealthBoard;
pub(crate) use echoes::{ECHO_BYTES, Echoes};
pub(crate) use report::{AgedReport, DiskState, EchoReceipt, HealthNews, HealthReport};
pub(crate) use sampler::HealthSampler;
pub use stop_mark::StopStage;
pub use verdict::{NodeHealth, Sickness, Unfit, Verdict};
