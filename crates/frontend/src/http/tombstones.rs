//! Tells nsqadmin's Tombstone from its Delete.
//!
//! Both buttons post `/topic/delete`. Only Tombstone asks for the statistics of all topics just before. Some pages do
//! that too, so a Delete that follows one of them at once is taken for a Tombstone.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use nsquorum_environment::Monotonic;
use nsquorum_http::{PossibleTombstone, Request, is_from_nsqadmin, names_in};
use parking_lot::Mutex;

const QUERY_OF_ALL_TOPICS: &str = "format=json&include_clients=false";
/// From the answer with the statistics to a Tombstone's next request. nsqadmin gives up on an answer after 5 s.
const FOLLOWS_WITHIN: Duration = Duration::from_secs(6);
const ANSWERS_MAX: usize = 64;
const TOPICS_MAX: usize = 16;

/// An answer with the statistics of all topics. It names no topic, so it stands for one Tombstone of each.
#[derive(Debug)]
struct Answer {
    at: Monotonic,
    used_for: BTreeSet<String>,
}

/// The answers that a node has lately sent nsqadmin, the newest first.
#[derive(Debug, Default)]
pub(super) struct TombstoneWatch(Mutex<VecDeque<Answer>>);

impl TombstoneWatch {
    /// To be called when a request that changes nothing has been answered.
    pub(super) fn note_answer(&self, request: &Request, now: Monotonic) {
        let uri = request.uri();
        if is_from_nsqadmin(request) && uri.path() == "/stats" && uri.query() == Some(QUERY_OF_ALL_TOPICS) {
            self.add_answer(now);
        }
    }

    /// Marks the request if it is a [`PossibleTombstone`].
    pub(super) fn mark(&self, request: &mut Request, now: Monotonic) {
        if is_from_nsqadmin(request)
            && request.uri().path() == "/topic/delete"
            && let Some(topic) = names_in(request.uri().query()).topic
            && self.use_answer(topic, now)
        {
            request.extensions_mut().insert(PossibleTombstone);
        }
    }

    fn add_answer(&self, at: Monotonic) {
        let mut answers = self.0.lock();
        answers.truncate(ANSWERS_MAX - 1);
        let used_for = BTreeSet::new();
        answers.push_front(Answer { at, used_for });
    }

    /// Whether an answer is left for a Tombstone of the topic.
    fn use_answer(&self, topic: String, now: Monotonic) -> bool {
        let mut answers = self.0.lock();
        answers.retain(|answer| now.since(answer.at) < FOLLOWS_WITHIN);
        let Some(oldest) = answers.iter_mut().rfind(|answer| !answer.used_for.contains(&topic)) else {
            return false;
        };
        if oldest.used_for.len() < TOPICS_MAX {
            oldest.used_for.insert(topic);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delete_of_another_topic_does_not_turn_a_tombstone_into_a_delete() {
        let watch = TombstoneWatch::default();
        watch.add_answer(Monotonic::START);
        let soon = Monotonic::START + Duration::from_secs(5);
        let marks = ["junk", "keep", "junk"].map(|topic| watch.use_answer(topic.to_owned(), soon));
        assert_eq!(marks, [true, true, false]);
        assert!(!watch.use_answer("other".to_owned(), Monotonic::START + FOLLOWS_WITHIN));
    }
}
