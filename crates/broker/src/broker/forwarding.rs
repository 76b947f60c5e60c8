//! A forwarding node: what it refuses, and the outboxes of its topics.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use nsquorum_api::forward::{ForwardRequest, MessageMark, RefusedMessage};
use nsquorum_api::host_report::Restores;
use nsquorum_api::{Error, ErrorCode, TopicChange};
use nsquorum_ids::{ClusterId, ClusterIdentity, Gap};
use nsquorum_protocol::{ChannelName, TopicName};
use nsquorum_topic::{CopyLimits, RunId};
use tokio::sync::oneshot;

use super::Broker;
use crate::forwarding_state::allegiance::Allegiance;
use crate::forwarding_state::forward_requests::{
    Backlog, Comparison, FORWARD_CHANNEL, Keeping, OutboxRequest, OutboxWait, PostedFigures,
};
use crate::forwarding_state::host::{Host, HostSettings, HostWarnings, TopicProgress};
use crate::topic_shared::topic_input::{ClientRequest, TopicInput};

/// Enough to get past one address that hangs.
const CONFIRMATION_TIME_MAX: Duration = Duration::from_secs(4);
const CONFIRMATION_CHECKED_EVERY: Duration = Duration::from_millis(20);
/// For the topics without copies.
const OTHER_TOPICS_AWAITED_MAX: Duration = Duration::from_millis(500);

pub(super) const ONLY_FORWARDS: &str =
    "this node only forwards (--forward-to); consumers, channels and settings belong to the cluster";

/// Messages that only a forwarding node has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Unforwarded {
    /// Those that it has yet to forward.
    pub waiting: u64,
    /// Those that the cluster has refused.
    pub dead: u64,
    /// Whether it has copies, and the cluster has not just confirmed that it has their messages.
    pub has_unconfirmed_copies: bool,
    /// Whether it has copies of messages that only one of two clusters has taken.
    pub has_stranded_copies: bool,
}

/// The messages of one topic of a forwarding node. They are read without leases, so an outage costs no attempts.
pub(crate) struct Outbox {
    broker: Broker,
    topic: TopicName,
}

impl Broker {
    /// From now on this node refuses consumers, other channels and settings, and stores given keys without judging.
    pub fn become_forwarding_node(&self, settings: HostSettings) -> Arc<Host> {
        let clock = Arc::clone(&self.environment().clock);
        let host = self.inner.host.get_or_init(|| Arc::new(Host::new(settings, clock)));
        for topic in self.cluster().topics() {
            host.progress_of(&topic);
        }
        Arc::clone(host)
    }

    /// This node, if it is a forwarding node.
    pub fn host(&self) -> Option<&Arc<Host>> {
        self.inner.host.get()
    }

    /// What the operator of a forwarding node should know now. Empty at any other node.
    pub fn host_warnings(&self) -> HostWarnings {
        let Some((host, metadata)) = self.host().zip(self.cluster().metadata()) else {
            return HostWarnings::default();
        };
        let hosts = metadata.hosts();
        let mut warnings = host.warnings(|taker| Allegiance::stranded_at(hosts, taker));
        // The cluster that the host has left runs on, and lacks what the host has forwarded since.
        warnings.has_stranded_copies |= host.keeps() && hosts.left().iter().any(|left| Some(left.id) == warnings.rival);
        warnings
    }

    pub(crate) fn set_aside_max(&self) -> u64 {
        self.inner.config.set_aside_max
    }

    /// Whether this is a forwarding node.
    pub fn forwards(&self) -> bool {
        self.host().is_some()
    }

    /// The cluster that gets this node's messages: its own, whose `id` that is, or the one that it forwards to.
    pub fn cluster_for_clients(&self, id: ClusterId) -> Option<ClusterIdentity> {
        if self.forwards() {
            return self.cluster().followed_cluster();
        }
        Some(self.cluster().cluster_identity(id))
    }

    /// Refuses what only the cluster does, if this is a forwarding node.
    pub fn refuse_if_forwarding(&self) -> Result<(), Error> {
        if self.forwards() {
            return Err(ErrorCode::ForwardingNode.because(ONLY_FORWARDS));
        }
        Ok(())
    }

    pub(super) fn refuse_channel_if_forwarding(&self, topic: &TopicName, channel: &ChannelName) -> Result<(), Error> {
        if let Some(host) = self.host()
            && channel.as_str() != FORWARD_CHANNEL
        {
            host.note_refused_channel(topic, channel);
        }
        self.refuse_if_forwarding()
    }

    pub(super) fn check_change_for_forwarding(&self, topic: &TopicName, change: &TopicChange) -> Result<(), Error> {
        match change {
            TopicChange::CreateChannel(name) if name.as_str() == FORWARD_CHANNEL => Ok(()),
            TopicChange::CreateChannel(name) => self.refuse_channel_if_forwarding(topic, name),
            TopicChange::Configure { .. } | TopicChange::SetUp(_) | TopicChange::Seek { .. } => {
                self.refuse_if_forwarding()
            }
            _ => Ok(()),
        }
    }

    /// Of a topic of a forwarding node. Only one forwarder may use it at a time.
    pub(crate) fn outbox(&self, topic: TopicName) -> Outbox {
        Outbox {
            broker: self.clone(),
            topic,
        }
    }

