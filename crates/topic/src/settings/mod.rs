//! Settings of a topic and of its channels. A setting has one form as text, for people and in the log.

pub(crate) mod key_policies;
pub(crate) mod pacing;
pub(crate) mod set_up;
mod spans;
mod table;
mod text;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::BufMut;
use nsquorum_ids::FeatureLevel;
use nsquorum_keys::KeyRule;

use self::key_policies::{DedupConflict, MissingKey};
use self::pacing::{Rate, RetrySchedule};
use self::spans::span_text;
pub use self::table::{SETTINGS, SettingSpec};
use self::text::{ALONE_OR_SHARED, CONFLICT_WORDS, MISSING_KEY_WORDS, SWITCH, Words, bytes_text, text_or_off, word_of};
use crate::Attempts;
use crate::format::{FormatError, Reader};
use crate::levels::{LEVEL_8, LEVEL_11, LEVEL_13};

const DEDUP_WINDOW_DEFAULT: Duration = Duration::from_secs(7 * 24 * 3600);

/// A setting with its value. `None` removes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Setting {
    /// After so many deliveries a message is a dead letter; `Some(None)` is `off`.
    MaxAttempts(Option<Option<Attempts>>),
    /// Whether the messages of a key are delivered one after the other.
    Order(Option<bool>),
    /// Whether the keys of an ordered channel take turns.
    Fair(Option<bool>),
    /// How long finished messages stay in the log.
    Keep(Option<Duration>),
    /// Where dedup keys come from.
    DedupKey(Option<KeyRule>),
    /// Where order keys come from.
    OrderKey(Option<KeyRule>),
    /// What becomes of a message without a key.
    MissingKey(Option<MissingKey>),
    /// How long a dedup key is remembered.
    DedupWindow(Option<Duration>),
    /// What becomes of another body under a known key.
    DedupConflict(Option<DedupConflict>),
    /// Whether deleting, emptying, seeking and configuring are refused.
    Protect(Option<bool>),
    /// How long failed messages wait; `Some(None)` is `off`, also in the next two.
    Retry(Option<Option<RetrySchedule>>),
    /// How fast a channel delivers at most.
    Rate(Option<Option<Rate>>),
    /// How many messages of a channel may be in flight.
    MaxInFlight(Option<Option<u32>>),
    /// Whether a last attempt after a timeout may go to a consumer that holds other messages.
    ShareLastAttempt(Option<bool>),
    /// Whether a message that a client gives up is gone, instead of a dead letter.
    DropGivenUp(Option<bool>),
    /// Whether a channel can be consumed over HTTP.
    HttpReceive(Option<bool>),
    /// With so much log the topic refuses new messages.
    MaxBytes(Option<u64>),
    /// The longest delay of a deferred publish.
    MaxDefer(Option<Duration>),
    /// Whether new entries are compressed; `None` is `auto`: if the log is kept.
    Compression(Option<bool>),
}

/// A name or value that is no setting, in words for whoever typed it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidSetting(String);

impl Setting {
    /// Reads a setting. An empty value removes it.
    pub fn parse(name: &str, value: &str) -> Result<Self, InvalidSetting> {
        let value = Some(value.trim()).filter(|value| !value.is_empty());
        let setting = match SettingSpec::named(name) {
            Some(spec) => (spec.read)(value),
            None => Err(format!(
                "no such setting; there are {}",
                SETTINGS.map(|spec| spec.name).join(", ")
            )),
        };
        setting.map_err(|why| InvalidSetting(format!("{:.64}: {why}", name.escape_debug().to_string())))
    }

