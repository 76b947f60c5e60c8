//! `nsquorum ready`: a health check for images that have no HTTP client.

use anyhow::Context as _;
use bytes::Bytes;
use clap::Args;
use nsquorum_http::{Method, StatusCode};

use super::output::print;
use super::reaching::{Link, Trouble};

/// Flags of `ready`.
#[derive(Debug, Args)]
pub(crate) struct ReadyArgs {
    /// The plain HTTP port of a node or of a lookup service. A node answers this also if TLS is required.
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:4151")]
    http_address: String,
}

/// Asks this one node, and never another in its place.
pub(crate) async fn run(args: ReadyArgs) -> anyhow::Result<()> {
    let address = &args.http_address;
    let link = Link::default();
    let ask = async |path| link.send(address, Method::GET, path, Bytes::new()).await;
    let answer = match ask("/ready?wait=false").await {
        // A lookup service has no replicas to wait for, and so no such route.
        Err(Trouble::Refused(refusal)) if refusal.status == StatusCode::NOT_FOUND => ask("/ping").await,
        answer => answer,
    };
    let answer = answer.with_context(|| format!("{address} is not ready"))?;
    anyhow::ensure!(answer.body == "OK", "{address} does not answer as a node does");
    print("OK")
}
