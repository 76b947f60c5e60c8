//! Forwarding: the outboxes of a forwarding node, and forwarded requests at the cluster.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use nsquorum_api::forward::{ForwardRequest, MessageMark, RefusedMessage};
use nsquorum_api::{Error, ErrorCode, TopicChange};
use nsquorum_ids::FeatureLevel;
use nsquorum_protocol::{GivenKeys, TopicName};
use nsquorum_topic::{LogTime, NewMessage, RunId, Seq};
use tokio::sync::oneshot;

use super::Broker;
use crate::admission::Admitted;
use crate::forward_requests::{
    Backlog, Comparison, FORWARD_CHANNEL, Forwarded, ForwardedSource, Forwarding, OutboxRequest, OutboxWait, as_stored,
};
use crate::publish::{PublishError, PublishTicket};
use crate::topic_input::{ClientRequest, Publish, TopicInput};

pub(super) const ONLY_FORWARDS: &str =
    "this node only forwards (--forward-to); consumers, channels and settings belong to the cluster";

/// Messages that only a forwarding node has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Unforwarded {
    /// Those that it has yet to forward.
    pub waiting: u64,
    /// Those that the cluster has refused.
    pub dead: u64,
}

/// The messages of one topic of a forwarding node. They are read without leases, so an outage costs no attempts.
pub(crate) struct Outbox {
    broker: Broker,
    topic: TopicName,
}

impl Broker {
    /// From now on this node refuses consumers, other channels and settings, and stores given keys without judging.
    pub fn become_forwarding_node(&self) {
        self.inner.forwards.store(true, Ordering::Relaxed);
    }

    /// Whether this is a forwarding node.
    pub fn forwards(&self) -> bool {
        self.inner.forwards.load(Ordering::Relaxed)
    }

    /// Refuses what only the cluster does, if this is a forwarding node.
    pub fn refuse_if_forwarding(&self) -> Result<(), Error> {
        if self.forwards() {
            return Err(ErrorCode::ForwardingNode.because(ONLY_FORWARDS));
        }
        Ok(())
    }

    pub(super) fn check_change_for_forwarding(&self, change: &TopicChange) -> Result<(), Error> {
        match change {
            TopicChange::CreateChannel(name) if name.as_str() == FORWARD_CHANNEL => Ok(()),
            TopicChange::CreateChannel(_)
            | TopicChange::Configure { .. }
            | TopicChange::SetUp(_)
            | TopicChange::Seek { .. } => self.refuse_if_forwarding(),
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
        if topics.len() < self.topic_count() {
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

    /// Stores the messages of a forwarding node that the topic has not accepted before, in their order. The receipt
    /// names those that it refuses. `account` stands for the sender, whose runs share a part of the topic's memory.
    pub fn accept_forwarded(
        &self,
        topic: &TopicName,
        request: ForwardRequest,
        account: u64,
        admitted: Option<Admitted>,
    ) -> PublishTicket {
        let published_at = LogTime::new(self.environment().clock.wall().as_nanos());
        let mut messages = Vec::with_capacity(request.messages.len());
        let mut sources = Vec::with_capacity(request.messages.len());
        for message in request.messages {
            sources.push(ForwardedSource {
                number: Seq::new(message.number),
                fingerprint: message.fingerprint,
                given: GivenKeys {
                    dedup: given_key(&message.dedup_key),
                    order: given_key(&message.order_key),
                    header: None,
                },
            });
            messages.push(NewMessage {
                body: message.body,
                crc32c: message.crc32c,
                defer_ms: message.defer_ms,
                published_at,
                origin: None,
            });
        }
        let forwarded = Forwarded {
            run: RunId::new(request.run),
            account,
            newest: as_stored(request.newest),
            sources,
        };
        let (answer, receiver) = oneshot::channel();
        let publish = Publish {
            messages,
            only: None,
            given: GivenKeys::default(),
            forwarding: Some(Forwarding::Inbound(Arc::new(forwarded))),
            answer: answer.into(),
            turn: None,
            place: None,
            _room: admitted.into(),
        };
        if self.has_level(FeatureLevel::MOVING_IN) {
            self.send_publish(topic, publish);
        } else {
            publish.answer_client(Err(PublishError::ForwardingNeedsUpgrade));
        }
        PublishTicket::new(receiver)
    }
}

fn given_key(key: &Bytes) -> Option<Box<[u8]>> {
    (!key.is_empty()).then(|| Box::from(&key[..]))
}

impl Outbox {
    /// Waits until there are messages, for `time_max` at most. `None` if the topic has no leader yet, or is gone.
    pub(crate) async fn wait(&self, time_max: Duration) -> Option<Backlog> {
        let environment = self.broker.environment();
        let (answer, answered) = oneshot::channel();
        self.send(OutboxRequest::Wait(OutboxWait {
            until: environment.clock.now() + time_max,
            new_run: RunId::new(environment.random.next()),
            answer,
        }));
        answered.await.ok()
    }

    /// The oldest messages of one run: up to `count_max` and 1 MiB, or one larger message. They stay in the outbox.
    pub(crate) async fn read(&self, count_max: usize) -> Option<ForwardRequest> {
        let (answer, answered) = oneshot::channel();
        self.send(OutboxRequest::Read { count_max, answer });
        answered.await.ok()
    }

    /// Finishes the messages of a request that was read. The refused ones among them become dead letters.
    pub(crate) fn settle(&self, request: ForwardRequest, refused: Vec<RefusedMessage>) {
        self.send(OutboxRequest::Settle { request, refused });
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
        if let Some(task) = self.broker.task_of_latest(&self.topic) {
            drop(task.send(TopicInput::Client(ClientRequest::Outbox(request))));
        }
    }
}
