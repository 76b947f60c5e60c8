//! The crate's integration tests. They are one program, so that they are linked once.

mod deferred;
mod disasters;
mod discovery;
mod growth;
mod guarantee_costs;
mod guarantees;
mod incomplete_backup;
mod large_topic;
mod leader_death;
mod log_lines;
mod lost_data;
mod lost_majority;
mod many_topics;
mod membership;
mod newcomer;
mod partitions;
mod power_loss;
mod probes;
mod quorum_loss;
mod repair;
mod retained;
mod rolling;
mod status;
mod stops;
mod three_nodes;
mod upgrade;
