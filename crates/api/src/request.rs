//! The routes for settings, messages and dead letters. `/api/v1/actions` takes these changes and all others.

use std::str::FromStr;

use nsquorum_protocol::{ChannelName, Query, TopicName};

use crate::answer::{Count, Sought, StateFilter};
use crate::change::{Effect, Selection, TopicChange};
use crate::error::{Error, ErrorCode};
use crate::position::{Id, Position};
use crate::query::{Parameters, QueryText, invalid};

/// The most lines of one answer to `/messages`.
pub const MESSAGES_MAX: u64 = 1000;

const MESSAGES_DEFAULT: u64 = 10;

/// A path and its method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// Answers [`TopicSettings`](crate::TopicSettings).
    ShowSettings,
    /// Answers [`TopicSettings`](crate::TopicSettings).
    ConfigureTopic,
    /// Answers [`ChannelSettings`](crate::ChannelSettings).
    ConfigureChannel,
    /// Answers a [`Message`](crate::Message) on each line.
    Messages,
    /// Answers a [`Count`](crate::Count).
    Redrive,
    /// Answers a [`Count`](crate::Count).
    Discard,
    /// Answers [`Sought`](crate::Sought).
    Seek,
    /// Answers a [`Count`](crate::Count).
    Finish,
    /// Answers a [`Count`](crate::Count).
    Retry,
    /// Answers a [`Count`](crate::Count).
    ReleaseKey,
}

impl Route {
    const ALL: [Self; 10] = [
        Self::ShowSettings,
        Self::ConfigureTopic,
        Self::ConfigureChannel,
        Self::Messages,
        Self::Redrive,
        Self::Discard,
        Self::Seek,
        Self::Finish,
        Self::Retry,
        Self::ReleaseKey,
    ];

    /// Its path.
    pub const fn path(self) -> &'static str {
        match self {
            Self::ShowSettings => "/topic/settings",
            Self::ConfigureTopic => "/topic/configure",
            Self::ConfigureChannel => "/channel/configure",
            Self::Messages => "/messages",
            Self::Redrive => "/channel/redrive",
            Self::Discard => "/channel/discard",
            Self::Seek => "/channel/seek",
            Self::Finish => "/channel/finish",
            Self::Retry => "/channel/retry",
            Self::ReleaseKey => "/topic/release_key",
        }
    }

    /// Whether it changes something, and so has the method POST. The others have GET.
    pub const fn is_change(self) -> bool {
        !matches!(self, Self::ShowSettings | Self::Messages)
    }
}

/// A request about a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// The topic.
    pub topic: TopicName,
    /// What is asked.
    pub operation: Operation,
}

/// What is asked of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// To show something.
    Read(Read),
    /// To change something.
    Change(TopicChange),
}

/// What a topic's leader is asked to show.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Read {
    /// All settings.
    Settings,
    /// Messages, which it does not consume.
    Messages(Peek),
}

/// Which messages are shown, in the order of their ids.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peek {
    /// Shows each message's state in this channel. A search then passes over what the channel has finished.
    pub channel: Option<ChannelName>,
    /// Only messages in this state.
    pub state: Option<StateFilter>,
    /// Where the search begins.
    pub from: Position,
    /// Only this message.
    pub id: Option<Id>,
    /// Only the message that was stored last under this key.
    pub dedup_key: Option<Vec<u8>>,
    /// Only the channel's messages whose last failure [has this text](checked_match).
    pub matching: Option<String>,
    /// At most so many, from 1 to [`MESSAGES_MAX`].
    pub count: u64,
    /// Whether `id` also finds a message that is stored only because it was given up. No query sets it.
    pub finds_given_up: bool,
}

impl Default for Peek {
    fn default() -> Self {
        Self {
            channel: None,
            state: None,
            from: Position::Begin,
            id: None,
            dedup_key: None,
            matching: None,
            count: MESSAGES_DEFAULT,
            finds_given_up: false,
        }
    }
}

/// Which messages of a channel are counted by the kinds of their failures.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grouping {
    /// The channel.
    pub channel: ChannelName,
    /// Only messages in this state.
    pub state: Option<StateFilter>,
    /// Only messages whose last failure [has this text](checked_match).
    pub matching: Option<String>,
    /// Only the oldest so many.
    pub count: Option<u64>,
}

/// Before the label of a group, it selects that group and no other.
pub const GROUP_PREFIX: &str = "reason=";

/// A text that selects messages by the reason of their last failure: a part of that, or a group.
pub fn checked_match(text: &str) -> Result<String, Error> {
    if text.trim().is_empty() {
        Err(invalid("the text to match is blank, and would match everything"))
    } else if text.starts_with('/') && text.contains('=') {
        Err(invalid(
            "match looks only at reasons; contains looks at a field of the body",
        ))
    } else {
        Ok(text.to_owned())
    }
}

