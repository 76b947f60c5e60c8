//! The headings under which `--help`, the example file and the reference page list the settings.

pub(super) const DATA: &str = "Data and resources";
pub(super) const ADDRESSES: &str = "Addresses";
pub(super) const CLUSTER: &str = "Cluster";
pub(super) const FORWARDING: &str = "Forwarding";
pub(super) const MESSAGES: &str = "Messages and consumers";
pub(super) const DISCOVERY: &str = "Discovery";
pub(super) const ACCESS: &str = "Access, TLS and AUTH";
pub(super) const CONSOLE: &str = "Console and problems";
pub(super) const STATISTICS: &str = "Statistics";

pub(crate) const ALL: [&str; 9] = [
    DATA, ADDRESSES, CLUSTER, FORWARDING, MESSAGES, DISCOVERY, ACCESS, CONSOLE, STATISTICS,
];
