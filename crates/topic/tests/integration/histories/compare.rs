//! Machine against model.

use std::collections::BTreeMap;
use std::time::Duration;

use nsquorum_topic::{
    Acceptance, Attempts, BatchView, BatchWalk, Channel, LogTime, MessageView, RetainedPart, Seq, TopicState,
};

use super::history::{Entry, Payload};
use super::naive::{Naive, NaiveChannel};

/// What is cheap enough to look at after every entry.
pub(crate) fn quick(state: &TopicState, naive: &Naive) {
    assert_eq!(state.next_seq().get(), naive.next_seq(), "next number");
    assert_eq!(state.time().get(), naive.time, "time");
    assert_eq!(state.is_deleted(), naive.is_deleted, "deleted");
    assert_eq!(state.void_batches(), naive.voided, "void entries");
    assert_eq!(state.message_count(), naive.stored.len() as u64, "messages");
    assert_eq!(
        state.readable_end().get(),
        naive.readable_end(),
        "end of what the channels read"
    );
    assert_eq!(
        state.queue.held_count(),
        naive.queue.len() as u64,
        "messages in the topic"
    );
    assert_eq!(
        state.queue.paused_at().map(Seq::get),
        naive.is_paused.then(|| naive.readable_end()),
        "paused at"
    );
    assert_eq!(state.queue.purge_floor().get(), naive.lowest_needed(), "purge floor");
    let incarnations: Vec<u64> = state.channels().map(|channel| channel.incarnation().get()).collect();
    assert_eq!(incarnations, naive.incarnations(), "channels");
    assert_eq!(state.is_configured(), naive.is_configured, "configured");
    assert_eq!(
        state.queue.kept().map(|kept| kept.from().get()),
        naive.kept_from,
        "kept from"
    );
    assert!(
        TopicState::decode(&state.encode()).as_ref() == Ok(state),
        "encode and decode"
    );
}

/// `homes` has the entry that each message was last written into.
pub(crate) fn purging(state: &TopicState, naive: &Naive, homes: &BTreeMap<u64, u64>) {
    let purged = homes
        .range(naive.lowest_readable()..)
        .filter(|(_, index)| **index < state.purge_index().get());
    for (seq, _) in purged {
        assert!(
            !naive.is_readable(*seq),
            "{seq} is kept or unfinished, and may be purged"
        );
    }
}

fn settings(state: &TopicState, naive: &Naive) {
    for setting in state.settings().all() {
        let name = setting.name();
        assert_eq!(setting.value().as_deref(), naive.settings.or_default(name), "{name}");
    }
    assert_eq!(
        state.settings().span(),
        naive.settings.span().map(Duration::from_nanos),
        "span"
    );
    let mut next_readable = None;
    for seq in (naive.first_seq()..naive.next_seq()).rev() {
        next_readable = Some(seq).filter(|seq| naive.is_readable(*seq)).or(next_readable);
        assert_eq!(
            state.queue.next_readable(Seq::new(seq)).map(Seq::get),
            next_readable,
            "readable from {seq}"
        );
    }
    let Some((kept, span)) = state.queue.kept().zip(naive.settings.span()) else {
        return;
    };
    let expired_below = kept.expired_below(Duration::from_nanos(span), state.time()).get();
    for seq in naive.first_kept()..naive.next_seq() {
        let age = naive.age - naive.stored_at[&seq];
        assert!(seq >= expired_below || age >= span, "{seq} expires early");
        // Messages expire in slices of a 64th of the span.
        assert!(
            seq < expired_below || age < span + naive.longest_span / 64,
            "{seq} does not expire"
        );
        let published_at = LogTime::new(naive.message(seq).published_at);
        let found = state.next_published_since(kept.from(), published_at);
        assert!(
            found.is_some_and(|found| found.get() <= seq),
            "a search by time passes {seq}"
        );
    }
}

fn dead_letters(state: &TopicState, machine: &Channel, model: &NaiveChannel, naive: &Naive) {
    let rules = machine.rules();
    assert_eq!(
        (rules.max_attempts.map(Attempts::get), rules.is_ordered),
        (model.limit, model.is_ordered),
        "rules"
    );
    assert_eq!(
        machine.view().map(|view| view.get()),
        model.view.as_ref().map(|view| view.id),
        "view"
    );
    let Some(expected) = &model.view else { return };
    let (view, end) = (state.channel_by_name(&expected.name).unwrap(), state.readable_end());
    let dead = view.as_view().unwrap();
    assert_eq!(dead.source(), machine.incarnation(), "source of a view");
    assert_eq!(
        (view.is_paused(), view.message_count(end)),
        (expected.is_paused, expected.died),
        "pause and count"
    );
    assert_eq!(view.unfinished_below(end), model.dead.len() as u64, "depth of a view");
    for seq in naive.first_seq()..naive.next_seq() {
        assert_eq!(dead.death(Seq::new(seq)), model.dead.get(&seq), "death of {seq}");
        assert_eq!(
            view.is_finished(Seq::new(seq)),
            !model.dead.contains_key(&seq),
            "is {seq} dead"
        );
    }
}