impl Request {
    /// Reads a query. A parameter that the route does not know is refused.
    pub fn parse(route: Route, query: Option<&str>) -> Result<Self, Error> {
        let query = Query::parse(query).map_err(invalid)?;
        let mut given = Parameters::of(&query);
        // These two are for the audit trail.
        _ = (given.take("reason"), given.take("unaudited"));
        let topic = given.topic()?;
        let operation = match route {
            Route::ShowSettings => Operation::Read(Read::Settings),
            Route::Messages => Operation::Read(Read::Messages(peek(&mut given)?)),
            Route::ConfigureTopic | Route::ConfigureChannel => Operation::Change(TopicChange::Configure {
                channel: (route == Route::ConfigureChannel)
                    .then(|| given.channel())
                    .transpose()?,
                force: given.flag("force")?,
                settings: given.rest()?,
            }),
            Route::Redrive => {
                let redrive = if given.flag("given_up")? {
                    TopicChange::RedriveGivenUp
                } else {
                    TopicChange::Redrive
                };
                Operation::Change(redrive(given.channel()?, given.selection()?))
            }
            Route::Discard => {
                let (channel, selection) = (given.channel()?, given.selection()?);
                if given.flag("all")? != (selection == Selection::All) {
                    return Err(invalid("a discard needs exactly one of id, count and all=true"));
                }
                Operation::Change(TopicChange::Discard(channel, selection))
            }
            Route::Seek => Operation::Change(TopicChange::Seek {
                channel: given.channel()?,
                to: given.required("to")?,
                may_drop: given.flag("drop")?,
                with_withdrawn: given.flag("with_withdrawn")?,
            }),
            Route::Retry => Operation::Change(TopicChange::Retry(
                given.channel()?,
                Selection::of(given.optional("id")?, None)?,
            )),
            Route::ReleaseKey => Operation::Change(TopicChange::ReleaseKey {
                id: given.required("id")?,
                force: false,
            }),
            Route::Finish => Operation::Change(TopicChange::Finish(given.channel()?, given.required("id")?)),
        };
        given.end().map(|()| Self { topic, operation })
    }

    /// The body with which these routes answer a change.
    pub fn answer(change: &TopicChange, effect: &Effect) -> Vec<u8> {
        let json = match (change, &effect.settings, effect.first_id) {
            (
                TopicChange::Configure {
                    channel: Some(name), ..
                },
                Some(all),
                _,
            ) => serde_json::to_vec(&all.of_channel(name.as_str())),
            (_, Some(all), _) => serde_json::to_vec(all),
            (TopicChange::Seek { with_withdrawn, .. }, _, Some(id)) => {
                serde_json::to_vec(&Sought::of(id, effect.withdrawn, *with_withdrawn))
            }
            _ => serde_json::to_vec(&Count {
                count: effect.count.unwrap_or_default(),
            }),
        };
        json.expect("an answer is plain data")
    }
}

impl FromStr for Request {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let (path, query) = text.split_once('?').unwrap_or((text, ""));
        let route = Route::ALL.into_iter().find(|route| route.path() == path);
        Self::parse(route.ok_or_else(|| invalid("no such path"))?, Some(query))
    }
}

impl Read {
    /// Its path and query.
    pub fn path(&self, topic: &TopicName) -> String {
        let mut query = QueryText::default();
        query.text("topic", Some(topic));
        let Self::Messages(peek) = self else {
            return format!("{}{}", Route::ShowSettings.path(), query.0);
        };
        query.text("channel", peek.channel.as_ref());
        query.text("state", peek.state);
        query.text("from", Some(peek.from));
        query.text("id", peek.id);
        query.text("match", peek.matching.as_ref());
        query.text("count", Some(peek.count));
        peek.dedup_key.iter().for_each(|key| query.bytes("dedup_key", key));
        format!("{}{}", Route::Messages.path(), query.0)
    }
}

fn peek(given: &mut Parameters<'_>) -> Result<Peek, Error> {
    let peek = Peek {
        channel: given.value("channel", ErrorCode::InvalidArgChannel)?,
        state: given.optional("state")?,
        from: given.optional("from")?.unwrap_or(Position::Begin),
        id: given.optional("id")?,
        dedup_key: given.take("dedup_key").map(<[u8]>::to_vec),
        matching: given
            .optional::<String>("match")?
            .as_deref()
            .map(checked_match)
            .transpose()?,
        count: given.optional("count")?.unwrap_or(MESSAGES_DEFAULT),
        finds_given_up: false,
    };
    let starts = [
        peek.from != Position::Begin,
        peek.id.is_some(),
        peek.dedup_key.is_some(),
    ];
    if (peek.state.is_some() || peek.matching.is_some()) && peek.channel.is_none() {
        Err(ErrorCode::MissingArgChannel.because("a state or a match of reasons needs a channel"))
    } else if starts.into_iter().filter(|is_given| *is_given).count() > 1 {
        Err(invalid("from, id and dedup_key exclude each other"))
    } else if !(1..=MESSAGES_MAX).contains(&peek.count) {
        Err(invalid(format!("count is a number from 1 to {MESSAGES_MAX}")))
    } else {
        Ok(peek)
    }
}
