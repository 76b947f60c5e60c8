//! Foresees which messages a batch makes deliverable to parked polls, so that their leases can go into that batch.
//!
//! An offer decides only who gets a message. Whether it may be delivered is decided as for any other, when the batch is
//! applied. So a wrong guess costs an entry, and breaks no rule.

use std::collections::BTreeSet;

use nsquorum_topic::{Attempts, Channel, Seq};

use super::Dispatcher;
use super::published_deferrals::PublishedDeferrals;
use super::served_channel::{ConsumerId, Offer, Recipient, ServedChannel};
use crate::consuming::leases::{DeliveryToken, LeaseOutcome};
use crate::topic_leader::pipeline::Proposal;
use crate::topic_leader::served_topic::ServedTopic;

/// A message that a batch makes deliverable.
#[derive(Clone, Copy, Debug)]
struct Coming {
    seq: Seq,
    /// 0 if that is not known.
    body_bytes: usize,
}

impl Dispatcher {
    /// Offers at most `count_max` messages to the parked polls, as long as it is their turn.
    pub(in crate::topic_leader) fn offer(
        &mut self,
        proposal: Proposal<'_>,
        count_max: usize,
        topic: &ServedTopic,
    ) -> Vec<(ConsumerId, DeliveryToken)> {
        let mut offers = Vec::new();
        for id in self.channels.with_room() {
            let Some((channel, served)) = topic.state.channel(id).zip(self.channels.get_mut(id)) else {
                continue;
            };
            if channel.is_paused() || channel.rules().rate.is_some() || !is_turn_of_parked(served) {
                continue;
            }
            let before = offers.len();
            let room = (count_max - before).min(room_in_flight(served, channel));
            let mut coming = next_of_keys(proposal, served, channel, &self.deferrals);
            if topic.state.queue.paused_at().is_none() {
                coming.extend(new_messages(proposal, count_max, served, channel));
            }
            for Coming { seq, body_bytes } in coming.into_iter().take(room) {
                if !is_turn_of_parked(served) {
                    break;
                }
                let Some(next) = served.consumers.next() else { break };
                let consumer = next.id;
                next.delivered(body_bytes as u64);
                self.delivery_count += 1;
                let delivery = self.delivery_count;
                served.offers.insert(seq, Offer { consumer, delivery });
                let token = DeliveryToken {
                    channel: id,
                    seq,
                    attempts: Attempts::default().next(),
                    term: topic.term,
                    delivery,
                };
                offers.push((consumer, token));
            }
            // They have only taken their turns, and hold nothing yet.
            for (consumer, _) in &offers[before..] {
                served.consumers.released(*consumer, LeaseOutcome::Returned);
            }
        }
        offers
    }
}

fn is_turn_of_parked(served: &mut ServedChannel) -> bool {
    let next = served.consumers.next();
    next.is_some_and(|next| matches!(next.recipient(), Recipient::Parked { takes_offers: true }))
}

fn room_in_flight(served: &ServedChannel, channel: &Channel) -> usize {
    let Some(max) = channel.rules().max_in_flight else {
        return usize::MAX;
    };
    (u64::from(max) as usize).saturating_sub(served.in_flight.len() + served.offers.len())
}

/// The messages that wait directly behind those which the batch finishes, and were never delivered.
fn next_of_keys(
    proposal: Proposal<'_>,
    served: &ServedChannel,
    channel: &Channel,
    deferrals: &PublishedDeferrals,
) -> Vec<Coming> {
    let next_of = |seq: Seq| {
        served
            .queue
            .numbers_behind(seq)
            .find(|next| !channel.is_finished(*next))
    };
    let is_fresh = |seq: &Seq| {
        let is_taken = served.in_flight.contains_key(seq) || served.offers.contains_key(seq);
        !is_taken && channel.exception(*seq).is_none() && !deferrals.waiting().contains(*seq)
    };
    let finished = proposal.finished(channel.incarnation()).into_iter();
    let fresh = finished.filter_map(next_of).filter(is_fresh);
    fresh.map(|seq| Coming { seq, body_bytes: 0 }).collect()
}

/// Among the batch's first `count_max` messages, those that nothing holds back. None unless the channel has caught up.
fn new_messages(proposal: Proposal<'_>, count_max: usize, served: &ServedChannel, channel: &Channel) -> Vec<Coming> {
    if served.queue.unread_from() != proposal.first_seq {
        return Vec::new();
    }
    let finished = proposal.finished(channel.incarnation());
    let frees_key = |first: Seq| finished.contains(&first) && served.queue.behind(first) == Some(0);
    let mut seen_keys = BTreeSet::new();
    let mut coming = Vec::new();
    for message in proposal.messages(count_max) {
        let is_first_of_key = !channel.rules().is_ordered
            || seen_keys.insert(message.order_key) && served.queue.first_of(message.order_key).is_none_or(frees_key);
        if is_first_of_key && message.is_due_everywhere {
            coming.push(Coming {
                seq: message.seq,
                body_bytes: message.body_bytes,
            });
        }
    }
    coming
}
