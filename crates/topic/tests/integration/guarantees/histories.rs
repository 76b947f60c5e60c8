//! What a history says where the log proves little.

use nsquorum_ids::{FeatureLevel, Term};
use nsquorum_topic::{Ending, Event, Seq, Trace};

use super::topic::{Topic, create, range};

fn ending(topic: &Topic, name: &str, seq: u64) -> Option<Ending> {
    let mut trace = Trace::new(Seq::new(seq), &[name.parse().unwrap()], None, &topic.state).unwrap();
    while let Some(index) = trace.wanted() {
        trace.read(Term::new(1), topic.batches.get(&index));
    }
    trace.into_histories()[0].ending
}

#[test]
fn a_withdrawal_after_a_gap_is_a_cancellation_only_if_the_message_was_provably_alive() {
    let mut topic = Topic::with("");
    topic.level = FeatureLevel::HEALTH;
    topic.events(&[create("archive")]);
    topic.configure(Some("billing"), "max_attempts=2").unwrap();
    topic.publish(2);
    topic.fail("billing", 1, 2);
    assert!(topic.retain(1, 2, &[1, 2]));
    topic.fail("billing", 2, 1);
    topic.events(&[Event::Withdraw {
        channel: topic.id("billing"),
        ranges: vec![range(1, 2)],
    }]);
    assert_eq!(ending(&topic, "billing", 1), Some(Ending::Unknown));
    assert_eq!(ending(&topic, "billing", 2), Some(Ending::Cancelled));
}
