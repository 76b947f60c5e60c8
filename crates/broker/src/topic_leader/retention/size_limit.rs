//! Which rewrite could make room below a topic's `max_bytes`.

use std::collections::BTreeMap;

use nsquorum_topic::{Channel, Seq, SeqRange, TopicState};

use super::rewrite::{Rewrite, Test};

/// The rewrite of all messages before the backlog, which consumers may finish soon. `part_counts` says how many
/// messages the parts have that this leader has written again, by their last numbers.
pub(super) fn rewrite_for_room(state: &TopicState, part_counts: &BTreeMap<Seq, u64>) -> Option<Rewrite> {
    let max_bytes = state.settings().max_bytes()?;
    let is_full = state.needed_bytes() >= max_bytes;
    let end = end_before_backlog(state)?;
    let range = SeqRange::until(state.stored_floor().min(state.original_from()), end)?;
    let wanted = state.needed_within(range);
    let mut old_bytes = 0;
    // If each message has the average size of those that were stored with it.
    let mut written = 0;
    for part in state.retained.iter().filter(|part| part.range.last() >= range.first()) {
        let bytes = part.bytes;
        let count = part_counts.get(&part.range.last()).copied();
        old_bytes += bytes;
        written += share(bytes, wanted.count_in(part.range), count.unwrap_or(part.range.count()));
    }
    if let Some(first) = state.first_needed_point()
        && let Some(original) = SeqRange::until(state.original_from().max(first.next_seq), end)
    {
        let bytes = state.points.bytes_from(first)?.saturating_sub(bytes_from(end, state)?);
        old_bytes += bytes;
        written += share(bytes, wanted.count_in(original), end.get() - first.next_seq.get());
    }
    let test = Test { old_bytes, is_full };
    let looks_good = test.is_passed_by(written);
    // The few that are finished may be the large ones.
    let is_worth_weighing = is_full && written < old_bytes;
    (looks_good || is_worth_weighing).then_some(Rewrite {
        range,
        wanted,
        test,
        must_be_weighed: !(is_full && looks_good),
    })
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
    state.points.bytes_from(state.points.at(seq)?)
}

/// Log goes only up to an index point, so a rewrite ends at one.
fn end_before_backlog(state: &TopicState) -> Option<Seq> {
    let point = state.points.after(backlog_begin(state)?);
    let end = point.map_or(state.next_seq(), |point| point.next_seq);
    let retainable_end = state.queue.retainable_end();
    if end <= retainable_end {
        return Some(end.max(state.original_from()).min(retainable_end));
    }
    let point = state.points.at(retainable_end);
    let end = point.map_or(Seq::default(), |point| point.next_seq);
    Some(end.max(state.original_from()).min(retainable_end))
}

/// The first message after everything that the slowest channel has finished. Watched messages count as a backlog.
pub(super) fn backlog_begin(state: &TopicState) -> Option<Seq> {
    let begin = |channel: &Channel| channel.finished_above_floor_last().map_or(channel.floor(), Seq::next);
    state
        .channels()
        .map(begin)
        .chain(state.queue.unclaimed.watched().first())
        .min()
}
