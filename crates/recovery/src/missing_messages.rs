//! Messages that a topic's state needs, and its log does not have.
//!
//! A replica that is being copied gets a snapshot first. The leader has purged the log before it, because later entries
//! finish those messages or hold them again. If the replica is recovered before it has these entries, the messages are
//! gone. Every leader that tried to read them would take itself for damaged, so they are given up.

use nsquorum_ids::LogIndex;
use nsquorum_topic::{Event, SeqRange, TopicState};

/// The events that give up what is read in entries up to `purged`. None if the log has all that the state needs.
pub(crate) fn give_up(state: &TopicState, purged: LogIndex) -> Vec<Event> {
    let mut ranges: Vec<SeqRange> = state
        .retained()
        .filter(|part| part.index <= purged)
        .map(|part| part.range)
        .collect();
    // Reading begins at an index point.
    let readable = state.index_points().find(|point| point.index > purged);
    let end = readable.map_or(state.next_seq(), |point| point.next_seq);
    ranges.extend(SeqRange::until(state.original_from(), end));
    if ranges.is_empty() {
        return Vec::new();
    }
    let finish = |channel| Event::Finish {
        channel,
        ranges: ranges.clone(),
    };
    let mut events: Vec<Event> = state.channels().map(|channel| finish(channel.incarnation())).collect();
    // What has not reached a channel can only be dropped as a whole.
    if readable.is_none() && state.held_count() > 0 {
        events.push(Event::EmptyTopic);
    }
    events
}

#[cfg(test)]
mod tests {
    use nsquorum_ids::{FeatureLevel, Term};
    use nsquorum_topic::{
        Applied, BatchBuilder, BatchView, EntryPosition, INDEX_POINT_BYTES, LogTime, NewMessage, Seq,
    };

    use super::*;

    /// Applies the entry `index`. If it has a message, that is at an index point.
    fn apply(state: &mut TopicState, index: u64, events: &[Event], bodies: &[&'static str]) {
        let mut batch = BatchBuilder::with_header_room(0);
        events.iter().for_each(|event| batch.push_event(event));
        for body in bodies {
            batch.push_message(&NewMessage::new((*body).into(), LogTime::new(1)));
        }
        let payload = batch.finish(Term::new(1), state.next_seq(), LogTime::new(1), FeatureLevel::FIRST);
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
    fn a_topic_without_channels_is_emptied_if_all_of_it_is_purged() {
        let mut state = TopicState::new(Seq::default());
        apply(&mut state, 1, &[], &["purged"]);
        assert_eq!(give_up(&state, LogIndex::new(1)), [Event::EmptyTopic]);
    }
}
