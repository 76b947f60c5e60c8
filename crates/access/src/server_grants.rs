//! What an auth server has granted.

use std::time::Duration;

use nsquorum_protocol::is_valid_name;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use crate::server_patterns::{Pattern, compile};
use crate::{Need, Target};

/// The permissions of a client.
#[derive(Clone, Debug)]
pub struct ServerGrants {
    /// How long they count.
    pub time_to_live: Duration,
    /// Who the client is.
    pub identity: String,
    /// Where to read more about the client.
    pub identity_url: String,
    grants: Vec<Grant>,
}

/// Why an auth server's answer is worthless. The texts are logged, and omit the parsers' own errors: those quote the
/// answer, which may repeat the client's secret.
#[derive(Debug, thiserror::Error)]
pub enum InvalidAnswer {
    /// It is not the expected JSON.
    #[error("the answer is not JSON, or a field has the wrong type")]
    Json(#[from] serde_json::Error),
    /// Its `ttl` is not positive.
    #[error("the ttl is {0}")]
    TimeToLive(i64),
    /// It names a permission that does not exist.
    #[error("there is no permission {0:?}")]
    UnknownPermission(String),
    /// A pattern is no regular expression.
    #[error("a pattern of topics or channels is not a regular expression, or is too large")]
    Pattern(#[from] regex::Error),
}

/// Some topics and channels, and what may be done there. The patterns match anywhere in a name, as Go's do.
#[derive(Clone, Debug)]
struct Grant {
    topic: Pattern,
    channels: Vec<Pattern>,
    may_subscribe: bool,
    may_publish: bool,
}

#[derive(Deserialize)]
struct AuthServerAnswer {
    #[serde(default, deserialize_with = "or_default")]
    ttl: i64,
    #[serde(default, deserialize_with = "or_default")]
    identity: String,
    #[serde(default, deserialize_with = "or_default")]
    identity_url: String,
    #[serde(default, deserialize_with = "or_default")]
    authorizations: Vec<Authorization>,
}

#[derive(Deserialize)]
struct Authorization {
    #[serde(default, deserialize_with = "or_default")]
    topic: String,
    #[serde(default, deserialize_with = "or_default")]
    channels: Vec<String>,
    #[serde(default, deserialize_with = "or_default")]
    permissions: Vec<String>,
}

/// `null` is nothing, as in Go.
fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(deserializer: D) -> Result<T, D::Error> {
    Ok(Option::deserialize(deserializer)?.unwrap_or_default())
}

/// Go ignores the case of keys. The parser has bounded the depth.
fn lower_case_keys(value: Value) -> Value {
    match value {
        Value::Object(fields) => fields
            .into_iter()
            .map(|(key, value)| (key.to_ascii_lowercase(), lower_case_keys(value)))
            .collect(),
        Value::Array(values) => values.into_iter().map(lower_case_keys).collect(),
        other => other,
    }
}

impl ServerGrants {
    /// Reads an auth server's answer. One fault makes all of it worthless: what it was meant to allow cannot be known.
    pub fn parse(json: &[u8]) -> Result<Self, InvalidAnswer> {
        let answer: AuthServerAnswer = serde_json::from_value(lower_case_keys(serde_json::from_slice(json)?))?;
        let seconds = u64::try_from(answer.ttl).ok().filter(|seconds| *seconds > 0);
        Ok(Self {
            time_to_live: Duration::from_secs(seconds.ok_or(InvalidAnswer::TimeToLive(answer.ttl))?),
            identity: answer.identity,
            identity_url: answer.identity_url,
            grants: answer
                .authorizations
                .into_iter()
                .map(Grant::new)
                .collect::<Result<_, _>>()?,
        })
    }

    /// How many there are; none means that the client is unknown.
    pub fn count(&self) -> usize {
        self.grants.len()
    }

    /// Whether the server vouches for `identity`. One that grants nothing may just repeat what the client has sent.
    pub const fn is_known(&self) -> bool {
        !self.grants.is_empty()
    }

    /// What concerns a topic needs the permission to publish there, and what concerns a channel the permission to
    /// subscribe to it. No permission covers the cluster, or a name that is invalid.
    pub(crate) fn cover(&self, need: Need<'_>) -> bool {
        if need == Need::Report {
            return self.grants.iter().any(|grant| grant.may_publish);
        }
        let Target { topic, channel } = need.target();
        let Some(topic) = topic.filter(|topic| is_valid_name(topic.as_bytes())) else {
            return false;
        };
        if channel.is_some_and(|channel| !is_valid_name(channel.as_bytes())) {
            return false;
        }
        if matches!(need, Need::Insert(_)) && !self.allow(topic, None) {
            return false;
        }
        self.allow(topic, channel)
    }

    /// Whether the client may subscribe to the channel, or, without one, publish to the topic. For publishing one of
    /// the channels' patterns has to match the empty name: nsqd's way, which makes `.*` allow it and `archive` not.
    pub fn allow(&self, topic: &str, channel: Option<&str>) -> bool {
        let name = channel.unwrap_or_default();
        self.grants.iter().any(|grant| {
            let permitted = match channel {
                Some(_) => grant.may_subscribe,
                None => grant.may_publish,
            };
            permitted
                && grant.topic.is_match(topic.as_bytes())
                && grant.channels.iter().any(|pattern| pattern.is_match(name.as_bytes()))
        })
    }
}

impl Grant {
    fn new(authorization: Authorization) -> Result<Self, InvalidAnswer> {
        let known = ["subscribe", "publish"];
        if let Some(unknown) = authorization
            .permissions
            .iter()
            .find(|permission| !known.contains(&permission.as_str()))
        {
            return Err(InvalidAnswer::UnknownPermission(unknown.clone()));
        }
        let has = |permission: &str| authorization.permissions.iter().any(|has| has == permission);
        Ok(Self {
            topic: compile(&authorization.topic)?,
            channels: authorization
                .channels
                .iter()
                .map(|pattern| compile(pattern))
                .collect::<Result<_, _>>()?,
            may_subscribe: has("subscribe"),
            may_publish: has("publish"),
        })
    }
}
