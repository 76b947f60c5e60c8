//! Connects to `HOST:PORT`, for every part of the program that dials.
//!
//! A name may take seconds to resolve, so [`resolve`] has a time limit of its own, outside the caller's limit for the
//! connection. A name may have addresses that refuse or stay silent, so [`connect_any`] tries them side by side. This
//! crate knows no protocol.

mod connecting;
mod resolver;

pub use connecting::{connect, connect_any};
pub use resolver::{prefetch, resolve, resolve_or_last};
