//! The values of settings as text. A reader gets `None` for a setting that is removed, and its error completes a
//! sentence that begins with the setting's name.

use std::time::Duration;

use bytesize::ByteSize;
use nsquorum_keys::KeyRule;

use super::key_policies::{DedupConflict, MissingKey};
use super::spans::parse_span;
use crate::Attempts;

const ATTEMPTS_MAX: u16 = 1000;

/// A hundred years, which the log clock can still count.
const SPAN_MAX: Duration = Duration::from_secs(100 * 366 * 24 * 3600);

/// The words for no and yes.
pub(super) type Words = [&'static str; 2];

pub(super) const SWITCH: Words = ["off", "on"];
pub(super) const KEEP_OR_DROP: Words = ["keep", "drop"];
pub(super) const ALONE_OR_SHARED: Words = ["alone", "shared"];

pub(super) const MISSING_KEY_WORDS: [(&str, MissingKey); 3] = [
    ("refuse", MissingKey::Refuse),
    ("accept", MissingKey::Accept),
    ("store", MissingKey::Store),
];
pub(super) const CONFLICT_WORDS: [(&str, DedupConflict); 3] = [
    ("refuse", DedupConflict::Refuse),
    ("ignore", DedupConflict::Ignore),
    ("store", DedupConflict::Store),
];

pub(super) fn read_choice(value: Option<&str>, words: Words) -> Result<Option<bool>, String> {
    value.map(|value| parse_choice(value, words)).transpose()
}

pub(super) fn read_span(value: Option<&str>) -> Result<Option<Duration>, String> {
    let wanted = "a duration in whole seconds up to 100 years, such as 90m, 720h or 30d";
    read(value, |text| parse_span(text, SPAN_MAX), wanted)
}

pub(super) fn read_rule(value: Option<&str>) -> Result<Option<KeyRule>, String> {
    value
        .map(str::parse::<KeyRule>)
        .transpose()
        .map_err(|why| why.to_string())
}

/// For a setting whose `word` means the same as removing it.
pub(super) fn without<'a>(value: Option<&'a str>, word: &str) -> Option<&'a str> {
    value.filter(|value| *value != word)
}

pub(super) fn parse_choice(value: &str, words: Words) -> Result<bool, String> {
    let place = words.iter().position(|word| *word == value);
    place
        .map(|place| place == 1)
        .ok_or_else(|| format!("is {} or {}", words[1], words[0]))
}

pub(super) fn read_word<T: Copy>(value: Option<&str>, words: &[(&str, T); 3]) -> Result<Option<T>, String> {
    let find = |text: &str| words.iter().find(|(word, _)| *word == text).map(|(_, choice)| *choice);
    let [first, second, third] = words.map(|(word, _)| word);
    read(value, find, &format!("{first}, {second} or {third}"))
}

pub(super) fn word_of<T: Copy + PartialEq>(choice: Option<T>, words: &[(&str, T)]) -> Option<String> {
    let found = words.iter().find(|(_, known)| Some(*known) == choice);
    found.map(|(word, _)| (*word).to_owned())
}

pub(super) fn read<T>(
    value: Option<&str>,
    parse: impl Fn(&str) -> Option<T>,
    wanted: &str,
) -> Result<Option<T>, String> {
    value
        .map(|value| parse(value).ok_or_else(|| format!("is {wanted}")))
        .transpose()
}

pub(super) fn read_or_off<T>(
    value: Option<&str>,
    parse: fn(&str) -> Option<T>,
    wanted: &str,
) -> Result<Option<Option<T>>, String> {
    let parse = |text: &str| {
        if text == "off" {
            Some(None)
        } else {
            parse(text).map(Some)
        }
    };
    read(value, parse, &format!("{wanted}, or off"))
}

pub(super) fn text_or_off(value: Option<impl ToString>) -> String {
    value.map_or("off".to_owned(), |value| value.to_string())
}

pub(super) fn parse_attempts(value: &str) -> Option<Attempts> {
    value
        .parse()
        .ok()
        .filter(|count| (1..=ATTEMPTS_MAX).contains(count))
        .map(Attempts::new)
}

/// The library computes in floating point, which is exact below 2^53.
pub(super) fn parse_bytes(value: &str) -> Option<u64> {
    Some(value.parse::<ByteSize>().ok()?.as_u64()).filter(|bytes| (1 << 20..1 << 53).contains(bytes))
}

pub(super) fn bytes_text(bytes: u64) -> String {
    let units = [
        (1 << 40, "TiB"),
        (1 << 30, "GiB"),
        (1_000_000_000, "GB"),
        (1 << 20, "MiB"),
        (1_000_000, "MB"),
    ];
    let (size, unit) = units
        .into_iter()
        .find(|(size, _)| bytes.is_multiple_of(*size))
        .unwrap_or((1, ""));
    format!("{}{unit}", bytes / size)
}
