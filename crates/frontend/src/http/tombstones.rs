//! Tells nsqadmin's Tombstone from its Delete.
//!
//! Both buttons post `/topic/delete`. Only Tombstone asks for the statistics of all topics just before. Some pages do
//! that too, so a Delete that follows one of them at once is taken for a Tombstone.

use std::collections::VecDeque;
use std::time::Duration;

use nsquorum_environment::Monotonic;
use nsquorum_http::{PossibleTombstone, Request, is_from_nsqadmin};
use parking_lot::Mutex;

const QUERY_OF_ALL_TOPICS: &str = "format=json&include_clients=false";
/// From the answer with the statistics to a Tombstone's next request. nsqadmin gives up on an answer after 5 s.
const FOLLOWS_WITHIN: Duration = Duration::from_secs(6);
const ANSWERS_MAX: usize = 64;

/// When a node has lately sent nsqadmin the statistics of all topics. Each answer stands for one Tombstone.
#[derive(Debug, Default)]
pub(super) struct TombstoneWatch(Mutex<VecDeque<Monotonic>>);

impl TombstoneWatch {
    /// To be called when a request that changes nothing has been answered.
    pub(super) fn note_answer(&self, request: &Request, now: Monotonic) {
        let uri = request.uri();
        if is_from_nsqadmin(request) && uri.path() == "/stats" && uri.query() == Some(QUERY_OF_ALL_TOPICS) {
            let mut answers = self.0.lock();
            answers.truncate(ANSWERS_MAX - 1);
            answers.push_front(now);
        }
    }

    /// Marks the request if it is a [`PossibleTombstone`].
    pub(super) fn mark(&self, request: &mut Request, now: Monotonic) {
        if is_from_nsqadmin(request) && request.uri().path() == "/topic/delete" {
            let mut answers = self.0.lock();
            answers.retain(|at| now.since(*at) < FOLLOWS_WITHIN);
            if answers.pop_back().is_some() {
                request.extensions_mut().insert(PossibleTombstone);
            }
        }
    }
}
