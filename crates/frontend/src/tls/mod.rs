//! TLS: certificates from files, and what a handshake has agreed on.

mod client;
mod client_auth;
mod files;
mod server;
mod session;
mod settings;
#[cfg(test)]
mod tests;
mod trust;

pub use client::{ClientTls, LocalServer, local_server_verifier, server_verifier};
pub use files::certified_key;
pub use server::ServerTls;
pub use session::TlsSession;
pub use session::common_name;
pub use settings::{ClientAuth, MinVersion, TlsError, TlsSettings};
