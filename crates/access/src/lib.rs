//! Who may do what, at every port of a node.
//!
//! A port describes its [`Caller`], a request names its [`Need`], and [`decide`] compares the two under the node's
//! [`Policy`]. No other crate compares roles or rights. This one has no sockets, files or clocks, and records nothing.

mod account;
mod caller;
mod decision;
mod grant;
mod need;
mod networks;
mod refusal;
mod server_grants;
mod server_patterns;
mod sessions;
mod tokens_file;

pub use account::Account;
pub use caller::{Caller, Page};
pub use decision::{Decision, Policy, decide};
pub use grant::{Grant, MissingRight, Right};
pub use need::{Need, Target};
pub use networks::{InvalidNetwork, Network, ProxyAddresses, Trust, Whereabouts};
pub use refusal::Refusal;
pub use server_grants::{InvalidAnswer, ServerGrants};
pub use sessions::{SESSION_SECONDS, SessionKey};
pub use tokens_file::{CredentialHash, TokensFile};
