//! Ids and times, as requests and answers write them.

use std::fmt;
use std::str::FromStr;

use chrono::{DateTime, Datelike, FixedOffset, NaiveDateTime, SecondsFormat};
use nsquorum_protocol::{MONTHS_HINT, has_months, parse_span};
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
    /// None of the forms that people type.
    #[error("expected begin, end, an id, an age such as 1h, or a time such as 2026-12-01 or 2026-12-01T09:30:00Z")]
    Typed,
    /// A short id where messages are dropped.
    #[error("to drop messages, write an id with all 16 digits, and an age in days as in 7days")]
    Short,
    /// Probably of another time zone.
    #[error("in UTC that time is yet to come today; add the date")]
    Future,
    /// A short id that is also an age or a date.
    #[error("that could be an id or a time: write 07d for the id, and 7days or 2026-12-01 for a time")]
    Ambiguous,
}

/// The id of a message, as consumers see it. All 16 digits are needed: a shorter number could be meant as decimal.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema, derive_more::Display,
)]
#[serde(into = "String", try_from = "String")]
#[schema(value_type = String)]
#[display("{_0:016x}")]
pub struct Id(pub u64);

/// Nanoseconds since 1970, written as in RFC 3339.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema, Default)]
#[serde(into = "String", try_from = "String")]
#[schema(value_type = String)]
pub struct Timestamp(pub u64);

/// A place among the messages of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
#[display(rename_all = "lowercase")]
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

impl Id {
    /// No message of any topic has a lower one.
    pub const LOWEST: Self = Self(1);

    /// Whether it is of the first message that a topic's name has ever had. A topic that is made anew, or restored,
    /// goes on higher.
    pub const fn is_first_of_topic(self) -> bool {
        self.0 % nsquorum_ids::IDS_PER_RANGE == 1
    }

    /// Also without its leading zeros, as the console shows it. Not for requests that remove messages.
    pub fn typed(text: &str) -> Result<Self, InvalidPosition> {
        let digits = Some(text.strip_prefix("0x").unwrap_or(text)).filter(|digits| !digits.is_empty());
        format!("{:0>16}", digits.ok_or(InvalidPosition::Id)?).parse()
    }
}

impl Position {
    /// Also a short id, an age, a date, or a time in UTC as the console shows it. `1d` is an age, and `01d` an id.
    pub fn typed(text: &str, now: Timestamp) -> Result<Self, InvalidPosition> {
        let text = text.trim();
        let is_id = text.starts_with('0') && Id::typed(text).is_ok();
        let mut age = None;
        if !is_id && text.matches('d').count() < 2 && !text.starts_with(['+', '-']) {
            age = parse_span(text.trim_end_matches(" ago"));
        }
        let ago = age.map(|age| Timestamp(now.0.saturating_sub(age.as_nanos().try_into().unwrap_or(u64::MAX))));
        let bare = text.trim_end_matches(" UTC").trim_end_matches('Z').replace('T', " ");
        let today = in_utc(&format!("{:.10} {bare}", now.to_string()));
        if today > Some(now) {
            return Err(InvalidPosition::Future);
        }
        let time = ago.or(today).or(in_utc(&bare)).or(in_utc(&format!("{bare} 0:00")));
        let loose = time.map(Self::Time).or(Id::typed(text).ok().map(Self::Id));
        text.parse().ok().or(loose).ok_or(InvalidPosition::Typed)
    }

    /// Says how a [typed](Self::typed) text was read, if it has another likely reading.
    pub fn reading_of(self, text: &str) -> Option<String> {
        let text = text.trim();
        let is_decimal = text.bytes().all(|byte| byte.is_ascii_digit());
        let has_zone = text.parse::<Timestamp>().is_ok() || text.ends_with('Z') || text.ends_with("UTC");
        match self {
            Self::Id(id) if is_decimal && !text.starts_with('0') && text.len() >= "2027".len() => Some(format!(
                "{text} is read as the hexadecimal id {id}. Write a time as 2026-12-01T09:30:00Z, or as @SECONDS"
            )),
            Self::Time(time) if has_months(text.trim_end_matches(" ago")) => {
                Some(format!("{text} is read as months, so as {time}. {MONTHS_HINT}"))
            }
            Self::Time(time) if text.contains(':') && !has_zone => Some(format!(
                "{text} is read in UTC, as {time}. Write local time as 2026-12-01T09:30+01"
            )),
            _ => None,
        }
    }

    /// Like [`typed`](Self::typed), for a seek, which guesses nothing. One that may drop takes no short id.
    pub fn of_seek(text: &str, may_drop: bool, now: Timestamp) -> Result<Self, InvalidPosition> {
        match (Self::typed(text, now)?, Id::typed(text.trim()) != text.trim().parse()) {
            (_, true) if may_drop => Err(InvalidPosition::Short),
            (Self::Time(_), true) => Err(InvalidPosition::Ambiguous),
            (position, _) => Ok(position),
        }
    }
}

