//! Questions about settings and messages, sent to the first node that answers.

use std::time::Duration;

use bytes::Bytes;
use nsquorum_api::{ErrorCode, Read};
use nsquorum_protocol::TopicName;

use super::reaching::{Nodes, code_of};
use crate::complaint::complain;

/// The body of the answer to a request that changes nothing.
pub(super) async fn ask(nodes: &Nodes, topic: &TopicName, read: Read) -> anyhow::Result<Bytes> {
    Ok(nodes.read(&read.path(topic)).await?.1)
}

/// Tells the user if publishing or subscribing will create the topic, whose name may be a typing error. Says nothing
/// if no node answers in time.
pub(super) async fn announce_creation(nodes: &Nodes, topic: &TopicName) {
    const ANSWER_WITHIN: Duration = Duration::from_secs(1);
    let asked = Box::pin(ask(nodes, topic, Read::Settings));
    if let Ok(Err(error)) = tokio::time::timeout(ANSWER_WITHIN, asked).await
        && code_of(&error) == Some(ErrorCode::TopicNotFound)
    {
        complain(&format!("there is no topic {topic} yet: creating it"));
    }
}
