//! The settings of topics and channels, declared once for the parser, `--help`, the console and the manual.

use nsquorum_ids::FeatureLevel;

use super::Setting;
use super::pacing::{Rate, RetrySchedule, parse_count};
use super::spans::{DAY, parse_span};
use super::text::{
    ALONE_OR_SHARED, CONFLICT_WORDS, MISSING_KEY_WORDS, SWITCH, parse_attempts, parse_bytes, parse_choice, read,
    read_choice, read_or_off, read_rule, read_span, read_word, without,
};
use crate::levels::{LEVEL_8, LEVEL_10, LEVEL_12, LEVEL_16, LEVEL_17};

/// One row of [`SETTINGS`].
#[derive(Debug)]
pub struct SettingSpec {
    /// As it is typed and stored.
    pub name: &'static str,
    /// A typical value.
    pub example: &'static str,
    /// What values it takes. Literal ones stand between backticks.
    pub values: &'static str,
    /// What holds while it is not set, written like `values`.
    pub default: &'static str,
    /// One sentence without a full stop.
    pub meaning: &'static str,
    /// The section of the manual that says more, relative to `docs/`.
    pub guide: Option<&'static str>,
    /// From which level on batches may hold it.
    pub(super) level: FeatureLevel,
    /// Reads a value; `None` removes the setting.
    pub(super) read: fn(Option<&str>) -> Result<Setting, String>,
}

impl SettingSpec {
    /// The row with this name.
    pub fn named(name: &str) -> Option<&'static Self> {
        SETTINGS.into_iter().find(|spec| spec.name == name)
    }

    /// Whether a channel can have it. On a topic it then is the default of all channels.
    pub fn is_of_channel(&self) -> bool {
        (self.read)(None).is_ok_and(|setting| setting.is_of_channel())
    }

    /// `values` without backticks.
    pub fn plain_values(&self) -> String {
        self.values.replace('`', "")
    }
}

/// All of them, in the order in which they are explained.
pub const SETTINGS: [&SettingSpec; 19] = [
    &DEDUP_KEY,
    &DEDUP_WINDOW,
    &DEDUP_CONFLICT,
    &ORDER_KEY,
    &MISSING_KEY,
    &KEEP,
    &COMPRESSION,
    &MAX_BYTES,
    &MAX_DEFER,
    &PROTECT,
    &ORDER,
    &FAIR,
    &MAX_ATTEMPTS,
    &RETRY,
    &LAST_ATTEMPT,
    &GIVEN_UP,
    &RATE,
    &MAX_IN_FLIGHT,
    &HTTP_RECEIVE,
];

pub(super) const DEDUP_KEY: SettingSpec = SettingSpec {
    name: "dedup_key",
    example: "json:/number",
    values: "a key rule",
    default: "none",
    meaning: "Store a message once per key, however often it is published",
    guide: Some("keys.md#rules"),
    level: LEVEL_8,
    read: |value| read_rule(value).map(Setting::DedupKey),
};

pub(super) const DEDUP_WINDOW: SettingSpec = SettingSpec {
    name: "dedup_window",
    example: "7d",
    values: "a duration",
    default: "`168h`",
    meaning: "How long a dedup key is remembered, and at least until its message is finished",
    guide: None,
    level: LEVEL_8,
    read: |value| read_span(value).map(Setting::DedupWindow),
};

pub(super) const DEDUP_CONFLICT: SettingSpec = SettingSpec {
    name: "dedup_conflict",
    example: "refuse",
    values: "`refuse`, `ignore` or `store`",
    default: "`refuse`",
    meaning: "Whether another body under a known key is refused, dropped with OK, or stored once too",
    guide: Some("keys.md#store-instead-of-refusing"),
    level: LEVEL_8,
    read: |value| read_word(value, &CONFLICT_WORDS).map(Setting::DedupConflict),
};

pub(super) const ORDER_KEY: SettingSpec = SettingSpec {
    name: "order_key",
    example: "json:/customer",
    values: "a key rule",
    default: "none",
    meaning: "Which messages an ordered channel delivers one after the other",
    guide: Some("guarantees.md#order-per-key"),
    level: LEVEL_8,
    read: |value| read_rule(value).map(Setting::OrderKey),
};

pub(super) const MISSING_KEY: SettingSpec = SettingSpec {
    name: "missing_key",
    example: "refuse",
    values: "`refuse`, `accept` or `store`",
    default: "`refuse`",
    meaning: "Whether a message without its key is refused, accepted, or stored even if its key is unusable",
    guide: Some("keys.md#store-instead-of-refusing"),
    level: LEVEL_8,
    read: |value| read_word(value, &MISSING_KEY_WORDS).map(Setting::MissingKey),
};

pub(super) const KEEP: SettingSpec = SettingSpec {
    name: "keep",
    example: "30d",
    values: "a duration",
    default: "none",
    meaning: "How long messages are kept for replay, from their publish",
    guide: None,
    level: LEVEL_8,
    read: |value| read_span(value).map(Setting::Keep),
};

pub(super) const COMPRESSION: SettingSpec = SettingSpec {
    name: "compression",
    example: "off",
    values: "`auto`, `on` or `off`",
    default: "`auto`",
    meaning: "Compress new messages; auto does with keep or dedup_key, unless the leader is encrypted",
    guide: Some("operating/install.md#compression"),
    level: LEVEL_12,
    read: |value| {
        let parse = |text: &str| parse_choice(text, SWITCH).ok();
        read(without(value, "auto"), parse, "auto, on or off").map(Setting::Compression)
    },
};