    /// Its row of the table.
    const fn spec(&self) -> &'static SettingSpec {
        match self {
            Self::MaxAttempts(_) => &table::MAX_ATTEMPTS,
            Self::Order(_) => &table::ORDER,
            Self::Fair(_) => &table::FAIR,
            Self::Keep(_) => &table::KEEP,
            Self::DedupKey(_) => &table::DEDUP_KEY,
            Self::OrderKey(_) => &table::ORDER_KEY,
            Self::MissingKey(_) => &table::MISSING_KEY,
            Self::DedupWindow(_) => &table::DEDUP_WINDOW,
            Self::DedupConflict(_) => &table::DEDUP_CONFLICT,
            Self::Protect(_) => &table::PROTECT,
            Self::Retry(_) => &table::RETRY,
            Self::Rate(_) => &table::RATE,
            Self::MaxInFlight(_) => &table::MAX_IN_FLIGHT,
            Self::ShareLastAttempt(_) => &table::LAST_ATTEMPT,
            Self::DropGivenUp(_) => &table::GIVEN_UP,
            Self::HttpReceive(_) => &table::HTTP_RECEIVE,
            Self::MaxBytes(_) => &table::MAX_BYTES,
            Self::MaxDefer(_) => &table::MAX_DEFER,
            Self::Compression(_) => &table::COMPRESSION,
        }
    }

    /// Its name.
    pub const fn name(&self) -> &'static str {
        self.spec().name
    }

    /// Its value as [`parse`](Self::parse) reads it; `None` if it is removed.
    pub fn value(&self) -> Option<String> {
        let word = |choice: &Option<bool>, words: Words| choice.map(|choice| words[usize::from(choice)].to_owned());
        match self {
            Self::MaxAttempts(limit) => limit.map(text_or_off),
            Self::Retry(schedule) => schedule.map(text_or_off),
            Self::Rate(rate) => rate.map(text_or_off),
            Self::MaxInFlight(count) => count.map(text_or_off),
            Self::MaxBytes(bytes) => bytes.map(bytes_text),
            Self::Compression(choice) => word(choice, SWITCH).or(Some("auto".to_owned())),
            Self::ShareLastAttempt(choice) => word(choice, ALONE_OR_SHARED),
            Self::DropGivenUp(choice) => word(choice, text::KEEP_OR_DROP),
            Self::Order(choice) | Self::Fair(choice) | Self::Protect(choice) | Self::HttpReceive(choice) => {
                word(choice, SWITCH)
            }
            Self::MissingKey(choice) => word_of(*choice, &MISSING_KEY_WORDS),
            Self::DedupConflict(choice) => word_of(*choice, &CONFLICT_WORDS),
            Self::Keep(span) | Self::DedupWindow(span) | Self::MaxDefer(span) => span.map(span_text),
            Self::DedupKey(rule) | Self::OrderKey(rule) => rule.as_ref().map(ToString::to_string),
        }
    }

    /// Whether a channel can have it.
    pub fn is_of_channel(&self) -> bool {
        ChannelSettings::default().set(self)
    }

    /// The level from which on batches may hold it.
    pub fn feature_level(&self) -> FeatureLevel {
        match self {
            Self::DedupKey(Some(rule)) | Self::OrderKey(Some(rule)) if !rule.is_of_first_rules() => LEVEL_11,
            Self::MissingKey(Some(MissingKey::Store)) | Self::DedupConflict(Some(DedupConflict::Store)) => LEVEL_13,
            _ => self.spec().level,
        }
    }

    /// Whether a state below version 6 can hold it.
    fn is_of_first_settings(&self) -> bool {
        self.spec().level == LEVEL_8
    }

    /// From version 6 on a state holds the settings that differ from `defaults`. Earlier ones hold all that they know.
    pub(crate) fn encode_in_state(settings: &[Self], defaults: Option<&[Self]>, out: &mut Vec<u8>) {
        let is_held = |setting: &&Self| defaults.map_or(setting.is_of_first_settings(), |all| !all.contains(setting));
        Self::encode_all(&settings.iter().filter(is_held).cloned().collect::<Vec<_>>(), out);
    }

    /// `u8 settings, each u8 bytes of the name, name, u16 bytes of the value, value`.
    pub(crate) fn encode_all(settings: &[Self], out: &mut Vec<u8>) {
        out.put_u8(u8::try_from(settings.len()).expect("a request has at most 64 parameters"));
        for setting in settings {
            let (name, value) = (setting.name(), setting.value().unwrap_or_default());
            out.put_u8(name.len() as u8);
            out.put_slice(name.as_bytes());
            out.put_u16_le(u16::try_from(value.len()).expect("a rule has at most 1 KiB"));
            out.put_slice(value.as_bytes());
        }
    }

    pub(crate) fn decode_all(reader: &mut Reader<'_>) -> Result<Vec<Self>, FormatError> {
        let what = "setting";
        let count = reader.u8(what)?;
        let mut read = || {
            let name_bytes = usize::from(reader.u8(what)?);
            let name = reader.text(name_bytes, what)?;
            let value_bytes = usize::from(reader.u16(what)?);
            Self::parse(name, reader.text(value_bytes, what)?).map_err(|_| FormatError::Value { what })
        };
        (0..count).map(|_| read()).collect()
    }
}

/// What is set for a channel, or as the default for all channels of a topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ChannelSettings {
    max_attempts: Option<Option<Attempts>>,
    order: Option<bool>,
    retry: Option<Option<RetrySchedule>>,
    rate: Option<Option<Rate>>,
    max_in_flight: Option<Option<u32>>,
    shares_last_attempt: Option<bool>,
    http_receive: Option<bool>,
    fair: Option<bool>,
    drops_given_up: Option<bool>,
}

