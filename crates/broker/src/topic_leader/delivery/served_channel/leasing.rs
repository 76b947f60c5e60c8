//! How a message comes to be held under a lease over HTTP: from a poll, or from an earlier leader.

use std::time::Duration;

use nsquorum_environment::Monotonic;
use nsquorum_topic::{ChannelIncarnation, Lease, TopicState};

use super::ServedChannel;
use super::channel_consumers::ConsumerId;
use super::in_flight::InFlight;
use super::polled::{Holding, LeaseTerms, Stage};
use crate::consuming::leases::DeliveryToken;
use crate::consuming::subscription::SubscriptionId;

/// A leader that has lost its majority may grant extensions for a moment after its successor has begun.
const PREDECESSOR_MARGIN: Duration = Duration::from_secs(2);

impl ServedChannel {
    /// Takes a delivery over from a poll. False if the poll does not hold it, and has not had it taken over before.
    pub(in crate::topic_leader) fn lease(&mut self, token: &DeliveryToken, terms: LeaseTerms, now: Monotonic) -> bool {
        let Some(held) = self.in_flight.get_mut(&token.seq) else {
            return false;
        };
        let leased = token.leased();
        if held.is(token) {
            let holding = Holding {
                holder: self.polled.shared_name(self.consumers.name_of(held.consumer)),
                poll: terms.poll,
                request: terms.request,
                latest_end: terms.latest_end,
                is_logged: terms.is_logged,
                stage: Stage::Unanswered,
            };
            self.polled.add(token.seq, holding, terms.length);
            let deadline_max = now + terms.length_max;
            self.polled.table.begin(leased, now, deadline_max, deadline_max);
            self.consumers.handed_over(held.consumer);
            held.consumer = ConsumerId::local(SubscriptionId::POLLED);
            held.delivery = leased.delivery;
        }
        held.is(&leased)
    }

    /// Holds a lease of an earlier leader for its full length, because that one may just have extended it.
    pub(in crate::topic_leader) fn inherit(
        &mut self,
        channel: ChannelIncarnation,
        lease: &Lease,
        deadline_max: Monotonic,
        state: &TopicState,
        now: Monotonic,
    ) {
        let token = DeliveryToken {
            channel,
            seq: lease.seq,
            attempts: lease.attempts,
            term: lease.delivery.term,
            delivery: lease.delivery.number,
        };
        let held = InFlight::claimed(ConsumerId::local(SubscriptionId::POLLED), &token);
        if !self.hold(lease.seq, held, state) {
            return;
        }
        let holding = Holding {
            holder: self.polled.shared_name(&lease.holder),
            poll: lease.poll,
            // An unnamed poll has its request's id, so that request can still abandon the lease.
            request: lease.poll,
            latest_end: lease.latest_end,
            is_logged: true,
            stage: Stage::Inherited,
        };
        self.polled.add(lease.seq, holding, lease.length);
        let deadline = deadline_max.min(now + lease.length + PREDECESSOR_MARGIN);
        self.polled.table.begin(token, now, deadline, deadline_max);
    }

    /// An earlier delivery of a claimed message that is in flight, if the claim ends it. A lease that this leader has
    /// renewed stays, because its worker was promised that time.
    pub(in crate::topic_leader) fn superseded_delivery(&self, claimed: &DeliveryToken) -> Option<DeliveryToken> {
        let held = self.in_flight.get(&claimed.seq)?.token(claimed.channel, claimed.seq);
        let is_earlier = held.leased().id() < claimed.leased().id();
        let holding = self.polled.holding(claimed.seq);
        let is_promised = holding.is_some_and(|holding| holding.stage != Stage::Inherited);
        (is_earlier && !is_promised).then_some(held)
    }

    /// The leadership ends. The next leader finds these leases in the log, or their workers never got an answer.
    pub(in crate::topic_leader) fn forget_logged_leases(&mut self) {
        for seq in self.polled.logged_or_unanswered() {
            self.in_flight.remove(&seq);
            self.polled.remove(seq);
        }
    }
}
