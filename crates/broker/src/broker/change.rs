//! Requests about settings, messages and dead letters, on their way to the topic's leader.

use std::time::Duration;

use bytes::Bytes;
use nsquorum_api::{Error, ErrorCode, Operation, Request};
use nsquorum_topic::Event;
use tokio::sync::oneshot;

use super::{ADMIN_TIMEOUT, Broker};
use crate::administration::{AdminError, parse_settings};
use crate::topic_input::{ClientRequest, TopicInput};

/// A cluster that has just started reaches its feature level within this time.
const LEVEL_AWAITED_MAX: Duration = Duration::from_secs(3);

impl Broker {
    /// Carries a request out, and returns the body of its answer. A change is on disk and in effect by then.
    pub async fn operate(&self, request: Request) -> Result<Bytes, Error> {
        self.await_settings_level().await?;
        if let Operation::Configure { channel, settings, .. } = &request.operation {
            // First, so that a mistake creates no topic.
            parse_settings(&request.topic, channel.as_ref(), settings)?;
            if !self.has_topic(&request.topic) {
                self.create_topic(&request.topic).await?;
            }
        }
        let task = self.caught_up_task(&request.topic).await?;
        let outcome = if request.route().is_change() {
            "; it may still happen"
        } else {
            ""
        };
        let (answer, answered) = oneshot::channel();
        // A task that is gone drops the answer, which is told below.
        drop(task.send(TopicInput::Client(ClientRequest::Operation { request, answer })));
        let cause = match tokio::time::timeout(ADMIN_TIMEOUT, answered).await {
            Ok(Ok(answer)) => return answer,
            Ok(Err(_)) => "the topic's leader has changed, or has lost its majority",
            Err(_) => "no leader of the topic has answered in time",
        };
        Err(AdminError::Unavailable(format!("{cause}{outcome}")).into())
    }

    /// Whether every node knows settings and keys.
    pub(super) fn has_settings_level(&self) -> bool {
        let cluster = self.0.cluster.get();
        cluster.is_some_and(|cluster| cluster.metadata().borrow().feature_level() >= Event::SETTINGS_LEVEL)
    }

    async fn await_settings_level(&self) -> Result<(), Error> {
        let cluster = self.0.cluster.get();
        let cluster = cluster.ok_or_else(|| AdminError::Unavailable("the node is starting".into()))?;
        let mut metadata = cluster.metadata();
        let reached = metadata.wait_for(|state| state.feature_level() >= Event::SETTINGS_LEVEL);
        if tokio::time::timeout(LEVEL_AWAITED_MAX, reached)
            .await
            .is_ok_and(|reached| reached.is_ok())
        {
            return Ok(());
        }
        // A node that is cut off cannot tell.
        self.catch_up().await?;
        let why = "some node runs a release without settings, or has not started since: upgrade or remove it";
        self.has_settings_level()
            .then_some(())
            .ok_or_else(|| ErrorCode::UpgradeNotFinished.because(why))
    }
}