pub(crate) fn whole(state: &TopicState, naive: &Naive) {
    quick(state, naive);
    settings(state, naive);
    assert_eq!(
        state.message_bytes(),
        naive
            .stored
            .iter()
            .map(|message| message.body.len() as u64)
            .sum::<u64>(),
        "bytes of bodies"
    );
    let held: Vec<(u64, u32)> = naive.queue.iter().copied().filter(|(_, delay)| *delay > 0).collect();
    assert_eq!(
        state
            .queue
            .deferrals
            .unreleased()
            .map(|(seq, delay)| (seq.get(), delay))
            .collect::<Vec<_>>(),
        held,
        "unreleased"
    );
    let mut due: Vec<(u64, u64)> = naive.due.iter().map(|(seq, due)| (*due, *seq)).collect();
    due.sort_unstable();
    assert_eq!(
        state
            .queue
            .deferrals
            .due()
            .map(|(due, seq)| (due.get(), seq.get()))
            .collect::<Vec<_>>(),
        due,
        "deferred"
    );
    for seq in naive.first_seq()..naive.next_seq() {
        assert_eq!(
            state.queue.deferrals.due_of(Seq::new(seq)).map(LogTime::get),
            naive.due.get(&seq).copied(),
            "due of {seq}"
        );
    }
    let usage = state.usage();
    assert_eq!(usage.deferred, (due.len() + held.len()) as u64, "usage: deferred");
    assert_eq!(
        usage.exceptions,
        naive
            .channels
            .values()
            .map(|channel| channel.back.len() as u64)
            .sum::<u64>()
    );
    let out_of_order = state.channels().map(Channel::finished_above_floor_count);
    assert_eq!(usage.out_of_order, out_of_order.sum::<u64>(), "usage: out of order");
    for (machine, model) in state
        .channels()
        .filter(|found| found.as_view().is_none())
        .zip(naive.channels.values())
    {
        assert_eq!(state.channel_by_name(&model.name), Some(machine), "lookup by name");
        assert_eq!(
            state.channel(machine.incarnation()),
            Some(machine),
            "lookup by incarnation"
        );
        channel(machine, model, naive);
        dead_letters(state, machine, model, naive);
    }
}

fn channel(machine: &Channel, model: &NaiveChannel, naive: &Naive) {
    let (next_seq, end) = (naive.next_seq(), naive.readable_end());
    assert_eq!(machine.name(), &model.name);
    assert_eq!(machine.begin().get(), model.begin, "begin");
    assert_eq!(machine.is_paused(), model.is_paused, "channel pause");
    assert_eq!(
        machine.floor().get(),
        model.holds.first().copied().unwrap_or(end),
        "floor"
    );
    for seq in naive.first_seq()..next_seq {
        let expected = seq < end && !model.holds.contains(&seq);
        assert_eq!(machine.is_finished(Seq::new(seq)), expected, "is {seq} finished");
        let (number, is_withdrawn) = (
            Seq::new(seq),
            model.withdrawn.contains(&seq) && seq >= naive.first_kept(),
        );
        assert_eq!(machine.withdrawn().contains(number), is_withdrawn, "is {seq} withdrawn");
        assert_eq!(
            machine.failure(number).map(|failure| &failure.reason),
            model.reasons.get(&seq).filter(|_| !expected)
        );
        let has_kind = machine.failure_kinds().members().contains(number);
        assert!(!(has_kind && expected), "{seq} is finished, and has a kind of failure");
        assert!(
            machine
                .exception(number)
                .is_none_or(|found| found.is_suspect == model.suspects[&seq]),
            "is {seq} suspect"
        );
    }
    let above: Vec<u64> = (machine.floor().get()..end)
        .filter(|seq| !model.holds.contains(seq))
        .collect();
    assert_eq!(
        machine.finished_above_floor().map(Seq::get).collect::<Vec<_>>(),
        above,
        "finished above the floor"
    );
    assert_eq!(machine.finished_above_floor_count(), above.len() as u64);
    assert_eq!(machine.finished_above_floor_last().map(Seq::get), above.last().copied());
    assert_eq!(
        machine.unfinished_below(Seq::new(end)),
        model.holds.len() as u64,
        "unfinished"
    );
    assert_eq!(machine.exceptions().len(), model.back.len(), "number of exceptions");
    for ((seq, found), (expected_seq, expected)) in machine.exceptions().zip(&model.back) {
        let found = (
            found.attempts.get(),
            found.not_before.map(LogTime::get),
            found.behind.get(),
        );
        assert_eq!((seq.get(), found), (*expected_seq, *expected), "exception");
    }
    assert_eq!(
        machine.message_count(Seq::new(end)),
        model.received,
        "messages received"
    );
    assert_eq!(machine.finish_count(), model.finished, "messages finished");
    let late = machine.suspect_finishes();
    assert_eq!((late.count, late.last.get()), model.finished_late, "finished late");
    assert_eq!(
        [
            machine.requeue_count(),
            machine.timeout_count(),
            machine.disconnect_count()
        ],
        model.returned,
        "messages returned"
    );
}

