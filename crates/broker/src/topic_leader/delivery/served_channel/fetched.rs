//! Single messages that a channel has read from the log before their deliveries.

use std::collections::BTreeMap;

use nsquorum_topic::{Channel, LogTime, MessageView, Seq, TopicState};

use crate::limits::read_cache::ReadCache;
use crate::topic_leader::reads::{KeyShare, bytes_of};

/// What a channel may keep however full the cache is, unless that is more than a quarter of the cache.
const ASSURED_BYTES: usize = 16 << 20;
/// Making room sorts the messages on the topic's task, which this keeps to milliseconds.
const COUNT_MAX: usize = 16_384;
/// So many are left when room is made.
const COUNT_KEPT: usize = COUNT_MAX / 4 * 3;

/// Sorts messages by how soon they are delivered.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Distance {
    /// The fetched messages of its order key that come before it.
    place_in_key: usize,
    due: Option<LogTime>,
    seq: Seq,
}

/// How many bytes of fetched messages a channel may keep.
#[derive(Clone, Copy, Debug)]
pub(super) struct FetchRoom(usize);

impl Default for FetchRoom {
    fn default() -> Self {
        Self(ASSURED_BYTES)
    }
}

impl FetchRoom {
    /// Keys that take turns have their entries unpacked once for each fill of the room. So such a channel gets half of
    /// what the others leave free.
    pub(super) fn of(channel: &Channel, cache: &ReadCache) -> Self {
        let assured = (cache.bytes_max() / 4).min(ASSURED_BYTES);
        if channel.rules().takes_turns() {
            Self(assured.max(cache.free_bytes() / 2))
        } else {
            Self(assured)
        }
    }

    const fn kept_bytes(self) -> usize {
        self.0 / 4 * 3
    }

    /// What each of so many keys can keep until its turns.
    pub(super) fn share(self, keys: usize) -> KeyShare {
        KeyShare {
            messages: COUNT_KEPT / keys.max(1),
            bytes: self.kept_bytes() / keys.max(1),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct FetchedMessages {
    by_seq: BTreeMap<Seq, MessageView>,
    bytes: usize,
}

impl FetchedMessages {
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn contains(&self, seq: Seq) -> bool {
        self.by_seq.contains_key(&seq)
    }

    pub(super) fn insert(&mut self, message: MessageView) {
        self.bytes += bytes_of([&message]);
        self.bytes -= bytes_of(&self.by_seq.insert(message.seq, message));
    }

    pub(super) fn take(&mut self, seq: Seq) -> Option<MessageView> {
        let message = self.by_seq.remove(&seq);
        self.bytes -= bytes_of(&message);
        message
    }

    /// If they exceed a bound, frees a quarter of it: first the finished messages, then those whose turn comes last.
    pub(super) fn make_room(&mut self, room: FetchRoom, channel: &Channel, state: &TopicState) {
        if self.bytes <= room.0 && self.by_seq.len() <= COUNT_MAX {
            return;
        }
        self.by_seq.retain(|seq, _| !channel.is_finished(*seq));
        self.bytes = bytes_of(self.by_seq.values());
        let mut distances = self.distances(channel, state);
        distances.sort_unstable();
        while (self.bytes > room.kept_bytes() || self.by_seq.len() > COUNT_KEPT)
            && let Some(last) = distances.pop()
        {
            self.take(last.seq);
        }
    }

    fn distances(&self, channel: &Channel, state: &TopicState) -> Vec<Distance> {
        let mut counts_by_key = BTreeMap::new();
        let mut distances = Vec::with_capacity(self.by_seq.len());
        for message in self.by_seq.values() {
            let mut place_in_key = 0;
            if channel.rules().is_ordered {
                let count = counts_by_key.entry(message.keys.order.as_ref()).or_insert(0);
                place_in_key = *count;
                *count += 1;
            }
            distances.push(Distance {
                place_in_key,
                due: due_of(message.seq, channel, state),
                seq: message.seq,
            });
        }
        distances
    }
}

/// The time that a retry or a deferred message waits for.
pub(super) fn due_of(seq: Seq, channel: &Channel, state: &TopicState) -> Option<LogTime> {
    match channel.exception(seq) {
        Some(exception) => exception.not_before,
        None => state.queue.deferrals.due_of(seq),
    }
}
