//! POST /receive, /settle and /failure.

use std::time::Duration;

use bytes::Bytes;
use nsquorum_api::receiving::{
    ChannelQuery, CutDuration, FailureQuery, ITEMS_MAX, ReceiveQuery, Received, ReceivedMessage, Settle, SettleAction,
    SettleItem, SettleResult, Settled, duration, lease,
};
use nsquorum_api::{Error, ErrorCode, Timestamp};
use nsquorum_broker::{LeaseOutcome, LeaseStep, Poll, PollAnswer, Polled, Settlement};
use nsquorum_environment::run_long;
use nsquorum_http::{BodyError, Reply, Request, abandoned};
use nsquorum_topic::Failure;

use super::HttpFrontend;
use super::poll_ids::{poll_id, unanswered_polls};
use super::receipt::{Receipts, Signing};
use crate::config::Corruption;

/// A hundred items, each with a stack trace as its reason.
const BODY_BYTES_MAX: usize = 1 << 20;

/// Checking and encoding more bytes of bodies takes about a millisecond.
const LONG_ANSWER_BYTES: usize = 256 << 10;

/// An item of `/settle`, as the leader gets it.
struct Asked {
    settlement: Settlement,
    time: Option<AskedTime>,
}

/// The `delay` or `lease` of an item.
#[derive(Clone, Copy)]
struct AskedTime {
    wanted: Duration,
    /// What this node's limit leaves of it.
    allowed: Duration,
}

impl AskedTime {
    fn up_to(wanted: Duration, max: Duration) -> Self {
        Self {
            wanted,
            allowed: wanted.min(max),
        }
    }

    fn delay_step(self, is_later: bool) -> LeaseStep {
        let ms = |time: Duration| u32::try_from(time.as_millis()).unwrap_or(u32::MAX);
        if self.wanted == self.allowed {
            return LeaseStep::End(LeaseOutcome::delayed(ms(self.allowed), is_later));
        }
        LeaseStep::LongDelay {
            allowed_ms: ms(self.allowed),
            wanted_ms: ms(self.wanted),
            is_later,
        }
    }

    /// How long it lasts, if that is less than was wanted. `granted` is what the leader says.
    fn cut_to(self, granted: Option<Duration>) -> Option<Duration> {
        let lasts = granted.unwrap_or(self.allowed);
        (lasts.as_millis() < self.wanted.as_millis()).then_some(lasts)
    }
}

fn invalid(why: impl std::fmt::Display) -> Error {
    ErrorCode::InvalidRequest.because(format!("{:.300}", why.to_string()))
}

fn json(answer: &impl serde::Serialize) -> Reply {
    Reply::RawJson(serde_json::to_vec(answer).expect("an answer is plain data"))
}

/// At most 255 bytes of a reason or a name; `None` if it is blank.
fn short_text(text: &str) -> Option<String> {
    Some(Failure::cut(text.trim()).into_string()).filter(|reason| !reason.is_empty())
}

/// The answer to the items of a request. Counts them for the metrics.
fn report(asked: &[Asked], settled: &[nsquorum_broker::Settled]) -> Settled {
    for (result, is_done) in [("done", true), ("lost", false)] {
        let count = settled.iter().filter(|item| item.is_done == is_done).count();
        metrics::counter!("nsquorum_http_settled_total", "result" => result).increment(count as u64);
    }
    let mut results = Vec::new();
    let mut cut = Vec::new();
    for (item, (asked, settled)) in asked.iter().zip(settled).enumerate() {
        if !settled.is_done {
            results.push(SettleResult::Lost);
            continue;
        }
        results.push(SettleResult::Done);
        if let Some(lasts) = asked.time.and_then(|time| time.cut_to(settled.granted)) {
            let seconds = lasts.as_millis() as f64 / 1000.0;
            cut.push(CutDuration { item, seconds });
        }
    }
    Settled { results, cut }
}

impl HttpFrontend {
    fn signing(&self) -> Result<Signing, Error> {
        let key = self.broker.cluster().receipt_key();
        let key = key.ok_or_else(|| ErrorCode::Unavailable.because("the cluster has no key of receipts yet"))?;
        Ok(Signing::new(self.admin.cluster, &key))
    }

