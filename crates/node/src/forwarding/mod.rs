//! A node with `--forward-to`: the start and the end of its forwarders, and their way to the cluster over HTTP.

mod destination;
mod line;

use std::time::Duration;

use anyhow::bail;
use nsquorum_api::ErrorCode;
use nsquorum_broker::{Broker, FORWARD_CHANNEL, Unforwarded, forward_topics};
use nsquorum_protocol::TopicName;
use nsquorum_topic::Settings;
use tokio::sync::watch;
use tokio::task::JoinSet;

pub(crate) use self::destination::HttpDestination;
use crate::cli::ServeArgs;

/// So long a node that stops goes on forwarding, without `--forward-drain`.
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
    time_to_stop: watch::Sender<Option<Duration>>,
    _supervisor: JoinSet<()>,
}

impl Forwarding {
    /// To be called before clients are served.
    pub(crate) async fn start(broker: Broker, destination: HttpDestination) -> anyhow::Result<Self> {
        for topic in broker.topics() {
            refuse_ordinary_topic(&broker, &topic).await?;
        }
        broker.become_forwarding_node();
        let time_to_stop = destination.time_to_stop();
        let mut supervisor = JoinSet::new();
        supervisor.spawn(forward_topics(broker.clone(), destination));
        Ok(Self {
            broker,
            time_to_stop,
            _supervisor: supervisor,
        })
    }

    /// Forwards what is left. To be called when the clients are gone.
    ///
    /// # Errors
    /// With `--forward-drain` only: unless the cluster is known to have every message.
    pub(crate) async fn finish(self, drain: Option<Duration>) -> anyhow::Result<()> {
        let left = self.forward_for(drain.unwrap_or(LAST_FORWARDS_TIME_MAX)).await;
        if let Some(left) = left
            && left != Unforwarded::default()
        {
            tracing::warn!(
                left.waiting,
                left.dead,
                "the cluster lacks some messages; they stay on this disk"
            );
        }
        if drain.is_none() {
            return Ok(());
        }
        let Some(Unforwarded { waiting, dead }) = left else {
            bail!("--forward-drain: a topic does not answer, so the cluster may lack messages; keep this disk");
        };
        if waiting + dead > 0 {
            bail!("--forward-drain: messages are left ({waiting} waiting, {dead} dead); keep this disk");
        }
        Ok(())
    }

    /// Waits until no message waits, or the time is over. Returns what was left at the last look.
    async fn forward_for(&self, time_max: Duration) -> Option<Unforwarded> {
        self.time_to_stop.send_replace(Some(time_max));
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
        drop(tokio::time::timeout(time_max, draining).await);
        left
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
