//! `nsquorum ready`: a health check for images that have no HTTP client.

use bytes::Bytes;
use clap::Args;
use nsquorum_http::{Method, ask_node};

use super::output::print;

/// Flags of `ready`.
#[derive(Debug, Args)]
pub(crate) struct ReadyArgs {
    /// The node's plain HTTP port. It answers this also if TLS is required.
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:4151")]
    http_address: String,
}

/// Asks this one node, and never another in its place.
pub(crate) async fn run(args: ReadyArgs) -> anyhow::Result<()> {
    let answer = ask_node(&args.http_address, Method::GET, "/ready?wait=false", Bytes::new()).await?;
    anyhow::ensure!(answer == "OK", "{} does not answer as a node does", args.http_address);
    print(&answer)
}