    /// Without a byte order mark.
    async fn text_body(&self, request: &mut Request) -> Result<Bytes, Error> {
        match self.body(request, BODY_BYTES_MAX).await.map(|body| body.bytes) {
            Ok(bytes) => Ok(bytes.slice_ref(bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes))),
            Err(BodyError::TooLong) => Err(ErrorCode::BodyTooBig.because("the body has more than 1 MiB")),
            Err(broken) => Err(invalid(broken)),
        }
    }

    pub(super) async fn receive(&self, request: &mut Request) -> Result<Reply, Error> {
        let (of, asked) = ChannelQuery::parse(request.uri().query(), ReceiveQuery::take)?;
        let body = self.text_body(request).await?;
        let mut items = Vec::new();
        if !matches!(body.trim_ascii(), b"" | b"{}") {
            let misplaced = |why| {
                invalid(format!(
                    "the parameters belong in the query, and the body is empty or has items: {why}"
                ))
            };
            items = self.read_items(serde_json::from_slice(&body).map_err(misplaced)?, &of)?;
        }
        let (lease, lease_max) = (
            Duration::from_millis(self.config.limits.msg_timeout_ms),
            self.config.lease_max,
        );
        if asked.lease > Some(lease_max) {
            return Err(invalid(format!(
                "lease is at most {lease_max:?}; the node's --max-msg-timeout changes that"
            )));
        }
        let mut client = self.client_of(request);
        client.client_id = asked
            .client_id
            .as_deref()
            .and_then(short_text)
            .unwrap_or(client.client_id);
        let poll = Poll {
            client,
            count: asked.count,
            wait: asked.wait,
            lease: asked.lease.unwrap_or(lease),
            lease_max,
            id: poll_id(request)?,
            settlements: items.iter().map(|item| item.settlement.clone()).collect(),
        };
        let unanswered = unanswered_polls(request)?;
        let admitted = self.config.drain.admit();
        let ticket = admitted.map_err(|draining| ErrorCode::Unavailable.because(draining.to_string()))?;
        self.broker
            .return_unanswered(&of.topic, &of.channel, unanswered)
            .await?;

        let (hangup, revoked) = (abandoned(request), self.config.access.revocation(request));
        let ended = async {
            tokio::select! { () = hangup => {}, () = revoked => {}, () = ticket.begun() => {} }
        };
        let answer = self.broker.receive(&of.topic, &of.channel, poll, ended).await?;
        let bytes: usize = answer.messages.iter().map(|polled| polled.delivery.body.len()).sum();
        run_long(bytes > LONG_ANSWER_BYTES, || self.received(&of, &items, answer))
    }

    fn received(&self, of: &ChannelQuery, items: &[Asked], answer: PollAnswer) -> Result<Reply, Error> {
        let receipts = Receipts {
            signing: self.signing()?,
            of,
        };
        let allows_more = |last: &Polled| last.delivery.allows_prefetch && !last.delivery.is_last_attempt;
        let prefetch = answer.messages.last().is_some_and(allows_more);
        let messages = answer.messages.into_iter().map(|Polled { group, id, delivery }| {
            let keys = delivery.keys.as_deref().cloned().unwrap_or_default();
            if crc32c::crc32c(&delivery.body) != delivery.crc32c || !keys.headers.is_intact() {
                self.config.report(&Corruption {
                    topic: of.topic.clone(),
                    channel: of.channel.clone(),
                    seq: delivery.token.seq,
                });
                return Err(ErrorCode::Unavailable.because(format!("message {id} is damaged")));
            }
            Ok(ReceivedMessage {
                id,
                timestamp: Timestamp(delivery.published_at.get()),
                attempts: delivery.token.attempts.get(),
                last_attempt: delivery.is_last_attempt,
                dedup_key: keys.dedup.map(|key| key.to_string()),
                order_key: keys.order.map(|key| key.to_string()),
                headers: keys.headers.to_map(),
                receipt: receipts.write(group, &delivery.token),
                body: delivery.body.to_vec(),
            })
        });
        let messages = messages.collect::<Result<Vec<_>, _>>()?;
        metrics::counter!("nsquorum_http_received_total").increment(messages.len() as u64);
        let settled = report(items, &answer.settled);
        Ok(json(&Received {
            messages,
            durable: answer.is_durable,
            prefetch,
            results: settled.results,
            cut: settled.cut,
        }))
    }

    pub(super) async fn settle(&self, request: &mut Request) -> Result<Reply, Error> {
        let (of, ()) = ChannelQuery::parse(request.uri().query(), |_| Ok(()))?;
        let body = serde_json::from_slice(&self.text_body(request).await?).map_err(invalid)?;
        let asked = self.read_items(body, &of)?;
        let unanswered = unanswered_polls(request)?;
        self.broker
            .return_unanswered(&of.topic, &of.channel, unanswered)
            .await?;
        let items = asked.iter().map(|asked| asked.settlement.clone()).collect();
        let settled = self.broker.settle(&of.topic, &of.channel, items).await?;
        Ok(json(&report(&asked, &settled)))
    }

    fn read_items(&self, body: Settle, of: &ChannelQuery) -> Result<Vec<Asked>, Error> {
        if body.items.len() > ITEMS_MAX {
            return Err(invalid(format!("a request has at most {ITEMS_MAX} items")));
        }
        let receipts = Receipts {
            signing: self.signing()?,
            of,
        };
        let items = body.items.into_iter().enumerate().map(|(place, item)| {
            self.settlement(item, &receipts)
                .map_err(|error| error.code.because(format!("items[{place}]: {}", error.detail)))
        });
        items.collect()
    }

    fn settlement(&self, item: SettleItem, receipts: &Receipts<'_>) -> Result<Asked, Error> {
        let unread = || ErrorCode::InvalidReceipt.because("the receipt is damaged, or of another topic or channel");
        let (group, token) = receipts.read(&item.receipt).ok_or_else(unread)?;
        let limits = &self.config.limits;
        let reason = item.reason.as_deref().and_then(short_text);
        let delay_max = self.config.delay_max;
        let mut time = None;
        let step = match (item.action, duration("delay", item.delay)?, lease(item.lease)?, &reason) {
            (SettleAction::Finish, None, None, None) => LeaseStep::End(LeaseOutcome::Finished),
            (SettleAction::Return, None, None, None) => LeaseStep::End(LeaseOutcome::Returned),
            (SettleAction::Retry, None, None, _) => LeaseStep::End(LeaseOutcome::Requeued { delay_ms: 0 }),
            (SettleAction::Retry, Some(delay), None, _) => {
                time.insert(AskedTime::up_to(delay, delay_max)).delay_step(false)
            }
            (SettleAction::Later, delay, None, _) => time
                .insert(AskedTime::up_to(delay.unwrap_or_default(), delay_max))
                .delay_step(true),
            (SettleAction::Bury, None, None, _) => LeaseStep::End(LeaseOutcome::Buried),
            (SettleAction::Extend, None, lease, None) => {
                let lease = lease.unwrap_or(Duration::from_millis(limits.msg_timeout_ms));
                LeaseStep::Extend(time.insert(AskedTime::up_to(lease, self.config.lease_max)).allowed)
            }
            _ => {
                return Err(invalid(
                    "only retry and later take a delay, only extend a lease, and only retry, later and bury a reason",
                ));
            }
        };
        let settlement = Settlement {
            group,
            token,
            step,
            reason,
        };
        Ok(Asked { settlement, time })
    }

    pub(super) async fn note_failure(&self, request: &mut Request) -> Result<Reply, Error> {
        let (of, asked) = ChannelQuery::parse(request.uri().query(), |given| {
            given.required("id").map(|id| FailureQuery { id })
        })?;
        let reason = short_text(&String::from_utf8_lossy(&self.text_body(request).await?));
        let reason = reason.ok_or_else(|| invalid("the body is the reason, and it is empty"))?;
        self.broker
            .note_failure(&of.topic, &of.channel, asked.id, reason)
            .await?;
        Ok(Reply::Text("OK".to_owned()))
    }
}
