//! POST /topic/… and /channel/….

use nsquorum_broker::{AdminAction, AdminError};
use nsquorum_http::{HttpError, Query, Reply};
use nsquorum_protocol::TopicName;

use super::operations::refusal;
use super::routes::{ChannelAction, TopicAction};
use super::{HttpFrontend, HttpResult, channel_argument, topic_argument};

impl HttpFrontend {
    pub(super) async fn administer_topic(&self, action: TopicAction, arguments: &Query) -> HttpResult {
        let action = match action {
            TopicAction::Create => {
                let topic = topic_argument(arguments, "INVALID_TOPIC")?;
                return admin_reply(self.broker.create_topic(&topic).await);
            }
            TopicAction::Empty => {
                let topic = topic_argument(arguments, "INVALID_TOPIC")?;
                return self.administer(&topic, AdminAction::EmptyTopic).await;
            }
            TopicAction::Delete => AdminAction::DeleteTopic,
            TopicAction::Pause => AdminAction::PauseTopic,
            TopicAction::Unpause => AdminAction::UnpauseTopic,
        };
        // These three do not judge the name in nsqd: one that cannot exist is simply not found.
        let name = arguments
            .get("topic")
            .ok_or(HttpError::bad_request("MISSING_ARG_TOPIC"))?;
        let topic = TopicName::try_from(name).map_err(|_| HttpError::not_found("TOPIC_NOT_FOUND"))?;
        if action == AdminAction::DeleteTopic && matches!(arguments.get("force"), Some(b"true" | b"1")) {
            return admin_reply(self.broker.force_delete_topic(&topic).await);
        }
        self.administer(&topic, action).await
    }

    pub(super) async fn administer_channel(&self, action: ChannelAction, arguments: &Query) -> HttpResult {
        let topic = topic_argument(arguments, "INVALID_ARG_TOPIC")?;
        let channel = channel_argument(arguments)?;
        let action = match action {
            ChannelAction::Create => AdminAction::CreateChannel(channel),
            ChannelAction::Delete => AdminAction::DeleteChannel(channel),
            ChannelAction::Empty => AdminAction::EmptyChannel(channel),
            ChannelAction::Pause => AdminAction::PauseChannel(channel),
            ChannelAction::Unpause => AdminAction::UnpauseChannel(channel),
        };
        self.administer(&topic, action).await
    }

    async fn administer(&self, topic: &TopicName, action: AdminAction) -> HttpResult {
        admin_reply(self.broker.administer(topic, action).await)
    }
}

pub(super) fn admin_reply(result: Result<(), AdminError>) -> HttpResult {
    match result {
        Ok(()) => Ok(Reply::Empty),
        Err(AdminError::TopicNotFound) => Err(HttpError::not_found("TOPIC_NOT_FOUND")),
        Err(AdminError::ChannelNotFound) => Err(HttpError::not_found("CHANNEL_NOT_FOUND")),
        Err(AdminError::Refused(error)) => Ok(refusal(&error)),
        Err(AdminError::Unavailable(cause)) => {
            tracing::warn!(cause, "an administrative request failed");
            Err(HttpError::unavailable("UNAVAILABLE"))
        }
    }
}
