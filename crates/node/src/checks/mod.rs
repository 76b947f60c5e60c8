//! What a node finds out about its machine and its flags, for `doctor`, `status` and its peers.

mod access_checks;
pub(crate) mod access_flags;
pub mod machine;
pub(crate) mod node_warnings;
pub(crate) mod open_choices;
pub(crate) mod vitals;
