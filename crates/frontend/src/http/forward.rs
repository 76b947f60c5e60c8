//! POST /forward: the messages of a forwarding node. They pass the checks of /mpub, but a bad one is refused alone.

use nsquorum_api::ErrorCode;
use nsquorum_api::forward::{ForwardAnswer, ForwardRequest, MessageMark, OVERHEAD_BYTES_MAX, RefusedMessage};
use nsquorum_broker::{Receipt, publish_bytes};
use nsquorum_environment::run_long;
use nsquorum_http::{BodyError, HttpError, Reply, Request, account_of};
use nsquorum_protocol::TopicName;

use super::bodies::ArrivedBody;
use super::publish::publish_error;
use super::{HttpFrontend, HttpResult, query, refusal, topic_argument};

/// Checking the checksums of a longer body takes milliseconds.
const LONG_BODY_BYTES: usize = 8 << 20;

impl HttpFrontend {
    pub(super) async fn accept_forwarded(&self, request: &mut Request) -> HttpResult {
        if let Err(error) = self.broker.refuse_if_forwarding() {
            return Ok(refusal(&error));
        }
        let topic = topic_argument(&query(request)?, "INVALID_TOPIC")?;
        let limits = &self.config.limits;
        let bytes_max = limits.max_body_size.max(limits.max_msg_size + OVERHEAD_BYTES_MAX);
        let ArrivedBody { bytes, room } = match self.body(request, bytes_max).await {
            Ok(body) => body,
            Err(BodyError::TooLong) => {
                let why =
                    format!("the request has more than {bytes_max} bytes; see --max-body-size and --max-msg-size");
                return Ok(refusal(&ErrorCode::BodyTooBig.because(why)));
            }
            Err(BodyError::Broken) => {
                let why = "the body has not arrived whole";
                return Ok(refusal(&ErrorCode::InvalidRequest.because(why)));
            }
        };
        let mut forwarded = match run_long(bytes.len() > LONG_BODY_BYTES, || ForwardRequest::parse(&bytes)) {
            Ok(forwarded) => forwarded,
            Err(why) => return Ok(refusal(&ErrorCode::InvalidRequest.because(why))),
        };
        let count = forwarded.messages.len();
        let dead_letters = forwarded.dead_letters;
        let mut refused = self.take_beyond_limits(&topic, &mut forwarded).await?;
        if !forwarded.messages.is_empty() {
            let admitted = self.admit(room, publish_bytes(bytes.len(), count)).await;
            let published = forwarded.messages.len() as u64;
            let body_bytes: usize = forwarded.messages.iter().map(|message| message.body.len()).sum();
            self.metrics.published_bytes.increment(body_bytes as u64);
            let account = account_of(request).map_or(0, |account| crc32c::crc32c(account.name.as_bytes()));
            let broker = self.broker_after_set_up(request, &topic).await;
            let ticket = broker.accept_forwarded(&topic, forwarded, account.into(), Some(admitted));
            match self.await_receipt(request, &topic, ticket, published).await {
                Ok(Receipt::Forwarded(refusals)) => refused.extend(refusals.iter().map(|refusal| RefusedMessage {
                    number: refusal.number,
                    reason: refusal.why.to_string(),
                })),
                Ok(Receipt::OtherNewest(newest)) => {
                    return Reply::serialized(&ForwardAnswer {
                        newest: Some(MessageMark {
                            number: newest.number.get(),
                            fingerprint: newest.fingerprint,
                        }),
                        max_msg_size: limits.max_msg_size as u64,
                        ..ForwardAnswer::default()
                    });
                }
                Ok(Receipt::Unchecked | Receipt::Checked { .. }) => return Err(HttpError::internal("INTERNAL_ERROR")),
                Err(error) => return publish_error(error),
            }
        }
        if let Some(last) = refused.last() {
            self.note_refusal(request, &last.reason);
        } else if dead_letters > 0 {
            self.note_refusal(request, format!("it has reported dead letters ({dead_letters})"));
        }
        Reply::serialized(&ForwardAnswer {
            accepted: (count - refused.len()) as u64,
            refused,
            newest: None,
            max_msg_size: limits.max_msg_size as u64,
        })
    }

    /// Takes the messages out of the request that this node's limits refuse.
    async fn take_beyond_limits(
        &self,
        topic: &TopicName,
        forwarded: &mut ForwardRequest,
    ) -> Result<Vec<RefusedMessage>, HttpError> {
        let limits = &self.config.limits;
        let mut delay_ms_max = limits.max_req_timeout_ms;
        let mut delays = forwarded.messages.iter().map(|message| u64::from(message.defer_ms));
        if delays.any(|delay_ms| delay_ms > delay_ms_max) {
            let max_defer = Box::pin(self.broker.max_defer(topic)).await;
            let max_defer = max_defer.map_err(|_| HttpError::unavailable("TIMED_OUT"))?;
            delay_ms_max = delay_ms_max.max(max_defer.map_or(0, |max| max.as_millis() as u64));
        }
        let mut refused = Vec::new();
        forwarded.messages.retain(|message| {
            let reason = if message.body.len() > limits.max_msg_size {
                RefusedMessage::too_big(message.body.len(), limits.max_msg_size as u64)
            } else if u64::from(message.defer_ms) > delay_ms_max {
                format!(
                    "the delay of {} ms is longer than the {delay_ms_max} ms that the cluster allows",
                    message.defer_ms
                )
            } else {
                return true;
            };
            let number = message.number;
            refused.push(RefusedMessage { number, reason });
            false
        });
        Ok(refused)
    }
}
