//! The flags of a node, their forms, and its log.

mod access_args;
pub(crate) mod address;
pub(crate) mod boolean;
mod bytes;
mod console_args;
pub(crate) mod duration;
mod folding;
pub(crate) mod heading;
pub(crate) mod log_lines;
pub(crate) mod logging;
mod lookup_args;
mod metrics_args;
mod serve_args;
pub(crate) mod session_args;
pub(crate) mod tls_args;

pub(crate) use bytes::parse as parse_bytes;
pub(crate) use duration::parse as parse_duration;
pub(crate) use logging::{LogFilter, start as start_logging};
pub(crate) use serve_args::ServeArgs;
pub(crate) use tls_args::TlsRequirement;
