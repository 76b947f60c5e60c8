//! nsqd's servers: TCP protocol V2 and HTTP.
//!
//! What a client can see of a node is decided here and in `nsquorum-protocol`: answers in the order of commands,
//! heartbeats that never wait for a command, errors that close, deliveries that leave as soon as they are there, and
//! bounds in bytes on everything that waits. Where a message is stored and who gets it is the broker's business.
//!
//! The folders, in reading order:
//! - `tls`: certificates and handshakes.
//! - `transport`: the bytes under a connection: a socket, TLS, compression.
//! - `auth`: asks nsqd's auth servers.
//! - `connection`: one TCP connection, as a step machine. This is the heart of the crate.
//! - `http`: a table of routes over the same broker.
//! - `statsd`: pushes figures to a statsd server.

mod auth;
mod busy_queue;
mod client_memory;
mod config;
mod connection;
mod drain;
mod http;
mod metrics;
mod registry;
mod seats;
mod settings;
mod statsd;
mod tcp;
pub mod tls;
mod transport;

#[cfg(any(test, fuzzing))]
pub use auth::hostile;
pub use auth::{AuthMethod, AuthSettings, HttpAuthority, without_password};
pub use client_memory::ClientMemory;
pub use config::{Corruption, CorruptionHook, FrontendConfig};
pub use drain::Drain;
pub use http::{HttpFrontend, HttpParts};
pub use nsquorum_admin::Backups;
pub use registry::{ConnectionRecord, ConnectionRegistry, ConnectionView, Identity};
pub use settings::{EffectiveSettings, LogLevel, Setting, SettingError};
pub use statsd::{StatsdPusher, StatsdSettings};
pub use tcp::TcpServer;
