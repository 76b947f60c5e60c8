//! Messages that a topic's state needs, and its log does not have.
//!
//! A replica that is being copied gets a snapshot first. The leader has purged the log before it, because later entries
//! finish those messages or hold them again. If the replica is recovered before it has these entries, the messages are
//! gone. Every leader that tried to read them would take itself for damaged, so they are given up.

use nsquorum_ids::LogIndex;
use nsquorum_topic::{DropCause, Event, TopicState};
use nsquorum_verify::TopicReport;

/// How many unfinished messages [`give_up`] will drop. `None` if the log has all that the state needs.
pub(crate) fn count_to_give_up(topic: &TopicReport) -> Option<u64> {
    let unreadable = topic.missing_count?;
    // A topic without channels is emptied as a whole.
    Some(match topic.channels.is_empty() {
        true => topic.next_seq.get() - topic.purge_floor.get(),
        false => unreadable,
    })
}

/// The events that give up what is read in entries up to `purged`. None if the log has all that the state needs.
pub(crate) fn give_up(state: &TopicState, purged: LogIndex) -> Vec<Event> {
    let ranges = state.unreadable_after_purge(purged);
    let Some(last) = ranges.last() else {
        return Vec::new();
    };
    let finish = |channel| Event::Drop {
        channel,
        cause: DropCause::Unreadable,
        ranges: ranges.clone(),
    };
    let mut events: Vec<Event> = state.channels().map(|channel| finish(channel.incarnation())).collect();
    // A FIN does nothing to a message that has not reached the channel.
    if last.last() >= state.readable_end() {
        if state.channels().next().is_none() {
            events.push(Event::EmptyTopic);
        } else {
            events.insert(0, Event::UnpauseTopic);
            events.push(Event::PauseTopic);
        }
    }
    if state.queue.unclaimed.first().is_some() {
        events.push(Event::DropUnclaimed { ranges: ranges.clone() });
    }
    if last.last() >= state.kept_from() {
        let below = last.last().next();
        events.push(Event::Release { below });
    }
    // An older unfinished message would keep the state pointing to the purged entries. An empty `Retain` ends that.
    if state.retained.iter().next().is_some() {
        events.extend(ranges.iter().map(|&range| Event::Retain {
            range,
            messages: Vec::new(),
        }));
    }
    events
}

#[cfg(test)]
mod tests {
    use nsquorum_ids::Term;
    use nsquorum_topic::{
        Applied, BatchBuilder, BatchView, EntryPosition, INDEX_POINT_BYTES, LogTime, NewMessage, RetainedMessage, Seq,
        SeqRange,
    };

    use super::*;

    /// Applies the entry `index`. If it has a message, that is at an index point.
    fn apply(state: &mut TopicState, index: u64, events: &[Event], bodies: &[&'static str]) {
        let mut batch = BatchBuilder::with_header_room(0);
        events.iter().for_each(|event| batch.push_event(event));
        for body in bodies {
            batch.push_message(&NewMessage::new((*body).into(), LogTime::new(1)));
        }
        let payload = batch.finish(
            Term::new(1),
            state.next_seq(),
            LogTime::new(1),
            nsquorum_ids::FeatureLevel::PREVIOUS,
        );
        let at = EntryPosition {
            index: LogIndex::new(index),
            term: Term::new(1),
            encoded_bytes: INDEX_POINT_BYTES as u32,
        };
        let batch = BatchView::parse(payload.freeze()).expect("well-formed");
        assert!(matches!(state.apply_batch(at, &batch), Ok(Applied::Accepted(_))));
    }

    #[test]
    fn only_what_is_purged_is_given_up() {
        let mut state = TopicState::new(Seq::default());
        let name = "ledger".try_into().expect("valid");
        apply(&mut state, 1, &[Event::CreateChannel { name }], &[]);
        apply(&mut state, 2, &[], &["purged"]);
        apply(&mut state, 3, &[], &["there"]);
        assert_eq!(give_up(&state, LogIndex::new(1)), []);
        let events = give_up(&state, LogIndex::new(2));
        apply(&mut state, 4, &events, &[]);
        assert_eq!(state.purge_index(), LogIndex::new(3));
    }

    #[test]
    fn an_older_message_that_was_written_again_is_kept() {
        let mut state = TopicState::new(Seq::default());
        let name = "ledger".try_into().expect("valid");
        apply(&mut state, 1, &[Event::CreateChannel { name }], &["old"]);
        apply(&mut state, 2, &[], &["purged"]);
        let old = RetainedMessage {
            seq: Seq::new(1),
            body: "old".into(),
            crc32c: 0,
            published_at: LogTime::new(1),
            keys: Default::default(),
            defer_ms: 0,
        };
        let (range, messages) = (SeqRange::single(old.seq), vec![old]);
        apply(&mut state, 3, &[Event::Retain { range, messages }], &[]);
        let events = give_up(&state, LogIndex::new(2));
        apply(&mut state, 4, &events, &[]);
        assert_eq!(
            (state.purge_index(), state.queue.purge_floor()),
            (LogIndex::new(3), Seq::new(1))
        );
    }

    #[test]
    fn a_paused_topic_keeps_the_messages_that_can_be_read() {
        let mut state = TopicState::new(Seq::default());
        let name = "ledger".try_into().expect("valid");
        apply(
            &mut state,
            1,
            &[Event::CreateChannel { name }, Event::PauseTopic],
            &["purged"],
        );
        apply(&mut state, 2, &[], &["there"]);
        let events = give_up(&state, LogIndex::new(1));
        apply(&mut state, 3, &events, &[]);
        assert_eq!(
            (state.purge_index(), state.queue.purge_floor()),
            (LogIndex::new(2), Seq::new(2))
        );
        assert!(state.queue.paused_at().is_some());
    }

    #[test]
    fn a_topic_without_channels_is_emptied() {
        let mut state = TopicState::new(Seq::default());
        apply(&mut state, 1, &[], &["purged"]);
        apply(&mut state, 2, &[], &["there"]);
        assert_eq!(give_up(&state, LogIndex::new(1)), [Event::EmptyTopic]);
    }
}
