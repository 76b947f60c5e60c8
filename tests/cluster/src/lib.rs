//! Real clusters: `nsquorum up`, as users start it, and what happens to its processes.
//!
//! As in the tests of one node nothing of the server is linked in: a cluster is what `cluster.json` says, and clients
//! are clients.
//!
//! Where faults have to hit single nodes at chosen moments a [`Fleet`] is used instead of `nsquorum up`: processes that
//! the test itself starts, each on a disk of its own, under [`Clients`] that come back after every error. What the
//! clients saw is judged by the same rules as in the tests of one node; what the directories hold is compared bit by
//! bit.
//!
//! Counts are small by default and come from the environment for full runs: `NSQUORUM_KILLS`, `NSQUORUM_ROUNDS`,
//! `NSQUORUM_TOPICS`, `NSQUORUM_DISASTERS`, `NSQUORUM_RESIZES`, `NSQUORUM_LOST_DISKS`, `NSQUORUM_DEFERRED`;
//! `NSQUORUM_BREAKS` and `NSQUORUM_KINDS` pick kinds of partitions and of disasters by name. `NSQUORUM_OTHER_BINARY` is
//! the program of another release. Where the machine makes no network namespaces the tests that need them print `NOT
//! RUN` and pass; `NSQUORUM_DEMAND_NAMESPACES=1` makes that a failure.

mod clients;
mod clocks;
mod cluster;
mod directories;
mod disasters;
mod equal;
mod figures;
mod fleet;
mod leader;
mod load;
mod metrics;
mod network;
mod quiet;
mod replica;
mod signals;

pub use clients::{CHANNELS, Clients, LoneConsumer, Plan, TOPIC, TOPIC_GROUP};
pub use clocks::Clocks;
pub use cluster::{Cluster, NodeEntry};
pub use disasters::{Disaster, Disasters, Kind, Moment, Situation, Step, Way};
pub use equal::differences;
pub use figures::{figure, quantile};
pub use fleet::Fleet;
pub use load::{ConnectionId, Habits, Journal, Load, Pause, Publish, PublishOutcome, Record, Verdict};
pub use metrics::metric;
pub use network::{Network, in_own_network};
pub use replica::{Place, Replica};
