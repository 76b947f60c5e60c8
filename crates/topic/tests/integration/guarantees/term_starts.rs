//! What a topic's state remembers of its terms.

use nsquorum_ids::{FeatureLevel, NodeId, NodeIncarnation};
use nsquorum_topic::{LeaderStart, MedianTime};

use super::topic::Topic;

#[test]
fn the_term_that_raises_the_version_has_its_leader_too() {
    let mut topic = Topic::new();
    let at = topic.position();
    let start = LeaderStart {
        node: NodeId::new(1),
        incarnation: NodeIncarnation::of_start(3, 4),
        term: at.term,
        median: MedianTime::default(),
        margin_ms: 0,
    };
    topic.state.apply_leader_start(at, &start).unwrap();
    topic.level = FeatureLevel::new(14);
    topic.events(&[]);
    assert_eq!(topic.state.term_starts().leader_of(at.term), Some(start.incarnation));
}
