//! The state tells later leaders which messages had duplicates.

use nsquorum_ids::FeatureLevel;
use nsquorum_topic::{Event, TopicState};

use super::topic::{Topic, range};

fn republish(topic: &mut Topic, first: u64, last: u64) -> Vec<u64> {
    let ranges = vec![range(first, last)];
    topic.events(&[Event::DuplicatesDropped { ranges }]);
    let state = TopicState::decode(&topic.state.encode()).unwrap();
    assert_eq!(state, topic.state);
    state
        .queue
        .dropped_duplicates
        .originals()
        .iter()
        .map(|seq| seq.get())
        .collect()
}

#[test]
fn republished_messages_are_stored_until_no_channel_needs_them() {
    let mut topic = Topic::with("max_attempts=5");
    topic.level = FeatureLevel::new(18);
    topic.publish(5);
    assert_eq!(republish(&mut topic, 1, 2), [1, 2]);
    topic.finish("billing", 1, 1);
    assert_eq!(republish(&mut topic, 4, 4), [2, 4]);
}