pub(super) const MAX_BYTES: SettingSpec = SettingSpec {
    name: "max_bytes",
    example: "50GiB",
    values: "a size from `1MiB` on",
    default: "none",
    meaning: "Refuse publishes when the topic's log reaches this size",
    guide: Some("failures.md#limit-a-topics-size"),
    level: LEVEL_10,
    read: |value| read(without(value, "off"), parse_bytes, "a size from 1MiB on, such as 50GiB").map(Setting::MaxBytes),
};

pub(super) const MAX_DEFER: SettingSpec = SettingSpec {
    name: "max_defer",
    example: "45d",
    values: "a duration up to `49d`",
    default: "`--max-req-timeout`",
    meaning: "The longest delay of a deferred publish",
    guide: Some("failures.md#defer-for-weeks"),
    level: LEVEL_10,
    read: |value| {
        // A delay is stored as milliseconds in 32 bits.
        let parse = |text: &str| parse_span(text, 49 * DAY);
        read(without(value, "off"), parse, "a duration from 1s to 49d").map(Setting::MaxDefer)
    },
};

pub(super) const PROTECT: SettingSpec = SettingSpec {
    name: "protect",
    example: "on",
    values: "`on` or `off`",
    default: "`off`",
    meaning: "Refuse to delete, empty, seek, finish, discard, release a key, and settings that can lose messages",
    guide: None,
    level: LEVEL_8,
    read: |value| read_choice(value, SWITCH).map(Setting::Protect),
};

pub(super) const ORDER: SettingSpec = SettingSpec {
    name: "order",
    example: "on",
    values: "`on` or `off`",
    default: "`off`",
    meaning: "Deliver a message only when all earlier ones of its order key are finished",
    guide: None,
    level: LEVEL_8,
    read: |value| read_choice(value, SWITCH).map(Setting::Order),
};

pub(super) const FAIR: SettingSpec = SettingSpec {
    name: "fair",
    example: "on",
    values: "`on` or `off`",
    default: "`off`",
    meaning: "Let order keys take turns, so that a key with a backlog gets no more of them than others; needs order",
    guide: Some("keys.md#let-keys-take-turns"),
    level: LEVEL_16,
    read: |value| read_choice(value, SWITCH).map(Setting::Fair),
};

pub(super) const MAX_ATTEMPTS: SettingSpec = SettingSpec {
    name: "max_attempts",
    example: "8",
    values: "1 to 1000, or `off`",
    default: "`off`",
    meaning: "After so many deliveries a message is a dead letter",
    guide: None,
    level: LEVEL_8,
    read: |value| read_or_off(value, parse_attempts, "a number from 1 to 1000").map(Setting::MaxAttempts),
};

pub(super) const RETRY: SettingSpec = SettingSpec {
    name: "retry",
    example: "10s,1m,1h",
    values: "durations, or `off`",
    default: "`off`",
    meaning: "The wait after the first, second and each further failure; needs max_attempts",
    guide: Some("failures.md#retry-on-a-schedule"),
    level: LEVEL_10,
    read: |value| {
        let wanted = "up to 16 steps from 1s to 30d, such as 10s,1m,1h";
        read_or_off(value, RetrySchedule::parse, wanted).map(Setting::Retry)
    },
};

pub(super) const LAST_ATTEMPT: SettingSpec = SettingSpec {
    name: "last_attempt",
    example: "alone",
    values: "`alone` or `shared`",
    default: "`alone`",
    meaning: "Whether a last attempt after a timeout goes to a consumer that holds nothing else",
    guide: Some("failures.md#a-message-that-crashes-the-worker"),
    level: LEVEL_10,
    read: |value| read_choice(value, ALONE_OR_SHARED).map(Setting::ShareLastAttempt),
};

pub(super) const GIVEN_UP: SettingSpec = SettingSpec {
    name: "given_up",
    example: "drop",
    values: "`keep` or `drop`",
    default: "`keep`",
    meaning: "Whether a message that an NSQ client gives up stays among the dead letters",
    guide: Some("failures.md#given-up-messages"),
    level: LEVEL_17,
    read: |value| read_choice(value, super::text::KEEP_OR_DROP).map(Setting::DropGivenUp),
};

pub(super) const RATE: SettingSpec = SettingSpec {
    name: "rate",
    example: "25/s",
    values: "a number with `/s`, `/m` or `/h`, or `off`",
    default: "`off`",
    meaning: "The highest rate of deliveries, to all consumers together",
    guide: None,
    level: LEVEL_10,
    read: |value| read_or_off(value, Rate::parse, "1 to 1000000 with /s, /m or /h").map(Setting::Rate),
};

pub(super) const MAX_IN_FLIGHT: SettingSpec = SettingSpec {
    name: "max_in_flight",
    example: "10",
    values: "a number, or `off`",
    default: "`off`",
    meaning: "The most messages that all consumers hold together",
    guide: None,
    level: LEVEL_10,
    read: |value| read_or_off(value, parse_count, "a number from 1 to 1000000").map(Setting::MaxInFlight),
};

pub(super) const HTTP_RECEIVE: SettingSpec = SettingSpec {
    name: "http_receive",
    example: "off",
    values: "`on` or `off`",
    default: "`on`",
    meaning: "Let workers use /receive and /settle",
    guide: Some("reference/http.md#receiving"),
    level: LEVEL_10,
    read: |value| read_choice(value, SWITCH).map(Setting::HttpReceive),
};

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Settings;

    #[test]
    fn every_setting_has_a_row_whose_example_is_read_as_that_setting() {
        for setting in Settings::default().all() {
            let spec = SettingSpec::named(setting.name()).unwrap();
            assert_eq!(Setting::parse(spec.name, spec.example).unwrap().name(), spec.name);
        }
    }
}
