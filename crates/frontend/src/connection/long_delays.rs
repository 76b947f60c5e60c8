//! A DPUB beyond `--max-req-timeout`: the connection pauses, and asks for the topic's `max_defer`.

use std::time::Duration;

use nsquorum_environment::Monotonic;
use nsquorum_protocol::{ProtocolError, TopicName};

use super::machine::Machine;
use super::request::Request;

/// So long a limit is used without asking again.
const KNOWN_FOR: Duration = Duration::from_secs(5);

impl Machine {
    pub(super) fn check_long_delay(&mut self, topic: TopicName, defer_ms: u64, now: Monotonic) -> Option<Request> {
        if self
            .defer_limit
            .as_ref()
            .is_some_and(|(of, max_ms, until)| *of == topic && defer_ms <= *max_ms && now < *until)
        {
            return None;
        }
        self.long_delay = Some((topic.clone(), defer_ms));
        Some(Request::MaxDefer(topic))
    }

    /// What the topic's leader has said.
    pub(crate) fn max_defer_known(&mut self, max: Result<Option<Duration>, nsquorum_api::Error>, now: Monotonic) {
        let Some((topic, defer_ms)) = self.long_delay.take() else {
            return;
        };
        let max_ms = match max {
            Ok(max) => max.map_or(self.config.limits.max_req_timeout_ms, |max| max.as_millis() as u64),
            Err(error) => return self.refuse(self.failures.told(ProtocolError::dpub_failed(error.detail)), now),
        };
        if defer_ms <= max_ms {
            self.defer_limit = Some((topic, max_ms, now + KNOWN_FOR));
        } else {
            let error = ProtocolError::delay_out_of_range(defer_ms, max_ms);
            self.note_refusal(Some(&topic), &error, now);
            self.refuse(self.failures.told(error), now);
        }
    }
}
