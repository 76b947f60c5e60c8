//! The figures of a topic that operators watch. Nothing here reads the log.

use std::collections::BTreeMap;

use nsquorum_api::{Id, Timestamp};
use nsquorum_environment::{Monotonic, WallTime};
use nsquorum_topic::{Channel, LogTime, Seq};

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
            let (rules, clock) = (channel.rules(), self.topic.clock(now));
            let is_at_limit = rules
                .max_in_flight
                .is_some_and(|max| stats.in_flight_count >= max.into());
            let failed = channel.exceptions().next();
            Some(ChannelFigures {
                name: stats.name.to_string(),
                incarnation: channel.incarnation().get(),
                paused: stats.paused,
                waiting: stats.depth,
                in_flight: stats.in_flight_count,
                deferred: stats.deferred_count,
                dead: dead.map_or(0, |dead| dead.len()),
                parked,
                may_have_more_parked: dead.is_some_and(|dead| !dead.is_empty())
                    && stats.depth > parked
                    && served.queue.has_unread_keys(channel, state),
                retrying: Some(channel.exceptions().len() as u64),
                oldest_failed: failed.map_or(Oldest::Nothing, |(seq, _)| self.since(seq, None, served, (clock, wall))),
                has_schedule: rules.retry.is_some(),
                is_limited: stats.depth > stats.blocked_count.unwrap_or(0)
                    && (is_at_limit || rules.rate.and(served.pace.resumes_at).is_some()),
                withdrawn: channel.withdrawn().len(),
                is_full: served.queue.is_full(),
                consumers: stats.consumer_count,
                consumer: consumer.map(|(_, consumer)| consumer.options.client.name().to_owned()),
                finishes: channel.finish_count(),
                returns: stats.requeue_count + stats.timeout_count + channel.disconnect_count(),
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
            bytes: match state.settings().max_bytes() {
                None if is_needed => self.retaining.log_bytes(),
                _ => state.needed_bytes(),
            },
            max_bytes: state.settings().max_bytes(),
            outlives_key: self.outlives_key(),
            entries: self.topic.applied_end.get().saturating_sub(state.purge_index().get()),
            duplicates: stats.keys.map(|keys| keys.duplicates),
            ignored_conflicts: stats.keys.map_or(0, |keys| keys.ignored_conflicts),
            channels: stats.channels.iter().filter_map(of_channel).collect(),
        }
    }

    /// Looks at the message that is due last.
    fn outlives_key(&self) -> bool {
        let (state, window) = (&self.topic.state, self.topic.state.settings().dedup_window());
        let (Some(kept), Some((due, seq))) = (state.kept(), state.deferred().next_back()) else {
            return false;
        };
        state.settings().dedup_key().is_some()
            && seq < kept.expired_below(window, due)
            && state.channels().any(|channel| !channel.is_finished(seq))
    }

    fn id_of(&self, seq: Seq) -> Id {
        Id(self.context.ids.of(seq))
    }

    fn oldest(&self, channel: &Channel, served: &ServedChannel, now: Monotonic, wall: WallTime) -> Oldest {
        let (state, clock) = (&self.topic.state, self.topic.clock(now));
        let dead = state.dead_letters(channel);
        let unfinished = |from| {
            std::iter::successors(Some(channel.next_unfinished(from)), |seq| {
                Some(channel.next_unfinished(seq.next()))
            })
        };
        let unread = served.queue.unread_from();
        let from_start = served
            .queue
            .firsts_of_keys()
            .chain(unfinished(if channel.rules().is_ordered {
                unread
            } else {
                channel.floor()
            }));
        // Behind very many deferred messages, look where deliveries are going on.
        let at_work = served.in_flight.keys().copied().chain(unfinished(unread));
        let at_work = at_work.take_while(|seq| *seq < state.readable_end());
        for seq in from_start.take(LOOKED_AT_MAX).chain(at_work.take(LOOKED_AT_MAX)) {
            if seq >= state.readable_end() {
                return Oldest::Nothing;
            }
            let due = channel
                .exception(seq)
                .and_then(|exception| exception.not_before)
                .or(state.due_of(seq));
            if due <= Some(clock) && !dead.is_some_and(|dead| dead.numbers().contains(seq)) {
                return self.since(seq, due, served, (clock, wall));
            }
        }
        Oldest::Unknown
    }

    /// A message with `due`, or else with the time at which it was first due.
    fn since(
        &self,
        seq: Seq,
        due: Option<LogTime>,
        served: &ServedChannel,
        (clock, wall): (LogTime, WallTime),
    ) -> Oldest {
        let since = match due.or_else(|| self.topic.deferrals.became_due(seq)) {
            Some(due) => Some(wall.as_nanos().saturating_sub(clock.get().saturating_sub(due.get()))),
            None => {
                let held = served
                    .in_flight
                    .get(&seq)
                    .and_then(|held| Some((held.published_at?, held.defer_ms)));
                let published = held.or_else(|| {
                    self.topic
                        .window
                        .message(seq)
                        .map(|found| (found.published_at, found.defer_ms))
                });
                published.map(|(time, defer_ms)| time.plus_ms(defer_ms).get())
            }
        };
        let id = self.id_of(seq);
        since.map_or(Oldest::Unread(id), |since| Oldest::Since(id, Timestamp(since)))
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
