//! The delay of a publish over HTTP. It is kept, or refused with its cause and its limit.

use std::time::Duration;

use nsquorum_api::ErrorCode;
use nsquorum_http::{HttpError, Query, Request};
use nsquorum_protocol::TopicName;

use super::{HttpFrontend, HttpResult, refusal};

/// Why a publish does not get its delay.
pub(super) enum DelayError {
    /// With the cause and the limit.
    Invalid(String),
    /// The topic's leader has not told its `max_defer`.
    TimedOut,
}

impl HttpFrontend {
    /// The parameter `defer`, in milliseconds.
    pub(super) async fn defer_argument(&self, arguments: &Query, topic: &TopicName) -> Result<u32, DelayError> {
        if arguments.get("delay").is_some() {
            let why = "the parameter for a delay is defer, in milliseconds";
            return Err(DelayError::Invalid(why.to_owned()));
        }
        let Some(text) = arguments.get("defer") else {
            return Ok(0);
        };
        let parsed = std::str::from_utf8(text).ok().and_then(|text| text.parse::<i64>().ok());
        let Some(delay_ms) = parsed.and_then(|ms| u32::try_from(ms).ok()) else {
            let why = format!("defer is a whole number of milliseconds, from 0 to {}", u32::MAX);
            return Err(DelayError::Invalid(why));
        };
        self.check_delay(delay_ms, topic).await?;
        Ok(delay_ms)
    }

    pub(super) async fn check_delay(&self, delay_ms: u32, topic: &TopicName) -> Result<(), DelayError> {
        let node_max = Duration::from_millis(self.config.limits.max_req_timeout_ms);
        let delay = Duration::from_millis(delay_ms.into());
        if delay <= node_max {
            return Ok(());
        }
        let max_defer = Box::pin(self.broker.leaders().max_defer(topic)).await;
        let longer_than =
            |limit: &str, max: Duration| format!("the delay is longer than {limit} of {} ms", max.as_millis());
        let why = match max_defer.map_err(|_| DelayError::TimedOut)? {
            Some(max) if delay <= max => return Ok(()),
            Some(max) => longer_than("the topic's max_defer", max),
            None if self.broker.forwards() => format!(
                "{}: a forwarding node takes no longer one, whatever the topic's max_defer is",
                longer_than("its own --max-req-timeout", node_max)
            ),
            None => format!(
                "{}; the topic's setting max_defer allows more",
                longer_than("--max-req-timeout", node_max)
            ),
        };
        Err(DelayError::Invalid(why))
    }

    pub(super) fn refuse_delay(&self, request: &Request, error: DelayError) -> HttpResult {
        let DelayError::Invalid(why) = error else {
            return Err(HttpError::unavailable("TIMED_OUT"));
        };
        self.note_refusal(request, format!("INVALID_DEFER: {why}"));
        Ok(refusal(&ErrorCode::InvalidDefer.because(why)))
    }
}
