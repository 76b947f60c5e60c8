//! A node with `--forward-to`: the start and the end of its forwarders, and their way to the cluster over HTTP.

mod destination;
mod line;
mod role_file;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use nsquorum_api::ErrorCode;
use nsquorum_api::host_report::NAME_BYTES_MAX;
use nsquorum_broker::{Broker, FORWARD_CHANNEL, Host, HostSettings, Unforwarded, forward_topics};
use nsquorum_environment::Environment;
use nsquorum_protocol::TopicName;
use nsquorum_storage::free_bytes;
use nsquorum_topic::Settings;
use tokio::sync::watch;
use tokio::task::JoinSet;

pub(crate) use self::destination::HttpDestination;
pub(crate) use self::role_file::refuse_forgotten_flag;
use crate::cli::ServeArgs;
use crate::compose::Node;
use crate::process::exit::Exit;
use crate::process::stopped::Stopped;

/// So long a node that stops goes on forwarding, without `--forward-drain`.
const LAST_FORWARDS_TIME_MAX: Duration = Duration::from_secs(5);
const LAST_FORWARDS_CHECKED_EVERY: Duration = Duration::from_millis(50);
const SIGN_OFF_TIME_MAX: Duration = Duration::from_secs(1);
const SPACE_CHECKED_EVERY: Duration = Duration::from_secs(1);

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
    host: Arc<Host>,
    time_to_stop: watch::Sender<Option<Duration>>,
    _supervisor: JoinSet<()>,
}

impl Forwarding {
    /// To be called before clients are served.
    pub(crate) async fn start(
        node: &Node,
        name: &str,
        args: &ServeArgs,
        destination: HttpDestination,
    ) -> anyhow::Result<Self> {
        let broker = node.broker();
        for topic in broker.cluster().topics() {
            refuse_ordinary_topic(&broker, &topic).await?;
        }
        let host = broker.become_forwarding_node(HostSettings {
            directory: node.cluster_id(),
            name: name[..name.floor_char_boundary(NAME_BYTES_MAX)].to_owned(),
            keep_for: args.forward_keep,
            keep_bytes: args.forward_keep_bytes,
        });
        let environment = broker.environment().clone();
        let directory = args.data_path.clone();
        environment.run_blocking(move || role_file::write(&directory)).await?;
        let time_to_stop = destination.time_to_stop();
        let mut supervisor = JoinSet::new();
        supervisor.spawn(forward_topics(broker.clone(), Arc::clone(&host), destination));
        if host.keeps() {
            supervisor.spawn(follow_space(
                Arc::clone(&host),
                args.data_path.clone(),
                node.reserve_bytes(),
                environment,
            ));
        }
        Ok(Self {
            broker,
            host,
            time_to_stop,
            _supervisor: supervisor,
        })
    }

    /// Forwards what is left. To be called when the clients are gone.
    ///
    /// # Errors
    /// Unless the cluster is known to have every message. With `--forward-drain` it must confirm the copies too.
    pub(crate) async fn finish(self, drain: Option<Duration>) -> Result<(), Stopped> {
        let left = self.forward_for(drain.unwrap_or(LAST_FORWARDS_TIME_MAX)).await;
        drop(tokio::time::timeout(SIGN_OFF_TIME_MAX, self.host.sign_off()).await);
        match drain {
            Some(_) => Ok(Self::check_drained(left).context("--forward-drain")?),
            None => Self::check_forwarded(left).map(drop).map_err(|cause| Stopped {
                exit: Exit::Degraded,
                cause,
            }),
        }
    }

    fn check_forwarded(left: Option<Unforwarded>) -> anyhow::Result<Unforwarded> {
        let left = left.context("a topic does not answer, so the cluster may lack messages; keep this disk")?;
        let Unforwarded { waiting, dead, .. } = left;
        if waiting + dead > 0 {
            bail!("messages are left ({waiting} waiting, {dead} dead); keep this disk");
        }
        Ok(left)
    }

    fn check_drained(left: Option<Unforwarded>) -> anyhow::Result<()> {
        let left = Self::check_forwarded(left)?;
        if left.has_stranded_copies {
            bail!("one cluster may lack messages that another has taken; keep this disk");
        }
        if left.has_unconfirmed_copies {
            bail!("the cluster does not confirm the copies, and a restore may need them; keep this disk");
        }
        Ok(())
    }

    /// Waits until the cluster has all but the dead letters, or the time is over. Returns what was left.
    async fn forward_for(&self, time_max: Duration) -> Option<Unforwarded> {
        self.time_to_stop.send_replace(Some(time_max));
        let mut left = None;
        let draining = async {
            loop {
                left = self.broker.unforwarded().await;
                if let Some(counted) = &mut left
                    && counted.waiting == 0
                    && self.host.keeps()
                {
                    // In case the time ends before the cluster answers.
                    counted.has_unconfirmed_copies = true;
                    left = self.broker.only_here().await;
                }
                if left.is_some_and(|left| left.waiting == 0 && !left.has_unconfirmed_copies) {
                    return;
                }
                tokio::time::sleep(LAST_FORWARDS_CHECKED_EVERY).await;
            }
        };
        drop(tokio::time::timeout(time_max, draining).await);
        left
    }
}

/// Tells the host how far its disk is from refusing publishes. Never returns.
async fn follow_space(host: Arc<Host>, directory: PathBuf, watermark: u64, environment: Environment) {
    loop {
        let directory = directory.clone();
        if let Ok(free) = environment.run_blocking(move || free_bytes(&directory)).await {
            host.set_spare_bytes(free.saturating_sub(watermark));
        }
        tokio::time::sleep(SPACE_CHECKED_EVERY).await;
    }
}

/// The messages of other channels would be consumed twice, or never. Settings could refuse or drop a
/// message before the cluster sees it.
async fn refuse_ordinary_topic(broker: &Broker, topic: &TopicName) -> anyhow::Result<()> {
    const ADVICE: &str = "--forward-to needs a data directory of its own";
    let shown = match broker.leaders().settings(topic).await {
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
    if Settings::of_values(&shown.settings).all() != Settings::default().all() {
        bail!("topic {topic} has settings: {ADVICE}");
    }
    Ok(())
}
