//! What this node knows of the other nodes, and of the leaders and followers of its groups: who was heard, and when.

pub(crate) mod disk_space;
mod follower_progress;
mod heard_leaders;
pub(crate) mod identity;
mod leader_liveness;
mod quorum_clock;
mod silent_nodes;
mod timing;
mod travel_times;
pub(crate) mod wall_clocks;

pub(crate) use follower_progress::{Chase, Followers, Progress};
pub(crate) use heard_leaders::{HeardLeaders, Said};
pub(crate) use leader_liveness::LeaderLiveness;
pub(crate) use quorum_clock::QuorumClock;
pub use silent_nodes::silent_since;
pub(crate) use timing::{CORE_SILENCE_MAX, HEARTBEAT_INTERVAL, LEADER_LEASE};
pub(crate) use travel_times::{Arrival, TravelTimes};
