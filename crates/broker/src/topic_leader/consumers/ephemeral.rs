//! Ephemeral topics and channels: when they end by themselves, and which messages they drop.

use nsquorum_topic::{Event, Seq};

use crate::topic_leader::leader::TopicLeader;
use crate::topic_leader::served_topic::ServedTopic;

/// Dropping pauses while this many finished numbers wait for a batch, because they take memory. This is half a batch,
/// which leaves room for consumers' FINs.
const DROPPED_WAITING_MAX: usize = 32_768;

impl TopicLeader {
    /// Ends an ephemeral topic whose last channel was deleted, as nsqd does. One that never had a channel stays.
    /// Requests that come after the end are refused.
    ///
    /// Call it when channels may have been deleted, and when a leadership begins: the last leader may have died after
    /// it deleted the channel.
    pub(in crate::topic_leader) fn end_unused_ephemeral_topic(&mut self) {
        if !self.context.settings.name.is_ephemeral() {
            return;
        }
        let state = &self.topic.state;
        if !state.never_had_channel() && state.channels().len() == 0 && !self.pipeline.has_channel_or_end() {
            tracing::debug!(topic = %self.context.settings.name, "an ephemeral topic ends with its last channel");
            self.pipeline.command(Event::DeleteTopic, None);
        }
    }

    /// Drops the oldest messages of ephemeral channels beyond a bound, so that a forgotten `nsq_tail` does not keep the
    /// log from being purged. nsqd has the same bound (mem-queue-size) and drops the newest. Requeued and deferred
    /// messages are kept. The dropped ones are finished in the log, so the next leader knows of it.
    ///
    /// Call it when messages have arrived, after consumers have got what they have room for.
    pub(in crate::topic_leader) fn drop_overflow_of_ephemeral_channels(&mut self) {
        // Before all claims are here, messages that consumers hold look as if they were waiting.
        if self.awaited.is_some() {
            return;
        }
        let depth_max = self.context.settings.limits.ephemeral_depth_max;
        let ServedTopic {
            state,
            channels,
            deferrals,
            ..
        } = &mut self.topic;
        let end = state.readable_end();
        for channel in channels.overflowing(end) {
            let Some(served) = channels.get_mut(channel) else {
                continue;
            };
            // Messages that do not fit are dropped after the next batch is applied.
            let room = DROPPED_WAITING_MAX.saturating_sub(self.pipeline.finishes_waiting());
            if room == 0 {
                return;
            }
            let dropped = served.queue.overflow(depth_max, room, state, deferrals);
            if dropped.len() < room {
                let enough = served.queue.needed_from().get().saturating_add(depth_max);
                channels.overflows_at(channel, Seq::new(enough.max(end.get()).saturating_add(1)));
            }
            metrics::counter!("nsquorum_ephemeral_messages_dropped_total").increment(dropped.len() as u64);
            for seq in dropped {
                self.pipeline.finish(channel, seq, self.stepped_at);
            }
        }
    }

    /// Deletes ephemeral channels without consumers. A new leader may find some that its predecessor did not delete.
    pub(in crate::topic_leader) fn delete_unused_ephemeral_channels(&mut self) {
        // Their consumers may still be claimed.
        if self.awaited.is_some() {
            return;
        }
        for (channel, _) in self
            .topic
            .channels
            .iter()
            .filter(|(_, served)| served.is_unused_ephemeral())
        {
            self.pipeline.command(Event::DeleteChannel { channel }, None);
        }
    }
}
