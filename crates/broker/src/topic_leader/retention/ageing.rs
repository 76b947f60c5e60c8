//! Under `--erase-within`, a young leadership saves the age of messages often. Only an entry saves it, so with frequent
//! restarts the messages of a quiet topic would never expire.

use std::time::Duration;

use nsquorum_environment::Monotonic;
use nsquorum_topic::{Event, LogTime, TopicState};

use crate::topic_leader::served_topic::ServedTopic;
use crate::topic_leader::shared::Shared;

/// At most this part of a leadership is lost.
const LOST_PART: u32 = 8;
const PAUSES_PER_DEADLINE_MAX: u32 = 64;
const FIRST_PAUSE_MAX: Duration = Duration::from_secs(60);
/// Releases come so often anyway.
const PAUSE_MAX: Duration = Duration::from_secs(3600);

#[derive(Debug)]
pub(super) struct Ageing {
    /// `None` without the flag.
    first_pause: Option<Duration>,
    led_since: LogTime,
    proposed_at: LogTime,
}

impl Ageing {
    pub(super) fn new(state: &TopicState, erase_within: Option<Duration>) -> Self {
        Self {
            first_pause: erase_within.map(|within| (within / PAUSES_PER_DEADLINE_MAX).min(FIRST_PAUSE_MAX)),
            led_since: state.time(),
            proposed_at: state.time(),
        }
    }

    pub(super) fn due_at(&self, topic: &ServedTopic) -> Option<Monotonic> {
        let first_pause = self.first_pause?;
        let state = &topic.state;
        let has_ageing = state.kept_from() < state.next_seq() || !state.copies().numbers().is_empty();
        let led_for = Duration::from_nanos(state.time().get().saturating_sub(self.led_since.get()));
        let pause = first_pause.max(led_for / LOST_PART);
        let is_under_way = self.proposed_at > state.time();
        if !has_ageing || !state.has_histories() || is_under_way || pause >= PAUSE_MAX {
            return None;
        }
        Some(topic.when(state.time().plus_ms(pause.as_millis() as u32)))
    }

    pub(super) fn step(&mut self, shared: &mut Shared<'_>, now: Monotonic) {
        if self.due_at(shared.topic).is_some_and(|due| due <= now) {
            self.proposed_at = shared.topic.clock(now);
            // This event forgets no message. Its entry saves the log's time.
            shared.pipeline.command(Event::ForgetGivenUp { below: 0 }, None);
        }
    }
}
