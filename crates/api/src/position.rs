//! Ids and times, as requests and answers write them.

use std::fmt;
use std::str::FromStr;

use chrono::{DateTime, SecondsFormat};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A text that is no id, time or position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidPosition {
    /// Not an id.
    #[error("an id has 16 hex digits, such as 00000000000004d2")]
    Id,
    /// Not a time.
    #[error("a time is written as 2026-12-01T00:00:00Z, or with an offset such as +01:00")]
    Time,
    /// Neither.
    #[error("expected begin, end, an id of 16 hex digits, or a time such as 2026-12-01T00:00:00Z")]
    Any,
}

/// The id of a message, as consumers see it. All 16 digits are needed: a shorter number could be meant as decimal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(into = "String", try_from = "String")]
#[schema(value_type = String)]
pub struct Id(pub u64);

/// Nanoseconds since 1970, written as in RFC 3339.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(into = "String", try_from = "String")]
#[schema(value_type = String)]
pub struct Timestamp(pub u64);

/// A place among the messages of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Position {
    /// The oldest message.
    Begin,
    /// Behind the newest.
    End,
    /// This message.
    Id(Id),
    /// The first message with this timestamp or a later one.
    Time(Timestamp),
}

impl FromStr for Id {
    type Err = InvalidPosition;

    fn from_str(text: &str) -> Result<Self, InvalidPosition> {
        let is_id = text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        let id = u64::from_str_radix(text, 16).ok().filter(|_| is_id);
        id.map(Self).ok_or(InvalidPosition::Id)
    }
}

impl FromStr for Timestamp {
    type Err = InvalidPosition;

    fn from_str(text: &str) -> Result<Self, InvalidPosition> {
        // The unescaped `+` of an offset arrives as a space.
        let time =
            DateTime::parse_from_rfc3339(text).or_else(|_| DateTime::parse_from_rfc3339(&text.replace(' ', "+")));
        let time = time.map_err(|_| InvalidPosition::Time)?;
        let beyond_range = if time.timestamp() < 0 { 0 } else { i64::MAX };
        Ok(Self(
            time.timestamp_nanos_opt().unwrap_or(beyond_range).max(0).unsigned_abs(),
        ))
    }
}

impl FromStr for Position {
    type Err = InvalidPosition;

    fn from_str(text: &str) -> Result<Self, InvalidPosition> {
        match text {
            "begin" => Ok(Self::Begin),
            "end" => Ok(Self::End),
            _ => (text.parse().map(Self::Id))
                .or_else(|_| text.parse().map(Self::Time))
                .map_err(|_| InvalidPosition::Any),
        }
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = DateTime::from_timestamp_nanos(i64::try_from(self.0).unwrap_or(i64::MAX));
        f.write_str(&time.to_rfc3339_opts(SecondsFormat::Nanos, true))
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Begin => f.write_str("begin"),
            Self::End => f.write_str("end"),
            Self::Id(id) => id.fmt(f),
            Self::Time(time) => time.fmt(f),
        }
    }
}

macro_rules! as_text {
    ($name:ident) => {
        impl From<$name> for String {
            fn from(value: $name) -> Self {
                value.to_string()
            }
        }

        impl TryFrom<String> for $name {
            type Error = InvalidPosition;

            fn try_from(text: String) -> Result<Self, InvalidPosition> {
                text.parse()
            }
        }
    };
}

as_text!(Id);
as_text!(Timestamp);