/// What holds for a channel, by its own settings and the topic's defaults.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ChannelRules {
    /// After so many deliveries a message is a dead letter.
    pub max_attempts: Option<Attempts>,
    /// Whether a message is sent only when all earlier ones of its key are finished.
    pub is_ordered: bool,
    /// See [`Setting::Retry`].
    pub retry: Option<RetrySchedule>,
    /// See [`Setting::Rate`].
    pub rate: Option<Rate>,
    /// See [`Setting::MaxInFlight`].
    pub max_in_flight: Option<u32>,
    /// See [`Setting::ShareLastAttempt`].
    pub shares_last_attempt: bool,
    /// See [`Setting::HttpReceive`].
    pub http_receive: bool,
    /// See [`Setting::Fair`].
    pub is_fair: bool,
    /// See [`Setting::DropGivenUp`].
    pub drops_given_up: bool,
}

impl ChannelRules {
    /// Whether order keys take turns. `fair` does nothing without `order`.
    pub const fn takes_turns(self) -> bool {
        self.is_ordered && self.is_fair
    }

    /// The same as settings.
    pub const fn shown(self) -> [Setting; 9] {
        [
            Setting::MaxAttempts(Some(self.max_attempts)),
            Setting::Order(Some(self.is_ordered)),
            Setting::Retry(Some(self.retry)),
            Setting::Rate(Some(self.rate)),
            Setting::MaxInFlight(Some(self.max_in_flight)),
            Setting::ShareLastAttempt(Some(self.shares_last_attempt)),
            Setting::HttpReceive(Some(self.http_receive)),
            Setting::Fair(Some(self.is_fair)),
            Setting::DropGivenUp(Some(self.drops_given_up)),
        ]
    }
}

impl ChannelSettings {
    /// Takes a setting. Returns false for one that no channel has.
    pub(crate) fn set(&mut self, setting: &Setting) -> bool {
        match setting {
            Setting::MaxAttempts(limit) => self.max_attempts = *limit,
            Setting::Order(order) => self.order = *order,
            Setting::Retry(schedule) => self.retry = *schedule,
            Setting::Rate(rate) => self.rate = *rate,
            Setting::MaxInFlight(count) => self.max_in_flight = *count,
            Setting::ShareLastAttempt(choice) => self.shares_last_attempt = *choice,
            Setting::HttpReceive(choice) => self.http_receive = *choice,
            Setting::Fair(choice) => self.fair = *choice,
            Setting::DropGivenUp(choice) => self.drops_given_up = *choice,
            _ => return false,
        }
        true
    }

    pub(crate) fn over(self, defaults: Self) -> ChannelRules {
        ChannelRules {
            max_attempts: self.max_attempts.or(defaults.max_attempts).flatten(),
            is_ordered: self.order.or(defaults.order).unwrap_or(false),
            retry: self.retry.or(defaults.retry).flatten(),
            rate: self.rate.or(defaults.rate).flatten(),
            max_in_flight: self.max_in_flight.or(defaults.max_in_flight).flatten(),
            shares_last_attempt: self
                .shares_last_attempt
                .or(defaults.shares_last_attempt)
                .unwrap_or(false),
            http_receive: self.http_receive.or(defaults.http_receive).unwrap_or(true),
            is_fair: self.fair.or(defaults.fair).unwrap_or(false),
            drops_given_up: self.drops_given_up.or(defaults.drops_given_up).unwrap_or(false),
        }
    }

    pub(crate) const fn all(self) -> [Setting; 9] {
        [
            Setting::MaxAttempts(self.max_attempts),
            Setting::Order(self.order),
            Setting::Retry(self.retry),
            Setting::Rate(self.rate),
            Setting::MaxInFlight(self.max_in_flight),
            Setting::ShareLastAttempt(self.shares_last_attempt),
            Setting::HttpReceive(self.http_receive),
            Setting::Fair(self.fair),
            Setting::DropGivenUp(self.drops_given_up),
        ]
    }
}

/// What is set for a topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    pub(crate) of_channels: ChannelSettings,
    keep: Option<Duration>,
    dedup_key: Option<KeyRule>,
    order_key: Option<KeyRule>,
    missing_key: MissingKey,
    dedup_window: Option<Duration>,
    dedup_conflict: DedupConflict,
    is_protected: bool,
    max_bytes: Option<u64>,
    max_defer: Option<Duration>,
    compression: Option<bool>,
}

impl Settings {
    /// From names and values, as nodes show them. What only a later release knows is left out.
    pub fn of_values(values: &BTreeMap<String, Option<String>>) -> Self {
        let mut settings = Self::default();
        let known = values
            .iter()
            .filter_map(|(name, value)| Setting::parse(name, value.as_deref()?).ok());
        known.for_each(|setting| settings.set(&setting));
        settings.normalized()
    }

