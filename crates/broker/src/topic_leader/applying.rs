//! Applies a batch to the leader's copy of the state, and tells publishers, consumers and other nodes what it did.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use nsquorum_protocol::ChannelName;
use nsquorum_storage::Entry;
use nsquorum_topic::{
    Accepted, Applied, BatchView, ChannelIncarnation, Decision, Effect, EntryPosition, Event, MessageIds, Seq,
    SeqRange, SeqSet,
};

use super::delivery::Recipient;
use super::leader::{LeaderOutput, LeadershipEnd, TopicLeader};
use super::pipeline::Done;
use super::retention::LogBytes;
use super::served_topic::ServedTopic;
use crate::publish::PublishError;
use crate::refusals::explained;
use crate::subscription::SubscriptionEvent;
use crate::wire::FromLeader;

impl TopicLeader {
    /// Takes a batch that the group has applied.
    pub(crate) fn applied(&mut self, entry: &Entry, batch: BatchView, applied: &Applied) -> ControlFlow<LeadershipEnd> {
        let topic = &mut self.topic;
        let header = entry.header();
        topic.applied_end = header.index.next();
        let at = EntryPosition {
            index: header.index,
            term: header.term,
            encoded_bytes: u32::try_from(entry.encoded_len()).expect("an entry's length is a u32 in its header"),
        };
        topic.pass_others(at);
        let end_before = topic.state.readable_end();
        let own = topic
            .state
            .apply_batch(at, &batch)
            .expect("the group has applied the same entry to an equal state");
        assert_eq!(
            &own, applied,
            "the leader's copy of the state went another way than the group's"
        );
        let batch_header = batch.header();
        let is_own = batch_header.term == topic.term && header.term == topic.term;
        let next_seq = topic.state.next_seq();
        let mut changed = BTreeSet::new();
        match own {
            Applied::Accepted(accepted) => {
                let bytes = LogBytes::of(entry, &batch);
                topic.window.push(batch, entry.encoded_len());
                self.compaction
                    .applied(header.index, batch_header.first_seq, bytes, &topic.state);
                let for_one_channel = if is_own {
                    let for_one_channel = self.pipeline.for_one_channel(batch_header.first_seq);
                    let stored = self.pipeline.accepted(batch_header.first_seq);
                    self.tell(stored);
                    for_one_channel
                } else {
                    Vec::new()
                };
                let done = self.pipeline.take_done();
                self.add_channels(&accepted);
                // Before the effects, because those may cause deliveries.
                self.defer(&accepted);
                for (range, only) in for_one_channel {
                    self.finish_on_others(range, &only);
                }
                let flow = self.effects(&accepted, &mut changed);
                // Consumers are told first. Whoever gave the command may tell them, too, and they may act on that.
                answer_commands(done, &accepted, &self.context.ids);
                if flow.is_break() {
                    // There is no further step in which the deletion could be answered.
                    self.step_operations(self.stepped_at);
                }
                flow?;
                self.renew_queues(&accepted, &mut changed);
            }
            Applied::Void(reason) => {
                tracing::warn!(topic = %self.context.settings.name, index = header.index.get(), %reason, "a void batch");
                metrics::counter!("nsquorum_void_batches_total").increment(1);
                if is_own {
                    self.pipeline.void(batch_header.first_seq);
                }
            }
        }
        self.pipeline.settle(next_seq);
        self.end_unused_ephemeral_topic();
        if self.topic.state.readable_end() != end_before || self.is_short_of_room {
            self.dispatch_all();
        } else {
            for channel in changed {
                self.dispatch(channel);
            }
        }
        self.drop_overflow_of_ephemeral_channels();
        ControlFlow::Continue(())
    }

    /// Messages for one channel have reached all channels. Finishes them on the others, which stop before them until
    /// that is in the log.
    fn finish_on_others(&mut self, range: SeqRange, only: &ChannelName) {
        let ServedTopic { state, channels, .. } = &mut self.topic;
        // Messages that are held back by a paused topic cannot be finished yet. That cannot happen: the pipeline puts
        // no pause, and no deletion of their channel, before them.
        if range.last() >= state.readable_end() {
            debug_assert!(false, "messages for one channel are held back for all");
            tracing::error!(topic = %self.context.settings.name, %only, ?range, "messages for one channel were held back for all, and reach all of them");
            return;
        }
        let is_view = |id| state.channel(id).is_some_and(|channel| channel.as_view().is_some());
        for (channel, served) in channels
            .iter_mut()
            .filter(|(id, served)| served.name != *only && !is_view(*id))
        {
            served.queue.pass_over(range, state);
            for seq in range.first().get()..=range.last().get() {
                self.pipeline.finish(channel, Seq::new(seq), self.stepped_at);
            }
        }
        self.pipeline.hurry();
    }

