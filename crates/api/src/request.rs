//! Routes, and the requests that their queries hold.

use std::fmt::{self, Write as _};
use std::str::FromStr;

use nsquorum_protocol::{ChannelName, Query, TopicName};
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use serde::{Deserialize, Serialize};

use crate::answer::MessageState;
use crate::error::{Error, ErrorCode};
use crate::position::{Id, Position};
use crate::word::as_word;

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
    /// Answers [`Swept`](crate::Swept). Only nodes ask it of each other.
    Sweep,
    /// Answers a [`Count`](crate::Count). Only a node asks it.
    Release,
    /// Answers a [`Count`](crate::Count). Only a node asks it.
    DropHeld,
}

impl Route {
    const ALL: [Self; 11] = [
        Self::ShowSettings,
        Self::ConfigureTopic,
        Self::ConfigureChannel,
        Self::Messages,
        Self::Redrive,
        Self::Discard,
        Self::Seek,
        Self::Finish,
        Self::Sweep,
        Self::Release,
        Self::DropHeld,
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
            Self::Sweep => "/channel/sweep",
            Self::Release => "/topic/release",
            Self::DropHeld => "/topic/drop_held",
        }
    }

    /// Whether it changes something, and so has the method POST. The others have GET.
    pub const fn is_change(self) -> bool {
        !matches!(self, Self::ShowSettings | Self::Messages)
    }
}

/// A request about a topic. As text it is its path and query.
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
    /// Shows all settings.
    ShowSettings,
    /// Changes settings, and creates the topic or channel if it is missing.
    Configure {
        /// The channel; `None` for the topic.
        channel: Option<ChannelName>,
        /// Names and values. An empty value removes a setting.
        settings: Vec<(String, String)>,
        /// Changes a key rule, or shortens the dedup window, although keys are in use.
        force: bool,
    },
    /// Shows messages, and changes nothing.
    Messages(Peek),
    /// Tries dead letters of this channel again.
    Redrive(ChannelName, Selection),
    /// Finishes dead letters of this channel.
    Discard(ChannelName, Selection),
    /// Makes a channel anew at a kept message.
    Seek {
        /// The channel.
        channel: ChannelName,
        /// Where it begins.
        to: Position,
        /// Whether unfinished messages before that may be dropped.
        may_drop: bool,
    },
    /// Finishes a message of this channel that no consumer holds.
    Finish(ChannelName, Id),
    /// Counts messages of this channel, or changes those that were counted.
    Sweep(ChannelName, Sweep),
    /// Lets the messages of a topic without channels stop waiting for one, if all of them are kept. They then expire
    /// with `keep`.
    Release,
    /// Drops the messages that no channel has yet. Refused unless the topic's next message gets this id.
    DropHeld(Id),
}

/// What a [`Sweep`] does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SweepKind {
    /// Tries dead letters again.
    Redrive,
    /// Finishes dead letters.
    Discard,
    /// Finishes waiting and deferred messages.
    Drop,
}
as_word!(SweepKind);

/// A change of many messages in two steps: count them, and then change only those.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sweep {
    /// What is done.
    pub kind: SweepKind,
    /// To which messages.
    pub selection: Selection,
    /// From the dry run; `None` is the dry run.
    pub bound: Option<SweepBound>,
}

/// What a [`Sweep`] did, or would do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Swept {
    /// How many messages.
    pub count: u64,
    /// Of a dry run: bounds a later sweep to the messages that were counted.
    pub bound: Option<SweepBound>,
}

/// What a channel had at a dry run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SweepBound {
    /// The channel's incarnation.
    pub channel: u64,
    /// One past the number of the last message that was counted.
    pub end: u64,
    /// How many messages had ever died there.
    pub deaths: u64,
    /// Names the messages that the leader has left out because they were held or dead; 0 if there were none.
    pub spared: u64,
}

impl fmt::Display for SweepBound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}.{}", self.channel, self.end, self.deaths, self.spared)
    }
}

impl FromStr for SweepBound {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let numbers: Option<Vec<u64>> = text.splitn(4, '.').map(|number| number.parse().ok()).collect();
        match numbers.as_deref() {
            Some(&[channel, end, deaths, spared]) => Ok(Self {
                channel,
                end,
                deaths,
                spared,
            }),
            _ => Err("it is not from a dry run"),
        }
    }
}

impl Operation {
    /// Whether it may be carried out twice. The others would redrive the next ten, or seek to a later end.
    pub const fn may_be_repeated(&self) -> bool {
        matches!(
            self,
            Self::ShowSettings | Self::Configure { .. } | Self::Messages(_) | Self::Sweep(_, Sweep { bound: None, .. })
        )
    }
}

/// Which dead letters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Selection {
    /// All that no consumer of the view holds.
    All,
    /// The oldest so many of those.
    First(u64),
    /// This one.
    One(Id),
}