/// Times with an offset, as usual tools print them. A space stands for any number of them.
const FORMS_WITH_ZONE: [&str; 14] = [
    // PostgreSQL, Ruby and git.
    "%F %T%.f %#z",
    "%F %R %#z",
    // journalctl and Java.
    "%FT%T%.f %#z",
    "%FT%R %#z",
    "%Y%m%dT%H%M%S%#z",
    // Go.
    "%F %T%.f %z %Z",
    // systemd.
    "%a %F %T%.f %#z",
    // date, git log, and the headers of HTTP and mail.
    "%a %b %e %T %#z %Y",
    "%a %b %e %I:%M:%S %p %#z %Y",
    "%a %e %b %T %#z %Y",
    "%a %e %b %Y %I:%M:%S %p %#z",
    "%a %b %e %T %Y %z",
    "%a, %e %b %Y %T %z",
    // Seconds since 1970, as date and journalctl take them.
    "@%s%.f",
];

/// Names of zones such as CST mean several offsets, so only UTC and GMT count.
fn with_zone(text: &str) -> Option<DateTime<FixedOffset>> {
    let without_region = text
        .strip_suffix(']')
        .and_then(|text| text.split_once('['))
        .map_or(text, |(time, _)| time);
    let mut words: Vec<&str> = without_region.split_whitespace().collect();
    // Go adds its monotonic clock.
    words.pop_if(|word| word.starts_with("m="));
    let has_offset = words.iter().any(|word| word.starts_with(['+', '-']));
    for word in &mut words {
        if matches!(*word, "UTC" | "GMT") && !has_offset {
            *word = "+0000";
        }
    }
    let text = words.join(" ");
    let time = FORMS_WITH_ZONE
        .iter()
        .find_map(|form| DateTime::parse_from_str(&text, form).ok());
    time.filter(|time| (1000..=9999).contains(&time.year()))
}

/// A date and a time of day, without a zone.
fn in_utc(text: &str) -> Option<Timestamp> {
    let is_compact = text.len() == "20261201 0:00".len() && text.starts_with("20");
    let forms = ["%Y-%m-%d %H:%M:%S%.f", "%Y-%m-%d %H:%M"].into_iter();
    let time = forms
        .chain(is_compact.then_some("%Y%m%d %H:%M"))
        .find_map(|form| NaiveDateTime::parse_from_str(text, form).ok());
    // 28-12-26 is not of the year 28.
    time.filter(|time| time.year() >= 1000)?
        .and_utc()
        .to_rfc3339()
        .parse()
        .ok()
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
        let time = time.ok().or_else(|| with_zone(text)).ok_or(InvalidPosition::Time)?;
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

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = DateTime::from_timestamp_nanos(i64::try_from(self.0).unwrap_or(i64::MAX));
        f.write_str(&time.to_rfc3339_opts(SecondsFormat::Nanos, true))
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

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp(1_800_000_000_000_000_000);

    #[test]
    fn one_moment_as_usual_tools_print_it() {
        let moment = Position::Time(Timestamp(1_767_225_600_000_000_000));
        for text in [
            "2026-01-01 01:00:00+01",
            "2026-01-01 05:30:00.000+05:30",
            "2026-01-01T01:00:00+0100",
            "2025-12-31 19:00:00 -0500",
            "2026-01-01 01:00:00 +0100 CET",
            "2026-01-01 00:00:00 +0000 UTC",
            "2026-01-01T01:00+01:00[Europe/Berlin]",
            "Thu 2026-01-01 00:00:00 UTC",
            "Thu Jan  1 00:00:00 UTC 2026",
            "Thu Jan 1 01:00:00 2026 +0100",
            "Thu, 01 Jan 2026 00:00:00 GMT",
            "20260101T000000Z",
            "Thu Jan  1 12:00:00 AM UTC 2026",
            "Thu  1 Jan 00:00:00 UTC 2026",
            "2026-01-01 01:00:00 +0100 CET m=+0.001",
            "@1767225600",
        ] {
            assert_eq!(Position::typed(text, NOW), Ok(moment), "{text}");
            assert_eq!(moment.reading_of(text), None, "{text}");
        }
        for text in [
            "2026-01-01 01:00:00 CST",
            "2026-01-01 01:00:00 GMT+1",
            "2026-01-01 01:00:00 UTC +01",
            "@1767225600000",
            "+1h",
        ] {
            assert!(Position::typed(text, NOW).is_err(), "{text}");
        }
    }

    #[test]
    fn a_text_with_two_readings_says_which_counts() {
        let reading = |text| Position::typed(text, NOW).unwrap().reading_of(text);
        for (text, words) in [
            ("1767225600", "hexadecimal id"),
            ("30M", "months"),
            ("2026-01-01 09:30", "in UTC"),
        ] {
            assert!(reading(text).unwrap().contains(words), "{text}");
        }
        for text in ["0000001767225600", "4d2", "30m", "2months", "2026-01-01"] {
            assert_eq!(reading(text), None, "{text}");
        }
    }
}
