//! Requests about settings, messages and dead letters, sent to the first node that answers.

use std::time::Duration;

use bytes::Bytes;
use nsquorum_api::v1::{Action, ActionKind};
use nsquorum_api::{ErrorCode, Operation, Request, Selection};
use nsquorum_http::Method;
use nsquorum_protocol::TopicName;
use serde::de::DeserializeOwned;

use super::changing::{Changing, on_channel, on_topic};
use super::reaching::{Nodes, Repeat, code_of, parse};
use crate::complaint::complain;

/// The body of the answer to a request that changes nothing.
pub(super) async fn ask(nodes: &Nodes, topic: &TopicName, operation: Operation) -> anyhow::Result<Bytes> {
    let topic = topic.clone();
    Ok(nodes.read(&Request { topic, operation }.to_string()).await?.1)
}

/// Makes a change, and prints the answer: as it is with `--json`, and otherwise in these words.
pub(super) async fn carry_out<Answer: DeserializeOwned>(
    changing: &Changing,
    topic: &TopicName,
    operation: Operation,
    words: impl FnOnce(Answer) -> String,
) -> anyhow::Result<()> {
    if changing.dry_run {
        return changing.act(action_of(topic, operation)?).await;
    }
    let repeat = match operation.may_be_repeated() {
        true => Repeat::Harmless,
        false => Repeat::Never,
    };
    let topic = topic.clone();
    let path = changing.audited(Request { topic, operation }.to_string());
    let nodes = changing.common.nodes()?;
    let (_, answer) = nodes.ask(Method::POST, &path, Bytes::new(), repeat).await?;
    let json: serde_json::Value = parse(&answer)?;
    changing.common.say(&words(parse(&answer)?), &json)
}

/// The same change as an action, which has a preview.
fn action_of(topic: &TopicName, operation: Operation) -> anyhow::Result<Action> {
    let selecting = |selection: Selection, action: Action| match selection {
        Selection::All => action,
        Selection::One(id) => Action { id: Some(id), ..action },
        Selection::First(count) => Action {
            count: Some(count),
            ..action
        },
    };
    Ok(match operation {
        Operation::Configure {
            channel,
            settings,
            force,
        } => Action {
            settings: settings.into_iter().collect(),
            force,
            ..match channel {
                Some(channel) => on_channel(ActionKind::ConfigureChannel, topic, &channel),
                None => on_topic(ActionKind::ConfigureTopic, topic),
            }
        },
        Operation::Seek { channel, to, may_drop } => Action {
            to: Some(to.to_string()),
            force: may_drop,
            ..on_channel(ActionKind::Seek, topic, &channel)
        },
        Operation::Finish(channel, id) => {
            selecting(Selection::One(id), on_channel(ActionKind::Finish, topic, &channel))
        }
        Operation::Redrive(channel, which) => selecting(which, on_channel(ActionKind::Redrive, topic, &channel)),
        Operation::Discard(channel, which) => selecting(which, on_channel(ActionKind::Discard, topic, &channel)),
        _ => anyhow::bail!("this request has no dry run"),
    })
}

/// Tells the user if publishing or subscribing will create the topic, whose name may be a typing error. Says nothing
/// if no node answers in time.
pub(super) async fn announce_creation(nodes: &Nodes, topic: &TopicName) {
    const ANSWER_WITHIN: Duration = Duration::from_secs(1);
    let asked = Box::pin(ask(nodes, topic, Operation::ShowSettings));
    if let Ok(Err(error)) = tokio::time::timeout(ANSWER_WITHIN, asked).await
        && code_of(&error) == Some(ErrorCode::TopicNotFound)
    {
        complain(&format!("there is no topic {topic} yet: creating it"));
    }
}
