//! The figures of a topic that operators watch. Nothing here reads the log.

use std::collections::BTreeMap;

use nsquorum_api::{Id, Timestamp};
use nsquorum_environment::{Monotonic, WallTime};
use nsquorum_topic::{Channel, Seq};

use super::leader::TopicLeader;
use super::served_channel::ServedChannel;
use crate::figures::{ChannelFigures, Holder, Oldest, TopicFigures};
use crate::stats::ChannelStats;

/// Messages of a channel that are looked at for one figure.
const LOOKED_AT_MAX: usize = 10_000;
/// Consumers of a channel of which the oldest message is told.
const HOLDERS_MAX: usize = 200;

impl TopicLeader {
    /// `wall` is what the nodes' clocks show `now`.
    pub(crate) fn figures(&self, now: Monotonic, wall: WallTime, with_holders: bool) -> TopicFigures {
        let (state, stats) = (&self.topic.state, self.stats(None, None, now));
        let of_channel = |stats: &ChannelStats| {
            let channel = state
                .channel_by_name(&stats.name)
                .filter(|found| found.as_view().is_none())?;
            let served = self.topic.channels.get(channel.incarnation())?;
            let dead = state.dead_letters(channel).map(|dead| dead.numbers());
            let dead_ones = dead.into_iter().flat_map(|dead| dead.iter()).take(LOOKED_AT_MAX);
            let parked = dead_ones
                .map_while(|seq| served.queue.behind(seq))
                .sum::<u64>()
                .min(stats.depth);
            let consumer = served.consumers.iter().next();
            Some(ChannelFigures {
                name: stats.name.to_string(),
                incarnation: channel.incarnation().get(),
                paused: stats.paused,
                waiting: stats.depth,
                in_flight: stats.in_flight_count,
                deferred: stats.deferred_count,
                dead: dead.map_or(0, |dead| dead.len()),
                parked,
                is_full: served.queue.is_full(),
                consumers: stats.consumer_count,
                consumer: consumer.map(|(_, consumer)| consumer.options.client.name().to_owned()),
                finishes: channel.finish_count(),
                returns: stats.requeue_count + stats.timeout_count,
                oldest: match stats.depth - parked + stats.in_flight_count {
                    0 => Oldest::Nothing,
                    _ => self.oldest(channel, served, now, wall),
                },
                holders: if with_holders { self.holders(served) } else { Vec::new() },
            })
        };
        let first_held = Seq::new(state.next_seq().get() - stats.depth);
        let is_needed = state.purge_index() < self.topic.applied_end;
        TopicFigures {
            term: self.topic.term.get(),
            paused: stats.paused,
            protected: state.settings().is_protected(),
            has_dedup_key: state.settings().dedup_key().is_some(),
            published: stats.message_count,
            held: stats.depth,
            oldest: if stats.depth > 0 {
                Oldest::Unread(self.id_of(first_held))
            } else {
                Oldest::Nothing
            },
            next_id: self.id_of(state.next_seq()).0,
            bytes: if is_needed { self.retaining.log_bytes() } else { 0 },
            entries: self.topic.applied_end.get().saturating_sub(state.purge_index().get()),
            duplicates: stats.keys.map(|keys| keys.duplicates),
            ignored_conflicts: stats.keys.map_or(0, |keys| keys.ignored_conflicts),
            channels: stats.channels.iter().filter_map(of_channel).collect(),
        }
    }

    fn id_of(&self, seq: Seq) -> Id {
        Id(self.context.ids.of(seq))
    }

    fn oldest(&self, channel: &Channel, served: &ServedChannel, now: Monotonic, wall: WallTime) -> Oldest {
        let (state, clock) = (&self.topic.state, self.topic.clock(now));
        let dead = state.dead_letters(channel);
        let (firsts, from) = served.queue.firsts_of_keys();
        let first = channel.next_unfinished(from.unwrap_or(channel.floor()));
        let unread = std::iter::successors(Some(first), |seq| Some(channel.next_unfinished(seq.next())));
        for seq in firsts.chain(unread).take(LOOKED_AT_MAX) {
            if seq >= state.readable_end() {
                return Oldest::Nothing;
            }
            let due = channel
                .exception(seq)
                .and_then(|exception| exception.not_before)
                .or(state.due_of(seq));
            if due > Some(clock) || dead.is_some_and(|dead| dead.numbers().contains(seq)) {
                continue;
            }
            let since = match due {
                Some(due) => Some(wall.as_nanos().saturating_sub(clock.get() - due.get())),
                None => {
                    let held = served.in_flight.get(&seq).and_then(|held| held.published_at);
                    let published = held.or_else(|| Some(self.topic.window.message(seq)?.published_at));
                    published.map(|time| time.get())
                }
            };
            let id = self.id_of(seq);
            return since.map_or(Oldest::Unread(id), |since| Oldest::Since(id, Timestamp(since)));
        }
        Oldest::Unknown
    }

    fn holders(&self, served: &ServedChannel) -> Vec<Holder> {
        let mut oldest = BTreeMap::new();
        for (seq, held) in served.in_flight.iter().take(LOOKED_AT_MAX) {
            oldest.entry(held.consumer).or_insert(*seq);
        }
        let holders = oldest.into_iter().take(HOLDERS_MAX).map(|(consumer, seq)| Holder {
            node: consumer.node.unwrap_or(self.context.settings.session.node).get(),
            subscription: consumer.subscription.0,
            id: self.id_of(seq),
        });
        holders.collect()
    }
}
