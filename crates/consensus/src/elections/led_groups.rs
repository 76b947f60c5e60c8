//! Which groups this node leads, and what each other node has been told of that: a step machine without a clock.
//!
//! Heartbeats name only what has changed since the one before on the same connection. The first one names everything.

use std::collections::BTreeMap;

use nsquorum_ids::{GroupId, NodeId};
use nsquorum_links::LinkEpoch;

use crate::peers::reports::{Led, LedNews};

/// What was sent to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Told {
    epoch: LinkEpoch,
    /// Up to this change.
    change: u64,
}

#[derive(Debug, Default)]
pub(super) struct LedGroups {
    led: BTreeMap<GroupId, Led>,
    /// How often something has changed.
    change: u64,
    /// The last change of each group that some node has not been told of, by group and by change.
    changed: BTreeMap<GroupId, u64>,
    changes: BTreeMap<u64, GroupId>,
    told: BTreeMap<NodeId, Told>,
}

impl LedGroups {
    /// This node leads the group, or `None`: it does not, or not so that others should rely on it.
    pub(super) fn set(&mut self, group: GroupId, led: Option<Led>) {
        let before = match led {
            Some(led) => self.led.insert(group, led),
            None => self.led.remove(&group),
        };
        if before == led {
            return;
        }
        self.change += 1;
        if let Some(earlier) = self.changed.insert(group, self.change) {
            self.changes.remove(&earlier);
        }
        self.changes.insert(self.change, group);
    }

    /// All nodes are told of this leadership at once. It may be over already: then the next heartbeat takes it back.
    pub(super) fn announced(&mut self, led: Led) {
        self.set(led.group, Some(led));
    }

    /// How many groups this node leads.
    pub(super) fn count(&self) -> usize {
        self.led.len()
    }

    /// Everything that it leads.
    fn all(&self) -> LedNews {
        LedNews::All(self.led.values().copied().collect())
    }

    /// What the node does not know yet.
    pub(super) fn news_for(&self, node: NodeId, epoch: LinkEpoch) -> LedNews {
        let Some(told) = self.told.get(&node).filter(|told| told.epoch == epoch) else {
            return self.all();
        };
        let (mut led, mut over) = (Vec::new(), Vec::new());
        for group in self.changes.range(told.change + 1..).map(|(_, group)| group) {
            match self.led.get(group) {
                Some(now) => led.push(*now),
                None => over.push(*group),
            }
        }
        LedNews::Changes { led, over }
    }

    /// The node will hear all of that, or the connection ends.
    pub(super) fn told(&mut self, node: NodeId, epoch: LinkEpoch) {
        let change = self.change;
        self.told.insert(node, Told { epoch, change });
    }

    /// Forgets changes that all nodes know. Those without a connection will be told everything.
    pub(super) fn forget_known(&mut self, is_linked: impl Fn(NodeId) -> bool) {
        self.told.retain(|node, _| is_linked(*node));
        let known = self.told.values().map(|told| told.change).min().unwrap_or(self.change);
        while let Some(change) = self.changes.first_entry().filter(|change| *change.key() <= known) {
            self.changed.remove(&change.remove());
        }
    }
}

#[cfg(test)]
mod tests {
    use nsquorum_ids::Term;

    use super::*;

    const PEERS: [NodeId; 2] = [NodeId::new(2), NodeId::new(3)];
    const EPOCH: LinkEpoch = LinkEpoch::new(1);

    fn led(group: u64, term: u64) -> Led {
        Led {
            group: GroupId::new(group),
            term: Term::new(term),
            serves: true,
        }
    }

    fn lead(led_groups: &mut LedGroups, groups: std::ops::Range<u64>, term: u64) {
        for group in groups {
            led_groups.set(GroupId::new(group), Some(led(group, term)));
        }
    }

    #[test]
    fn each_node_is_told_everything_once_and_then_what_changes() {
        let mut led_groups = LedGroups::default();
        lead(&mut led_groups, 0..3, 1);
        let everything = LedNews::All(vec![led(0, 1), led(1, 1), led(2, 1)]);
        let nothing = LedNews::Changes {
            led: vec![],
            over: vec![],
        };
        assert_eq!(led_groups.news_for(PEERS[0], EPOCH), everything);
        led_groups.told(PEERS[0], EPOCH);
        assert_eq!(led_groups.news_for(PEERS[0], EPOCH), nothing);
        assert_eq!(led_groups.news_for(PEERS[1], EPOCH), everything, "it was told nothing");
        assert_eq!(
            led_groups.news_for(PEERS[0], LinkEpoch::new(2)),
            everything,
            "a new connection"
        );

        led_groups.set(GroupId::new(1), None);
        lead(&mut led_groups, 0..1, 1);
        lead(&mut led_groups, 2..3, 5);
        let changes = LedNews::Changes {
            led: vec![led(2, 5)],
            over: vec![GroupId::new(1)],
        };
        assert_eq!(led_groups.news_for(PEERS[0], EPOCH), changes);
        assert_eq!(led_groups.news_for(PEERS[0], EPOCH), changes, "until it was sent");
        led_groups.told(PEERS[0], EPOCH);
        assert_eq!(led_groups.news_for(PEERS[0], EPOCH), nothing);
    }

    /// Otherwise the others would hear a leader that there is not, and never elect one.
    #[test]
    fn what_was_announced_too_late_is_taken_back() {
        let mut led_groups = LedGroups::default();
        led_groups.told(PEERS[0], EPOCH);
        led_groups.announced(led(7, 3));
        led_groups.set(GroupId::new(7), None);
        let taken_back = LedNews::Changes {
            led: vec![],
            over: vec![GroupId::new(7)],
        };
        assert_eq!(led_groups.news_for(PEERS[0], EPOCH), taken_back);
    }

    #[test]
    fn changes_that_all_nodes_know_take_no_room() {
        let mut led_groups = LedGroups::default();
        for peer in PEERS {
            led_groups.told(peer, EPOCH);
        }
        for term in 1..100 {
            lead(&mut led_groups, 0..10, term);
        }
        led_groups.told(PEERS[0], EPOCH);
        led_groups.forget_known(|_| true);
        assert_eq!(led_groups.changes.len(), 10, "the last change of each group");
        led_groups.forget_known(|node| node == PEERS[0]);
        assert!(led_groups.changes.is_empty() && led_groups.changed.is_empty());
        assert_eq!(led_groups.count(), 10);
    }
}
