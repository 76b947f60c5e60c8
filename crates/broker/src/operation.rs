//! What administrators ask of a topic's leader, and its answers.

use nsquorum_api::{ChangeOptions, Effect, Error, ErrorCode, Message, Read, SettingValues, TopicChange, TopicSettings};
use nsquorum_protocol::{ChannelName, TopicName};
use nsquorum_topic::Setting;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    /// Does nothing. Its answer travels behind all earlier deliveries.
    Barrier,
    Read(Read),
    /// It has an id only if the cluster has [`Event::REQUESTS_LEVEL`](nsquorum_topic::Event::REQUESTS_LEVEL).
    Change(TopicChange, ChangeOptions),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    Barrier,
    Settings(TopicSettings),
    Messages(Vec<Message>),
    Effect(Box<Effect>),
}

pub(crate) type OperationResult = Result<Answer, Error>;

impl Operation {
    pub(crate) const fn has_effect(&self) -> bool {
        matches!(self, Self::Change(_, options) if !options.dry_run)
    }

    pub(crate) const fn has_id(&self) -> bool {
        matches!(self, Self::Change(_, options) if options.request.is_some())
    }

    /// Whether it may be sent again after its answer was lost. Without an id, only what cannot lose later messages.
    pub(crate) const fn may_be_repeated(&self) -> bool {
        match self {
            Self::Change(change, _) if self.has_effect() && !self.has_id() => {
                !change.takes_bound() || matches!(change, TopicChange::DeleteTopic | TopicChange::Configure { .. })
            }
            _ => true,
        }
    }
}

pub(crate) fn values(settings: &[Setting]) -> SettingValues {
    settings
        .iter()
        .map(|setting| (setting.name().to_owned(), setting.value()))
        .collect()
}

/// The changes that these names and values mean for a topic, or for one of its channels.
pub(crate) fn parse_settings(
    topic: &TopicName,
    channel: Option<&ChannelName>,
    settings: &[(String, String)],
) -> Result<Vec<Setting>, Error> {
    if topic.is_ephemeral() || channel.is_some_and(ChannelName::is_ephemeral) {
        return Err(ErrorCode::Ephemeral.because("ephemeral topics and channels have no settings"));
    }
    let mut changes: Vec<Setting> = Vec::new();
    for (name, value) in settings {
        let change = Setting::parse(name, value).map_err(|why| ErrorCode::InvalidSetting.because(why))?;
        let why = if channel.is_some() && !change.is_of_channel() {
            "a setting of the topic; a channel has max_attempts and order"
        } else if changes.iter().any(|earlier| earlier.name() == change.name()) {
            "given twice"
        } else {
            changes.push(change);
            continue;
        };
        return Err(ErrorCode::InvalidSetting.because(format!("{name}: {why}")));
    }
    Ok(changes)
}
