//! The flags that say where the nodes are, and what to show them.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::anyhow;
use clap::Args;
use nsquorum_frontend::tls::LocalServer;
use nsquorum_node::cli::node_address as address;
use nsquorum_node::cli::parse_duration;
use nsquorum_node::config::credentials::read_token;

use super::configured_node::{self, ConfiguredNode};
use super::link::{Link, TlsFiles};
use super::nodes::Nodes;
use super::tcp::TcpNodes;
use crate::commands::local_cluster;

/// The manual describes the flags below this heading once, for all commands.
const HEADING: &str = "Reaching the nodes";
/// Not read by clap, for which it would conflict with the other flags of addresses.
const SERVER_VARIABLE: &str = "NSQUORUM_SERVER";

/// Hides an empty variable from clap, which would refuse it.
fn variable(name: &'static str) -> Option<&'static str> {
    std::env::var_os(name)
        .is_none_or(|value| !value.is_empty())
        .then_some(name)
}

/// What a command shows to nodes, and how long it waits for them.
#[derive(Debug, Default, Args)]
pub(crate) struct LinkArgs {
    /// A file with a token of the nodes' --admin-tokens-file, or with a secret for their auth server.
    #[arg(long, value_name = "FILE", env = variable("NSQUORUM_TOKEN_FILE"), help_heading = HEADING)]
    token_file: Option<PathBuf>,
    /// The authorities that sign the nodes' certificates, in PEM. Without it: those of the system.
    #[arg(long, value_name = "FILE", env = variable("NSQUORUM_TLS_CA"), help_heading = HEADING)]
    tls_ca: Option<PathBuf>,
    /// A client certificate, in PEM.
    #[arg(long, value_name = "FILE", env = variable("NSQUORUM_TLS_CERT"), help_heading = HEADING)]
    #[arg(requires = "tls_key")]
    tls_cert: Option<PathBuf>,
    /// Its private key, in PEM.
    #[arg(long, value_name = "FILE", env = variable("NSQUORUM_TLS_KEY"), help_heading = HEADING)]
    #[arg(requires = "tls_cert")]
    tls_key: Option<PathBuf>,
    /// How long a node may take for one answer; 10s if not given.
    #[arg(long, value_name = "DURATION", env = variable("NSQUORUM_TIMEOUT"), help_heading = HEADING)]
    #[arg(value_parser = parse_duration)]
    timeout: Option<Duration>,
}

impl LinkArgs {
    /// Reads the files.
    pub(crate) fn nodes(&self, addresses: Vec<String>) -> anyhow::Result<Nodes> {
        self.nodes_trusting(addresses, None)
    }

    fn nodes_trusting(&self, addresses: Vec<String>, local: Option<LocalServer>) -> anyhow::Result<Nodes> {
        let files = TlsFiles {
            authorities: self.tls_ca.clone(),
            local,
            own: self.tls_cert.clone().zip(self.tls_key.clone()),
        };
        let token = self.token_file.as_deref().map(read_token).transpose()?;
        let link = Link::new(&addresses, files, token, self.timeout)?;
        let normal = |written: &String| address::without_http(written).unwrap_or(written).to_owned();
        let addresses = addresses.iter().map(normal).collect();
        Ok(Nodes { link, addresses })
    }
}

/// `--server`.
#[derive(Debug, Default, Args)]
pub(crate) struct ServerArgs {
    /// URLs or HOST[:PORT] of nodes: the first that answers is asked. Without it: those in NSQUORUM_SERVER.
    #[allow(rustdoc::broken_intra_doc_links, reason = "this is the text of --help")]
    #[arg(long, value_name = "URL,...", value_delimiter = ',', help_heading = HEADING)]
    #[arg(value_parser = address::parse_written)]
    server: Vec<String>,
}

impl ServerArgs {
    /// The addresses of this flag or else of `other`, or else of the environment; there may be none.
    pub(crate) fn or(&self, other: &[String]) -> anyhow::Result<Vec<String>> {
        if !self.server.is_empty() {
            return Ok(self.server.clone());
        }
        let variable = std::env::var(SERVER_VARIABLE).unwrap_or_default();
        let given: Vec<&str> = match other.is_empty() {
            true => variable.split(',').filter(|text| !text.trim().is_empty()).collect(),
            false => other.iter().map(String::as_str).collect(),
        };
        let parse =
            |text: &str| address::parse_written(text).map_err(|why| anyhow!("the address {text:?} is wrong: {why}"));
        given.into_iter().map(parse).collect()
    }
}

/// Where a command finds a node that it can ask over HTTP.
#[derive(Debug, Args)]
pub(crate) struct AskedArgs {
    #[command(flatten)]
    server: ServerArgs,
    /// The same as --server. Without any address and --dir: those of ./nsquorum-data/cluster.json if that is there,
    /// else 127.0.0.1:4151, 4251 and 4351, where `nsquorum up` has them, or the node of /etc/nsquorum/nsquorum.toml.
    #[arg(long, value_name = "HOST:PORT,...", value_delimiter = ',', help_heading = HEADING)]
    #[arg(conflicts_with_all = ["dir", "server"])]
    http_address: Vec<String>,
    /// The directory of a cluster that `nsquorum up` runs.
    #[arg(long, value_name = "DIR", conflicts_with = "server", help_heading = HEADING)]
    dir: Option<PathBuf>,
    #[command(flatten)]
    link: LinkArgs,
}

impl AskedArgs {
    /// Empty if neither a flag nor the environment has an address.
    fn named(&self) -> anyhow::Result<Vec<String>> {
        match self.dir {
            Some(_) => Ok(Vec::new()),
            None => self.server.or(&self.http_address),
        }
    }

    /// At least one node.
    pub(crate) fn nodes(&self) -> anyhow::Result<Nodes> {
        let named = self.named()?;
        if !named.is_empty() {
            return self.link.nodes(named);
        }
        match self.configured_node()? {
            Some(node) => self.link.nodes_trusting(vec![node.address], node.tls),
            None => self.link.nodes(self.defaults(local_cluster::Interface::Http)?),
        }
    }

    /// Whether neither a flag nor the working directory names a cluster of `nsquorum up`.
    fn has_no_directory(&self) -> bool {
        self.dir.is_none() && !local_cluster::runs_here()
    }

    /// The addresses if none is named.
    fn defaults(&self, interface: local_cluster::Interface) -> anyhow::Result<Vec<String>> {
        let mut addresses = local_cluster::addresses(self.dir.as_deref(), interface)?;
        if self.has_no_directory() && configured_node::is_named_by_variable() {
            // The other ports would be those of another cluster.
            addresses.truncate(1);
        }
        Ok(addresses)
    }

    /// The node that takes the place of the default addresses.
    fn configured_node(&self) -> anyhow::Result<Option<ConfiguredNode>> {
        if !self.has_no_directory() {
            return Ok(None);
        }
        Ok(ConfiguredNode::in_place_of(
            &self.defaults(local_cluster::Interface::Http)?,
        ))
    }
}

/// Where `pub` and `tail` find a node.
#[derive(Debug, Args)]
pub(crate) struct NodeArgs {
    /// TCP addresses of nodes, tried in this order. Without it the TCP ports of the nodes of --server or --dir.
    #[arg(long, value_name = "HOST:PORT,...", value_delimiter = ',', conflicts_with = "dir")]
    nsqd_tcp_address: Vec<String>,
    #[command(flatten)]
    asked: AskedArgs,
}

impl NodeArgs {
    /// Whether `--nsqd-tcp-address` was given.
    pub(crate) fn names_tcp(&self) -> bool {
        !self.nsqd_tcp_address.is_empty()
    }

    /// The nodes over HTTP; there are none if only their TCP addresses are known.
    pub(crate) fn http(&self) -> anyhow::Result<Nodes> {
        // The environment may name another cluster than the flag does.
        let is_named = !self.asked.server.server.is_empty() || !self.asked.http_address.is_empty();
        match is_named || self.nsqd_tcp_address.is_empty() {
            true => self.asked.nodes(),
            false => self.asked.link.nodes(Vec::new()),
        }
    }

    /// At least one node.
    pub(crate) async fn tcp(&self) -> anyhow::Result<TcpNodes> {
        let http = self.http()?;
        if !self.nsqd_tcp_address.is_empty() {
            return TcpNodes::at(self.nsqd_tcp_address.clone(), &http.link);
        }
        if !self.asked.named()?.is_empty() {
            return TcpNodes::of(&http).await;
        }
        let defaults = self.asked.defaults(local_cluster::Interface::Tcp)?;
        let Some(node) = self.asked.configured_node()? else {
            return TcpNodes::at(defaults, &http.link);
        };
        if !defaults.iter().any(|address| configured_node::accepts(address)) {
            return TcpNodes::of(&http).await;
        }
        if node.requires_tls {
            return TcpNodes::at(defaults, &http.link);
        }
        // Its TCP port works without TLS, even if HTTPS is its only other port.
        TcpNodes::at(defaults, &self.asked.link.nodes_trusting(Vec::new(), node.tls)?.link)
    }
}
