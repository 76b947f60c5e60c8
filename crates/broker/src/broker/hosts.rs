//! The cluster's side of forwarding: the requests and reports of its hosts.

use std::sync::Arc;

use bytes::Bytes;
use nsquorum_api::forward::ForwardRequest;
use nsquorum_api::host_report::{HostReport, ReportAnswer, Restores};
use nsquorum_api::{ChangeOptions, Effect, Error, ErrorCode};
use nsquorum_consensus::{Adoption, HostsChange};
use nsquorum_ids::ClusterId;
use nsquorum_protocol::{GivenKeys, TopicName};
use nsquorum_topic::{LogTime, NewMessage, RunId, Seq};
use tokio::sync::oneshot;

use super::Broker;
use crate::forwarding_state::forward_requests::{Forwarded, ForwardedSource, Forwarding, as_stored};
use crate::limits::admission::Admitted;
use crate::publishing::publish::PublishTicket;
use crate::topic_shared::topic_input::Publish;

impl Broker {
    /// The answer to a host's report. The caller adds the channels that exist.
    pub fn answer_report(&self, id: ClusterId, report: &HostReport) -> Result<ReportAnswer, Error> {
        self.refuse_if_forwarding()?;
        let cluster = self.cluster().started()?;
        let metadata = Arc::clone(&cluster.metadata().borrow());
        self.cluster()
            .refuse_host_in_drill(id, report.cluster.map(|own| own.id))?;
        let is_up_to_date = cluster.verdict(cluster.identity().node).why_not_ready().is_none();
        let restores = Restores {
            cluster: id,
            of_topics: metadata.ids.topic_restores(),
        };
        let now_ns = self.environment().clock.wall().as_nanos();
        let adoption = report.cluster.and_then(|own| metadata.hosts().adoption_of(own.id, id));
        // After the clock has gone back, an adoption in the future has no known age.
        let adopted_ns_ago = adoption.and_then(|adoption| now_ns.checked_sub(adoption.at));
        let recalls = metadata.hosts().adoptions().iter().filter(|adoption| adoption.resends);
        Ok(ReportAnswer {
            recalled: recalls.map(|adoption| adoption.cluster).collect(),
            process: self.cluster().process(),
            cluster: self.cluster().cluster_identity(id),
            adopted_ms_ago: adopted_ns_ago.map(|nanoseconds| nanoseconds / 1_000_000),
            restores: is_up_to_date.then_some(restores),
            existing_channels: Vec::new(),
        })
    }

    pub(super) async fn adopt_hosts(
        &self,
        cluster: ClusterId,
        resends: bool,
        options: ChangeOptions,
    ) -> Result<Effect, Error> {
        self.refuse_if_forwarding()?;
        if !options.dry_run {
            let at = self.environment().clock.wall().as_nanos();
            self.cluster()
                .change_hosts(HostsChange::Adopt(Adoption { cluster, at, resends }))
                .await?;
        }
        Ok(Effect::default())
    }

    /// `host` is a name, or the id of a directory.
    pub(super) async fn forget_host(&self, host: &str, options: ChangeOptions) -> Result<Effect, Error> {
        self.refuse_if_forwarding()?;
        self.cluster().catch_up().await?;
        let metadata = Arc::clone(&self.cluster().started()?.metadata().borrow());
        let id = ClusterId::parse(host);
        let records = metadata.hosts().records().iter();
        let named = records.filter(|(_, record)| record.name == host || Some(record.directory) == id);
        let keys: Vec<String> = named.map(|(key, _)| key.clone()).collect();
        if keys.is_empty() {
            return Err(ErrorCode::InvalidRequest.because("no host has this name or id; see `nsquorum hosts list`"));
        }
        let count = Some(keys.len() as u64);
        if !options.dry_run {
            self.cluster().change_hosts(HostsChange::Forget(keys)).await?;
        }
        Ok(Effect {
            count,
            ..Effect::default()
        })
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
        let now_ns = self.environment().clock.wall().as_nanos();
        let expects_resends = self.cluster().expects_resends(topic, now_ns);
        let is_resent = request.is_resend() && expects_resends;
        let may_be_next_use = !request.is_resend() && !expects_resends && request.expected.mark.is_some();
        let mut messages = Vec::with_capacity(request.messages.len());
        let mut sources = Vec::with_capacity(request.messages.len());
        for message in request.messages {
            let resend = message.resend.unwrap_or_default();
            sources.push(ForwardedSource {
                number: Seq::new(message.number),
                fingerprint: message.fingerprint,
                is_resent,
                may_be_next_use,
                original: resend.original,
                first_verdict: resend.first_verdict,
                given: GivenKeys {
                    dedup: given_key(&message.dedup_key),
                    order: given_key(&message.order_key),
                    headers: message.headers,
                    ..GivenKeys::default()
                },
            });
            let age_ns = if is_resent {
                resend.age_ms.saturating_mul(1_000_000)
            } else {
                0
            };
            messages.push(NewMessage {
                body: message.body,
                crc32c: message.crc32c,
                defer_ms: message.defer_ms,
                published_at: LogTime::new(now_ns.saturating_sub(age_ns)),
                origin: None,
            });
        }
        let forwarded = Forwarded {
            run: RunId::new(request.run),
            account,
            newest: as_stored(request.newest),
            mark: request.expected.mark,
            witness: request.expected.witness,
            sources,
        };
        let (answer, receiver) = oneshot::channel();
        let publish = Publish {
            messages,
            only: None,
            given: GivenKeys::default(),
            forwarding: Some(Forwarding::Inbound(Arc::new(forwarded))),
            answer: answer.into(),
            connection_place: None,
            place: None,
            _room: admitted.into(),
        };
        self.send_publish(topic, publish);
        PublishTicket::new(receiver)
    }
}

fn given_key(key: &Bytes) -> Option<Box<[u8]>> {
    (!key.is_empty()).then(|| Box::from(&key[..]))
}
