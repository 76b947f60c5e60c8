//! The order keys of messages that were stored under an earlier rule.

use bytes::Bytes;
use nsquorum_ids::FeatureLevel;
use nsquorum_topic::{Effect, LogTime, MessageView, Seq};
use nsquorum_topic::{Key, Keys};

use super::topic::{Topic, create};

fn key(text: &str) -> Option<Key> {
    Key::copied(text.as_bytes()).ok()
}

/// The key of message 1, which was stored with the key `stored`.
fn order_key(topic: &Topic, body: &'static str) -> Option<Key> {
    topic.state.order_key_of(&MessageView {
        seq: Seq::new(1),
        body: Bytes::from_static(body.as_bytes()),
        crc32c: 0,
        defer_ms: 0,
        published_at: LogTime::new(0),
        origin: None,
        keys: Keys {
            order: key("stored"),
            ..Keys::default()
        },
    })
}

#[test]
fn stored_keys_count_again_from_level_14_on_and_the_leader_is_told_once() {
    let mut topic = Topic::of_level_13();
    topic.configure(None, "order_key=json:/customer order=on").unwrap();
    topic.events(&[create("billing")]);
    topic.publish(1);
    topic.configure(None, "order_key=json:/buyer force").unwrap();
    assert_eq!(order_key(&topic, "{}"), None, "a leader of level 13 has no other key");

    topic.level = FeatureLevel::new(14);
    assert_eq!(topic.events(&[]), [Effect::OrderSwitched(topic.id("billing"))]);
    assert_eq!(order_key(&topic, "{}"), key("stored"));
    assert_eq!(order_key(&topic, r#"{"buyer":"found"}"#), key("found"));

    // A new leader may not know the cluster's level yet.
    topic.level = FeatureLevel::new(13);
    assert_eq!(topic.events(&[]), []);
    assert_eq!(order_key(&topic, "{}"), key("stored"));

    topic.configure(None, "order_key= force").unwrap();
    assert_eq!(
        order_key(&topic, "{}"),
        None,
        "without a rule all messages share one key"
    );
}
