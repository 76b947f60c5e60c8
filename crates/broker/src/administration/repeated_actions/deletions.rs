//! Tells nsqadmin's Delete from its Tombstone. Both send the same request: one to every node, the other to one node.

use std::collections::BTreeMap;
use std::time::Duration;

use nsquorum_environment::Monotonic;
use nsquorum_ids::NodeId;

/// NSQ's nsqlookupd hides a tombstoned node for 45 s, so a Delete in that time leaves it out.
const REMEMBERED_FOR: Duration = Duration::from_secs(60);
/// Between the requests of one click. nsqadmin may wait 2 s for a node that does not answer.
const GAP_MAX: Duration = Duration::from_millis(2500);

/// When nsqadmin has last asked each node to delete a topic.
#[derive(Debug, Default)]
pub(crate) struct DeletionRequests {
    asked_at: BTreeMap<NodeId, Monotonic>,
}

impl DeletionRequests {
    /// Notes a request, and says whether it completes a Delete: all listed nodes were asked, the last two in one click.
    pub(crate) fn add(&mut self, node: NodeId, listed_count: usize, now: Monotonic) -> bool {
        self.asked_at
            .retain(|other, at| *other != node && now.since(*at) < REMEMBERED_FOR);
        let follows_another = self.asked_at.values().any(|at| now.since(*at) < GAP_MAX);
        self.asked_at.insert(node, now);
        listed_count == 1 || (follows_another && self.asked_at.len() >= listed_count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether each request, by node and second, deletes a topic with three listed nodes.
    fn deletes<const N: usize>(asked: [(u64, u64); N]) -> [bool; N] {
        let mut requests = DeletionRequests::default();
        asked.map(|(node, second)| requests.add(NodeId::new(node), 3, Monotonic::START + Duration::from_secs(second)))
    }

    #[test]
    fn a_delete_takes_effect_at_its_last_node_also_after_a_tombstone() {
        assert_eq!(deletes([(1, 0), (2, 0), (3, 2)]), [false, false, true]);
        assert_eq!(deletes([(1, 0), (2, 40), (3, 40)]), [false, false, true]);
    }

    #[test]
    fn tombstones_delete_nothing() {
        assert_eq!(deletes([(1, 0), (2, 3), (3, 6), (3, 7)]), [false; 4]);
        assert_eq!(deletes([(1, 0), (2, 70), (3, 70)]), [false; 3]);
    }
}