    /// What a forwarding node has at this moment; `None` if some topic does not answer.
    pub async fn unforwarded(&self) -> Option<Unforwarded> {
        let topics = self.stats(None, None).await;
        if topics.len() < self.cluster().topic_count() {
            return None;
        }
        let mut sum = Unforwarded::default();
        for topic in topics {
            sum.waiting += topic.depth;
            for channel in topic.channels {
                let count = channel.depth + channel.deferred_count;
                if channel.name.as_str() == FORWARD_CHANNEL {
                    sum.waiting += count;
                } else {
                    sum.dead += count;
                }
            }
        }
        Some(sum)
    }

    /// Counts like [`unforwarded`](Self::unforwarded). If nothing waits, it first has the cluster confirm the copies,
    /// because a restore may need them.
    pub async fn only_here(&self) -> Option<Unforwarded> {
        let counted = self.unforwarded().await?;
        let Some(host) = self.host().filter(|host| host.keeps() && counted.waiting == 0) else {
            return Some(counted);
        };
        let is_confirmed = tokio::time::timeout(CONFIRMATION_TIME_MAX, confirm_copies(host)).await;
        let warnings = self.host_warnings();
        Some(Unforwarded {
            has_unconfirmed_copies: is_confirmed != Ok(true),
            has_stranded_copies: warnings.has_stranded_copies,
            ..self.unforwarded().await?
        })
    }
}

async fn confirm_copies(host: &Host) -> bool {
    let mut topics = host.topics();
    topics.retain(|_, topic| topic.figures().is_none_or(|figures| figures.copy_bytes > 0));
    if topics.is_empty() {
        return true;
    }
    let Some(restores) = host.report_now(false).await else {
        return false;
    };
    host.begin_confirmation();
    until_checked(&topics, restores).await;
    host.end_confirmation();
    // The host's last report may follow, and would say that it still resends.
    drop(tokio::time::timeout(OTHER_TOPICS_AWAITED_MAX, until_checked(&host.topics(), restores)).await);
    true
}

async fn until_checked(topics: &BTreeMap<TopicName, Arc<TopicProgress>>, restores: Restores) {
    while !topics.values().all(|topic| topic.is_checked_for(restores)) {
        tokio::time::sleep(CONFIRMATION_CHECKED_EVERY).await;
    }
}

impl Outbox {
    /// Waits until there are messages, for `time_max` at most. `None` if the topic has no leader yet, or is gone.
    pub(crate) async fn wait(&self, time_max: Duration, figures: &PostedFigures) -> Option<Backlog> {
        let environment = self.broker.environment();
        let (answer, answered) = oneshot::channel();
        self.send(OutboxRequest::Wait(OutboxWait {
            until: environment.clock.now() + time_max,
            new_run: RunId::new(environment.random.next()),
            figures: Arc::clone(figures),
            answer,
        }));
        answered.await.ok()
    }

    /// The oldest messages of one run: up to `count_max` and 1 MiB, or one larger message. They stay in the outbox.
    /// The request expects the last mark of `lineage`. The copies that `takers` have taken are reopened first.
    pub(crate) async fn read(
        &self,
        count_max: usize,
        lineage: Option<ClusterId>,
        takers: Vec<ClusterId>,
    ) -> Option<ForwardRequest> {
        let (answer, answered) = oneshot::channel();
        self.send(OutboxRequest::Read {
            count_max,
            lineage,
            takers,
            answer,
        });
        answered.await.ok()
    }

    /// Finishes the messages of a request that was read. The refused ones among them become dead letters.
    pub(crate) fn settle(&self, request: ForwardRequest, refused: Vec<RefusedMessage>, keep: Option<Keeping>) {
        let keep = keep.map(Box::new);
        self.send(OutboxRequest::Settle { request, refused, keep });
    }

    /// Reopens the copies whose marks lie in the gap. Nothing is read before that is done.
    pub(crate) fn resend(&self, lineage: ClusterId, gap: Gap) {
        self.send(OutboxRequest::Resend { lineage, gap });
    }

    /// Notes that `taker` has the copies whose marks lie in the gap. Nothing is read before that is done.
    pub(crate) fn strand(&self, taker: ClusterId, lineage: ClusterId, gap: Gap) {
        self.send(OutboxRequest::Strand { taker, lineage, gap });
    }

    /// Releases the oldest copies beyond the limits. The receiver fails if the topic has no leader.
    pub(crate) fn release_copies(&self, limits: CopyLimits) -> oneshot::Receiver<()> {
        let (answer, answered) = oneshot::channel();
        self.send(OutboxRequest::ReleaseCopies { limits, answer });
        answered
    }

    /// The cluster has answered with the newest message that it has of a run. If that is this node's own, the next
    /// request names it. Otherwise another machine forwards under the run, and the run gets a new id here.
    pub(crate) async fn compare(&self, run: u64, newest: MessageMark) {
        let (answer, answered) = oneshot::channel();
        let run = RunId::new(run);
        self.send(OutboxRequest::Compare(Comparison { run, newest, answer }));
        // If the leader has ended meanwhile, the cluster will name the same message again.
        _ = answered.await;
    }

    /// Notes why the cluster has taken nothing, for the list of problems.
    pub(crate) fn fail(&self, cause: String) {
        self.send(OutboxRequest::Fail { cause });
    }

    /// A request that reaches no leader is dropped. Its messages are then read again, and the cluster skips them.
    fn send(&self, request: OutboxRequest) {
        if let Some(task) = self.broker.inner.routes.task_of_latest(&self.topic) {
            drop(task.send(TopicInput::Client(ClientRequest::Outbox(request))));
        }
    }
}
