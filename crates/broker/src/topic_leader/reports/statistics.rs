//! Statistics of a topic.

use nsquorum_environment::{Monotonic, WallTime};
use nsquorum_ids::NodeId;
use nsquorum_protocol::ChannelName;

use super::Reports;
use crate::statistics::latency::summary;
use crate::statistics::stats::{ChannelStats, TopicStats};
use crate::topic_leader::delivery::ServedChannel;

impl Reports<'_> {
    /// What a node shows; `None` is this one. Tools add up all nodes, so each message and each client must be shown
    /// once. The leader's node shows the counts, and every node shows the clients that are connected to it.
    pub(in crate::topic_leader) fn stats(
        &self,
        only: Option<&ChannelName>,
        at: Option<NodeId>,
        now: Monotonic,
    ) -> TopicStats {
        let mut stats = TopicStats {
            name: self.context.settings.name.clone(),
            is_leader: true,
            depth: 0,
            message_count: 0,
            message_bytes: 0,
            paused: false,
            channels: Vec::new(),
            latency: None,
            keys: self
                .topic
                .state
                .settings()
                .has_key_rule()
                .then_some(self.publishing.observations().counts),
        };
        let topic = self.topic;
        let measured = |channels: &mut dyn Iterator<Item = &ServedChannel>| {
            let windows = channels.filter_map(|served| served.latency.as_ref());
            self.context
                .settings
                .latency
                .as_ref()
                .map(|settings| summary(settings, windows, now))
        };
        // Without a channel nothing can be finished, and nsqd shows nothing.
        if !self.dispatcher.channels().is_empty() {
            stats.latency = measured(&mut self.dispatcher.channels().iter().map(|(_, served)| served));
        }
        let state = &topic.state;
        stats.message_count = state.message_count();
        stats.message_bytes = state.message_bytes();
        stats.paused = state.queue.paused_at().is_some();
        stats.depth = state.next_seq().get() - state.readable_end().get() + state.queue.unclaimed.backlog().len();
        for channel in state.channels() {
            if only.is_some_and(|only| only != channel.name()) {
                continue;
            }
            let Some(served) = self.dispatcher.channels().get(channel.incarnation()) else {
                continue;
            };
            let in_flight_count = served.in_flight.len() as u64;
            // Messages that are being requeued count already as what they will be. Otherwise the channel would seem to
            // be empty for a moment.
            let deferred_count = served.queue.deferred_count(channel, self.dispatcher.deferrals())
                + self.pipeline.deferring(channel.incarnation());
            let finishing = self.pipeline.finishing(channel.incarnation());
            let dead = state.dead_letters(channel).map_or(0, |dead| dead.numbers().len());
            let unfinished = channel.unfinished_below(state.readable_end()) - dead;
            let depth = unfinished.saturating_sub(in_flight_count + deferred_count + finishing);
            let connections = served
                .consumers
                .iter()
                .filter(|(_, consumer)| !consumer.options.client.is_poll);
            let (mut clients, mut consumer_count) = (Vec::new(), 0);
            for (id, consumer) in connections {
                consumer_count += 1;
                clients.extend((id.node == at).then(|| consumer.stats(id)));
            }
            // They move between nodes with each request, so the leader shows them.
            if at.is_none() {
                let workers = served.workers(WallTime::from_nanos(state.wall_time_at(topic.clock(now)).get()));
                consumer_count += workers.len() as u64;
                clients.extend(workers);
            }
            stats.channels.push(ChannelStats {
                name: channel.name().clone(),
                incarnation: channel.incarnation().get(),
                depth,
                blocked_count: served.queue.blocked_count().map(|count| count.min(depth)),
                in_flight_count,
                deferred_count,
                message_count: channel.message_count(state.readable_end()),
                requeue_count: channel.requeue_count(),
                timeout_count: channel.timeout_count(),
                suspect_finish_count: channel.suspect_finishes().count,
                deliveries: served.consumers.deliveries(),
                paused: channel.is_paused(),
                consumer_count,
                clients,
                latency: measured(&mut std::iter::once(served)),
            });
        }
        stats.channels.sort_by(|a, b| a.name.cmp(&b.name));
        match at {
            None => stats,
            Some(_) => stats.elsewhere(),
        }
    }
}
