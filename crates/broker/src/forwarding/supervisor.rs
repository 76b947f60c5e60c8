//! Keeps one forwarder running for each topic.

use std::collections::BTreeMap;
use std::sync::Arc;

use nsquorum_protocol::TopicName;
use tokio::task::{AbortHandle, JoinSet};

use super::destination::Destination;
use super::forwarder::{Forwarder, Uplink};
use crate::broker::Broker;

/// Forwards all topics of a started node, until the future is dropped.
pub async fn forward_topics(broker: Broker, destination: impl Destination) {
    let Some(mut topics) = broker.hosted_topics() else {
        return;
    };
    let uplink = Arc::new(Uplink::new(destination, broker.environment()));
    let mut tasks = JoinSet::new();
    let mut forwarders = BTreeMap::<TopicName, AbortHandle>::new();
    loop {
        let present = topics.now();
        for (_, forwarder) in forwarders.extract_if(.., |topic, _| !present.contains_key(topic)) {
            forwarder.abort();
        }
        while tasks.try_join_next().is_some() {}
        for topic in present.into_keys() {
            forwarders.entry(topic).or_insert_with_key(|topic| {
                let forwarder = Forwarder::new(&broker, topic.clone(), Arc::clone(&uplink));
                tasks.spawn(forwarder.run())
            });
        }
        topics.changed().await;
    }
}
