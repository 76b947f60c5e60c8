//! A node with `--forward-to`: the start and the end of its forwarders, and their way to the cluster over HTTP.

mod destination;

use std::time::Duration;

use anyhow::bail;
use nsquorum_api::ErrorCode;
use nsquorum_broker::{Broker, FORWARD_CHANNEL, forward_topics};
use nsquorum_protocol::TopicName;
use nsquorum_topic::Settings;
use tokio::task::JoinSet;

pub(crate) use self::destination::HttpDestination;
use crate::cli::ServeArgs;

/// So long a node that stops goes on forwarding.
const LAST_FORWARDS_TIME_MAX: Duration = Duration::from_secs(5);
const LAST_FORWARDS_CHECKED_EVERY: Duration = Duration::from_millis(50);

/// The first line in the log of a forwarding node.
pub fn announce(args: &ServeArgs) {
    if args.forwards() {
        let cluster = args.forward_to.join(", ");
        tracing::warn!("forwarding to {cluster}: this node's OK means one disk until the cluster has the message");
    }
}

/// The forwarders of all topics. Dropping it ends them.
pub(crate) struct Forwarding {
    broker: Broker,
    _supervisor: JoinSet<()>,
}

impl Forwarding {
    /// To be called before clients are served.
    pub(crate) async fn start(broker: Broker, destination: HttpDestination) -> anyhow::Result<Self> {
        for topic in broker.topics() {
            refuse_ordinary_topic(&broker, &topic).await?;
        }
        broker.become_forwarding_node();
        let mut supervisor = JoinSet::new();
        supervisor.spawn(forward_topics(broker.clone(), destination));
        Ok(Self {
            broker,
            _supervisor: supervisor,
        })
    }

    /// Forwards what is left, for a few seconds at most. To be called when the clients are gone.
    pub(crate) async fn finish(self) {
        let mut left = None;
        let draining = async {
            loop {
                left = self.broker.unforwarded().await;
                if left.is_some_and(|left| left.waiting == 0) {
                    return;
                }
                tokio::time::sleep(LAST_FORWARDS_CHECKED_EVERY).await;
            }
        };
        drop(tokio::time::timeout(LAST_FORWARDS_TIME_MAX, draining).await);
        if let Some(left) = left.filter(|left| left.waiting + left.dead > 0) {
            tracing::warn!(
                left.waiting,
                left.dead,
                "the cluster lacks some messages; they stay on this disk"
            );
        }
    }
}

/// The messages of other channels would be consumed twice, or never. Settings could refuse or drop a
/// message before the cluster sees it.
async fn refuse_ordinary_topic(broker: &Broker, topic: &TopicName) -> anyhow::Result<()> {
    const ADVICE: &str = "--forward-to needs a data directory of its own";
    let shown = match broker.settings(topic).await {
        Ok(shown) => shown,
        Err(error) => {
            // One damaged topic must not stop the producers of all others.
            if error.code != ErrorCode::TopicNotFound {
                tracing::warn!(%topic, %error, "cannot check this topic's channels");
            }
            return Ok(());
        }
    };
    if let Some(channel) = shown.channels.keys().find(|name| *name != FORWARD_CHANNEL) {
        bail!("topic {topic} has the channel {channel}: {ADVICE}");
    }
    if Settings::of_values(&shown.settings) != Settings::default() {
        bail!("topic {topic} has settings: {ADVICE}");
    }
    Ok(())
}
