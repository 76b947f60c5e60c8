//! The server under test.

use anyhow::Context as _;
use nsquorum_client::{Connection, Consumer, Credentials, IdentifyOptions};
use nsquorum_protocol::{ChannelName, TopicName};

use super::usage::Server;

/// Unanswered commands that a connection may have: beyond what any case keeps in flight by intent.
const IN_FLIGHT_MAX: u32 = 65_536;

/// Where to connect, and what to observe meanwhile.
pub struct Target {
    /// `host:port` of the TCP interface.
    pub tcp_address: String,
    /// The settings of each connection, except its name and its commands in flight.
    pub options: IdentifyOptions,
    /// TLS and the secret for AUTH.
    pub credentials: Credentials,
    /// How many nodes share the disk. As many raw loops run side by side.
    pub nodes: usize,
    /// What is observed.
    pub server: Server,
}

impl Target {
    /// A connection with NSQ's default client settings: what users get.
    pub(super) async fn connect(&self) -> anyhow::Result<Connection> {
        let options = IdentifyOptions {
            client_id: "nsquorum-bench".to_owned(),
            in_flight_max: IN_FLIGHT_MAX,
            ..self.options.clone()
        };
        Ok(Box::pin(Connection::connect_with(&self.tcp_address, options, &self.credentials)).await?)
    }

    /// A consumer with the highest RDY that the server takes, up to `ready`.
    pub(super) async fn subscribe(&self, topic: &TopicName, ready: u32) -> anyhow::Result<Consumer> {
        let channel: ChannelName = "bench".parse().context("a constant channel name")?;
        Ok(self.connect().await?.subscribe(topic, &channel, ready).await?)
    }
}