    pub(crate) fn set(&mut self, setting: &Setting) {
        match setting {
            Setting::Keep(span) => self.keep = *span,
            Setting::DedupKey(rule) => self.dedup_key.clone_from(rule),
            Setting::OrderKey(rule) => self.order_key.clone_from(rule),
            Setting::MissingKey(choice) => self.missing_key = choice.unwrap_or_default(),
            Setting::DedupWindow(span) => self.dedup_window = span.filter(|span| *span != DEDUP_WINDOW_DEFAULT),
            Setting::DedupConflict(choice) => self.dedup_conflict = choice.unwrap_or_default(),
            Setting::Protect(choice) => self.is_protected = choice.unwrap_or(false),
            Setting::MaxBytes(bytes) => self.max_bytes = *bytes,
            Setting::MaxDefer(span) => self.max_defer = *span,
            Setting::Compression(choice) => self.compression = *choice,
            of_channel => _ = self.of_channels.set(of_channel),
        }
    }

    /// Every setting with the value that holds, defaults included.
    pub fn all(&self) -> [Setting; 19] {
        let [
            max_attempts,
            order,
            retry,
            rate,
            max_in_flight,
            last_attempt,
            http_receive,
            fair,
            given_up,
        ] = ChannelSettings::default().over(self.of_channels).shown();
        [
            Setting::DedupKey(self.dedup_key.clone()),
            Setting::DedupWindow(Some(self.dedup_window())),
            Setting::DedupConflict(Some(self.dedup_conflict)),
            Setting::OrderKey(self.order_key.clone()),
            Setting::MissingKey(Some(self.missing_key)),
            Setting::Keep(self.keep),
            max_attempts,
            order,
            Setting::Protect(Some(self.is_protected)),
            retry,
            rate,
            max_in_flight,
            last_attempt,
            http_receive,
            Setting::MaxBytes(self.max_bytes),
            Setting::MaxDefer(self.max_defer),
            Setting::Compression(self.compression),
            fair,
            given_up,
        ]
    }

    /// The settings as the state stores them. `http_receive` is as it was given, since earlier versions store `on`.
    pub(crate) fn stored(&self) -> [Setting; 19] {
        self.all().map(|setting| match setting {
            Setting::HttpReceive(_) => Setting::HttpReceive(self.of_channels.http_receive),
            other => other,
        })
    }

    /// Below version 13, a state does not store a topic's `http_receive=off`.
    pub(crate) fn forget_http_receive_off(&mut self) {
        self.of_channels.http_receive.take_if(|is_on| !*is_on);
    }

    /// Whether a leader compresses its entries. `None`: unless it encrypts them, since compressed lengths tell of the
    /// content.
    pub fn compresses(&self) -> Option<bool> {
        self.compression.or(self.span().is_none().then_some(false))
    }

    /// See [`Setting::MaxBytes`].
    pub const fn max_bytes(&self) -> Option<u64> {
        self.max_bytes
    }

    /// See [`Setting::MaxDefer`].
    pub const fn max_defer(&self) -> Option<Duration> {
        self.max_defer
    }

    /// Where dedup keys come from.
    pub const fn dedup_key(&self) -> Option<&KeyRule> {
        self.dedup_key.as_ref()
    }

    /// Where order keys come from.
    pub const fn order_key(&self) -> Option<&KeyRule> {
        self.order_key.as_ref()
    }

    /// Whether messages have keys.
    pub const fn has_key_rule(&self) -> bool {
        self.dedup_key.is_some() || self.order_key.is_some()
    }

    /// How long a dedup key counts, from its first store on.
    pub fn dedup_window(&self) -> Duration {
        self.dedup_window.unwrap_or(DEDUP_WINDOW_DEFAULT)
    }

    /// What becomes of another body under a known key.
    pub const fn dedup_conflict(&self) -> DedupConflict {
        self.dedup_conflict
    }

    /// What becomes of a message without a key.
    pub const fn missing_key(&self) -> MissingKey {
        self.missing_key
    }

    /// Whether deleting, emptying, seeking and configuring are refused.
    pub const fn is_protected(&self) -> bool {
        self.is_protected
    }

    /// How long the log is kept, finished or not. Dedup keys are in the log, so it stays as long as they count.
    pub fn span(&self) -> Option<Duration> {
        self.keep.max(self.dedup_key.as_ref().map(|_| self.dedup_window()))
    }

    /// `off` as a default is no default: one value has one encoding. Only `http_receive` stays as it is given.
    pub(crate) fn normalized(mut self) -> Self {
        let (given, defaults) = (std::mem::take(&mut self.of_channels), ChannelRules::default().shown());
        for setting in given.all().iter().filter(|setting| !defaults.contains(setting)) {
            self.of_channels.set(setting);
        }
        self.of_channels.http_receive = given.http_receive;
        self
    }
}
