//! The numbers of groups: the next one, those that are reserved for uploads, and those whose data is to be deleted.

use std::collections::{BTreeMap, BTreeSet};

use nsquorum_ids::{GroupId, NodeId};
use serde::{Deserialize, Serialize};

/// A group number under which a node stores an upload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Reservation {
    node: u64,
    /// Random. By it the node knows which of its uploads this is.
    token: u64,
}

/// Which group numbers are given out, reserved for uploads, or deleted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Groups {
    pub(super) next_group: u64,
    /// Deleted groups, and the nodes that may still have their data. A node keeps groups that are unknown here.
    pub(super) tombstones: BTreeMap<u64, BTreeSet<u64>>,
    /// Groups that are no topics yet, because their logs are being uploaded.
    pub(super) reserved: BTreeMap<u64, Reservation>,
}

impl Groups {
    pub(super) fn new() -> Self {
        Self {
            next_group: GroupId::METADATA.get() + 1,
            ..Self::default()
        }
    }

    /// The lowest group number that was never given out.
    pub const fn next_group(&self) -> GroupId {
        GroupId::new(self.next_group)
    }

    /// Deleted groups whose data is to be deleted, with the replicas that have not reported it done.
    pub fn tombstones(&self) -> impl Iterator<Item = (GroupId, BTreeSet<NodeId>)> + '_ {
        self.tombstones
            .iter()
            .map(|(group, nodes)| (GroupId::new(*group), nodes.iter().copied().map(NodeId::new).collect()))
    }

    /// Whether the group is no topic yet, because its log is being uploaded.
    pub fn is_reserved(&self, group: GroupId) -> bool {
        self.reserved.contains_key(&group.get())
    }

    /// The reserved groups, ascending.
    pub(crate) fn reserved_groups(&self) -> impl Iterator<Item = GroupId> + '_ {
        self.reserved.keys().copied().map(GroupId::new)
    }

    /// The token of the node's upload for which the group is reserved.
    pub(crate) fn upload_token(&self, group: GroupId, node: NodeId) -> Option<u64> {
        let reservation = self.reserved.get(&group.get())?;
        (reservation.node == node.get()).then_some(reservation.token)
    }

    /// Every topic that is added from now on has this group or a higher one.
    pub(crate) fn lowest_future_group(&self) -> GroupId {
        self.reserved_groups().next().unwrap_or(self.next_group())
    }

    pub(super) fn mint(&mut self) -> Result<u64, String> {
        let group = self.next_group;
        self.next_group = group.checked_add(1).ok_or("no group number is left")?;
        Ok(group)
    }

    /// The numbers up to `last` are never given out.
    pub(super) fn skip_through(&mut self, last: u64) {
        self.next_group = self.next_group.max(last.saturating_add(1));
    }

    pub(super) fn reserve_group(&mut self, node: u64, token: u64) -> Result<(), String> {
        let reservation = Reservation { node, token };
        if self.reserved.values().any(|known| *known == reservation) {
            return Ok(());
        }
        let group = self.mint()?;
        self.reserved.insert(group, reservation);
        Ok(())
    }

    /// Returns the node that has the upload.
    pub(super) fn end_reservation(&mut self, group: u64) -> Option<u64> {
        Some(self.reserved.remove(&group)?.node)
    }

    pub(super) fn discard_upload(&mut self, group: u64) {
        if let Some(reservation) = self.reserved.remove(&group) {
            self.tombstones.insert(group, BTreeSet::from([reservation.node]));
        }
    }

    pub(super) fn add_tombstone(&mut self, group: u64, holders: BTreeSet<u64>) {
        self.tombstones.insert(group, holders);
    }

    pub(super) fn forget_group(&mut self, group: u64, node: u64) {
        if let Some(nodes) = self.tombstones.get_mut(&group) {
            nodes.remove(&node);
            if nodes.is_empty() {
                self.tombstones.remove(&group);
            }
        }
    }

    pub(super) fn forget_node(&mut self, node: u64) {
        // It will not say any more that it has deleted something.
        self.tombstones.retain(|_, nodes| {
            nodes.remove(&node);
            !nodes.is_empty()
        });
        self.reserved.retain(|_, reservation| reservation.node != node);
    }

    /// The node goes on alone.
    pub(super) fn begin_anew(&mut self, node: u64) {
        for group in std::mem::take(&mut self.reserved).into_keys() {
            self.tombstones.insert(group, BTreeSet::from([node]));
        }
        self.tombstones.retain(|_, nodes| {
            nodes.retain(|replica| *replica == node);
            !nodes.is_empty()
        });
    }
}