    fn add_channels(&mut self, accepted: &Accepted) {
        let ServedTopic { state, channels, .. } = &mut self.topic;
        for effect in &accepted.effects {
            if let Effect::ChannelCreated {
                channel,
                existed: false,
                ..
            } = effect
                // An effect later in the same batch may have deleted it again.
                && let Some(created) = state.channel(*channel)
            {
                channels.add(created, state);
            }
        }
    }

    /// Makes the queues anew that cannot follow what the batch did: order was switched, or an ordered channel was
    /// emptied, whose dead letters stay.
    fn renew_queues(&mut self, accepted: &Accepted, changed: &mut BTreeSet<ChannelIncarnation>) {
        let ServedTopic { state, channels, .. } = &mut self.topic;
        for effect in &accepted.effects {
            let channel = match effect {
                Effect::OrderSwitched(id) => state.channel(*id),
                Effect::ChannelEmptied { channel, .. } => {
                    state.channel(*channel).filter(|found| found.rules().is_ordered)
                }
                _ => None,
            };
            let Some((channel, id)) = channel.map(|channel| (channel, channel.incarnation())) else {
                continue;
            };
            if let Some(served) = channels.get_mut(id) {
                served.renew_queue(channel, state, self.pipeline.leaving(id));
            }
            channels.renew_alarm(id);
            changed.insert(id);
        }
    }

    /// Takes note of the messages that are not due.
    fn defer(&mut self, accepted: &Accepted) {
        let ServedTopic {
            state,
            channels,
            deferrals,
            ..
        } = &mut self.topic;
        let mut deferred = SeqSet::default();
        for effect in &accepted.effects {
            if let Effect::Deferred { seq, due } = effect {
                deferrals.defer(*seq, *due);
                deferred.add(*seq);
            }
        }
        // All at once: there may be thousands of both.
        if !deferred.is_empty() {
            channels.for_each_ephemeral(|channel, served| {
                if let Some(channel) = state.channel(channel) {
                    served.queue.defer(deferred.clone(), channel);
                }
            });
        }
        deferrals.forget_superfluous(state);
    }

    /// Adds the channels that may have something to deliver now to `changed`.
    fn effects(
        &mut self,
        accepted: &Accepted,
        changed: &mut BTreeSet<ChannelIncarnation>,
    ) -> ControlFlow<LeadershipEnd> {
        for effect in &accepted.effects {
            let topic = &mut self.topic;
            match effect {
                Effect::ChannelCreated { name, channel, .. } => {
                    // A consumer that came after the deletion of an ephemeral channel waits for the next channel of
                    // that name.
                    let is_ending = name.is_ephemeral() && self.pipeline.is_deleting(*channel);
                    if topic.state.channel(*channel).is_some() && !is_ending {
                        self.attach_waiting(name, *channel);
                    }
                }
                Effect::ChannelDeleted { channel, .. } => {
                    if let Some(deleted) = topic.channels.remove(*channel) {
                        self.end_consumers_of(&deleted.consumers);
                    }
                    self.orphans.retain(|orphans| orphans.channel != *channel);
                }
                Effect::ChannelEmptied { channel, up_to } => {
                    if let Some(served) = topic.channels.get_mut(*channel) {
                        served.empty(*up_to);
                    }
                    changed.insert(*channel);
                    self.tell_emptied(*channel);
                }
                Effect::Requeued {
                    channel,
                    seq,
                    attempts,
                    not_before,
                    behind,
                } => {
                    if let Some(served) = topic.channels.get_mut(*channel) {
                        served.queue.requeued(*seq, *attempts, *not_before, *behind);
                    }
                    if not_before.is_some() {
                        topic.channels.renew_alarm(*channel);
                    }
                    changed.insert(*channel);
                }
                Effect::Finished { channel, ranges, .. } => {
                    if let Some(served) = topic.channels.get_mut(*channel) {
                        served.queue.finished(ranges, &topic.state, &topic.deferrals);
                    }
                    changed.insert(*channel);
                }
                Effect::TopicEmptied => {
                    let next_seq = topic.state.next_seq();
                    for (_, served) in topic.channels.iter_mut() {
                        served.queue.raise_horizon(next_seq);
                    }
                }
                Effect::TopicDeleted { next_seq } => {
                    let last_seq = Seq::new(next_seq.get() - 1);
                    let request = topic.state.requests().latest_id();
                    self.outputs.push(LeaderOutput::TopicDeleted { last_seq, request });
                    self.close(&PublishError::TopicDeleted);
                    return ControlFlow::Break(LeadershipEnd::TopicDeleted);
                }
                Effect::ChannelUnpaused(channel) => _ = changed.insert(*channel),
                Effect::Decided(_)
                | Effect::RetriesDue { .. }
                | Effect::ChannelRefused { .. }
                | Effect::Died { .. }
                | Effect::Redriven { .. } => {
                    changed.extend(self.effect_of_settings(effect));
                }
                // See above for the deferred ones, and for order.
                Effect::Deferred { .. }
                | Effect::OrderSwitched(_)
                | Effect::ChannelPaused { .. }
                | Effect::TopicPaused
                | Effect::TopicUnpaused => {}
            }
        }
        ControlFlow::Continue(())
    }

