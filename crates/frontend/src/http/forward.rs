//! POST /forward: the messages of a forwarding node. They pass the checks of /mpub, but a bad one is refused alone.
//! POST /forward/report: how that node is.

use nsquorum_admin::topic_argument;
use nsquorum_api::ErrorCode;
use nsquorum_api::forward::{
    Expected, ForwardAnswer, ForwardRequest, OVERHEAD_BYTES_MAX, RefusedMessage, WITNESS_HEADER,
};
use nsquorum_api::host_report::{HostReport, REPORT_BYTES_MAX};
use nsquorum_broker::publish_bytes;
use nsquorum_environment::run_long;
use nsquorum_http::{BodyError, HttpError, Reply, Request, account_of};
use nsquorum_protocol::TopicName;

use super::bodies::ArrivedBody;
use super::publish::publish_error;
use super::{HttpFrontend, HttpResult, query, refusal};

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
        let body = self.body(request, bytes_max).await;
        let witness = request.headers().get(WITNESS_HEADER).map(|value| value.as_bytes());
        let expected = match Expected::parse(request.uri().query().unwrap_or_default(), witness) {
            Ok(expected) => expected,
            Err(error) => return Ok(refusal(&error)),
        };
        if let Err(error) = self.broker.cluster().learn_identity().await {
            return Ok(refusal(&error));
        }
        if let Err(error) = self
            .broker
            .cluster()
            .refuse_host_in_drill(self.admin.cluster, expected.cluster)
        {
            return Ok(refusal(&error));
        }
        if self.admin.cluster.is_drill() && expected.cluster.is_none() {
            let why = "this cluster is a drill, and takes a new host only if all its addresses lead here";
            return Ok(refusal(&ErrorCode::InvalidRequest.because(why)));
        }
        // Before the body is judged: the limits of another cluster must make no dead letter.
        if expected.excludes(self.broker.cluster().cluster_identity(self.admin.cluster)) {
            return self.forward_reply(ForwardAnswer::default());
        }
        let ArrivedBody { bytes, room } = match body {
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
        forwarded.expected = expected;
        // This node must know of the restore that the host has heard of.
        if forwarded.is_resend()
            && let Err(error) = self.broker.cluster().catch_up().await
        {
            return Ok(refusal(&error));
        }
        let dead_letters = forwarded.dead_letters;
        let beyond_limits = self.take_beyond_limits(&topic, &mut forwarded).await?;
        let count = forwarded.messages.len();
        let mut answer = ForwardAnswer::default();
        if count > 0 {
            let admitted = self.admit(room, publish_bytes(bytes.len(), count)).await;
            let body_bytes: usize = forwarded.messages.iter().map(|message| message.body.len()).sum();
            self.metrics.published_bytes.increment(body_bytes as u64);
            let account = account_of(request).map_or(0, |account| crc32c::crc32c(account.name.as_bytes()));
            let broker = self.broker_after_set_up(request, &topic).await;
            let ticket = broker.accept_forwarded(&topic, forwarded, account.into(), Some(admitted));
            answer = match self.await_receipt(request, &topic, ticket, count as u64, None).await {
                Ok(receipt) => receipt
                    .into_forward_answer(count)
                    .ok_or(HttpError::internal("INTERNAL_ERROR"))?,
                Err(error) => return publish_error(error),
            };
        } else if let Some(mark) = expected.mark {
            answer.gap = match self.broker.leaders().gap_at(&topic, mark, expected.witness).await {
                Ok(gap) => gap,
                Err(error) => return Ok(refusal(&error)),
            };
        }
        if answer.newest.is_some() || answer.gap.is_some() {
            return self.forward_reply(answer);
        }
        answer.refused.splice(..0, beyond_limits);
        if let Some(last) = answer.refused.last() {
            self.note_refusal(request, &last.reason);
        } else if dead_letters > 0 {
            self.note_refusal(request, format!("it has reported dead letters ({dead_letters})"));
        }
        self.forward_reply(answer)
    }

    fn forward_reply(&self, mut answer: ForwardAnswer) -> HttpResult {
        answer.max_msg_size = self.config.limits.max_msg_size as u64;
        answer.cluster = Some(self.broker.cluster().cluster_identity(self.admin.cluster));
        Reply::serialized(&answer)
    }

    pub(super) async fn take_host_report(&self, request: &mut Request) -> HttpResult {
        if let Err(error) = self.broker.cluster().learn_identity().await {
            return Ok(refusal(&error));
        }
        let report = match self.body(request, REPORT_BYTES_MAX).await {
            Ok(body) => HostReport::parse(&body.bytes),
            Err(BodyError::TooLong) => {
                Err(ErrorCode::BodyTooBig.because(format!("a report has at most {REPORT_BYTES_MAX} bytes")))
            }
            Err(BodyError::Broken) => Err(ErrorCode::InvalidRequest.because("the body has not arrived whole")),
        };
        let account = self.config.access.limiting_account(request);
        let answering = async {
            self.admin
                .monitor
                .take_host_report(self.admin.cluster, account.as_deref(), report?)
                .await
        };
        match answering.await {
            Ok(answer) => Reply::serialized(&answer),
            Err(error) => Ok(refusal(&error)),
        }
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
            let max_defer = Box::pin(self.broker.leaders().max_defer(topic)).await;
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