/// Reads the log back by the acceptance rule, from its start and from every index point.
pub(crate) fn readers(state: &TopicState, naive: &Naive, seq_base: Seq, log: &[Entry]) {
    let first = seq_base.get() + 1;
    let (walk, messages) = read(BatchWalk::at_start(seq_base), log);
    assert_eq!(walk.next_seq(), state.next_seq());
    assert_eq!(walk.is_deleted(), state.is_deleted());
    same_messages(&messages, first, naive);

    for point in state.points.iter() {
        let (walk, messages) = read(BatchWalk::at_point(&point), &log[point.index.get() as usize..]);
        assert_eq!(log[point.index.get() as usize].at.term, point.term, "term of a point");
        assert_eq!(walk.next_seq(), state.next_seq());
        same_messages(&messages, point.next_seq.get(), naive);
        assert_eq!(
            state.points.at(point.next_seq),
            Some(point),
            "a point is found by its own number"
        );
    }
    for seq in (naive.lowest_readable()..naive.next_seq()).map(Seq::new) {
        if let Some(part) = state.retained.at(seq) {
            written_again(seq, part, state, naive, log);
            continue;
        }
        let point = state.points.at(seq).expect("every message that is needed has a point");
        assert!(
            point.next_seq <= seq && point.index >= state.purge_index(),
            "point of {seq}"
        );
    }
    if naive.lowest_readable() == naive.next_seq() {
        assert_eq!(
            state.purge_index().get(),
            log.len() as u64,
            "nothing is needed of the log"
        );
    }
}

/// An unfinished message that was written into the log again is where the state says.
fn written_again(seq: Seq, part: RetainedPart, state: &TopicState, naive: &Naive, log: &[Entry]) {
    assert!(part.index >= state.purge_index(), "{seq} is purged");
    assert!(seq.get() < naive.first_kept(), "{seq} is kept, and was written again");
    if !naive.is_held(seq.get()) {
        return;
    }
    let Payload::Batch(bytes) = &log[part.index.get() as usize].payload else {
        panic!("{seq} is in an entry without messages");
    };
    let view = BatchView::parse(bytes.clone()).unwrap();
    let message = view.retained().find(|message| message.seq == seq);
    let message = message.map(MessageView::from).unwrap();
    let stored = naive.message(seq.get());
    assert_eq!(message.body, stored.body, "body of {seq}, again");
    assert_eq!(message.keys, stored.keys, "keys of {seq}, again");
    assert_eq!(message.published_at.get(), stored.published_at, "time of {seq}, again");
    assert!(message.is_intact());
}

fn read(mut walk: BatchWalk, log: &[Entry]) -> (BatchWalk, Vec<MessageView>) {
    let mut messages = Vec::new();
    for entry in log {
        let Payload::Batch(bytes) = &entry.payload else {
            continue;
        };
        let view = BatchView::parse(bytes.clone()).unwrap();
        if walk.step(entry.at.term, &view.header()) == Acceptance::Accepted {
            messages.extend(view.messages());
        }
    }
    (walk, messages)
}

fn same_messages(messages: &[MessageView], first: u64, naive: &Naive) {
    assert_eq!(
        first + messages.len() as u64,
        naive.next_seq(),
        "messages read back from {first} on"
    );
    for (message, seq) in messages.iter().zip(first..) {
        let stored = naive.message(seq);
        assert_eq!(message.seq.get(), seq);
        assert_eq!(message.body, stored.body, "body of {seq}");
        assert_eq!(message.keys, stored.keys, "keys of {seq}");
        assert_eq!(message.defer_ms, stored.defer_ms, "deferral of {seq}");
        assert_eq!(message.published_at.get(), stored.published_at, "time of {seq}");
        assert!(message.is_intact());
    }
}
