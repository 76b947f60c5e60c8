//! The polls that wait at the leader, and what each has got so far.

use std::collections::{BTreeMap, BTreeSet};

use nsquorum_environment::Monotonic;
use nsquorum_protocol::ChannelName;
use nsquorum_topic::{Channel, ChannelIncarnation, LogTime};

use super::lease_events::logs_all_leases;
use crate::consuming::leases::{Delivery, DeliveryToken};
use crate::consuming::poll::{Poll, PollName};
use crate::consuming::subscription::SubscriptionId;
use crate::topic_leader::delivery::ConsumerId;
use crate::topic_leader::outputs::Asker;

/// Who waits for the answer about a poll.
#[derive(Debug)]
pub(in crate::topic_leader) struct PollRequest {
    pub(in crate::topic_leader) asker: Asker,
    pub(in crate::topic_leader) channel: ChannelName,
    pub(in crate::topic_leader) name: PollName,
}

impl PollRequest {
    pub(super) const fn is_local(&self) -> bool {
        matches!(self.asker, Asker::Client(_))
    }

    pub(super) const fn consumer(&self) -> ConsumerId {
        let subscription = SubscriptionId::of_parked(self.name.request);
        match self.asker {
            Asker::Client(_) => ConsumerId::local(subscription),
            Asker::Node(proxy, _) => ConsumerId::at(proxy.node, subscription),
        }
    }
}

/// The leases of one poll in a batch.
#[derive(Debug)]
pub(super) struct ProposedLeases {
    pub(super) ticket: u64,
    pub(super) tokens: Vec<DeliveryToken>,
    pub(super) latest_end: LogTime,
}

#[derive(Debug)]
pub(super) struct Parked {
    pub(super) request: PollRequest,
    pub(super) poll: Poll,
    pub(super) channel: ChannelIncarnation,
    /// The end of its wait.
    pub(super) until: Monotonic,
    pub(super) deliveries: Vec<Delivery>,
    /// It has refused a delivery, and takes none behind that one.
    pub(super) has_refused: bool,
    pub(super) proposed: Option<ProposedLeases>,
}

impl Parked {
    pub(super) fn is_logged(&self, channel: &Channel) -> bool {
        self.poll.id.is_some() || logs_all_leases(channel)
    }
}

#[derive(Debug, Default)]
pub(super) struct ParkedPolls {
    pub(super) by_id: BTreeMap<ConsumerId, Parked>,
    deadlines: BTreeSet<(Monotonic, ConsumerId)>,
    /// Those that each step looks at. The others wait for a message or for their deadlines.
    pub(super) awake: BTreeSet<ConsumerId>,
}

impl ParkedPolls {
    pub(super) fn wake_at(&self) -> Option<Monotonic> {
        self.deadlines.first().map(|(until, _)| *until)
    }

    pub(super) fn wake_all_of(&mut self, channel: ChannelIncarnation) {
        let found = self.by_id.iter().filter(|(_, parked)| parked.channel == channel);
        self.awake.extend(found.map(|(id, _)| *id));
    }

    pub(super) fn wake_due(&mut self, now: Monotonic) {
        while let Some((until, id)) = self.deadlines.first().copied()
            && until <= now
        {
            self.deadlines.pop_first();
            self.awake.insert(id);
        }
    }

    pub(super) fn insert(&mut self, parked: Parked) {
        let id = parked.request.consumer();
        self.deadlines.insert((parked.until, id));
        self.by_id.insert(id, parked);
    }

    pub(super) fn remove(&mut self, id: ConsumerId) -> Option<Parked> {
        let parked = self.by_id.remove(&id)?;
        self.deadlines.remove(&(parked.until, id));
        self.awake.remove(&id);
        Some(parked)
    }
}
