//! The node's settings as values of Go's flags.

use std::time::Duration;

use clap::ValueEnum as _;
use nsquorum_frontend::tls::ClientAuth;
use nsquorum_node::cli::duration::GoDuration;
use nsquorum_node::cli::session_args::Method;
use nsquorum_node::cli::tls_args::{TlsRequirement, TlsVersion, parse_policy, parse_requirement};
use nsquorum_node::config::Setting;
use toml::Value;

use crate::commands::go::{BadValue, GoValue, Percentiles, configure_as_text, plain};

/// The value of one setting.
pub(super) enum NodeValue {
    Switch(bool),
    Integer(i64),
    Time(GoDuration),
    Shares(Percentiles),
    List(Vec<String>),
    Text(Text),
}

impl NodeValue {
    pub(super) fn default_of(setting: &'static Setting) -> Self {
        let default = setting.default();
        if setting.holds::<f64>() {
            Self::Shares(Percentiles::default())
        } else if setting.is_list() {
            Self::List(Vec::new())
        } else if setting.holds::<bool>() {
            Self::Switch(default == Some("true"))
        } else if setting.holds::<Duration>()
            && let Ok(time) = default.unwrap_or("0").parse()
        {
            Self::Time(time)
        } else if setting.is_integer()
            && let Ok(number) = default.unwrap_or("0").parse()
        {
            Self::Integer(number)
        } else {
            Self::Text(Text(setting, default.unwrap_or_default().to_owned()))
        }
    }

    pub(super) fn as_go(&mut self) -> &mut dyn GoValue {
        match self {
            Self::Switch(value) => value,
            Self::Integer(value) => value,
            Self::Time(value) => value,
            Self::Shares(value) => value,
            Self::List(value) => value,
            Self::Text(value) => value,
        }
    }

    /// As `serve` takes it.
    pub(super) fn texts(&self) -> Vec<String> {
        match self {
            Self::Switch(value) => vec![value.to_string()],
            Self::Integer(value) => vec![value.to_string()],
            Self::Time(value) => vec![value.to_string()],
            Self::Shares(shares) => shares.0.iter().map(f64::to_string).collect(),
            Self::List(texts) => texts.clone(),
            Self::Text(Text(_, text)) => vec![text.clone()],
        }
    }
}

/// Any other value. A few are checked while they are read, in nsqd's words; the rest when the node is configured.
pub(super) struct Text(&'static Setting, String);

impl GoValue for Text {
    fn placeholder(&self) -> Option<&'static str> {
        (!self.0.holds::<TlsRequirement>()).then_some("string")
    }

    fn default_text(&self) -> Option<String> {
        if self.0.holds::<TlsVersion>() {
            return Some(self.1.clone());
        }
        self.placeholder().and(self.1.default_text())
    }

    fn set(&mut self, text: &str) -> Result<(), BadValue> {
        let word = text.to_lowercase();
        let checked = if self.0.holds::<TlsRequirement>() {
            let invalid = format!("strconv.ParseBool: parsing {word:?}: invalid syntax");
            parse_requirement(&word).map(|_| word).or(Err(invalid))
        } else if self.0.holds::<TlsVersion>() && !text.is_empty() {
            let unknown = format!("unknown tlsVersionOption {word:?}");
            TlsVersion::from_str(&word, false).map(|_| word).or(Err(unknown))
        } else if self.0.holds::<Method>() {
            Method::from_str(&word, false)
                .map(|_| word)
                .map_err(|_| format!("{text:?} is neither get nor post"))
        } else if self.0.holds::<ClientAuth>() {
            // Stock nsqd asks for nothing if it does not know the word. Whoever wrote it wanted clients to be checked.
            parse_policy(text).map(|_| word)
        } else {
            Ok(text.to_owned())
        };
        self.1 = checked.map_err(BadValue::Usage)?;
        Ok(())
    }

    fn configure(&mut self, value: &Value) -> Result<(), String> {
        if value.is_array() || value.is_table() {
            return Err("not a text".to_owned());
        }
        configure_as_text(self, value)
    }

    fn is_sound(&self, value: &Value) -> bool {
        let is_checked_first = self.0.holds::<TlsRequirement>() || self.0.holds::<TlsVersion>();
        !is_checked_first || Self(self.0, String::new()).set(&plain(value)).is_ok()
    }
}
