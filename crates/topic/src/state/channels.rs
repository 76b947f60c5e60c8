//! The channels of a topic, and what would otherwise have to be asked of each of them: with thousands of channels a
//! message must cost no more than with one.

use std::collections::{BTreeMap, BTreeSet};

use nsquorum_protocol::ChannelName;

use crate::channel::Channel;
use crate::{ChannelIncarnation, Seq};

/// What is known of all channels together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Totals {
    /// Requeued messages.
    pub(super) exceptions: u64,
    /// Numbers finished above the floors.
    pub(super) out_of_order: u64,
    /// What those take in the encoded state.
    pub(super) out_of_order_bytes: u64,
    /// What the withdrawn numbers take there.
    pub(super) withdrawn_bytes: u64,
    pub(super) failures: usize,
    pub(super) milestone_bytes: u64,
}

/// See the module documentation. Only the channels themselves are encoded; the rest follows from them.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Channels {
    /// In boxes, because a map has room for 11 values from the first on, and most topics have few channels.
    by_incarnation: BTreeMap<ChannelIncarnation, Box<Channel>>,
    by_name: BTreeMap<ChannelName, ChannelIncarnation>,
    floors: BTreeSet<(Seq, ChannelIncarnation)>,
    totals: Totals,
}

/// What a change of a channel may change outside of it.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Share {
    floor: Seq,
    totals: Totals,
}

impl Share {
    fn of(channel: &Channel) -> Self {
        Self {
            floor: channel.floor(),
            totals: Totals {
                exceptions: channel.exceptions().len() as u64,
                out_of_order: channel.finished_above_floor_count(),
                out_of_order_bytes: channel.out_of_order_bytes(),
                withdrawn_bytes: channel.withdrawn.encoded_bytes_max(),
                failures: channel.failures.len(),
                milestone_bytes: channel.milestones.encoded_bytes(),
            },
        }
    }
}

impl Channels {
    pub(super) fn insert(&mut self, channel: Channel) {
        let id = channel.incarnation();
        self.remove(id);
        self.add_share(id, Share::of(&channel));
        self.by_name.insert(channel.name().clone(), id);
        self.by_incarnation.insert(id, Box::new(channel));
    }

    pub(super) fn remove(&mut self, id: ChannelIncarnation) -> Option<Channel> {
        let removed = self.by_incarnation.remove(&id)?;
        self.remove_share(id, Share::of(&removed));
        self.by_name.remove(removed.name());
        Some(*removed)
    }

    pub(super) fn get(&self, id: ChannelIncarnation) -> Option<&Channel> {
        self.by_incarnation.get(&id).map(Box::as_ref)
    }

    pub(super) fn named(&self, name: &ChannelName) -> Option<&Channel> {
        self.get(*self.by_name.get(name)?)
    }

    /// By incarnation: oldest first.
    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = &Channel> + ExactSizeIterator + '_ {
        self.by_incarnation.values().map(Box::as_ref)
    }

    pub(super) fn len(&self) -> usize {
        self.by_incarnation.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_incarnation.is_empty()
    }

    /// Whether no two channels have the same name. Bytes that were made up may say so.
    pub(super) fn have_distinct_names(&self) -> bool {
        self.by_name.len() == self.by_incarnation.len()
    }

    /// Changes a channel, if it is there.
    pub(super) fn change<T>(&mut self, id: ChannelIncarnation, change: impl FnOnce(&mut Channel) -> T) -> Option<T> {
        let channel = self.by_incarnation.get_mut(&id)?;
        let before = Share::of(channel);
        let changed = change(channel);
        let after = Share::of(channel);
        if before != after {
            self.remove_share(id, before);
            self.add_share(id, after);
        }
        Some(changed)
    }

    /// Changes all channels. Costs as much as there are.
    pub(super) fn change_all(&mut self, mut change: impl FnMut(&mut Channel)) {
        let ids: Vec<ChannelIncarnation> = self.by_incarnation.keys().copied().collect();
        for id in ids {
            self.change(id, &mut change);
        }
    }

    /// The channels that have unfinished numbers below `end`, or may get some.
    pub(super) fn with_floor_below(&self, end: Seq) -> impl Iterator<Item = &Channel> + '_ {
        let below = self.floors.range(..(end, ChannelIncarnation::default()));
        below.filter_map(|(_, id)| self.get(*id))
    }

    /// The lowest unfinished number of all channels; `None` without channels.
    pub(super) fn lowest_floor(&self) -> Option<Seq> {
        self.floors.first().map(|(floor, _)| *floor)
    }

    pub(super) const fn totals(&self) -> Totals {
        self.totals
    }

    fn add_share(&mut self, id: ChannelIncarnation, share: Share) {
        self.floors.insert((share.floor, id));
        self.totals.withdrawn_bytes += share.totals.withdrawn_bytes;
        self.totals.failures += share.totals.failures;
        self.totals.milestone_bytes += share.totals.milestone_bytes;
        self.totals.exceptions += share.totals.exceptions;
        self.totals.out_of_order += share.totals.out_of_order;
        self.totals.out_of_order_bytes += share.totals.out_of_order_bytes;
    }

    fn remove_share(&mut self, id: ChannelIncarnation, share: Share) {
        self.floors.remove(&(share.floor, id));
        self.totals.withdrawn_bytes -= share.totals.withdrawn_bytes;
        self.totals.failures -= share.totals.failures;
        self.totals.milestone_bytes -= share.totals.milestone_bytes;
        self.totals.exceptions -= share.totals.exceptions;
        self.totals.out_of_order -= share.totals.out_of_order;
        self.totals.out_of_order_bytes -= share.totals.out_of_order_bytes;
    }
}
