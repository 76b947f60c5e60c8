//! How many large requests share the line to the cluster, and how long each may take.
//!
//! Buffers and proxies hide how far a request has got, so a narrow line shows only in the time that it takes. A large
//! request that has failed at all other addresses gets more time. If it needs that time, the line counts as narrow:
//! all large requests get more time, and fewer go at once. Each quick answer lets one more go.

use std::time::Duration;

use nsquorum_broker::FORWARD_REQUESTS_MAX;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};

/// Twice the usual `--publish-timeout`. A request gets more time for its bytes.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);
const USUAL_BYTES_PER_SECOND: usize = 100_000;
/// The cluster's nodes give up on a request that arrives more slowly.
const NARROW_BYTES_PER_SECOND: usize = 8 << 10;
/// Smaller requests never wait for a turn.
const LARGE_BYTES_MIN: usize = 16 << 10;

pub(super) struct Line {
    free_turns: Semaphore,
    /// How many large requests may be under way; at least one. Below [`FORWARD_REQUESTS_MAX`] the line is narrow.
    turns: Mutex<usize>,
}

/// A request's place on the line, until it is dropped.
pub(super) struct Turn<'a> {
    line: &'a Line,
    /// `None` for a small request.
    permit: Option<SemaphorePermit<'a>>,
    /// What the request may take on a line that is not narrow.
    pub(super) usual_time: Duration,
    pub(super) time_max: Duration,
}

fn time_for(bytes: usize, bytes_per_second: usize) -> Duration {
    ANSWER_TIME_MAX + Duration::from_secs((bytes / bytes_per_second) as u64)
}

impl Line {
    pub(super) const fn new() -> Self {
        Self {
            free_turns: Semaphore::const_new(FORWARD_REQUESTS_MAX),
            turns: Mutex::new(FORWARD_REQUESTS_MAX),
        }
    }

    /// Waits until a request with so many bytes may go. Requests go in the order of their calls.
    pub(super) async fn turn(&self, bytes: usize, has_failed_elsewhere: bool) -> Turn<'_> {
        let usual_time = time_for(bytes, USUAL_BYTES_PER_SECOND);
        let mut turn = Turn {
            line: self,
            permit: None,
            usual_time,
            time_max: usual_time,
        };
        if bytes >= LARGE_BYTES_MIN {
            // The semaphore is never closed.
            turn.permit = self.free_turns.acquire().await.ok();
            if has_failed_elsewhere || *self.turns.lock() < FORWARD_REQUESTS_MAX {
                turn.time_max = time_for(bytes, NARROW_BYTES_PER_SECOND);
            }
        }
        turn
    }
}

impl Turn<'_> {
    /// Whether the request gets more than the usual time.
    pub(super) fn is_patient(&self) -> bool {
        self.time_max > self.usual_time
    }

    /// The request has had no answer in its time.
    pub(super) fn timed_out(self) {
        if self.is_patient() {
            self.narrow();
        }
    }

    /// From now on only as many large requests may go at once as are under way beside this one, and at least one.
    fn narrow(self) {
        let Some(permit) = self.permit else { return };
        let mut turns = self.line.turns.lock();
        *turns -= self.line.free_turns.forget_permits(FORWARD_REQUESTS_MAX);
        if *turns > 1 {
            permit.forget();
            *turns -= 1;
        }
    }

    /// The cluster has taken the request after this time.
    pub(super) fn answered(self, took: Duration) {
        if took > self.usual_time {
            return self.timed_out();
        }
        let mut turns = self.line.turns.lock();
        if self.permit.is_some() && *turns < FORWARD_REQUESTS_MAX {
            self.line.free_turns.add_permits(1);
            *turns += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use super::*;

    const LARGE: usize = 900_000;
    const SECOND: Duration = Duration::from_secs(1);

    fn turn_now(line: &Line, bytes: usize) -> Option<Turn<'_>> {
        match pin!(line.turn(bytes, true)).poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(turn) => Some(turn),
            Poll::Pending => None,
        }
    }

    fn all_turns(line: &Line) -> Vec<Turn<'_>> {
        std::iter::from_fn(|| turn_now(line, LARGE)).collect()
    }

    /// The time of a request at its first address, which then times out.
    async fn time_out_at_first_address(line: &Line) -> Duration {
        let turn = line.turn(LARGE, false).await;
        let time_max = turn.time_max;
        turn.timed_out();
        time_max
    }

    #[tokio::test]
    async fn one_address_that_hangs_does_not_make_the_line_narrow_but_a_slow_answer_does() {
        let line = Line::new();
        assert_eq!(time_out_at_first_address(&line).await, 19 * SECOND);
        assert_eq!(time_out_at_first_address(&line).await, 19 * SECOND);
        turn_now(&line, LARGE).unwrap().answered(30 * SECOND);
        assert_eq!(time_out_at_first_address(&line).await, 119 * SECOND);
    }

    #[test]
    fn after_timeouts_one_large_request_goes_and_small_ones_do_not_wait() {
        let line = Line::new();
        let first: Vec<Turn<'_>> = (0..10).filter_map(|_| turn_now(&line, LARGE)).collect();
        first.into_iter().for_each(Turn::timed_out);
        let next = all_turns(&line);
        assert_eq!(next.len(), 1);
        assert_eq!(next[0].time_max, 119 * SECOND);
        assert_eq!(turn_now(&line, 500).unwrap().time_max, 10 * SECOND);
    }

    #[test]
    fn only_quick_answers_to_large_requests_widen_the_line_again() {
        let line = Line::new();
        turn_now(&line, 500).unwrap().timed_out();
        assert_eq!(all_turns(&line).len(), FORWARD_REQUESTS_MAX);
        turn_now(&line, LARGE).unwrap().timed_out();
        turn_now(&line, 500).unwrap().answered(SECOND);
        turn_now(&line, LARGE).unwrap().answered(30 * SECOND);
        assert_eq!(all_turns(&line).len(), 1);
        for _ in 0..100 {
            turn_now(&line, LARGE).unwrap().answered(SECOND);
        }
        assert_eq!(all_turns(&line).len(), FORWARD_REQUESTS_MAX);
    }
}
