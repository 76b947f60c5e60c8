//! Who may do what.

mod account;
mod networks;
mod server_grants;
mod server_patterns;

pub use account::{Account, Grant, MissingRight, Right};
pub use networks::{InvalidNetwork, Network};
pub use server_grants::{InvalidAnswer, ServerGrants};