/// Which messages are shown, in the order of their ids.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peek {
    /// Shows each message's state in this channel. A search then passes over what the channel has finished.
    pub channel: Option<ChannelName>,
    /// Only messages in this state.
    pub state: Option<MessageState>,
    /// Where the search begins.
    pub from: Position,
    /// Only this message.
    pub id: Option<Id>,
    /// Only the message that was stored last under this key.
    pub dedup_key: Option<Vec<u8>>,
    /// At most so many, from 1 to [`MESSAGES_MAX`].
    pub count: u64,
}

impl Default for Peek {
    fn default() -> Self {
        Self {
            channel: None,
            state: None,
            from: Position::Begin,
            id: None,
            dedup_key: None,
            count: MESSAGES_DEFAULT,
        }
    }
}

impl Request {
    /// Reads a query. A parameter that the route does not know is refused: `idd=…` must not discard everything.
    pub fn parse(route: Route, query: Option<&str>) -> Result<Self, Error> {
        let query = Query::parse(query).map_err(invalid)?;
        let mut given = Parameters(query.pairs().collect());
        // These two are for the audit trail.
        _ = (given.take("reason"), given.take("unaudited"));
        let topic = given.value("topic", ErrorCode::InvalidArgTopic)?;
        let topic = topic.ok_or_else(|| ErrorCode::MissingArgTopic.because("topic is missing"))?;
        let operation = match route {
            Route::ShowSettings => Operation::ShowSettings,
            Route::ConfigureTopic | Route::ConfigureChannel => Operation::Configure {
                channel: (route == Route::ConfigureChannel)
                    .then(|| given.channel())
                    .transpose()?,
                force: given.flag("force")?,
                settings: given.rest()?,
            },
            Route::Messages => Operation::Messages(given.peek()?),
            Route::Redrive => Operation::Redrive(given.channel()?, given.selection()?),
            Route::Discard => Operation::Discard(given.channel()?, given.selection()?),
            Route::Seek => Operation::Seek {
                channel: given.channel()?,
                to: given.required("to")?,
                may_drop: given.flag("drop")?,
            },
            Route::Finish => Operation::Finish(given.channel()?, given.required("id")?),
            Route::Sweep => Operation::Sweep(
                given.channel()?,
                Sweep {
                    kind: given.required("kind")?,
                    selection: given.selection()?,
                    bound: given.optional("bound")?,
                },
            ),
            Route::Release => Operation::Release,
            Route::DropHeld => Operation::DropHeld(given.required("end")?),
        };
        match given.0.first() {
            Some((name, _)) => Err(invalid(format!(
                "{:.64}: unknown or repeated",
                name.escape_ascii().to_string()
            ))),
            None => Ok(Self { topic, operation }),
        }
    }

    /// Its route.
    pub const fn route(&self) -> Route {
        match &self.operation {
            Operation::ShowSettings => Route::ShowSettings,
            Operation::Configure { channel: None, .. } => Route::ConfigureTopic,
            Operation::Configure { channel: Some(_), .. } => Route::ConfigureChannel,
            Operation::Messages(_) => Route::Messages,
            Operation::Redrive(..) => Route::Redrive,
            Operation::Discard(..) => Route::Discard,
            Operation::Seek { .. } => Route::Seek,
            Operation::Finish(..) => Route::Finish,
            Operation::Sweep(..) => Route::Sweep,
            Operation::Release => Route::Release,
            Operation::DropHeld(_) => Route::DropHeld,
        }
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

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut query = QueryText::default();
        query.text("topic", Some(&self.topic));
        match &self.operation {
            Operation::ShowSettings | Operation::Release => {}
            Operation::DropHeld(end) => query.text("end", Some(end)),
            Operation::Configure {
                channel,
                settings,
                force,
            } => {
                query.text("channel", channel.as_ref());
                query.text("force", force.then_some(true));
                settings.iter().for_each(|(name, value)| query.text(name, Some(value)));
            }
            Operation::Messages(peek) => {
                query.text("channel", peek.channel.as_ref());
                query.text("state", peek.state);
                query.text("from", Some(peek.from));
                query.text("id", peek.id);
                query.text("count", Some(peek.count));
                peek.dedup_key.iter().for_each(|key| query.bytes("dedup_key", key));
            }
            Operation::Redrive(channel, selection) | Operation::Discard(channel, selection) => {
                query.text("channel", Some(channel));
                query.selection(*selection);
            }
            Operation::Sweep(channel, sweep) => {
                query.text("channel", Some(channel));
                query.text("kind", Some(sweep.kind));
                query.text("bound", sweep.bound);
                query.selection(sweep.selection);
            }
            Operation::Seek { channel, to, may_drop } => {
                query.text("channel", Some(channel));
                query.text("to", Some(to));
                query.text("drop", may_drop.then_some(true));
            }
            Operation::Finish(channel, id) => {
                query.text("channel", Some(channel));
                query.text("id", Some(id));
            }
        }
        write!(f, "{}{}", self.route().path(), query.0)
    }
}

