//! nsqadmin's Delete asks every node of a topic in turn. So a request at one node alone deletes nothing: it may be a
//! Tombstone, or come late from a node that has hung.

use std::time::Duration;

use nsquorum_environment::Monotonic;
use nsquorum_ids::NodeId;

/// Between the requests of one click. nsqadmin waits 5 s for a node that hangs.
const GAP_MAX: Duration = Duration::from_secs(6);

/// Where and when nsqadmin has last asked to delete a topic.
#[derive(Debug, Default)]
pub(crate) struct DeletionRequests {
    last: Option<(NodeId, Monotonic)>,
}

impl DeletionRequests {
    /// Notes a request, and says whether the same click has asked another node before.
    pub(crate) fn add(&mut self, node: NodeId, now: Monotonic) -> bool {
        let before = self.last.replace((node, now));
        before.is_some_and(|(other, at)| other != node && now.since(at) < GAP_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_request_right_after_one_at_another_node_is_of_the_same_click() {
        let mut requests = DeletionRequests::default();
        let mut add = |node, second| requests.add(NodeId::new(node), Monotonic::START + Duration::from_secs(second));
        assert_eq!(
            [add(1, 0), add(2, 7), add(2, 8), add(3, 13)],
            [false, false, false, true]
        );
    }
}
