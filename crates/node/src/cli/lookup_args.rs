//! The flags of discovery: of the lookup service on every node, and of nsqlookupds elsewhere.

use std::time::Duration;

use clap::Args;
use nsquorum_lookup::Lifetimes;

use super::{address, duration, heading};

/// Flags of discovery.
#[derive(Debug, Args)]
pub struct LookupArgs {
    /// Address for nsqlookupd's HTTP interface; empty to have none.
    #[arg(long, value_name = "HOST:PORT", default_value = "0.0.0.0:4161", value_parser = address::to_listen::<4161>,
        help_heading = heading::ADDRESSES)]
    pub lookup_http_address: String,
    /// Address for nsqlookupd's TCP interface, where NSQ's nsqds may register; empty to have none.
    #[arg(long, value_name = "HOST:PORT", default_value = "0.0.0.0:4160", value_parser = address::to_listen::<4160>,
        help_heading = heading::ADDRESSES)]
    pub lookup_tcp_address: String,
    /// An nsqlookupd elsewhere that this node registers with as nsqd does; repeat for several.
    #[arg(long, value_name = "HOST:PORT", alias = "nsqlookupd-tcp-addresses",
        value_parser = address::of_other_service::<4160>, help_heading = heading::DISCOVERY)]
    pub lookupd_tcp_address: Vec<String>,
    /// How long an nsqd that has registered here is listed after its last ping.
    #[arg(long, value_name = "DURATION", default_value = "300s", value_parser = duration::parse,
        help_heading = heading::DISCOVERY)]
    inactive_producer_timeout: Duration,
    /// How long a tombstone hides a producer of a topic.
    #[arg(long, value_name = "DURATION", default_value = "45s", value_parser = duration::parse,
        help_heading = heading::DISCOVERY)]
    tombstone_lifetime: Duration,
}

impl LookupArgs {
    /// For how long things count.
    pub(crate) fn lifetimes(&self) -> Lifetimes {
        Lifetimes {
            inactive_producer_timeout: self.inactive_producer_timeout,
            tombstone_lifetime: self.tombstone_lifetime,
        }
    }
}
