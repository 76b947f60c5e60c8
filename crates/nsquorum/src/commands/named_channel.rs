//! The arguments with which `channel` and `dead` name the channel that they change.

use clap::Args;
use nsquorum_api::{Id, StateFilter};
use nsquorum_protocol::{ChannelName, TopicName};

use super::by_key::{Among, id_of, refuse_released};
use super::changing::Changing;

/// Which channel is changed.
#[derive(Debug, Args)]
pub(super) struct Named {
    /// The topic.
    pub(super) topic: TopicName,
    /// The channel.
    pub(super) channel: ChannelName,
    #[command(flatten)]
    pub(super) changing: Changing,
}

impl Named {
    /// The message that `--key` names, if that flag is given.
    pub(super) async fn id_by_key(&self, key: Option<&str>, state: Option<StateFilter>) -> anyhow::Result<Option<Id>> {
        let Some(key) = key else { return Ok(None) };
        let among = Among {
            topic: &self.topic,
            channel: &self.channel,
            state,
        };
        id_of(key, among, &self.changing.common.nodes()?).await.map(Some)
    }

    /// For `--key` with `--release-key`.
    pub(super) async fn refuse_correction(&self, key: Option<&str>, released: Option<Id>) -> anyhow::Result<()> {
        match key.zip(released) {
            Some((key, id)) => refuse_released(key, id, &self.topic, &self.changing.common.nodes()?).await,
            None => Ok(()),
        }
    }
}