    /// Returns the channel that may have something to deliver now.
    fn effect_of_settings(&mut self, effect: &Effect) -> Option<ChannelIncarnation> {
        let ServedTopic { state, channels, .. } = &mut self.topic;
        match effect {
            Effect::ChannelRefused { name, why } => self.refuse_waiting(name, why),
            // A limit may have been lifted.
            Effect::Decided(Ok(Decision::Configured)) => self.unfinished_bursts.extend(channels.with_room()),
            Effect::RetriesDue { channel, ranges } => {
                channels.get_mut(*channel)?.queue.retry_now(ranges, state.time());
                channels.renew_alarm(*channel);
                return Some(*channel);
            }
            Effect::Died { view, seq } => {
                channels.get_mut(*view)?.add_dead_letter(*seq, state);
                return Some(*view);
            }
            Effect::Redriven { channel, numbers } => {
                self.outbox.redriven();
                channels.get_mut(*channel)?.queue.revive(numbers);
                return Some(*channel);
            }
            _ => {}
        }
        None
    }

    fn tell_emptied(&mut self, channel: ChannelIncarnation) {
        let Some(served) = self.topic.channels.get(channel) else {
            return;
        };
        let mut elsewhere = Vec::new();
        for (id, consumer) in served.consumers.iter() {
            match &consumer.recipient {
                // If the consumer is gone, its disconnect will say so; ignore the error.
                Recipient::Connection(deliveries) => drop(deliveries.send(SubscriptionEvent::Emptied)),
                Recipient::Node(node) => elsewhere.push((*node, id.subscription)),
            }
        }
        for (node, subscription) in elsewhere {
            self.send(node, FromLeader::Emptied { subscription });
        }
        for orphans in self.orphans.iter_mut().filter(|orphans| orphans.channel == channel) {
            orphans.leases.empty();
        }
    }
}

/// Tells the senders of a batch's commands what apply has decided.
fn answer_commands(done: Vec<Done>, accepted: &Accepted, ids: &MessageIds) {
    let mut decisions = accepted.effects.iter().filter_map(|effect| match effect {
        Effect::Decided(decision) => Some(decision.clone()),
        _ => None,
    });
    for (event, answer) in done {
        let decision = match event {
            Event::Configure { .. }
            | Event::SetUp(_)
            | Event::Redrive { .. }
            | Event::ReleaseKey { .. }
            | Event::Seek { .. } => decisions.next(),
            Event::CreateChannel { name: own } => accepted.effects.iter().find_map(|effect| match effect {
                Effect::ChannelRefused { name, why } if *name == own => Some(Err(why.clone())),
                _ => None,
            }),
            _ => None,
        };
        // The receiver may be gone; ignore the error.
        _ = answer.send(decision.transpose().map_err(|why| explained(&why, ids)));
    }
}
