//! After a link was made anew, each group that this node leads asks the peer's replica to confirm its log. They ask in
//! turns: a step machine without a clock.
//!
//! Thousands of questions at once would delay the link's keep-alives. The link would end, and the next one would bring
//! the same questions. So a group gets its turn when an earlier one has its answer, which adapts to both nodes' speed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use nsquorum_environment::Monotonic;
use nsquorum_ids::{GroupId, NodeId};

/// Questions under way to one peer at a time.
const UNDER_WAY_MAX: usize = 32;
/// A question without an answer keeps its place for so long. Its group goes on asking by itself.
const ANSWER_MAX: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Question {
    pub(super) group: GroupId,
    pub(super) peer: NodeId,
}

#[derive(Debug, Default)]
struct Link {
    /// The lowest goes first, because a node that starts opens its groups in that order.
    waiting: BTreeSet<GroupId>,
    /// With the time at which each was asked.
    under_way: BTreeMap<GroupId, Monotonic>,
}

#[derive(Debug, Default)]
pub(super) struct NewLinks(BTreeMap<NodeId, Link>);

impl NewLinks {
    pub(super) fn add(&mut self, question: Question) {
        self.0.entry(question.peer).or_default().waiting.insert(question.group);
    }

    /// The peer's link has ended or is another one.
    pub(super) fn forget(&mut self, peer: NodeId) {
        self.0.remove(&peer);
    }

    /// A question of the group that waits for its turn.
    pub(super) fn waiting_of(&self, group: GroupId) -> Option<Question> {
        let (peer, _) = self.0.iter().find(|(_, link)| link.waiting.contains(&group))?;
        Some(Question { group, peer: *peer })
    }

    /// It is asked now, whether or not it is its turn.
    pub(super) fn ask(&mut self, question: Question, now: Monotonic) {
        let link = self.0.entry(question.peer).or_default();
        link.waiting.remove(&question.group);
        link.under_way.insert(question.group, now);
    }

    /// Frees the places of questions that are answered or overdue.
    pub(super) fn settle(&mut self, now: Monotonic, is_answered: impl Fn(Question) -> bool) {
        for (&peer, link) in &mut self.0 {
            link.under_way
                .retain(|&group, asked| now.since(*asked) < ANSWER_MAX && !is_answered(Question { group, peer }));
        }
    }

    /// A question whose turn it is.
    pub(super) fn next(&self) -> Option<Question> {
        let mut with_room = self.0.iter().filter(|(_, link)| link.under_way.len() < UNDER_WAY_MAX);
        with_room.find_map(|(&peer, link)| link.waiting.first().map(|&group| Question { group, peer }))
    }

    pub(super) fn has_waiting(&self) -> bool {
        self.0.values().any(|link| !link.waiting.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: NodeId = NodeId::new(2);
    const NOW: Monotonic = Monotonic::START;

    fn of_groups(count: u64) -> NewLinks {
        let mut links = NewLinks::default();
        for group in (0..count).map(GroupId::new) {
            links.add(Question { group, peer: PEER });
        }
        links
    }

    fn ask_all(links: &mut NewLinks, now: Monotonic) -> Vec<u64> {
        let mut asked = Vec::new();
        while let Some(question) = links.next() {
            links.ask(question, now);
            asked.push(question.group.get());
        }
        asked
    }

    #[test]
    fn a_group_asks_when_an_earlier_one_has_its_answer_or_has_waited_too_long() {
        let mut links = of_groups(5000);
        assert_eq!(ask_all(&mut links, NOW), Vec::from_iter(0..32));
        links.settle(NOW, |question| question.group.get() < 2);
        assert_eq!(ask_all(&mut links, NOW), [32, 33]);
        links.settle(NOW + ANSWER_MAX, |_| false);
        assert_eq!(ask_all(&mut links, NOW + ANSWER_MAX), Vec::from_iter(34..66));
    }

    #[test]
    fn a_group_that_has_asked_out_of_turn_does_not_ask_again() {
        let mut links = of_groups(3);
        let question = links.waiting_of(GroupId::new(1)).unwrap();
        links.ask(question, NOW);
        assert_eq!(links.waiting_of(GroupId::new(1)), None);
        assert_eq!(ask_all(&mut links, NOW), [0, 2]);
    }

    #[test]
    fn a_slow_peer_holds_up_no_other_and_its_questions_end_with_its_link() {
        let mut links = of_groups(100);
        ask_all(&mut links, NOW);
        let other = Question {
            group: GroupId::new(7),
            peer: NodeId::new(3),
        };
        links.add(other);
        assert_eq!(ask_all(&mut links, NOW), [7]);
        links.forget(PEER);
        assert!(!links.has_waiting());
    }
}
