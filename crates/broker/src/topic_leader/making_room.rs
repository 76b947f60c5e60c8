//! Whether writing a topic's unfinished messages again is worth it for its `max_bytes`: bytes freed against bytes
//! written. A message is taken to have the average size of those that were stored with it.

use std::collections::BTreeMap;

use nsquorum_topic::{Channel, Seq, SeqRange, SeqSet, TopicState};

/// A topic that refuses publishes writes up to so many bytes for one that it frees. Any other writes at most one.
const WRITTEN_PER_FREED_WHEN_FULL: u64 = 16;

/// Unfinished messages that are worth writing again.
#[derive(Debug)]
pub(super) struct Rewrite {
    pub(super) range: SeqRange,
    pub(super) wanted: SeqSet,
    /// What the range counts towards `max_bytes` now.
    pub(super) old_bytes: u64,
}

impl Rewrite {
    /// Of all messages before the backlog, which consumers may finish soon. `part_counts` says how many messages the
    /// parts have that were written again before, by their last numbers.
    pub(super) fn before_backlog(state: &TopicState, part_counts: &BTreeMap<Seq, u64>, is_full: bool) -> Option<Self> {
        let end = end_before_backlog(state)?;
        let range = SeqRange::until(state.purge_floor(), end)?;
        let wanted = state.needed_within(range);
        let mut old_bytes = 0;
        let mut written = 0;
        for part in state.retained() {
            let wanted_count = wanted.count_in(part.range);
            // The count of an earlier leader's part is unknown. Only a full topic hopes for the best.
            let guess = if is_full { part.range.count() } else { wanted_count };
            let count = part_counts.get(&part.range.last()).copied().unwrap_or(guess);
            old_bytes += part.bytes;
            written += share(part.bytes, wanted_count, count);
        }
        if let Some(first) = state.index_points().next()
            && let Some(original) = SeqRange::until(state.original_from(), end)
        {
            let bytes = state.bytes_from(first)?.saturating_sub(bytes_from(end, state)?);
            old_bytes += bytes;
            written += share(bytes, wanted.count_in(original), end.get() - first.next_seq.get());
        }
        let freed = old_bytes - written;
        let written_max = freed * if is_full { WRITTEN_PER_FREED_WHEN_FULL } else { 1 };
        (freed > 0 && written <= written_max).then_some(Self {
            range,
            wanted,
            old_bytes,
        })
    }
}

/// What `some` of `count` messages take, if all take `bytes`.
fn share(bytes: u64, some: u64, count: u64) -> u64 {
    let share = u128::from(bytes) * u128::from(some.min(count)) / u128::from(count.max(1));
    u64::try_from(share).unwrap_or(bytes)
}

/// What stays of the log if no message before `seq` is read there any more.
fn bytes_from(seq: Seq, state: &TopicState) -> Option<u64> {
    if seq >= state.next_seq() {
        return Some(0);
    }
    state.bytes_from(state.index_point(seq)?)
}

/// Log goes only up to an index point, so a rewrite ends at one.
fn end_before_backlog(state: &TopicState) -> Option<Seq> {
    let point = state.index_point_after(backlog_begin(state)?);
    let end = point.map_or(state.next_seq(), |point| point.next_seq);
    let retainable_end = state.retainable_end();
    if end <= retainable_end {
        return Some(end.max(state.original_from()).min(retainable_end));
    }
    let point = state.index_point(retainable_end);
    let end = point.map_or(Seq::default(), |point| point.next_seq);
    Some(end.max(state.original_from()).min(retainable_end))
}

/// The first message after everything that the slowest channel has finished.
pub(super) fn backlog_begin(state: &TopicState) -> Option<Seq> {
    let begin = |channel: &Channel| channel.finished_above_floor_last().map_or(channel.floor(), Seq::next);
    state.channels().map(begin).min()
}
