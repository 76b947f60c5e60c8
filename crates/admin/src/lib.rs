//! Administration over HTTP: changes, `/api/v1`, the console, the cluster's status and backups.
//!
//! Every route that changes a topic, a channel or the cluster is a parser into one
//! [`Change`](nsquorum_api::Change). The module `change` checks its right, has the broker carry it out, and records its
//! effect. This crate knows nothing of NSQ's clients, and decides nothing about a topic.
//!
//! The large handlers return boxed futures. An `async fn` would be compiled in the crate that awaits it, and the quick
//! build optimises `nsquorum-frontend` but not this crate.
//!
//! - `v1`: how the routes of `/api/v1` are answered.

mod admin;
mod audit_limits;
mod audit_trail;
mod backup;
mod change;
mod console;
mod query_routes;
mod searches;
mod status;
mod v1;

pub use admin::Admin;
pub use audit_trail::{AuditTrail, CertificateNames};
pub use backup::Backups;
pub use query_routes::{ChangeRoute, channel_argument, nsqd_refusal, query, refusal, topic_argument};