#[derive(Default)]
struct QueryText(String);

impl QueryText {
    fn selection(&mut self, selection: Selection) {
        match selection {
            Selection::All => {}
            Selection::First(count) => self.text("count", Some(count)),
            Selection::One(id) => self.text("id", Some(id)),
        }
    }

    fn text(&mut self, name: &str, value: Option<impl fmt::Display>) {
        value
            .iter()
            .for_each(|value| self.bytes(name, value.to_string().as_bytes()));
    }

    fn bytes(&mut self, name: &str, value: &[u8]) {
        const ESCAPED: &percent_encoding::AsciiSet = &NON_ALPHANUMERIC.remove(b'_').remove(b'-').remove(b'.');
        let separator = if self.0.is_empty() { '?' } else { '&' };
        let (name, value) = (percent_encode(name.as_bytes(), ESCAPED), percent_encode(value, ESCAPED));
        // Writing to a String does not fail.
        _ = write!(self.0, "{separator}{name}={value}");
    }
}

fn invalid(why: impl fmt::Display) -> Error {
    ErrorCode::InvalidRequest.because(why)
}

/// The parameters that have not been read yet.
struct Parameters<'a>(Vec<(&'a [u8], &'a [u8])>);

impl<'a> Parameters<'a> {
    fn take(&mut self, name: &str) -> Option<&'a [u8]> {
        let place = self.0.iter().position(|(given, _)| *given == name.as_bytes())?;
        Some(self.0.remove(place).1)
    }

    fn value<T: FromStr<Err: fmt::Display>>(&mut self, name: &str, code: ErrorCode) -> Result<Option<T>, Error> {
        let parsed = self.take(name).map(|value| String::from_utf8_lossy(value).parse());
        parsed
            .transpose()
            .map_err(|why: T::Err| code.because(format!("{name}: {:.200}", why.to_string())))
    }

    fn optional<T: FromStr<Err: fmt::Display>>(&mut self, name: &str) -> Result<Option<T>, Error> {
        self.value(name, ErrorCode::InvalidRequest)
    }

    fn required<T: FromStr<Err: fmt::Display>>(&mut self, name: &str) -> Result<T, Error> {
        self.optional(name)?
            .ok_or_else(|| invalid(format!("{name} is missing")))
    }

    fn flag(&mut self, name: &str) -> Result<bool, Error> {
        match self.take(name) {
            None | Some(b"false" | b"0") => Ok(false),
            Some(b"true" | b"1") => Ok(true),
            Some(_) => Err(invalid(format!("{name} is true or false"))),
        }
    }

    fn channel(&mut self) -> Result<ChannelName, Error> {
        let channel = self.value("channel", ErrorCode::InvalidArgChannel)?;
        channel.ok_or_else(|| ErrorCode::MissingArgChannel.because("channel is missing"))
    }

    fn selection(&mut self) -> Result<Selection, Error> {
        match (self.optional("id")?, self.optional("count")?) {
            (None, None) => Ok(Selection::All),
            (Some(id), None) => Ok(Selection::One(id)),
            (None, Some(count)) => Ok(Selection::First(count)),
            (Some(_), Some(_)) => Err(invalid("id and count exclude each other")),
        }
    }

    fn peek(&mut self) -> Result<Peek, Error> {
        let peek = Peek {
            channel: self.value("channel", ErrorCode::InvalidArgChannel)?,
            state: self.optional("state")?,
            from: self.optional("from")?.unwrap_or(Position::Begin),
            id: self.optional("id")?,
            dedup_key: self.take("dedup_key").map(<[u8]>::to_vec),
            count: self.optional("count")?.unwrap_or(MESSAGES_DEFAULT),
        };
        let starts = [
            peek.from != Position::Begin,
            peek.id.is_some(),
            peek.dedup_key.is_some(),
        ];
        if peek.state.is_some() && peek.channel.is_none() {
            Err(ErrorCode::MissingArgChannel.because("a state needs a channel"))
        } else if starts.into_iter().filter(|is_given| *is_given).count() > 1 {
            Err(invalid("from, id and dedup_key exclude each other"))
        } else if !(1..=MESSAGES_MAX).contains(&peek.count) {
            Err(invalid(format!("count is a number from 1 to {MESSAGES_MAX}")))
        } else {
            Ok(peek)
        }
    }

    fn rest(&mut self) -> Result<Vec<(String, String)>, Error> {
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).map_err(|_| invalid("a setting is not UTF-8"));
        let pairs = self.0.drain(..).map(|(name, value)| Ok((text(name)?, text(value)?)));
        pairs.collect()
    }
}
