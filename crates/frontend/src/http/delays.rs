//! The delay of a publish over HTTP. It is kept, or refused with its cause and its limit.

use std::time::Duration;

use nsquorum_api::ErrorCode;
use nsquorum_http::{HttpError, Query, Reply, Request};
use nsquorum_protocol::TopicName;

use super::{HttpFrontend, refusal};

/// A delay in milliseconds, or why it is refused.
type Delay = Result<u32, String>;

impl HttpFrontend {
    /// The parameter `defer`. Fails if the topic's limit cannot be learned.
    pub(super) async fn defer_argument(&self, arguments: &Query, topic: &TopicName) -> Result<Delay, HttpError> {
        if arguments.get("delay").is_some() {
            return Ok(Err("the parameter for a delay is defer, in milliseconds".to_owned()));
        }
        let Some(text) = arguments.get("defer") else {
            return Ok(Ok(0));
        };
        let parsed = std::str::from_utf8(text).ok().and_then(|text| text.parse::<i64>().ok());
        match parsed.and_then(|ms| u32::try_from(ms).ok()) {
            Some(delay_ms) => self.check_delay(delay_ms, topic).await,
            None => Ok(Err(format!(
                "defer is a whole number of milliseconds, from 0 to {}",
                u32::MAX
            ))),
        }
    }

    pub(super) async fn check_delay(&self, delay_ms: u32, topic: &TopicName) -> Result<Delay, HttpError> {
        let node_max = Duration::from_millis(self.config.limits.max_req_timeout_ms);
        let delay = Duration::from_millis(delay_ms.into());
        if delay <= node_max {
            return Ok(Ok(delay_ms));
        }
        let max_defer = Box::pin(self.broker.leaders().max_defer(topic)).await;
        let longer_than =
            |limit: &str, max: Duration| format!("the delay is longer than {limit} of {} ms", max.as_millis());
        Ok(match max_defer.map_err(|_| HttpError::unavailable("TIMED_OUT"))? {
            Some(max) if delay <= max => Ok(delay_ms),
            Some(max) => Err(longer_than("the topic's max_defer", max)),
            None if self.broker.forwards() => Err(format!(
                "{}: a forwarding node takes no longer one, whatever the topic's max_defer is",
                longer_than("its own --max-req-timeout", node_max)
            )),
            None => Err(format!(
                "{}; the topic's setting max_defer allows more",
                longer_than("--max-req-timeout", node_max)
            )),
        })
    }

    pub(super) fn refuse_delay(&self, request: &Request, why: &str) -> Reply {
        self.note_refusal(request, format!("INVALID_DEFER: {why}"));
        refusal(&ErrorCode::InvalidDefer.because(why))
    }
}
