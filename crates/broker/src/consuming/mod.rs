//! Consumers: who they are, what they subscribe with, and which messages they hold.

pub(crate) mod client_description;
pub(crate) mod leases;
pub(crate) mod lockout;
pub(crate) mod nearness;
pub(crate) mod poll;
pub(crate) mod subscription;
